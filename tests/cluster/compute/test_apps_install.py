"""`stead app install`: imports, buckets, previews, failover, and the host data of `app up`."""

import gzip
import json
import os
import shutil
import signal
import sqlite3
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from compute import Registry, busybox, compute_cluster, shell, stead
from nodes import BINARY, wait_for


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        previous = os.umask(0o077)
        node = cluster.found()
        os.umask(previous)
        Registry(node).push("web:1", [gzip.compress(busybox(), 1)])
        yield node


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "registry"], lab, "[compute]\nfailover_seconds = 3\n")


def project(directory, services, files=None, **top):
    for name, content in (files or {}).items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    directory.mkdir(exist_ok=True)
    services = {name: {"image": "web:1", "restart": "always", **service} for name, service in services.items()}
    (directory / "compose.yaml").write_text(json.dumps({"services": services, **top}))
    return directory


def install(node, directory, *options, check=True):
    return stead(node, "app", "install", directory, *options, check=check)


def listing(directory):
    return subprocess.check_output(["find", directory, "-printf", "%p %s %m %U %T@\n"], text=True)


def volumes(node, app):
    return sorted(volume["name"] for volume in node.json("volume", "list") if volume["name"].startswith(f"{app}."))


@pytest.mark.essential
def test_a_project_is_imported_and_its_source_stays_untouched(node, tmp_path):
    big = os.urandom(3 << 20)
    mounts = ["./data:/data", "./site.conf:/etc/site.conf:ro", "./new:/new", "./settings.ini:/settings.ini"]
    services = {"web": {"volumes": mounts}, "worker": {"volumes": ["./data/in box:/inbox:ro"]}}
    site = project(tmp_path / "site", services, {"data/big": big, "data/in box/é": "mail", "site.conf": "one", "settings.ini": "a=1"})
    os.link(site / "data/big", site / "data/twin")
    (site / "data/link").symlink_to("/etc/passwd")
    os.chown(site / "data/big", 70, 71)
    os.utime(site / "data/big", (1e9, 1e9))
    before = listing(site)
    install(node, site)
    script = "stat -c '%u:%g %h %Y %s' /data/big; readlink /data/link; cat /etc/site.conf /settings.ini; echo x > '/data/in box/new'; touch /new/file"
    assert shell(node, "site", "web", script).stdout == f"70:71 2 1000000000 {len(big)}\n/etc/passwd\nonea=1"
    assert shell(node, "site", "worker", "cat /inbox/é /inbox/new; touch /inbox/f || echo refused").stdout == "mailx\nrefused\n"
    assert listing(site) == before and volumes(node, "site") == ["site.dir.data", "site.dir.new", "site.dir.settings.ini"]
    assert json.loads(install(node, site, "--json").stdout)["revision"] == 1
    assert "was imported" in stead(node, "app", "up", "-f", site / "compose.yaml", check=False).stderr
    stead(node, "app", "down", "site", "--volumes")
    assert "compute/volumes/site." not in Path("/proc/self/mounts").read_text()


def test_edits_apply_unless_the_app_has_changed_its_copy(node, tmp_path):
    mounts = ["./ro:/ro:ro", "./large:/large:ro", "./untouched:/untouched", "./written:/written", "./both:/both", "./single:/single", "/untouched/modules"]
    names = ["ro/f", "large/f", "untouched/f", "written/f", "both/f", "both/g", "single"]
    site = project(tmp_path / "edits", {"web": {"volumes": mounts}}, dict.fromkeys(names, "1") | {"large/pad": os.urandom(3 << 20)})
    install(node, site)
    shell(node, "edits", "web", "echo -n app | tee /written/g /both/g")
    for name in names:
        (site / name).write_text("2")
    assert "volume edits.dir.both keeps its files, because g has changed" in install(node, site).stderr
    read = lambda: shell(node, "edits", "web", "cat /ro/f /large/f /untouched/f /single /written/f /written/g /both/f /both/g").stdout
    assert read() == "22222app1app"
    (tmp_path / "new").write_text("2")
    assert "Read-only" in stead(node, "app", "cp", "edits", tmp_path / "new", "web:/ro/f", check=False).stderr
    stead(node, "app", "cp", "edits", tmp_path / "new", "web:/single")
    assert " /single " in shell(node, "edits", "web", "cat /proc/mounts").stdout
    # The project may move, and lose the sources of its volumes.
    moved = site.rename(tmp_path / "moved")
    for name in ("large", "untouched", "written", "both"):
        shutil.rmtree(moved / name)
    (moved / "single").unlink()
    install(node, moved, "--name", "edits")
    assert read() == "22222app1app"
    stead(node, "app", "down", "edits", "--volumes")


