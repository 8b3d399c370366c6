"""Restores of one resource into a running cluster, and restore drills."""

import os
import subprocess
from pathlib import Path

import pytest
from accounts import ok, person, s3, send, sign_in
from compute import Registry, busybox, compute_cluster, remove_workloads, shell, up
from databases import request, sql
from nodes import BINARY, wait_for
from resources import answer, database, dump, names, values
from servers import free_port
from storage import MIB, check, files, flip, local_bytes, mixed, put, refused, verify
from test_streams import webhook


@pytest.fixture
def node(cluster):
    return cluster.found()


@pytest.fixture
def backup(tmp_path):
    return tmp_path / "backup"


def test_doctor_notes_data_without_a_backup(node, backup):
    database(node, "shop", "row")
    assert "db/shop" in check(node, "backup coverage")
    node.run("backup", "create", backup)
    node.run("bucket", "create", "later")
    note = check(node, "backup coverage")
    assert note.startswith("ok") and "bucket/later" in note and "db/shop" not in note


@pytest.mark.parametrize("is_foreign", [False, True])
def test_a_deleted_tenant_returns_with_its_users_and_encrypted_data(cluster, node, backup, is_foreign):
    node.run("tenant", "create", "acme")
    ana, objects = person(node, "acme/ana", "--role", "admin"), mixed(large=1)
    (client := s3(node, ana)).create_bucket(Bucket="box")
    for key, body in objects.items():
        client.put_object(Bucket="box", Key=key, Body=body)
    ok(node, ana, "POST", "databases/shop", {})
    cid = ok(node, ana, "POST", "databases/shop/attachments", b"attached")["cid"]
    request(node, "shop", f"create table t (file OBJECT); insert into t values ('{cid}')", key=ana)
    ok(node, ana, "PUT", "secrets/mail", {"value": "password"})
    ok(node, ana, "POST", "streams/orders", {"events": [{"type": "Placed", "data": "tea"}]})
    node.run("backup", "create", backup)
    definitions = dump(node, "--tenant", "acme")

    client.delete_object(Bucket="box", Key="o1")
    assert node.json("backup", "restore", backup, "--bucket", "box", "--tenant", "acme")["restored"] == 1
    node.run("backup", "restore", backup, "--only", "db/shop", "--tenant", "acme", "--as", "copy")
    assert "db/copy" in names(node, "--tenant", "acme") - names(node)
    node.run("tenant", "delete", "acme", "--with-data")
    node.run("gc", "--free-now")
    assert not Path(node.data, "tenants/acme").exists()
    assert "--as" in refused(node, "backup", "restore", backup, "--only", "tenant/acme")
    if is_foreign:
        cluster.nodes.append(node := cluster.new().start())
    node.run("backup", "restore", backup, "--only", "tenant/acme", "--as", "again")
    node.run("gc", "--free-now")

    client = s3(node, ana := sign_in(node, "again/ana"))
    assert dump(node, "--tenant", "again") == definitions
    assert {key: client.get_object(Bucket="box", Key=key)["Body"].read() for key in objects} == objects
    assert send(node, ana, "GET", f"databases/shop/attachments/{cid}").read() == b"attached"
    assert ok(node, ana, "GET", "secrets/mail")["value"] == "password"
    assert "tea" in str(ok(node, ana, "GET", "streams/orders"))


def test_a_bucket_returns_to_its_store(node, backup, tmp_path):
    (tmp_path / "nas").mkdir()
    for command in (f"store add nas dir --path {tmp_path}/nas", "bucket create box", "bucket set box --store nas"):
        node.run(*command.split())
    objects = put(node, mixed())
    for command in (f"backup create {backup}", "rm -r box/", "bucket delete box", "store wait", "gc --free-now"):
        node.run(*command.split())
    node.run("backup", "restore", backup, "--only", "bucket/box")
    assert local_bytes(node) < MIB and dump(node)["bucket"]["box"]["store"] == "nas"
    node.run("gc", "--free-now")
    verify(node, objects)


