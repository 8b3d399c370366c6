"""Imports, seeds, definitions, rollbacks and the console never lose, mix or silently unmount an app's data."""

import json
import os
import uuid

import pytest
from accounts import PASSWORD, person
from browser import run_flow
from browser_apps import MODULES, chromium_options, name_settings, push_whoami
from compute import Registry, busybox, compute_cluster, shell, stead
from docker_host import DockerHost
from lab import NET
from nodes import wait_for
from resources import answer
from test_apps_browser import NAME, url_of
from test_apps_install import install, project, volumes
from test_apps_move import placement, preview


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    """A directory in the node's PATH."""
    return tmp_path_factory.mktemp("programs")


@pytest.fixture(scope="module")
def node(programs):
    for cluster in compute_cluster(["apps", "registry"]):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", str(programs), prepend=os.pathsep)
            node = cluster.found()
        Registry(node).push("web:1", [busybox()])
        yield node


def mounting(directory, volume):
    return project(directory, {"web": {"volumes": [f"{volume}:/data"]}}, volumes={volume: {}})


def test_an_import_fails_if_its_record_is_not_stored(node, tmp_path):
    host = DockerHost(tmp_path)
    host.compose("record", {"web": {"volumes": ["./data:/data"]}})
    host.write("/srv/record/data/f", "old")
    host.container("record", "web", {"/data": "/srv/record/data"})
    command = ["app", "import", "record", "--root", host.root]
    profiles = [f"--profile={letter * 100_000}" for letter in "abcdef"]
    done = stead(node, *command, *profiles, check=False)
    assert done.returncode == 1 and "source has at most" in done.stderr
    assert volumes(node, "record") == []
    assert stead(node, "app", "show", "record", check=False).returncode != 0
    stead(node, *command)
    assert shell(node, "record", "web", "cat /data/f").stdout == "old"


def test_a_segment_of_another_copy_never_joins_a_text_store(node, tmp_path):
    files = {"data/1.log": "1", "data/app.ini": "old", "data/gone": "x", "single": "old"}
    site = project(tmp_path / "store", {"web": {"volumes": ["./data:/data", "./single:/single"]}}, files)
    install(node, site)
    shell(node, "store", "web", "echo -n app > /data/2.log")
    for name in ("data/app.ini", "data/theme.css", "single"):
        (site / name).write_text("new")
    (site / "data/gone").unlink()
    planned = json.loads(install(node, site, "--dry-run", "--json").stdout)
    assert planned["changed_files"] == ["web:/data/app.ini", "web:/data/gone", "web:/data/theme.css", "web:/single"]
    install(node, site)
    assert shell(node, "store", "web", "cat /data/app.ini /data/theme.css").stdout == "newnew"

    (site / "data/3.log").write_text("other")
    assert "changed in the project: web:/data/3.log" in install(node, site, "--dry-run").stdout
    assert "keeps its files, because the directory of 3.log" in install(node, site).stderr
    assert shell(node, "store", "web", "cat /data/*.log").stdout == "1app"

    # Copying the file resolves the conflict, so that later edits apply again.
    stead(node, "app", "cp", "store", site / "data/3.log", "web:/data/")
    (site / "data/app.ini").write_text("last")
    install(node, site)
    assert shell(node, "store", "web", "cat /data/app.ini").stdout == "last"


def test_apply_names_the_data_that_loses_its_mount(node, tmp_path):
    install(node, mounting(tmp_path / "defined", "first"))
    dump = stead(node, "dump").stdout
    file = tmp_path / "cluster.toml"
    file.write_text(dump.replace("defined.first", "defined.second"))
    warning = "app/defined: service web stops using volume defined.first at /data"
    code, shown = answer(node, "n", "apply", file)
    assert code and warning in shown
    done = stead(node, "apply", file, check=False)
    assert done.returncode != 0 and "data would lose its mount" in done.stderr
    assert volumes(node, "defined") == ["defined.first"]
    file.write_text(dump.replace("replicas = 1", "replicas = 2"))
    result = node.json("apply", str(file), "--dry-run")
    assert result["changes"] and result["warnings"] == []
    file.write_text(dump.replace("defined.first", "defined.second"))
    assert node.json("apply", str(file), "--yes")["applied"]


