"""`stead app move` on three hosts, missing host directories, and links across image layers."""

import io
import json
import tarfile
import uuid

import pytest
from compute import Registry, busybox, compute_cluster, layer, shell, stead, up
from nodes import wait_for

WEB = {"image": "web:1", "restart": "always"}


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "registry"], lab)


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        yield cluster.found()


def placement(node, app):
    return {one["name"]: one["node"] for one in node.json("app", "show", app)["instances"] if one["ready"]}


def test_an_app_moves_with_its_data_and_still_fails_over(hosts, tmp_path):
    first, second, third = hosts.of(3).nodes
    ids = {one: one.status()["node"] for one in hosts.nodes}
    Registry(first).push("web:1", [busybox()])
    services = {
        "db": {**WEB, "volumes": ["data:/data"]},
        "backup": {**WEB, "volumes": ["data:/data:ro"], "depends_on": ["db"]},
        "web": {**WEB, "depends_on": ["db"]},
        "sidecar": {**WEB, "network_mode": "service:web", "command": "sleep 9999"},
        "worker": {**WEB, "scale": 2},
    }
    up(first, tmp_path, "shop", json.dumps({"services": services, "volumes": {"data": {}}}))
    shell(first, "shop", "db", "echo kept > /data/file")
    for target in first, second:
        stead(first, "app", "move", "shop", "--to", ids[target])
        assert list(placement(first, "shop").values()) == [ids[target]] * 6

    before = placement(first, "shop")
    move = ["app", "move", "shop", "db", "--to", ids[third]]
    assert first.json(*move, "--dry-run") == {"node": ids[third], "services": ["backup", "db"]}
    assert placement(first, "shop") == before
    assert "moved backup, db to" in stead(first, *move).stdout
    assert placement(first, "shop") == {**before, "db.1": ids[third], "backup.1": ids[third]}

    third.kill()
    wait_for(lambda: shell(first, "shop", "backup", "cat /data/file", check=False).stdout == "kept\n", 180)
    assert "is offline" in stead(first, *move, check=False).stderr
    # The offline node may have this directory.
    assert not preview(first, tmp_path, f"/var/lib/{uuid.uuid4()}:/data")["accepted"]


def test_an_impossible_move_changes_nothing(hosts, tmp_path):
    first = hosts.add("--name", "first")
    hosts.add("--name", "second")
    hosts.settle()
    Registry(first).push("web:1", [busybox()])
    bound = {**WEB, "deploy": {"placement": {"constraints": ["node.hostname == first"]}}}
    up(first, tmp_path, "fixed", {"files": {**WEB, "volumes": ["./data:/data"]}, "bound": bound})
    before = first.json("app", "show", "fixed")["instances"]
    for service, target, message in [
        ("files", "second", "its host data is on another node"),
        ("bound", "second", "does not match name =="),
        ("absent", "second", "has no service"),
        ("files", "nowhere", "no node is called"),
    ]:
        done = stead(first, "app", "move", "fixed", service, "--to", target, check=False)
        assert done.returncode != 0 and message in done.stderr
    assert first.json("app", "show", "fixed")["instances"] == before


def preview(node, directory, mount, *options):
    (directory / "compose.yaml").write_text(json.dumps({"services": {"web": {**WEB, "volumes": [mount]}}}))
    return json.loads(stead(node, "app", "install", directory, "-p", "new", "--dry-run", "--json", *options, check=False).stdout)


def test_a_missing_directory_gets_a_volume_unless_it_may_be_on_a_disk(node, tmp_path):
    new = f"/var/lib/{uuid.uuid4()}/data"
    result = preview(node, tmp_path, f"{new}:/data")
    assert result["fails_over"] and [one["action"] for one in result["imports"]] == ["create"]
    assert not preview(node, tmp_path, f"{new}:/data", "--keep", new)["accepted"]
    assert preview(node, tmp_path, f"{new}:/data:ro")["imports"][0]["volume"] is None
    for parent in "", "/mnt", "/media", "/home", "/var/lib/dpkg":
        path = f"{parent}/{uuid.uuid4()}/data"
        result = preview(node, tmp_path, f"{path}:/data")
        assert not result["accepted"] and f"--import {path}" in result["reasons"][0]
        assert preview(node, tmp_path, f"{path}:/data", "--import", path)["accepted"]


def test_a_large_project_may_repeat_one_anchor(node, tmp_path):
    services = "".join(f"  s{index}: {{image: *name, user: *name, command: *name}}\n" for index in range(63))
    (tmp_path / "compose.yaml").write_text(f"name: &name web\nservices:\n{services}")
    assert node.json("app", "install", str(tmp_path), "--dry-run")["accepted"]
    levels = "".join(f"x-{index + 1}: &a{index + 1} [{f'*a{index},' * 9}]\n" for index in range(12))
    (tmp_path / "compose.yaml").write_text(f"x-0: &a0 x\n{levels}")
    assert "invalid YAML" in stead(node, "app", "install", tmp_path, check=False).stderr


def test_an_image_replaces_a_build_from_a_url(node, tmp_path):
    build = {"context": "https://git.example.org/web.git", "dockerfile": "Other"}
    (tmp_path / "compose.yaml").write_text(json.dumps({"services": {"web": {**WEB, "build": build}}}))
    result = node.json("app", "install", str(tmp_path), "--dry-run")
    assert result["builds"] == [] and any("pulled instead" in warning for warning in result["warnings"])


def hard_link(name, target):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        entry = tarfile.TarInfo(name)
        entry.type = tarfile.LNKTYPE
        entry.linkname = target
        tar.addfile(entry)
    return archive.getvalue()


def test_links_lead_into_the_lower_layers_of_each_image(node, tmp_path):
    links = [("own", "/lib"), ("absolute", str(tmp_path)), ("relative", f"{'../' * 12}{tmp_path}")]
    files = {"own/new": b"new", "absolute/a": b"a", "relative/b": b"b", "lib/.wh.gone": b"", "tmp/file": b""}
    shared = [layer(files, links), hard_link("copy", "lib/old")]
    for name in "one", "two":
        base = layer({f"{name}/old": name.encode(), f"{name}/gone": b""}, [("lib", name)], [(name, 70, 0o750)])
        Registry(node).push(f"{name}:1", [busybox(), base, *shared])
        up(node, tmp_path, name, {"web": {"image": f"{name}:1"}})
        script = f"readlink /lib; ls /{name}; stat -c %u:%a /{name} /tmp; ls {tmp_path}; cat /copy"
        assert shell(node, name, "web", script).stdout.split() == [name, "new", "old", "70:750", "0:1777", "a", "b", name]
    assert [path.name for path in tmp_path.iterdir()] == ["compose.yaml"]


def test_a_link_reaches_no_file_outside_the_image(node, tmp_path):
    copy = hard_link("copy", "www/index.html")
    images = {
        "host": [layer({}, [("out", str(tmp_path))]), hard_link("copy", "out/compose.yaml")],
        "deleted": [layer({"www/.wh.index.html": b""}), copy],
        "opaque": [layer({"www/.wh..wh..opq": b""}), copy],
        "loop": [layer({"loop/file": b""}, [("loop", "loop")])],
    }
    for name, layers in images.items():
        Registry(node).push(f"{name}:1", [busybox(), *layers])
        done = up(node, tmp_path, name, {"web": {"image": f"{name}:1"}}, "--detach")
        message = "symbolic links" if name == "loop" else "hard link does not exist"
        wait_for(lambda name=name, message=message: message in stead(node, "app", "show", name).stdout, otherwise=done.stderr)