def test_a_damaged_or_interrupted_restore_creates_nothing(node, backup):
    database(node, "shop", "row")
    sql(node, "shop", "create table large as with n(i) as (select 1 union all select i + 1 from n limit 90) select randomblob(1000000) from n")
    node.run("backup", "create", backup)
    node.run("db", "delete", "shop")
    node.run("gc", "--free-now")
    command = ("backup", "restore", backup, "--only", "db/shop")
    with subprocess.Popen([BINARY, "--data", node.data, *command], stderr=subprocess.PIPE) as restore:
        while sum(pack.stat().st_blocks for pack in files(node.data, "blocks/*.pack")) * 512 < 4 * MIB:
            assert restore.poll() is None
        node.kill()
        assert b"STEAD-" in restore.stderr.read()
    assert not names(node.start())
    node.run(*command)
    assert values(node, "shop") == ["row"] and sql(node, "shop", "pragma integrity_check") == [["ok"]]

    pack = max(files(backup, "packs/*.pack"), key=os.path.getsize)
    with open(pack, "r+b") as file:
        file.seek(pack.stat().st_size // 3)
        file.write(bytes(40 * MIB))
    assert "damaged" in refused(node, *command, "--as", "copy")
    flip(files(backup, "snapshots/*")[0])
    assert "damaged" in refused(node, *command, "--as", "copy")
    assert names(node) == {"db/shop"}


@pytest.fixture
def workers():
    yield from compute_cluster(["apps", "registry"])


def wiki(node, directory):
    Registry(node).push("web:1", [busybox()])
    up(node, directory, "wiki", "services: {web: {image: 'web:1', volumes: ['pages:/pages']}}\nvolumes: {pages: {}}")
    shell(node, "wiki", "web", "echo saved > /pages/home")


def page(node, app):
    return wait_for(lambda: shell(node, app, "web", "cat /pages/home", check=False).stdout, 120).strip()


def test_an_app_returns_with_its_volumes_and_its_image(workers, backup, tmp_path):
    wiki(node := workers.found(), tmp_path)
    node.run("backup", "create", backup)
    shell(node, "wiki", "web", "echo later > /pages/home")
    assert node.json("backup", "restore", backup, "--only", "app/wiki", "--as", "copy")["restored"] == ["volume/copy.pages", "app/copy"]
    assert [page(node, app) for app in ("wiki", "copy")] == ["later", "saved"]
    assert node.json("du")["files"]["compute"] < 50 * MIB, "mounted volumes are counted as blocks"
    node.run("app", "down", "wiki", "--volumes")
    assert node.json("trash", "restore", "app/wiki")["resources"] == ["volume/wiki.pages", "app/wiki"]
    assert page(node, "wiki") == "later"
    node.run("app", "down", "wiki")
    assert "volume/wiki.pages already exists" in refused(node, "backup", "restore", backup, "--only", "app/wiki")
    for command in ("volume delete wiki.pages", "app down copy --volumes", "image rm web:1", "gc --free-now"):
        node.run(*command.split())
    node.run("backup", "restore", backup, "--only", "app/wiki")
    assert page(node, "wiki") == "saved"


def test_an_app_with_host_data_waits_for_an_update_after_a_full_restore(workers, backup, tmp_path):
    node = workers.found()
    Registry(node).push("web:1", [busybox()])
    pages = tmp_path / "pages"
    pages.mkdir()
    (pages / "home").write_text("saved")
    up(node, tmp_path, "wiki", {"web": {"image": "web:1", "volumes": [f"{pages}:/pages"]}})
    node.run("backup", "create", backup)
    node.kill()
    remove_workloads(node)
    copy = workers.new()
    workers.nodes.append(copy)
    copy.run("backup", "restore", backup, "--yes")
    copy.start()
    wait_for(lambda: "stead app update wiki" in copy.run("app", "show", "wiki", "--json", check=False).stdout, 60)
    copy.run("app", "update", "wiki")
    assert page(copy, "wiki") == "saved"


def test_a_drill_runs_and_sends_nothing_until_it_is_promoted(workers, backup, tmp_path):
    with webhook(port := free_port()) as received:
        wiki(node := workers.found(), tmp_path)
        node.run("subscription", "create", "billing", "orders", "--webhook", f"http://127.0.0.1:{port}")
        node.run("alert", "add", "pager", "--webhook", f"http://127.0.0.1:{port}")
        node.run("config", "set", "alerts.delay_seconds", "1")
        node.run("backup", "create", backup)
        node.kill()
        remove_workloads(node)
        received.clear()
        workers.nodes.append(copy := workers.new())
        assert answer(copy, "", "backup", "restore", backup)[0]
        assert answer(copy, "drill", "backup", "restore", backup)[0] == 0
        copy.start().run("stream", "append", "orders", "Placed", "1")
        assert check(copy, "drill").startswith("warn") and "drill" in refused(copy, "ticket")
        assert "drill" in refused(copy, "backup", "create", backup)
        copy.stop()
        assert "app/wiki" in names(copy.start())
        with pytest.raises(AssertionError):
            wait_for(lambda: received or files(copy.data, "compute/runtime/**/*"), 8)
        copy.run("backup", "promote")
        wait_for(lambda: any(event.get("type") == "Placed" for event in received))
        assert page(copy, "wiki") == "saved" and not check(copy, "drill")