def test_a_rollback_names_the_data_that_loses_its_mount(node, tmp_path):
    for volume in ("first", "second"):
        install(node, mounting(tmp_path / "back", volume), "--yes")
    planned = node.json("app", "rollback", "back", "--dry-run")
    assert [one["source"] for one in planned["unmounted"]] == ["volume back.second"]
    assert node.json("app", "rollback", "back", "--with-data", "--dry-run")["unmounted"] == planned["unmounted"]
    assert node.json("app", "rollback", "back", "--to", "2", "--dry-run")["unmounted"] == []
    code, shown = answer(node, "n", "app", "rollback", "back")
    assert code and "stops using volume back.second" in shown
    done = stead(node, "app", "rollback", "back", check=False)
    assert done.returncode != 0 and "data would lose its mount" in done.stderr
    assert node.json("app", "show", "back")["revision"] == 2
    result = node.json("app", "rollback", "back", "--yes")
    assert result["revision"] == 1 and result["unmounted"] == planned["unmounted"]
    assert answer(node, "n", "app", "rollback", "back", "--to", "2", "--yes")[0] == 0


def test_a_missing_path_may_be_a_zfs_dataset(node, programs, tmp_path):
    """An empty file stands in for an installation of ZFS."""
    path = f"/var/lib/{uuid.uuid4()}"
    (programs / "zpool").touch()
    result = preview(node, tmp_path, f"{path}:/data")
    assert not result["accepted"] and f"--import {path}" in result["reasons"][0]
    assert preview(node, tmp_path, f"{path}:/data", "--import", path)["accepted"]


def test_down_deletes_manual_snapshots_only_on_request(node, tmp_path):
    install(node, mounting(tmp_path / "nightly", "data"))
    stead(node, "volume", "snapshot", "schedule", "nightly.data", "--every", "1h")
    scheduled = wait_for(lambda: node.json("volume", "snapshot", "list", "nightly.data"))
    stead(node, "volume", "snapshot", "create", "nightly.data@manual")
    command = ["app", "down", "nightly", "--volumes"]
    assert "stead app down nightly --volumes --snapshots" in stead(node, *command, check=False).stderr
    stead(node, *command, "--snapshots", "--dry-run")
    assert volumes(node, "nightly") == ["nightly.data"] and node.json("app", "show", "nightly")
    stead(node, "volume", "snapshot", "delete", "nightly.data@manual")
    stead(node, *command)
    assert volumes(node, "nightly") == []
    stead(node, "trash", "restore", "volume/nightly.data")
    assert node.json("volume", "snapshot", "list", "nightly.data") == scheduled


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(MODULES, lab, name_settings(NAME))


def test_the_console_moves_an_app_and_warns_before_a_rollback(hosts, tmp_path):
    first = hosts.add("--name", "first")
    second = hosts.add("--name", "second")
    hosts.settle()
    person(first, "boss", "--role", "admin")
    push_whoami(first, "web:1")
    for volume in ("first", "second"):
        install(first, mounting(tmp_path / "shop", volume), "--yes")
    stead(first, "app", "move", "shop", "--to", "first")
    shell(first, "shop", "web", "echo -n kept > /data/f")
    given = {"origin": url_of(first, "web"), "password": PASSWORD, "chromium": chromium_options(NAME, f"{NET}.1")}

    run_flow("app-actions", action="move", **given)
    wait_for(lambda: placement(first, "shop") == {"web.1": second.status()["node"]})
    assert shell(first, "shop", "web", "cat /data/f").stdout == "kept"
    run_flow("app-actions", action="rollback", **given)
    assert first.json("app", "show", "shop")["revision"] == 1
