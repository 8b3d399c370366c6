"""The administrator's pages in Chromium. Each effect is checked through the command line, S3 or a real client."""

import os
import re
import socket
from urllib.parse import urlsplit

import pytest
from access import sign_in
from accounts import PASSWORD, call, command, ok, own_key, person, piped
from browser import run_flow
from compute import Registry, busybox, compute_cluster, up
from nodes import Cluster, wait_for
from shares import keys, libnfs
from smb import Smb
from storage import MIB, SECRET, put, storage_server, verify
from test_alerts import hook  # noqa: F401


@pytest.fixture
def node(cluster):
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    return node


def use_console(node, scenario, **given):
    person(node, "boss", "--role", "admin")
    run_flow("admin", scenario=scenario, data=node.data, origin=node.ready["endpoints"]["web"], password=PASSWORD, **given)


def test_a_page_is_listed_once_its_service_is_used(node):
    browser = sign_in(node.json("console")["url"])

    def unused():
        return set(re.findall(r'data-page="([\w-]+)"[^>]* data-unused', browser("/").read().decode()))

    uses = {
        "search": lambda: node.run("index", "add", "box"),
        "volumes": lambda: node.run("volume", "create", "disk", "--size", "1M"),
        "databases": lambda: node.run("db", "create", "shop"),
        "streams": lambda: node.run("stream", "append", "orders/42", "Placed", "{}"),
        "locks": lambda: node.run("lock", "acquire", "backup"),
        "secrets": lambda: piped(node, "value", "secret", "set", "token"),
        "tenants": lambda: node.run("tenant", "create", "club"),
    }
    for page, use in uses.items():
        assert page in unused()
        use()
        assert page not in unused()


def setting(node, name):
    return next(one["value"] for one in node.json("config", "show")["settings"] if one["name"] == name)


@pytest.mark.parametrize("versioned", [False, True])
def test_restoring_one_folder_leaves_the_others_alone(node, tmp_path, versioned):
    node.s3().create_bucket(Bucket="home")
    if versioned:
        node.s3().put_bucket_versioning(Bucket="home", VersioningConfiguration={"Status": "Enabled"})
    names = ["ann/notes.txt", "ann/same.txt", "anna/gone.txt", "ben/notes.txt", "ben/notes.txt.old"]
    saved = put(node, {name: os.urandom(100) for name in names} | {"ann/photos/cat.jpg": os.urandom(3 * MIB)}, "home")
    (tmp_path / "nas").mkdir()
    use_console(node, "backups", directory=str(tmp_path / "nas"), kit=str(tmp_path / "kit.txt"))

    expected = saved | dict.fromkeys(["ann/notes.txt", "ann/new.txt", "ben/notes.txt.old"], b"later")
    del expected["anna/gone.txt"]
    assert keys(node, "home") == sorted(expected)
    verify(node, expected, "home")
    verify(node, saved, "home-old")
    node.run("backup", "verify", "--kit", tmp_path / "kit.txt")
    calendar = node.json("backup", "target", "list")["targets"][0]["schedule"]["calendar"]
    assert (calendar["cron"], calendar["time_zone"], calendar["keep_monthly"]) == ("30 2 * * *", "Europe/Berlin", 6)


def test_replacing_a_kit(node, tmp_path):
    (tmp_path / "nas").mkdir()
    old, new = tmp_path / "old.txt", tmp_path / "new.txt"
    use_console(node, "kits", directory=str(tmp_path / "nas"), old=str(old), new=str(new))
    node.run("backup", "verify", "--kit", new)
    assert "no snapshot" in node.run("backup", "verify", "--kit", old, check=False).stderr


def test_targets_on_servers_and_at_a_friend(node, tmp_path, monkeypatch):
    other = Cluster(tmp_path)
    try:
        invitation = other.found().run("friend", "invite", "ben", "--quota", "100MB").stdout
        with storage_server("s3", tmp_path / "s3", monkeypatch) as s3, storage_server("webdav", tmp_path / "dav", monkeypatch) as dav:
            s3_fields = {"URL": s3[2], "Access key": "storage-user", "Secret key": SECRET, "CA file": str(s3[4])}
            use_console(node, "targets", invitation=invitation, s3=s3_fields, webdav={"URL": dav[2], "User": "me", "Password": SECRET})
            assert [target["name"] for target in node.json("backup", "target", "list")["targets"]] == ["anna", "cloud"]
            for name in ("anna", "cloud"):
                node.run("backup", "verify", "--target", name)
        assert node.json("friend", "list")["friends"] == []
    finally:
        other.end()


