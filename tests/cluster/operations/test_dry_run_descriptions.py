"""Commands whose dry run is a sentence destroy what it describes, and keep the data next to it."""

import json
import os
import shutil
import time

import nbd
import pytest
from accounts import call
from compute import (
    ECHO_DISK,
    Registry,
    build_probe,
    busybox,
    compute_cluster,
    layer,
    up,
)
from databases import sql
from inference import tiny_model
from nodes import wait_for
from resources import database, values
from servers import free_port
from storage import MIB, put, wait_check
from test_dry_runs import DESCRIBED, LOST_JOURNAL, Fixture
from test_offsite import friend  # noqa: F401

# ruff: noqa: F811

# An x86 boot sector that enables the ACPI power button, prints "ok", and powers off once the button is pressed.
# With a guest that ignores the button, `vm stop` takes a minute.
BOOT_CODE = bytes.fromhex("ba0206 b80001 ef baf803 b06f ee b06b ee b00a ee ba0006 ed f6c401 74fa ba0406 b80020 ef f4")


class Described(Fixture):
    """Identifies data by the phrase that a dry run must contain if, and only if, the command destroys it."""

    def expect(self, phrase, line, expected=""):
        self.readers[phrase] = lambda: self.shows(line, expected)

    def named_in(self, preview):
        return {phrase for phrase in self.readers if phrase in preview["description"]}

    def check(self, group, settle=None):
        readable = set(self.readers)
        for line in DESCRIBED[group]:
            readable = self.compare(line, readable, settle)


def test_volumes(cluster, tmp_path):
    node = cluster.found("--enable", "nbd")
    fixture = Described(node, tmp_path)
    half = MIB // 2
    fixture.run("volume create drive --size 1M")
    with nbd.connect(node, "drive") as client:
        client.write(half - 4, b"headtail", nbd.FUA)
        fixture.run("volume snapshot create drive@friday")
    fixture.readers = {
        "deletes volume drive": lambda: b"head" in nbd.content(node, "drive"),
        "volume drive beyond 512K": lambda: b"tail" in nbd.content(node, "drive"),
        "snapshot drive@friday": lambda: b"headtail" in nbd.content(node, "drive@friday"),
    }
    fixture.check("volumes")


def test_series(cluster, tmp_path):
    fixture = Described(cluster.found(), tmp_path)
    fixture.run("db create shop")
    for phrase, age in [("older than 1h", 3700), ("older than 30m", 1900)]:
        fixture.run("series write shop --precision s", f"age{age} watts=1 {int(time.time()) - age}")
        fixture.expect(phrase, "db sql shop select(measurement)from(stead_samples)", f"age{age}")
    fixture.check("series", lambda: fixture.run("series expire shop"))


def test_services(cluster, tmp_path):
    node = cluster.found("--enable", "vpn", "--enable", "sso", "--enable", "inference")
    fixture = Described(node, tmp_path)
    fixture.run("config set vpn.endpoint home.example.org:51820")
    fixture.run("user create ana")
    (tmp_path / "model.gguf").write_bytes(tiny_model())
    for name in ("doomed", "spared"):
        (tmp_path / name).mkdir()
        fixture.run(f"store add {name} dir --path {tmp_path / name}")
        fixture.run(f"bucket create {name}")
        fixture.run(f"bucket set {name} --store {name}")
        content = os.urandom(100_000).hex()
        put(node, {"file": content}, name)
        fixture.expect(f"store {name}", f"cat {name}/file", content)
        fixture.run(f"sso add {name} --url http://127.0.0.1:{free_port()} --client-id stead --map staff=reader --secret-stdin")
        fixture.expect(f"provider {name}", "sso list", name)
        fixture.run(f"vpn add {name} --user ana")
        fixture.expect(f"device {name}", "vpn list", name)
        fixture.run(f"model add {name} {tmp_path}/model.gguf")
        fixture.expect(f"model/{name}", "model list", name)
    for phrase, key in [("root access key", node.ready), ("key script", node.json("key", "create", "script"))]:
        fixture.readers[phrase] = lambda key=key: call(node, key, "GET", "buckets").status == 200
    fixture.check("services")


def test_backups(cluster, tmp_path):
    fixture = Described(cluster.found(), tmp_path)
    for number, phrase in [(1, f"snapshots in {tmp_path}/plain. Only the newest 1 stay"), (2, "all snapshots")]:
        fixture.run("backup create {directory}/plain")
        fixture.expect(phrase, f"backup verify {tmp_path}/plain --snapshot {number}")
    (tmp_path / "nas").mkdir()
    fixture.run("backup target add nas dir --path {directory}/nas --every off")

    def back_up(name):
        fixture.run("backup create --target nas")
        kit = fixture.run("backup kit nas").stdout
        (tmp_path / name).write_text(kit)
        return kit

    fixture.expect("gets a new kit", "backup kit nas", back_up("old"))
    fixture.expect("in nas that are older than its current kit", "backup verify --kit {directory}/old --snapshot 1")
    fixture.check("kits")
    del fixture.readers["gets a new kit"]
    back_up("new")
    fixture.expect("deletes the backups in nas", "backup verify --kit {directory}/new --snapshot 2")
    fixture.expect("only the kit that `stead backup kit nas` prints", "backup verify --target nas --snapshot 2")
    fixture.check("backups")


