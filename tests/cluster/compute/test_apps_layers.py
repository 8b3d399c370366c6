"""Writable layers outlive their containers, and the node refuses to unmount data without consent."""

import json
from pathlib import Path

import pytest
from compute import (
    Registry,
    busybox,
    compute_cluster,
    remove_workloads,
    shell,
    stead,
    up,
)
from nodes import wait_for
from test_apps_move import placement

WEB = {"image": "web:1", "restart": "always"}


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        node = cluster.found()
        Registry(node).push("web:1", [busybox()])
        yield node


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "registry"], lab)


def read(node, app, instance, path="/note"):
    """The file's text, an empty text if it is missing, or None if the container does not run."""
    done = shell(node, app, instance, f"cat {path} 2>/dev/null; true", check=False)
    return done.stdout if done.returncode == 0 else None


def stored_layers(node):
    return list(Path(node.data).glob("compute/writable/*"))


def test_each_replica_keeps_its_files_until_it_is_replaced(node, tmp_path):
    def write():
        for number in "12":
            shell(node, "notes", f"web.{number}", f"echo -n {number} > /note; sync /note")

    def notes():
        return [read(node, "notes", f"web.{number}") for number in "12"]

    services = {"web": {**WEB, "scale": 2}}
    up(node, tmp_path, "notes", services)
    write()
    stead(node, "app", "restart", "notes")
    assert notes() == ["1", "2"]

    stead(node, "app", "stop", "notes")
    node.stop()
    node.start()
    assert len(stored_layers(node)) == 2
    assert stead(node, "app", "run", "notes", "web", "sh", "-c", "test ! -e /note && touch /note", input="").returncode == 0
    stead(node, "app", "start", "notes")
    assert notes() == ["1", "2"]

    # As in a crash, the containers and their mounts disappear without a stop.
    node.kill()
    remove_workloads(node)
    node.start()
    wait_for(lambda: notes() == ["1", "2"])

    for count in 1, 2:
        stead(node, "app", "scale", "notes", f"web={count}")
    assert notes() == ["1", ""]
    stead(node, "app", "restart", "notes", "--recreate")
    assert notes() == ["", ""]

    write()
    up(node, tmp_path, "notes", {"web": {**services["web"], "environment": {"NEW": "1"}}})
    assert notes() == ["", ""]
    stead(node, "app", "rollback", "notes")
    assert notes() == ["", ""]

    write()
    stead(node, "app", "stop", "notes")
    stead(node, "app", "down", "notes")
    wait_for(lambda: not stored_layers(node))
    up(node, tmp_path, "notes", services)
    assert notes() == ["", ""]


def test_a_container_of_an_earlier_release_keeps_its_layer(node, tmp_path):
    up(node, tmp_path, "old", {"web": WEB})
    shell(node, "old", "web", "echo -n old > /old")
    node.stop()
    # Such a container differs only in that it has not claimed its layer.
    (path,) = Path(node.data).glob("compute/containers/*/rootfs/old")
    claim = path.parents[1] / "layer-name"
    claim.unlink()

    node.start()
    wait_for(claim.is_symlink)
    stead(node, "app", "restart", "old")
    assert read(node, "old", "web", "/old") == "old"


def test_a_file_system_that_is_still_in_use_is_not_mounted_twice(node, tmp_path):
    up(node, tmp_path, "busy", {"web": WEB})
    shell(node, "busy", "web", "echo -n busy > /busy")
    (path,) = Path(node.data).glob("compute/containers/*/rootfs/busy")
    with path.open():
        stead(node, "app", "restart", "busy")
        (path,) = Path(node.data).glob("compute/containers/*/rootfs/busy")
        image = path.parents[1] / "layer.img"
        devices = [file for file in Path("/sys/block").glob("loop*/loop/backing_file") if file.read_text().strip() == str(image)]
        assert len(devices) == 1
        assert read(node, "busy", "web", "/busy") == "busy"


def test_a_layer_attracts_its_service_and_never_returns_stale(hosts, tmp_path):
    first, second = hosts.of(2).nodes
    ids = {one: one.status()["node"] for one in hosts.nodes}
    Registry(first).push("web:1", [busybox()])
    up(first, tmp_path, "roam", {"web": WEB})
    home, other = (first, second) if placement(first, "roam")["web.1"] == ids[first] else (second, first)
    shell(first, "roam", "web", "echo -n old > /note")

    # The other node now has the lower load.
    stead(first, "app", "stop", "roam")
    up(first, tmp_path, "ballast", {"web": {**WEB, "mem_reservation": "64M"}})
    stead(first, "app", "move", "ballast", "--to", ids[home])
    stead(first, "app", "start", "roam")
    (instance,) = first.json("app", "show", "roam")["instances"]
    assert instance["node"] == ids[home] and "writable layer" in instance["reason"]
    assert read(first, "roam", "web") == "old"

    for target in other, home:
        stead(first, "app", "move", "roam", "--to", ids[target])
        assert read(first, "roam", "web") == ""
    wait_for(lambda: not stored_layers(home) and not stored_layers(other))


def test_replicas_keep_the_volume_of_their_image(node, tmp_path):
    Registry(node).push("db:1", [busybox()], Volumes={"/var/db": {}})
    service = {"image": "db:1", "scale": 2}
    up(node, tmp_path, "pair", {"db": service})
    for number in "12":
        shell(node, "pair", f"db.{number}", f"echo -n {number} > /var/db/rows")

    up(node, tmp_path, "pair", {"db": {**service, "environment": {"NEW": "1"}}})
    assert [read(node, "pair", f"db.{number}", "/var/db/rows") for number in "12"] == ["1", "2"]


def test_an_update_that_moves_a_volume_needs_consent(node, tmp_path):
    Registry(node).push("store:latest", [busybox()], Volumes={"/old": {}})
    up(node, tmp_path, "moved", {"web": {"image": "store"}})
    Registry(node).push("store:latest", [busybox()], Volumes={"/new": {}})

    for done in stead(node, "app", "update", "moved", check=False), up(node, tmp_path, "moved", {"web": {"image": "store"}}, check=False):
        assert done.returncode != 0 and "data would lose its mount" in done.stderr and "--yes" in done.stderr
    assert node.json("app", "show", "moved")["revision"] == 1

    result = json.loads(stead(node, "app", "update", "moved", "--yes", "--json").stdout)
    assert result["revision"] == 2 and result["unmounted"][0]["source"] == "volume moved.image.web--old"
