"""Mirrors cost their upstreams and their disks little. Plain rsync is the control."""

import os
import shutil

import layouts
import pytest
from mirror_sites import Fleet, Mirror, contents, cost, damage, describe, plain_rsync
from mirrors import Edge, apply, fetch, free_port
from nodes import wait_for
from upstreams import Upstream

MIB = 1 << 20


@pytest.fixture
def upstream(tmp_path):
    with Upstream(tmp_path) as server:
        server.write("readme", "one")
        yield server


@pytest.fixture
def mirror(cluster, upstream):
    return Mirror(cluster.found("--enable", "mirror"), upstream)


def test_known_bytes_are_not_downloaded_again(mirror, upstream, tmp_path):
    image, control = os.urandom(4 * MIB), tmp_path / "control"
    upstream.write("images/day-0101.iso", image)
    for number in range(8):
        upstream.write(f"testing/44/{number}.rpm", os.urandom(MIB // 4))
    for number in range(3000):
        upstream.write(f"other{number // 100}/{number}", "")
    mirror.sync()
    plain_rsync(upstream, control)
    shutil.copytree(upstream.root / "testing/44", upstream.root / "44", copy_function=os.link)
    (upstream.root / "images/day-0101.iso").unlink()
    upstream.write("images/day-0102.iso", image[: 3 * MIB] + os.urandom(MIB))
    assert cost(upstream, mirror.sync) <= 1.1 * cost(upstream, lambda: plain_rsync(upstream, control)) < 2 * MIB
    assert describe(mirror.tree) == describe(control)
    assert (mirror.tree / "44/0.rpm").samefile(mirror.tree / "testing/44/0.rpm")


@pytest.mark.parametrize("end", ["\n[End]\n", ""])
def test_a_file_list_replaces_the_scan(mirror, upstream, tmp_path, end):
    root, control = upstream.root, tmp_path / "control"
    # More files than a checkpoint holds, so that they go into a manifest.
    for number in range(5000):
        upstream.write(f"bulk/{number // 100}/package-{number}", "")
    upstream.write("release/file", "data")
    upstream.write("testing/large", os.urandom(MIB))
    layouts.rpm(root / "os", "ab", age=500)
    layouts.file_list(root, end=end)
    mirror.configure("freshness.file = 'fullfiletimelist-demo'\nexclude = 'debug/'")
    # The second scan shows that the upstream was not in the middle of an update.
    mirror.sync()
    mirror.sync()
    assert cost(upstream, mirror.sync) < 1000

    def update():
        layouts.file_list(root, end=end)
        assert cost(upstream, mirror.sync) < 30_000
        assert plain_rsync(upstream, control) == 0
        shutil.rmtree(control / "debug")
        assert {path: found for path, found in describe(mirror.tree).items() if "repodata" not in path} == {
            path: found for path, found in describe(control).items() if "repodata" not in path
        }

    upstream.write("debug/deep/file", "excluded")
    upstream.write("bulk/7/package-700", "changed")
    upstream.write("new/a b\\c", "added")
    os.link(root / "testing/large", root / "new/large")
    (root / "bulk/8/package-800").unlink()
    (root / "release").rename(root / "release-1")
    layouts.link(root / "release", "release-1")
    layouts.rpm(root / "os", "abc")
    update()
    mirror.node.kill()
    mirror.start()
    (root / "release").unlink()
    upstream.write("release/file", "other")
    shutil.rmtree(root / "new")
    update()

    # A mirror may publish the list before a file that it names.
    for name in ("late", "never", "brief"):
        upstream.write(name, "data")
    layouts.file_list(root, end=end)
    for name in ("late", "never"):
        (root / name).unlink()
    mirror.sync()
    upstream.write("late", "data")
    assert cost(upstream, mirror.sync) < 30_000 and (mirror.tree / "late").exists()
    (root / "brief").unlink()
    update()

    for damaged in ("fullfiletimelist-demo", "manifest-*", "checkpoint"):
        upstream.write("readme", damaged)
        layouts.file_list(root, end=end)
        next((root if damaged.startswith("full") else mirror.root / "work/demo").glob(damaged)).write_text("\0" * 99)
        mirror.sync()
        assert (mirror.tree / "readme").read_text() == damaged


@pytest.mark.essential
def test_one_edge_uses_the_upstream_and_the_others_fill_from_it(mirror, upstream, tmp_path):
    upstream.configure(f"max connections = 1\nlock file = {tmp_path}/lock")
    _, old = layouts.rpm(upstream.root / "os", ["a", "old"], age=500)
    with Fleet(mirror, tmp_path, {"a": "trusted = true", "b": "", "c": "projects = 'demo/os'"}) as fleet:
        mirror.sync()
        old.unlink()
        layouts.rpm(upstream.root / "os", ["a", "new"])
        upstream.write("os/image", os.urandom(MIB))
        assert cost(upstream, mirror.sync) < 1.1 * cost(upstream, lambda: plain_rsync(upstream, tmp_path / "control"))
        for name in "abc":
            assert contents(fleet.tree(name) / "os").items() > contents(tmp_path / "control/os").items()
        # Every edge still has the superseded package, and none takes it for the upstream's.
        reports = {name: node["report"]["projects"]["demo"] for name, node in mirror.node.json("mirror", "status")["nodes"].items()}
        assert reports["a"]["revision"] == reports["b"]["revision"]
        assert reports["a"]["files"] == reports["b"]["files"] == len(contents(upstream.root))

        fleet.tables = fleet.tables.replace("hostname", "supply_siblings = false\nhostname")
        fleet.configure("")
        upstream.write("os/image", os.urandom(MIB))
        assert cost(upstream, mirror.sync) > 3 * MIB
        fleet.tables = fleet.tables.replace("supply_siblings = false", "")
        fleet.configure("fill_from_siblings = false")
        upstream.write("os/image", os.urandom(MIB))
        assert cost(upstream, mirror.sync) > 3 * MIB


def test_scheduled_syncs_share_a_slot_across_members_and_continue_without_them(cluster, upstream, tmp_path):
    members = [cluster.found("--enable", "mirror"), cluster.add("--enable", "mirror"), cluster.add("--enable", "mirror")]
    cluster.settle()
    nodes = "".join(
        f"[node.{name}]\nhostname = '127.0.0.1'\nhttp_port = {free_port()}\nrsync_port = {free_port()}\ntrusted = true\n"
        for name in "abcd"
    )
    apply(members[0], f"[project.demo]\nupstream = '{upstream.rsync_url}'\nschedule = '8s'\n{nodes}")
    for number, name in enumerate("abcd"):
        (tmp_path / f"{name}.token").write_text(members[number % 3].run("mirror", "token", name).stdout)

    def publish(path):
        upstream.write(path, os.urandom(MIB))
        wait_for(lambda: all((tmp_path / name / "trees/demo" / path).exists() for name in "abcd"), 120)

    with Edge(tmp_path, "a"), Edge(tmp_path, "b"), Edge(tmp_path, "c"), Edge(tmp_path, "d"):
        publish("first")
        # A node can miss its sibling's sync on a busy machine, and then takes a slot itself.
        assert cost(upstream, lambda: publish("second")) < 2.5 * MIB
        for member in members:
            member.kill()
        publish("third")


def test_an_edge_uses_the_upstream_if_its_sibling_fails(mirror, upstream, tmp_path):
    with Fleet(mirror, tmp_path, {"a": "trusted = true"}) as fleet:
        # Another program has the port, so `a` can reach the upstream, but `b` cannot copy from it.
        tables = fleet.tables.replace(str(fleet.ports["a"][1]), str(upstream.http.server_port))
        fleet.tables = f"{tables}[node.b]\nhostname = '127.0.0.1'\nhttp_port = {free_port()}\nrsync_port = 0"
        fleet.configure("timeout = '2s'")
        with mirror.edge(tmp_path, "b"):
            mirror.sync()
            assert contents(fleet.tree("b")) == contents(upstream.root)
            assert "cannot fill from the sibling" in (tmp_path / "b.log").read_text()


@pytest.mark.parametrize("is_new", [True, False])
def test_damage_does_not_spread_to_a_sibling(mirror, upstream, tmp_path, is_new):
    nodes = {"a": "trusted = true", "b": "projects = []" if is_new else "supply_siblings = false"}
    with Fleet(mirror, tmp_path, nodes) as fleet:
        mirror.sync()
        # The file is too large to be a sample.
        upstream.write("image", os.urandom(5 * MIB))
        if is_new:
            # A new edge syncs at once, and uses the upstream unless a sibling has synced with the current settings.
            fleet.edges["b"].pause()
            fleet.tables = fleet.tables.replace("projects = []", "")
            fleet.configure("")
        mirror.sync("--node", "a")
        damage(fleet.tree("a") / "image")
        fleet.edges["b"].go_on()
        mirror.sync()
        assert contents(fleet.tree("b")) == contents(upstream.root)
        assert "image is damaged on a" in (tmp_path / "b.log").read_text()


def test_files_that_are_no_longer_served_give_way(mirror, upstream, tmp_path):
    with Upstream(tmp_path, "other") as other, mirror.on_disk("-t", "tmpfs", "-o", "size=12m", "tmpfs"):
        layouts.rpm(other.root, "a")
        other.write("Packages/old.rpm", os.urandom(4 * MIB))
        upstream.write("old.iso", os.urandom(4 * MIB))
        mirror.configure(f"[project.other]\nupstream = '{other.rsync_url}'\nschedule = 'manual'")
        mirror.node.run("mirror", "sync", "--wait")
        (other.root / "Packages/old.rpm").unlink()
        (upstream.root / "old.iso").unlink()
        mirror.node.run("mirror", "sync", "--wait")
        assert shutil.disk_usage(mirror.root).used < 5 * MIB
        superseded = f"{mirror.url.removesuffix('demo')}other/Packages/old.rpm"
        assert fetch(superseded).status == 200
        upstream.write("new.iso", os.urandom(10 * MIB))
        (mirror.root / "work/demo/source/.new.iso.a1B2c3").write_bytes(bytes(3 * MIB))
        mirror.sync()
        assert contents(mirror.tree) == contents(upstream.root) and fetch(superseded).status == 404
        mirror.node.run("mirror", "sync", "other", "--wait")
        assert contents(mirror.root / "trees/other") == contents(other.root)