def test_friends(cluster, friend, tmp_path):
    guest = Fixture(cluster.found(), tmp_path)
    fixture = Described(friend, tmp_path)
    invitation = fixture.run("friend invite ben --quota 100MB").stdout
    guest.run(f"friend accept {invitation} --name anna --every off")
    guest.run("backup create --target anna")
    fixture.readers["backups that ben stores"] = lambda: guest.shows("backup verify --target anna", "")
    fixture.check("friends")


def test_images(cluster, tmp_path):
    cluster.settings = "[images]\nupstreams = []\n"
    fixture = Described(cluster.found("--enable", "registry"), tmp_path)
    registry = Registry(fixture.node)
    untagged = registry.push("blog:1", [layer({"file": b"replaced"})])
    for tag in "12":
        registry.push(f"blog:{tag}", [layer({"file": tag.encode()})])
    for phrase, version in [("images without a tag", untagged), ("blog:1", "1"), ("blog:2", "2")]:
        fixture.readers[phrase] = lambda version=version: registry.send("GET", f"blog/manifests/{version}").status == 200
    fixture.run("config set images.gc_grace_seconds 1")
    # Image GC spares everything that is younger than the grace period.
    time.sleep(2)
    fixture.check("images")


def test_functions(cluster, tmp_path):
    fixture = Described(cluster.found("--enable", "functions"), tmp_path)
    probe = build_probe(tmp_path)
    for name in ("doomed", "spared"):
        fixture.run(f"fn deploy {probe} --name {name} --timeout 1m")
        fixture.expect(f"function {name}", f"fn call {name} --body hello", "hello")
    fixture.check("functions")


@pytest.fixture
def compute():
    yield from compute_cluster(["apps", "vms", "registry", "nbd"])


def test_apps(compute, tmp_path):
    node = compute.found()
    fixture = Described(node, tmp_path)
    Registry(node).push("web:1", [busybox()])
    wait_for(lambda: fixture.shows("compute nodes --json", "apps"))
    for name in ("blog", "wiki"):
        up(node, tmp_path, name, {"web": {"image": "web:1", "deploy": {"replicas": 0}}}, "--detach")
        fixture.expect(f"app/{name}", f"app show {name}")
        fixture.run(f"volume create {name}.files --size 1M")
        fixture.readers[f"volume/{name}."] = lambda name=name: fixture.read_volume(f"{name}.files")
    fixture.run("job run --name encode web:1 echo finished")
    fixture.expect("job encode", "job logs encode", "finished")
    fixture.check("apps")


def test_machines(compute, tmp_path):
    node = compute.found()
    fixture = Described(node, tmp_path)
    wait_for(lambda: fixture.shows("compute nodes --json", "vms"))
    (tmp_path / "disk").write_bytes(BOOT_CODE + ECHO_DISK[len(BOOT_CODE) :])
    for name in ("web", "mail"):
        fixture.run(f"vm create {name} --image {tmp_path}/disk --memory 32M")
        wait_for(lambda name=name: "ok" in fixture.run(f"vm logs {name}").stdout.split())
        fixture.run(f"vm stop {name}")
        fixture.expect(f"vm/{name}", f"vm show {name}")
        fixture.readers[f"volume/vm-{name}"] = lambda name=name: fixture.read_volume(f"vm-{name}")
    fixture.run("vm snapshot web base")
    with nbd.connect(node, "vm-web") as client:
        client.write(4096, b"recent", nbd.FUA)
    previous = node.json("vm", "restore", "web", "base")["previous"]
    assert b"recent" not in nbd.content(node, "vm-web")
    node.run("vm", "restore", "web", previous)
    assert b"recent" in nbd.content(node, "vm-web")
    fixture.check("machines")


def test_only_the_writes_in_a_lost_journal_are_discarded(cluster, tmp_path):
    node = cluster.found("--enable", "nbd")
    fixture = Fixture(node, tmp_path)
    database(node, "shop", "checkpoint")
    fixture.run("db recover shop")
    fixture.run("volume create drive --size 1M")
    with nbd.connect(node, "drive") as client:
        client.write(0, b"checkpoint")
        fixture.run("volume snapshot create drive@friday")
        client.write(0, b"journal")
        sql(node, "shop", "insert into t values ('journal')")
        node.kill()
    shutil.rmtree(f"{node.data}/journal")
    node.start("--enable", "nbd")
    wait_check(node, "databases", "cannot recover database shop")
    wait_check(node, "volumes", "cannot recover volume drive")
    for line in LOST_JOURNAL:
        preview = json.loads(fixture.run(f"{line} --dry-run --json").stdout)
        assert f"{line.split()[2]} whose journal is lost" in preview["description"]
        assert "--force" in fixture.run(line.removesuffix("--force"), check=False).stderr
        fixture.run(line)
    assert values(node, "shop") == ["checkpoint"]
    assert nbd.content(node, "drive").startswith(b"checkpoint")