def test_only_an_administrator_manages_backups_remotely(node, tmp_path):
    def remote(*words, check=True):
        key = {"STEAD_ACCESS_KEY": node.ready["access_key"], "STEAD_SECRET_KEY": node.ready["secret_key"]}
        return command("--server", node.ready["endpoints"]["api"], "backup", *words, check=check, **key)

    saved = put(node, {"key": os.urandom(MIB)})
    remote("target", "add", "nas", "dir", "--path", tmp_path, "--every", "off")
    remote("create", "--target", "nas")
    assert remote("kit", "nas").stdout == node.run("backup", "kit", "nas").stdout
    assert remote("list", "--target", "nas", "--json").stdout == node.run("backup", "list", "--target", "nas", "--json").stdout
    remote("restore", "--target", "nas", "--only", "bucket/box", "--as", "copy")
    verify(node, saved, "copy")
    assert "local socket" in remote("restore", tmp_path, "--only", "bucket/box", check=False).stderr
    assert call(node, node.ready, "POST", "backup/targets/nas/kit", {"print": False}).status == 403

    read_only = own_key(node, person(node, "boss", "--role", "admin"), read_only=True)
    for key in (read_only, person(node, "operator", "--role", "operator")):
        assert call(node, key, "POST", "backup/remote/targets/nas/kit", {"print": True}).status == 403
        for route in ("replace-kit", "targets/nas/old-kit", "targets/nas/revoke-kit"):
            assert call(node, key, "POST", f"backup/{route}", {}).status == 403
        assert call(node, key, "GET", "backup/targets/nas/snapshots/1/files?bucket=box").status == 403
    node.run("tenant", "create", "acme")
    assert call(node, person(node, "acme/boss", "--role", "admin"), "GET", "config/reference").status == 403


def test_snapshots(node):
    saved = put(node, {"deleted": b"one", "modified": b"two"})
    use_console(node, "snapshots")
    for bucket in ("box", "copy"):
        assert keys(node, bucket) == sorted(saved)
        verify(node, saved, bucket)
    listed = node.json("snapshot", "list")
    assert listed["schedules"] == {"copy": {"every_secs": 6 * 3600, "keep": 4}}
    [previous] = [one["name"] for one in listed["snapshots"] if one["bucket"] == "box"]
    node.run("snapshot", "restore", "box", previous)
    verify(node, {"added": b"later", "modified": b"later"})


def test_shares_and_a_users_own_smb_password(node):
    put(node, {"hello": b"shared"})
    node.s3().create_bucket(Bucket="other")
    person(node, "ann", "--role", "reader")
    use_console(node, "shares", smbPassword="another long secret")
    # The Account page finds the SMB server in this response, also for the most limited role.
    node.ready["endpoints"] |= ok(node, person(node, "ben", "--role", "member"), "GET", "overview")["node"]["endpoints"]
    client = Smb(node, ("ann", "another long secret"), "family")
    wait_for(lambda: client.status() == "OK")
    assert client.get("hello") == libnfs(node, "nfs-cat", "/box/hello") == b"shared"
    assert [share["name"] for share in node.json("smb", "list")["shares"]] == ["family"]
    [rule] = node.json("export", "list")["exports"][0]["rules"]
    assert (rule["network"], rule["read_only"]) == ("127.0.0.1/32", True)
    assert node.json("quota", "list")["quotas"][0]["limits"]["bytes"] == 1536 * MIB


def test_alerts(node, hook):  # noqa: F811
    use_console(node, "alerts", hook=hook.url)
    assert (hook.requests[0][0], hook.requests[0][2]["alerts"]) == ("/chat", [])
    assert hook.alerts("capacity")[0]["status"] == "firing"
    assert [receiver["name"] for receiver in node.json("alert", "list")["receivers"]] == ["chat"]
    assert setting(node, "alerts.ignore") == ["capacity"]


def test_disks(cluster, tmp_path):
    smartctl = tmp_path / "smartctl"
    smartctl.write_text("""echo '{"smart_status": {"passed": false}}'""")
    cluster.settings = f'[smart]\ncommand = ["sh", "{smartctl}"]\ndevices = ["fake-disk"]\n'
    node = cluster.found()
    node.run("config", "set", "smart.enabled", "true")
    wait_for(lambda: any(check["name"] == "smart fake-disk" for check in node.health_checks()), 30, "no SMART result")
    use_console(node, "disks")
    assert [(disk["role"], disk["can_lose"]) for disk in node.json("cluster", "can-lose")["disks"]] == [("system", False)]


def test_services(cluster):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        cluster.settings = f'[redis]\nlisten = "127.0.0.1:{taken.getsockname()[1]}"\n'
        node = cluster.found()
        use_console(node, "services")
    assert not next(module for module in node.json("module", "list")["items"] if module["name"] == "webdav")["running"]


def test_settings(cluster):
    cluster.settings = '[[webhook]]\nname = "private"\nurl = "http://127.0.0.1:9/hidden-token"\n'
    node = cluster.found()
    use_console(node, "settings", secret="hidden-token")
    assert [setting(node, name) for name in ("gc.retention_days", "trash.keep_days", "web.allow")] == [7, 7, []]
    assert node.json("config", "show")["waiting"] == ["tls.mode"]


def test_the_overview_shows_an_offline_host_as_unknown(node, cluster, tmp_path):
    put(node, {"key": os.urandom(3 * MIB)})
    node.run("backup", "target", "add", "nas", "dir", "--path", tmp_path, "--every", "off")
    node.run("backup", "create", "--target", "nas")
    second = cluster.add()
    wait_for(lambda: [bool(host["load"]) for host in ok(node, node.ready, "GET", "cluster/hosts")] == [True, True])
    second.stop()
    use_console(node, "overview")


@pytest.fixture
def compute():
    yield from compute_cluster(["apps", "ingress", "registry"])


def test_the_overview_links_to_an_app(compute, tmp_path):
    node = compute.found()
    Registry(node).push("web:1", [busybox()])
    up(node, tmp_path, "wiki", {"web": {"image": "web:1", "x-stead": {"ingress": {"host": "wiki.localhost"}}}})
    use_console(node, "apps", url=f"http://wiki.localhost:{urlsplit(node.ready['endpoints']['ingress']).port}/")
