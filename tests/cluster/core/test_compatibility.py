"""Released interfaces only grow, and released data directories and backups open whole."""

import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path

import accounts
import pytest
import resp
from app_forms import check_apps
from botocore.exceptions import ClientError
from compatibility import (
    CUSTOMER_KEY,
    FIXTURES,
    PARTS,
    POLICY,
    check_extents,
    complete,
    fetch,
    interface_with_modules,
)
from compute import compute_cluster
from databases import sql
from history_forms import check_history
from kinds import pinned
from kinds.buckets import Objects, OpenUploads
from kinds.services import FencingTokens
from manual import documented_metrics
from nbd import content
from nodes import wait_for
from shares import Nfs, mounted
from test_backup import empty_node, restored
from test_clocks import set_clock
from test_matrix import SEPARATE_KINDS, SEPARATE_OPTIONS, TIMEOUT, start


@pytest.fixture
def workload_cluster():
    yield from compute_cluster([])


def unpack(name, directory):
    Path(directory).mkdir(exist_ok=True)
    subprocess.run(["tar", "--no-same-owner", "-xf", FIXTURES / f"{name}.tar.xz", "-C", directory], check=True)


def check_sample_data(node):
    node.run("gc", "--grace", "0s")
    s3 = node.s3()

    def read(key, bucket="plain", **options):
        return s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read()

    assert node.run("cat", "plain/note", "--at", "2").stdout == "overwritten"
    assert s3.head_object(Bucket="plain", Key="note")["Metadata"] == {"colour": "red"}
    assert s3.get_object_tagging(Bucket="plain", Key="note")["TagSet"] == [{"Key": "kind", "Value": "note"}]
    assert json.loads(s3.get_bucket_policy(Bucket="plain")["Policy"]) == POLICY
    assert fetch(node, "s3", "/plain/note") == "current"
    assert (read("sse-s3"), read("sse-c", **CUSTOMER_KEY)) == (b"server key", b"customer key")
    complete(s3, "open")
    assert read("multipart") == read("open") == b"".join(PARTS)

    listing = s3.list_object_versions(Bucket="locked")
    versions = [version["VersionId"] for version in listing["Versions"]]
    assert [read("record", "locked", VersionId=version) for version in versions] == [b"two", b"one"]
    assert len(listing["DeleteMarkers"]) == 1
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.delete_object(Bucket="locked", Key="record", VersionId=versions[0])

    root = re.search(r"bafy\w+", node.run("ipfs", "ls", "--json").stdout)[0]
    assert fetch(node, "ipfs", f"/ipfs/{root}/page") == "published"
    node.run("log", "verify")
    node.run("scrub")
    assert node.json("view", "rebuild")["equal"]


def test_the_released_interface_only_grows(workload_cluster):
    current = set(interface_with_modules(workload_cluster.found()))
    released = (FIXTURES / "interface-1d823f41.txt").read_text().splitlines()
    assert sorted(set(released) - current) == []

    metrics = {line.split()[1] for line in current if line.startswith("metric ")}
    assert sorted(metrics - documented_metrics()) == [], "add these metrics to docs/reference/monitoring.md"


@pytest.mark.parametrize("views", ["kept", "deleted"])
def test_a_crashed_cluster_with_every_kind_of_data_opens_whole(workload_cluster, tmp_path, views):
    check_crashed_cluster("cluster-5e0e1292", workload_cluster, tmp_path, views)


def unpack_cluster(name, cluster, views):
    unpack(name, cluster.directory)
    if views == "deleted":
        for state in cluster.directory.glob("*/state"):
            shutil.rmtree(state)


def check_crashed_cluster(name, workload_cluster, tmp_path, views):
    unpack_cluster(name, workload_cluster, views)
    with pinned.opened(workload_cluster, tmp_path) as data:
        writer, other, _ = workload_cluster.nodes
        data.verify(writer, "the upgrade")
        data.write(writer, "the upgrade", only=[*pinned.JOURNALED, Objects, OpenUploads, FencingTokens])
        for node in workload_cluster.nodes:
            node.run("gc", "--free-now", limit=TIMEOUT)
            node.run("scrub", limit=TIMEOUT)
            node.run("log", "verify")
        assert writer.json("view", "rebuild")["different"] == []
        data.verify(writer, "GC")
        assert other.stop() == 0
        start(other, options=SEPARATE_OPTIONS)
        data.verify(other, "the upgrade", only=SEPARATE_KINDS)


@pytest.mark.parametrize("views", ["kept", "deleted"])
def test_a_data_directory_of_format_1_opens_whole(cluster, views):
    node = empty_node(cluster)
    unpack("data-1", node.data)
    if views == "deleted":
        shutil.rmtree(f"{node.data}/state")
    check_sample_data(node.start())