def test_a_stale_journal_never_joins_a_changed_database(node, tmp_path):
    site = project(tmp_path / "journal", {"web": {"volumes": ["./data:/data"]}}, {"data/app.ini": "1", "data/static/logo": b"\0a"})
    database = sqlite3.connect(site / "data/app.db")
    database.executescript("pragma journal_mode = wal; create table t (n)")
    database.close()
    install(node, site)
    shell(node, "journal", "web", "echo >> /data/app.db")
    (site / "data/app.ini").write_text("2")
    (site / "data/static/logo").write_bytes(b"\0b")
    install(node, site)
    assert shell(node, "journal", "web", "cat /data/app.ini /data/static/logo").stdout == "2\0b"
    database = sqlite3.connect(site / "data/app.db")
    database.executescript("insert into t values (1)")
    assert "keeps its files, because the directory of app.db-" in install(node, site).stderr
    database.close()
    assert shell(node, "journal", "web", "ls /data").stdout.split() == ["app.db", "app.ini", "static"]
    stead(node, "app", "down", "journal", "--volumes")


def test_sources_that_were_missing_arrive_with_the_next_install(node, tmp_path):
    site = project(tmp_path / "late", {"web": {"volumes": ["./ro.conf:/ro.conf:ro", "./rw.conf:/rw.conf"]}})
    install(node, site)
    assert shell(node, "late", "web", "find /ro.conf /rw.conf -type d").stdout.split() == ["/ro.conf", "/rw.conf"]
    for name in ("ro.conf", "rw.conf"):
        (site / name).write_text(name)
    install(node, site)
    assert shell(node, "late", "web", "cat /ro.conf /rw.conf").stdout == "ro.confrw.conf"
    stead(node, "app", "down", "late", "--volumes")


def test_a_failed_import_changes_nothing(node, tmp_path):
    files = {"a/pad": os.urandom(3 << 20), "b/pad": os.urandom(3 << 20)}
    site = project(tmp_path / "broken", {"web": {"volumes": ["./a:/a", "./b:/b"]}}, files)
    with subprocess.Popen(["sh", "-c", "while :; do echo >> b/log; sleep 0.01; done"], cwd=site) as writer:
        failed = install(node, site, check=False)
        writer.kill()
    assert failed.returncode == 1 and f"cannot import {site}/b" in failed.stderr
    assert volumes(node, "broken") == [] and "broken" not in [app["name"] for app in node.json("app", "ls")]
    assert not (Path(node.data) / "compute/import").exists()
    (site / "b/log").write_text("final")
    install(node, site)
    assert shell(node, "broken", "web", "cat /b/log").stdout == "final"
    project(site, {"web": {"volumes": [".:/all"]}})
    assert "is already in volume broken.dir.a" in install(node, site, check=False).stderr
    stead(node, "app", "down", "broken", "--volumes")


def test_host_data_is_named_and_then_imported_while_the_app_is_stopped(node, tmp_path):
    site = project(tmp_path / "legacy", {"web": {"volumes": ["./data:/data"]}})
    stead(node, "app", "up", "-f", site / "compose.yaml")
    shell(node, "legacy", "web", "echo -n kept > /data/f")
    assert [risk["host_data"] for risk in node.json("cluster", "can-lose")["workloads"]] == [[f"{site}/data"]]
    assert f"does not include {site}/data" in node.run("backup", "create", tmp_path / "backup").stderr
    assert "stead app stop legacy" in install(node, site, check=False).stderr
    stead(node, "app", "stop", "legacy")
    install(node, site, "--yes")
    assert shell(node, "legacy", "web", "cat /data/f").stdout == "kept" and node.json("cluster", "can-lose")["workloads"] == []
    assert "whose current data is in volume legacy.dir.data" in stead(node, "app", "rollback", "legacy", "--yes", check=False).stderr
    assert node.json("app", "rollback", "legacy", "--keep-data", "--yes")["phase"] == "running"
    assert "has an earlier import" in install(node, site, check=False).stderr
    stead(node, "app", "down", "legacy", "--volumes")


