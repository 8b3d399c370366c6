"""Updates that protect an app's data, and the daily commands."""

import gzip
import json
import os
import pty
import subprocess
from pathlib import Path

import pytest
from compute import Registry, busybox, compute_cluster, layer, shell, stead, up
from nodes import BINARY, wait_for

HEALTH = {"test": "wget -qO- 127.0.0.1", "interval": "1s", "retries": 2}
SERVE = "exec httpd -f -h /www"
# Leaves a trace if it ever starts on half-migrated data.
OLD = f"grep -q half /data/schema && echo corrupted; echo 1 > /data/schema; {SERVE}"
BROKEN = "echo half > /data/schema; exit 1"


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        node = cluster.found()
        node.base = gzip.compress(busybox(), 1)
        Registry(node).push("web:1", [node.base])
        yield node


@pytest.fixture(autouse=True)
def remove_apps(node):
    yield
    for app in node.json("app", "ls"):
        stead(node, "app", "down", app["name"], "--volumes")


def service(script, **more):
    return {"image": "web:1", "command": ["sh", "-c", script], "volumes": ["data:/data"], "healthcheck": HEALTH, **more}


def deploy(node, directory, services, check=True):
    text = json.dumps({"services": services, "volumes": {name: {"x-stead": {"size": "32M"}} for name in ("data", "rows")}})
    return up(node, directory, "site", text, check=check)


def read(node, *paths, service="web"):
    return shell(node, "site", service, f"cat {' '.join(paths)}").stdout.split()


@pytest.mark.essential
def test_a_failed_update_that_never_served_restores_the_data(node, tmp_path):
    proxy = service(SERVE, volumes=["rows:/rows"], depends_on=["web"], ports=["8090:80"])
    deploy(node, tmp_path, {"proxy": proxy, "web": service(OLD)})
    shell(node, "site", "web", "echo unsynced > /data/last")
    failed = deploy(node, tmp_path, {"proxy": proxy, "web": service(BROKEN)}, check=False)
    assert "rolled back to revision 1" in failed.stderr and "volumes return" in failed.stderr
    assert read(node, "/data/schema", "/data/last") == ["1", "unsynced"] and "corrupted" not in stead(node, "app", "logs", "site").stdout
    snapshots = node.json("app", "show", "site")["snapshots"]
    assert [(one["revision"], one["volumes"]) for one in snapshots] == [(1, ["site.data", "site.rows"]), (2, ["site.data"])]


def test_an_update_that_has_served_waits_for_a_decision(node, tmp_path):
    late = lambda script: service(script, depends_on={"web": {"condition": "service_healthy"}})
    old = {"web": service(OLD, ports=["8091:80"]), "worker": late(SERVE)}
    deploy(node, tmp_path, old)
    new = {"web": service(f"echo 2 > /data/schema; echo order > /data/new; {SERVE}", ports=["8091:80"]), "worker": late(BROKEN)}
    assert "--with-data or --keep-data" in deploy(node, tmp_path, new, check=False).stderr
    assert (node.json("app", "show", "site")["phase"], read(node, "/data/new")) == ("failed", ["order"])
    for refused in (deploy(node, tmp_path, old, check=False), stead(node, "app", "rollback", "site", check=False)):
        assert "may be half migrated" in refused.stderr
    stead(node, "app", "rollback", "site", "--with-data")
    assert shell(node, "site", "web", "ls /data").stdout == "schema\n" and "corrupted" not in stead(node, "app", "logs", "site").stdout
    # The data that the restore replaced is still there.
    stead(node, "volume", "export", f"site.data@{node.json('app', 'show', 'site')['snapshots'][-1]['name']}", tmp_path / "image")
    assert subprocess.check_output(["debugfs", "-R", "cat /data/new", tmp_path / "image"]) == b"order\n"


def test_a_slow_migration_finishes_and_can_be_undone_and_redone(node, tmp_path):
    deploy(node, tmp_path, {"web": service(OLD)})
    deploy(node, tmp_path, {"web": service(f"grep -q 2 /data/schema || {{ echo half > /data/schema; sleep 6; echo 2 > /data/schema; }}; {SERVE}")})
    shell(node, "site", "web", "echo later > /data/later")
    stead(node, "app", "rollback", "site", "--with-data")
    assert (node.json("app", "show", "site")["revision"], shell(node, "site", "web", "ls /data").stdout) == (1, "schema\n")
    assert "no such snapshot" in stead(node, "app", "rollback", "site", "--with-data", check=False).stderr
    stead(node, "app", "rollback", "site", "--to", "2", "--with-data")
    assert read(node, "/data/schema", "/data/later") == ["2", "later"]
    for version in "345":
        deploy(node, tmp_path, {"web": service(SERVE, environment={"VERSION": version})})
    assert len(node.json("volume", "snapshot", "list", "site.data")) == 5