def test_a_backup_of_format_1_restores_whole(cluster, tmp_path):
    unpack("backup-1", tmp_path)
    check_sample_data(restored(cluster, tmp_path))


def test_files_snapshots_and_stores_of_format_2_open_whole(cluster, tmp_path):
    node = empty_node(cluster)
    unpack("files-2", tmp_path)
    shutil.move(tmp_path / "data", node.data)
    node.start().run("store", "set", "nas", "dir", "--path", tmp_path / "store")
    node.run("gc", "--free-now")
    with mounted(node) as box:
        assert [(box / name).read_text() for name in ["soft", "hard", ".snapshots/first/draft"]] == ["new", "new", "old"]
        assert [(path.stat().st_mode, path.stat().st_nlink) for path in [box / "note", box]] == [(0o104711, 2), (0o40750, 1)]
        assert (os.getxattr(box / "hard", "user.kind"), os.statvfs(box).f_ffree) == (b"note", 6)
    nfs = Nfs(node)
    assert nfs.list(nfs.mount()) == ["hard", "note", "soft"]
    node.run("scrub")
    assert node.json("view", "rebuild")["equal"]


def test_extents_and_redirects_of_format_2_open_whole(cluster):
    node = empty_node(cluster)
    unpack("extents-2", node.data)
    node.start().run("gc", "--free-now")
    check_extents(node)
    node.run("scrub")
    assert node.json("view", "rebuild")["equal"]


def test_accounts_and_tenants_of_format_2_open_whole(cluster):
    node = empty_node(cluster)
    unpack("accounts-2", node.data)
    sample = json.loads(Path(node.data, "sample.json").read_text())
    node.start("--enable", "oidc").run("gc", "--free-now")
    for key in (sample["key"], accounts.sign_in(node, "acme/ana", code=accounts.totp(sample["totp"]))):
        assert [accounts.s3(node, key).get_object(Bucket="box", Key=name)["Body"].read() for name in ("before", "after")] == [PARTS[1]] * 2
    assert node.json("user", "show", "ana", "--tenant", "acme")["email"] == "ana@example.org"
    assert node.run("secret", "get", "name").stdout == "value" and fetch(node, "web", "/oidc/jwks") == sample["jwks"]
    assert "staff=reader" in node.run("sso", "list").stdout and "wiki" in node.run("oidc", "list").stdout
    node.s3().list_buckets()


def test_workloads_images_and_functions_of_format_2_open_whole(cluster):
    node = empty_node(cluster)
    unpack("compute-2", node.data)
    node.start("--enable", "ci,functions").run("gc", "--free-now")
    node.run("scrub")
    app = node.json("app", "show", "shop")
    assert (app["phase"], app["endpoints"], [one["number"] for one in app["revisions"]]) == ("stopped", ["shop.test", "8080/tcp"], [1, 2])
    assert node.json("job", "show", "missing")["phase"] == "failed" and node.json("ci", "pipelines")[0]["apps"] == ["shop"]
    assert [image["tag"] for image in node.json("image", "ls")] == ["1"]
    assert node.run("fn", "call", "probe", "--body", "echo").stdout == "echo\n"


def test_an_app_of_format_3_remembers_its_deleted_volume(cluster):
    node = empty_node(cluster)
    unpack("volume-use-3", node.data)
    assert "shop.data of app shop was deleted" in node.start().run("app", "start", "shop", check=False).stderr


def test_repositories_holds_and_revisions_of_format_3_open_whole(cluster):
    node = empty_node(cluster)
    unpack("apps-3", node.data)
    check_apps(node.start("--enable", "apps,oidc"))


def test_streams_types_and_pods_of_format_2_open_whole(cluster):
    node = empty_node(cluster)
    unpack("information-2", node.data)
    node.start("--enable", "solid").run("gc", "--free-now")
    node.run("scrub")
    assert node.json("schema", "read", "customers/shop")["value"] == {"title": "Shop"}
    [letter] = node.json("subscription", "dead-letters", "listener")
    assert (letter["event"]["data"]["title"], letter["error"]) == ("First", "refused")
    assert node.json("why", letter["event"]["id"])["chain"][1]["data"]["key"] == "shop"
    assert [own["path"] for own in node.json("links", "customers/shop")["incoming"]] == ["orders/1", "orders/1"]
    assert [(own["name"], own["pending"]) for own in node.json("subscription", "list")] == [("hook", 0), ("listener", 0)]
    assert node.run("stream", "append", "orders/1", "Placed", "{}", "--key", "once", check=False).stderr.startswith("error[STEAD-0867]")
    assert node.json("pod", "list")[0]["owner"] == "https://id.example.org/ana#me"