def test_a_link_in_a_volume_cannot_redirect_another_mount(node, tmp_path):
    (tmp_path / "secret").write_text("host")
    site = project(tmp_path / "links", {"one": {"volumes": ["./data:/data"]}, "two": {"volumes": ["./data/sub:/sub"]}}, {"data/sub/f": "inside"})
    install(node, site)
    shell(node, "links", "one", f"mkdir -p /data{tmp_path}; echo -n volume > /data{tmp_path}/secret; mv /data/sub /data/old; ln -s {tmp_path} /data/sub")
    stead(node, "app", "restart", "links", "two")
    assert shell(node, "links", "two", "cat /sub/secret").stdout == "volume"
    stead(node, "app", "down", "links", "--volumes")


def test_a_bucket_is_mounted_and_outlives_a_restart_of_the_node(node, tmp_path):
    services = {"web": {"volumes": ["media:/media"], "user": "70"}, "viewer": {"volumes": ["media:/media:ro"]}}
    site = project(tmp_path / "films", services, volumes={"media": {"x-stead": {"bucket": "films"}}})
    assert 'bucket "films" does not exist' in install(node, site, check=False).stderr
    node.run("bucket", "create", "films")
    node.s3().put_object(Bucket="films", Key="a/one", Body=b"1")
    install(node, site)
    node.kill()
    node.start()
    assert shell(node, "films", "web", "cat /media/a/one; echo -n 2 > /media/a/two").stdout == "1"
    assert node.s3().get_object(Bucket="films", Key="a/two")["Body"].read() == b"2"
    assert shell(node, "films", "viewer", "rm /media/a/one", check=False).returncode == 1
    stead(node, "app", "down", "films")
    assert "/buckets/" not in Path("/proc/self/mounts").read_text() and node.s3().list_objects_v2(Bucket="films")["KeyCount"] == 2


def test_a_node_that_is_killed_while_its_volume_waits_starts_again(node, tmp_path):
    install(node, project(tmp_path / "busy", {"web": {"volumes": ["./data:/data"]}}))
    (file,) = Path(node.data).glob("compute/volumes/busy.*/pid")
    daemon = int(file.read_text())
    os.kill(daemon, signal.SIGSTOP)
    try:
        # The node's check of the volume is now waiting, but other apps can still be mounted.
        time.sleep(6)
        install(node, project(tmp_path / "other", {"web": {"volumes": ["./data:/data"]}}))
        node.process.kill()
        node.process.wait(30)
    finally:
        os.kill(daemon, signal.SIGCONT)
    node.start()
    for app in ("busy", "other"):
        shell(node, app, "web", "touch /data/f && sync /data/f")
        stead(node, "app", "down", app, "--volumes")


def test_concurrent_writes_reach_a_volume_intact(node, tmp_path):
    install(node, project(tmp_path / "parallel", {name: {"volumes": ["./data:/data"]} for name in ("web", "worker")}))
    write = "for n in 1 2 3 4; do (head -c 8000000 /dev/urandom > /data/$HOSTNAME$n; sync /data/$HOSTNAME$n) & done; wait"
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda service: shell(node, "parallel", service, write), ["web", "worker"]))
    cached = shell(node, "parallel", "web", "md5sum /data/*").stdout
    stead(node, "app", "stop", "parallel")
    assert stead(node, "app", "run", "parallel", "web", "sh", "-c", "md5sum /data/*", input="").stdout == cached and cached.count("\n") == 8
    stead(node, "app", "down", "parallel", "--volumes")