def test_failed_updates_and_restores_keep_the_snapshot_from_before_the_update(node, tmp_path):
    deploy(node, tmp_path, {"web": service(SERVE)})
    shell(node, "site", "web", "echo first > /data/file")
    deploy(node, tmp_path, {"web": service(SERVE, environment={"VERSION": "2"})})
    shell(node, "site", "web", "echo converted > /data/file")
    for code in (1, 2):
        assert "volumes return" in deploy(node, tmp_path, {"web": service(f"exit {code}")}, check=False).stderr
    stead(node, "app", "rollback", "site")

    assert "(before an update)" in stead(node, "app", "rollback", "site", "--with-data").stderr
    shell(node, "site", "web", "echo later >> /data/file")
    restored = stead(node, "app", "rollback", "site", "--to", "1", "--with-data").stderr
    assert read(node, "/data/file") == ["first"] and "replaced by a restore" in stead(node, "app", "show", "site").stdout
    stead(node, *restored.split("run `stead ")[-1].split("`")[0].split())
    assert read(node, "/data/file") == ["first", "later"]


def test_the_data_of_an_image_volume_follows_updates(node, tmp_path):
    push = lambda text: Registry(node).push("db:latest", [node.base, layer({"var/db/seed": text})], Volumes={"/var/db/": {}, "/run": {}})
    push(b"first")
    up(node, tmp_path, "site", {"web": {"image": "db", "volumes": ["/cache"]}})
    shell(node, "site", "web", "echo rows | tee /var/db/f /cache/f")
    assert [one["outdated"] for one in node.json("app", "outdated")] == [False] and node.json("app", "update", "site")["revision"] == 1
    digest = push(b"second")
    assert [(one["app"], one["outdated"], one["available"]) for one in node.json("app", "outdated")] == [("site", True, digest)]
    assert node.json("app", "update", "site")["revision"] == 2
    assert read(node, "/var/db/f", "/cache/f", "/var/db/seed") == ["rows", "rows", "first"]
    stead(node, "app", "scale", "site", "web=2")
    assert shell(node, "site", "web.2", "ls /var/db /cache").stdout.split() == ["/cache:", "/var/db:", "seed"]
    assert sorted(one["name"] for one in node.json("volume", "list")) == ["site.anon.web--cache", "site.image.web--var--db"]


def test_stop_start_restart_and_run(node, tmp_path):
    trap = lambda name: f"trap 'sleep 0.3; echo {name} >> /data/stops; exit' TERM; httpd -h /www; while :; do sleep 0.1; done"
    services = {"db": service(trap("db"), stop_signal="TERM"), "web": service(trap("web"), stop_signal="TERM", depends_on=["db"], scale=2)}
    deploy(node, tmp_path, services)
    run = lambda *words, **options: stead(node, "app", "run", *words, check=False, **{"input": ""} | options)
    assert run("site", "web", "wget", "-qO-", "db").stdout == "one"
    assert "has no service" in stead(node, "app", "stop", "site", "nope", check=False).stderr
    assert node.json("app", "stop", "site")["phase"] == "stopped"
    done = run("--entrypoint", "sh", "site", "web", "-c", "cat - /data/stops; echo error >&2; exit 7", input="in\n")
    assert (done.returncode, done.stdout.split(), done.stderr) == (7, ["in", "web", "web", "db"], "error\n")
    master, slave = pty.openpty()
    with subprocess.Popen([BINARY, "--data", node.data, "app", "run", "site", "web", "tty"], stdin=slave, stdout=slave) as process:
        assert process.wait(60) == 0 and b"/dev/pts/" in os.read(master, 100)
    wait_for(lambda: not list(Path(node.data).glob("compute/containers/*")) and not node.json("app", "show", "site")["instances"])
    assert node.json("app", "start", "site")["replicas"] == {"db": 1, "web": 2}
    shell(node, "site", "db", "touch /tmp/same")
    stead(node, "app", "restart", "site", "web")
    assert read(node, "/tmp/same", "/data/stops", service="db") == ["web", "web", "db", "web", "web"]
    stats = node.json("app", "stats", "site")
    assert [one["name"] for one in stats] == ["db.1", "web.1", "web.2"]
    assert all(one["memory_bytes"] > 0 and one["processes"] > 1 and one["volumes"][0]["volume"] == "site.data" for one in stats)


def test_cp_copies_both_ways_and_stays_inside_the_container(node, tmp_path):
    deploy(node, tmp_path, {"web": service(SERVE)})
    source, content = tmp_path / "tree", os.urandom(1 << 20)
    (source / "empty").mkdir(parents=True)
    (source / "a b").write_bytes(content)
    (source / "link").symlink_to("a b")
    shell(node, "site", "web", f"chown 70 /data; mkdir -p {tmp_path}; ln -s {tmp_path} /data/away")
    cp = lambda *paths, check=True: stead(node, "app", "cp", "site", *paths, check=check)
    cp(source, "web:/data")
    assert shell(node, "site", "web", "stat -c %u '/data/tree/a b'").stdout == "70\n"
    cp("web:/data/tree", tmp_path / "back")
    assert (tmp_path / "back/link").read_bytes() == content and (tmp_path / "back/link").is_symlink() and (tmp_path / "back/empty").is_dir()
    cp(source / "a b", "web:/data/away/inside")
    assert not (tmp_path / "inside").exists() and shell(node, "site", "web", f"ls {tmp_path}").stdout == "inside\n"
    for paths, message in [(("web:/absent", tmp_path), "No such file"), ((source, "web:/absent/"), "not a directory"), ((source, tmp_path), "exactly one")]:
        assert message in cp(*paths, check=False).stderr