def test_ended_bindings_and_webhook_owners_of_format_2_open_whole(cluster):
    node = empty_node(cluster)
    unpack("bindings-2", node.data)
    node.start().run("view", "rebuild")
    assert node.json("schema", "read", "prices/old")["value"] == {"cents": 1, "currency": "EUR"}
    node.run("user", "delete", "ana")
    node.run("stream", "append", "orders", "Placed")
    wait_for(lambda: "revoked" in (node.json("subscription", "list")[0]["error"] or ""))


def test_an_optional_ca_and_its_prepared_replacement_open_whole(cluster):
    node = empty_node(cluster)
    unpack("tls-2", node.data)
    assert node.start().ready["endpoints"]["s3"].startswith("http:")
    assert accounts.try_sign_in(node, "ana").status == 401

    node.stop()
    node.start("--tls", "auto")
    assert node.json("tls", "replace-ca", "--finish")["next_ca"] is None
    assert public_key(node.run("tls", "ca").stdout) == public_key(Path(node.data, "next-ca.pem").read_text())


def test_closed_files_of_format_3_keep_their_readers(cluster):
    node = empty_node(cluster)
    unpack("permissions-3", node.data)
    s3 = node.start().s3()

    def readers(key):
        checks = {name: node.run("access", "check", name, "s3:GetObject", f"box/{key}", check=False) for name in ("ana", "ben")}
        return [name for name, done in checks.items() if done.returncode == 0]

    upload = {"Bucket": "box", "Key": "copy", "UploadId": s3.list_multipart_uploads(Bucket="box")["Uploads"][0]["UploadId"]}
    (part,) = s3.list_parts(**upload)["Parts"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    assert [readers(key) for key in ("closed", "copy", "covered")] == [["ana"], ["ana"], []]

    node.run("reopen", "box/covered")
    assert readers("covered") == ["ana", "ben"]


def test_the_trash_holds_and_pins_of_format_3_open_whole(cluster):
    node = empty_node(cluster)
    unpack("history-3", node.data)
    # Holds and pins end after the trash period, so the node resumes a minute after the recording.
    recorded = max(path.stat().st_mtime for path in Path(node.data, "log").iterdir())
    set_clock(node, f"{int(recorded + 60 - time.time()):+}")
    check_history(node.start())


def test_a_raft_log_with_folder_preconditions_opens_whole(cluster):
    node = empty_node(cluster)
    unpack("names-3", node.data)
    s3 = node.start().s3()

    assert node.run("cat", "home/folder/file").stdout == "folder/file"
    assert accounts.s3_code(s3.put_object, Bucket="home", Key="folder", Body=b"") == "FileFolderConflict"
    assert node.json("view", "rebuild")["equal"]


def public_key(certificate):
    return subprocess.check_output(["openssl", "x509", "-noout", "-pubkey"], input=certificate, text=True)


def test_databases_volumes_and_journals_of_format_2_open_whole(cluster):
    node = empty_node(cluster)
    unpack("journals-2", node.data)
    # Unlike --free-now, this keeps the history of databases.
    node.start().run("gc", "--retention", "0s", "--grace", "0s")
    [[past]], teas = sql(node, "shop", "select time from marks"), "select name from teas"
    assert sql(node, "shop", teas) == [["green"], ["black"]]
    assert sql(node, "shop", teas, "--at", past) == sql(node, "branch", teas) == [["green"]]
    assert sql(node, "shop", "pragma integrity_check") == [["ok"]]
    [[attachment]] = sql(node, "shop", "select photo from teas limit 1")
    assert node.output("attachment", "get", "shop", attachment) == (FIXTURES / "offsite-1/kit.txt").read_bytes()
    for command, expected in [
        ("doc find shop people", "36"),
        ("series query shop sales --from 2026-01-01", "100"),
        ("graph neighbors shop ada", "bo"),
        ("search query shop teas black", "[black]"),
    ]:
        assert expected in node.run(*command.split()).stdout
    commands = ["GET s", "EXPIRETIME s", "HGET h f", "LRANGE l 0 -1", "SMEMBERS t", "ZSCORE z m", "XRANGE x - +"]
    replies = resp.connect(node).pipeline([command.split() for command in commands])
    assert replies == [b"v", 4102444800, b"v", [b"a", b"b"], [b"m"], b"1.5", [[b"1-1", [b"f", b"v"]]]]
    assert [content(node, name).rstrip(b"\0") for name in ["disk", "disk@first"]] == [b"new", b"old"]
    node.run("scrub")
    assert node.json("view", "rebuild")["equal"]