def test_a_full_volume_is_reported(node, tmp_path):
    install(node, project(tmp_path / "full", {"web": {"volumes": ["small:/data"]}}, volumes={"small": {"x-stead": {"size": "16M"}}}))
    shell(node, "full", "web", "cat /dev/zero > /data/f", check=False)
    wait_for(lambda: node.json("app", "show", "full")["warnings"] == ["volume full.small is 100% full"])
    wait_for(lambda: "volume full.small is 100% full" in node.run("doctor", check=False).stdout)
    shell(node, "full", "web", "rm /data/f")
    wait_for(lambda: node.json("app", "show", "full")["warnings"] == [])
    stead(node, "app", "down", "full", "--volumes")


@pytest.mark.parametrize(
    "service, accepted, fails_over, reason",
    [
        ({"volumes": ["./data:/data", "../shared:/shared", "/etc/localtime:/etc/localtime"]}, True, True, ""),
        ({"volumes": ["/mnt/media:/media"]}, True, False, "writes to the host path /mnt/media"),
        ({"devices": ["/dev/ttyUSB0"]}, True, False, "only on nodes that have /dev/ttyUSB0"),
        ({"volumes": ["/var/run/docker.sock:/var/run/docker.sock"]}, False, False, "instead of Watchtower"),
        ({"build": "./absent"}, True, True, ""),
        ({"volumes": [{"type": "bind", "source": "./a", "target": "/a", "bind": {"create_host_path": False}}]}, False, False, "does not exist"),
        ({"volume": []}, False, False, "did you mean volumes?"),
    ],
)
def test_a_preview_needs_no_node(tmp_path, service, accepted, fails_over, reason):
    site = project(tmp_path / "site", {"web": service})
    before = listing(tmp_path)
    done = subprocess.run([BINARY, "--data", tmp_path / "none", "app", "install", site, "--dry-run", "--json"], capture_output=True, check=False)
    preview = json.loads(done.stdout)
    assert (done.returncode, preview["accepted"], preview["fails_over"]) == (int(not accepted), accepted, fails_over)
    assert reason in " ".join(preview["reasons"]) and bool(reason) == bool(preview["reasons"]) and listing(tmp_path) == before


def test_imported_data_fails_over_and_host_data_keeps_its_node(hosts, tmp_path):
    first, second, _ = hosts.of(3).nodes
    Registry(first).push("web:1", [busybox()])
    places = lambda node, app: {one["node"] for one in node.json("app", "show", app)["instances"]}
    shared = {"writer": {"volumes": ["./data:/data"]}, "reader": {"volumes": ["./data/sub:/sub:ro"]}}
    pinned = project(tmp_path / "pinned", shared, {"data/sub/f": "x"})
    assert "cannot fail over" in stead(second, "app", "up", "-f", pinned / "compose.yaml").stderr
    stead(first, "app", "down", "pinned")
    stead(first, "app", "up", "-f", pinned / "compose.yaml")
    assert places(first, "pinned") == {second.status()["node"]}
    assert "safe, except app/pinned" in first.run("cluster", "can-lose").stdout
    stead(first, "app", "down", "pinned")

    chain = {"a": {"volumes": ["./one:/one", "./conf:/conf:ro"]}, "b": {"volumes": ["./two:/two"]}, "c": {"volumes": ["./one:/one", "./two:/two"]}}
    site = project(tmp_path / "site", chain, {"one/big": os.urandom(3 << 20), "two/f": "small", "conf": "text"})
    install(first, site)
    shutil.rmtree(site)
    expected = shell(first, "site", "c", "echo more >> /two/f; sync /two/f; md5sum /one/big /two/f").stdout
    (home,) = places(first, "site")
    victim = next(node for node in hosts.nodes if node.status()["node"] == home)
    victim.kill()
    victim.host.cut()
    survivor = hosts.running()[0]
    show = lambda: survivor.run("app", "show", "site", "--json", check=False).stdout
    wait_for(lambda: '"phase":"running"' in (text := show()) and home not in text, 120)
    assert shell(survivor, "site", "c", "md5sum /one/big /two/f").stdout == expected and shell(survivor, "site", "a", "cat /conf").stdout == "text"

    # Without a quorum, a node still prints its own logs.
    (home,) = places(survivor, "site")
    shell(survivor, "site", "a", "echo last words > /proc/1/fd/1")
    last, other = sorted(hosts.running(), key=lambda node: node.status()["node"] != home)
    other.kill()
    assert "a.1 | last words" in stead(last, "app", "logs", "site").stdout
