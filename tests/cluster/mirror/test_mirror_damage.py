"""Damage on one edge reaches no other edge and no published hash. All edges and the rsync upstream are real."""

import base64
import concurrent.futures
import contextlib
import hashlib
import json
import os
import random
import re
import shutil
import threading
import time

import layouts
import pytest
from mirror_sites import (
    MASS_DELETION,
    OUTDATED,
    UPSTREAM,
    Fleet,
    Mirror,
    contents,
    cost,
    damage,
)
from mirrors import Edge, endpoint, fetch, wait_rotation
from nodes import wait_for
from upstreams import Upstream

SETTINGS = "freshness.file = 'TIME'"
INDEX = "os/repodata/repomd.xml"


@pytest.fixture
def upstream(tmp_path):
    with Upstream(tmp_path) as server:
        # Enough files for several manifest pages, and for the samples to miss most damage.
        for number in range(1200):
            server.write(f"old/{number}", f"old {number}")
        server.write("TIME", str(int(time.time()) - 500))
        server.write("project/trace/master", "Archive serial: 1\n")
        layouts.rpm(server.root / "os", "ab", age=500)
        layouts.link(server.root / "latest", "old/1")
        yield server


@pytest.fixture
def mirror(cluster, upstream):
    return Mirror(cluster.found("--enable", "mirror"), upstream)


def advance(upstream):
    upstream.write("TIME", str(int((upstream.root / "TIME").read_text()) + 1))


def manifest(tree):
    return json.loads((tree.parents[1] / "work/demo/state.json").read_text())["tree"]["manifest"]


def digest_header(url):
    return fetch(url, "HEAD", {"Want-Repr-Digest": "sha-256=1"}).headers["Repr-Digest"]


def mirrored(tree):
    """The contents without the trace files that each node generates."""
    return {path: data for path, data in contents(tree).items() if "trace/" not in path or path.endswith("master")}


def substitute(file):
    """Replaces a file with another inode that has the same size and time."""
    copy = file.with_name("copy")
    shutil.copy2(file, copy)
    damage(copy)
    copy.replace(file)


def replace_repository(tree, _):
    shutil.rmtree(tree / "os")
    layouts.rpm(tree / "os", ["wrong"])


def lose_listing(tree, path):
    (tree.parents[1] / "work/demo/checkpoint").write_text("wrong")
    damage(tree / path)


FAULTS = {
    "truncated": lambda tree, path: os.truncate(tree / path, 1),
    "rewritten": lambda tree, path: (tree / path).write_text("wrong"),
    "same size and time": lambda tree, path: damage(tree / path),
    "substituted": lambda tree, path: substitute(tree / path),
    "substituted in the source": lambda tree, path: substitute(tree.parents[1] / "work/demo/source" / path),
    "lost": lambda tree, path: (tree / path).unlink(),
    "added": lambda tree, _: (tree / "added").write_text("wrong"),
    "changed link": lambda tree, _: layouts.link(tree / "latest", "old/2"),
    "replaced repository": replace_repository,
    "lost listing": lose_listing,
}


@contextlib.contextmanager
def repeating(check):
    """Runs a check throughout the block, and once more after it."""
    done = threading.Event()

    def repeat():
        while not done.wait(0.1):
            check()
        check()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        result = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
            result.result()


@pytest.mark.parametrize("seed", [1, 2])
def test_random_damage_stays_on_its_edge(mirror, upstream, tmp_path, seed):
    rng = random.Random(seed)
    fleet = Fleet(mirror, tmp_path, {name: f"# role of {name}" for name in "abc"}, SETTINGS)
    template = fleet.tables
    seen = set()

    def check(names, paths):
        for path in paths:
            file = upstream.root / path
            digest = hashlib.sha256(file.read_bytes() if file.exists() else b"")
            for name in names:
                response = fetch(f"{fleet.url(name)}/{path}")
                if response.status == 404 and (path.startswith("new/") or not file.exists()):
                    continue
                assert (response.status, response.text) == (200, file.read_text()), (name, path)
                if vouched := digest_header(f"{fleet.url(name)}/{path}"):
                    assert vouched == f"sha-256=:{base64.b64encode(digest.digest()).decode()}:"
                    seen.add("digest")
        metalink = fetch(f"{endpoint(mirror.node)}/metalink/demo/{INDEX}").text
        for vouched in re.findall(r">(\w{64})</hash>", metalink):
            assert vouched == layouts.sha256((upstream.root / INDEX).read_bytes())
            seen.add("metalink")

    with contextlib.ExitStack() as stack:
        edges = {}
        for name in "abc":
            (tmp_path / f"{name}.token").write_text(mirror.node.run("mirror", "token", name).stdout)
            edges[name] = stack.enter_context(Edge(tmp_path, name))
        wait_for(lambda: all(node["report"] for node in mirror.node.query("mirror", "status")["nodes"].values()))
        mirror.sync()
        fills = 0
        for number, fault in enumerate(rng.sample(sorted(FAULTS), len(FAULTS))):
            # In the worst case, the damaged edge is the only supplier, and its vote alone confirms a manifest.
            victim, *others = rng.sample("abc", 3)
            fleet.tables = template.replace(f"# role of {victim}", "trusted = true")
            fleet.tables = re.sub("# role of .", "supply_siblings = false", fleet.tables)
            fleet.configure(SETTINGS)
            paths = [f"new/{number}", f"old/{rng.randrange(3, 1200)}"]
            upstream.write(paths[0], rng.randbytes(500).hex())
            advance(upstream)
            mirror.sync("--node", victim)
            # After this scan, the victim skips its next sync, which would repair most damage before a fill.
            mirror.sync("--node", victim)
            recorded = manifest(fleet.tree(victim))["hash"]

            print(f"round {number}: {fault} on {victim}: {paths}")
            for path in paths:
                FAULTS[fault](fleet.tree(victim), path)
            if rng.random() < 0.3:
                edges[victim].kill()
                edges[victim].start()
            watched = [*paths, "added", "latest", INDEX, "os/Packages/wrong.rpm"]
            with repeating(lambda others=others, watched=watched: check(others, watched)):
                mirror.sync()
            for name in others:
                assert mirrored(fleet.tree(name)) == contents(upstream.root)
                fills += manifest(fleet.tree(name))["filled_from"] == recorded
            # Not even a complete scan makes the damage part of the manifest.
            mirror.sync("--node", victim, "--full")
            assert {manifest(fleet.tree(name))["hash"] for name in "abc"} == {recorded}
            assert mirrored(fleet.tree(victim)) == contents(upstream.root)
            wait_rotation(mirror.node, "demo", "abc")
        rejections = sum(edge.log().count("is damaged on") for edge in edges.values())
        print(f"{fills} fills succeeded, and {rejections} were rejected")
        assert fills >= 3 and rejections >= 3 and seen == {"digest", "metalink"}


def test_a_node_repairs_a_reported_file_without_a_sync_request(mirror, upstream):
    mirror.configure(SETTINGS)
    mirror.sync()
    url = f"{mirror.url}/old/7"
    assert digest_header(url)
    upstream.hang()
    (mirror.tree / "old/7").write_text("wrong")
    assert digest_header(url) is None
    wait_for(lambda: json.loads((mirror.root / "work/demo/state.json").read_text())["is_damaged"])
    mirror.node.kill()
    upstream.resume()
    mirror.start()
    wait_for(lambda: fetch(f"{mirror.url}/old/7").text == "old 7")


def test_false_reports_start_no_repair(mirror, upstream, tmp_path):
    with Fleet(mirror, tmp_path, {"a": ""}, SETTINGS) as fleet:
        mirror.sync()
        base = fleet.url("a").replace("/demo", "/_stead/tree/demo/check-")
        upstream.write("embargoed/file", "private")
        (upstream.root / "embargoed").chmod(0o750)
        paths = ["", "old", "old/1", "old/1/", "old//1/.", "old/1/below", "latest", "missing", "nul\0", "TIME"]
        paths += ["embargoed/file", "project/trace/_traces", INDEX, "os/Packages/b.rpm", "os/Packages/c.rpm"]

        def report_all():
            for path in paths:
                # The edge refuses reports while its queue is full.
                wait_for(lambda path=path: fetch(base + path.encode().hex()).status == 200)

        with repeating(report_all):
            for old, new in ("bc", "cd"):
                (upstream.root / f"os/Packages/{old}.rpm").unlink()
                layouts.rpm(upstream.root / "os", ["a", new])
                advance(upstream)
                mirror.sync()
            # This is what the expiry of a superseded file does.
            (fleet.tree("a") / "os/Packages/b.rpm").unlink()
        for name in (b"../demo/old/1".hex(), b"/old/1".hex(), "invalid"):
            assert fetch(base + name).status == 404
        damage(fleet.tree("a") / "old/7")
        wait_for(lambda: fetch(base + b"old/7".hex()).status == 200)
        wait_for(lambda: fetch(f"{fleet.url('a')}/old/7").text == "old 7")
        found = [line for line in (tmp_path / "a.log").read_text().splitlines() if "found a damaged file" in line]
        assert found and all("old/7" in line for line in found)


def test_rollback_dates_come_from_the_manifest(mirror, upstream):
    mirror.configure(SETTINGS)
    mirror.sync()
    # Later dates on disk do not lock out the upstream.
    replace_repository(mirror.tree, None)
    (mirror.tree / "TIME").write_text(str(int(time.time())))
    mirror.sync()
    assert mirrored(mirror.tree) == contents(upstream.root)
    # An earlier date on disk does not admit a rollback.
    layouts.rpm(mirror.tree / "os", "ab", age=9000)
    layouts.rpm(upstream.root / "os", "ab", age=5000)
    assert f"STEAD-0{OUTDATED}" in mirror.sync(check=False).stderr


def test_dates_on_disk_do_not_count_after_the_manifest_is_lost(mirror, upstream):
    mirror.configure()
    mirror.sync()
    mirror.node.stop()
    shutil.rmtree(mirror.root / "work/demo")
    replace_repository(mirror.tree, None)
    # The wrong package stays as a superseded file, and must not make the upstream look old.
    os.utime(mirror.tree / "os/Packages/wrong.rpm", (time.time() + 300,) * 2)
    mirror.start()
    for _ in range(2):
        mirror.sync("--full")
        assert mirrored(mirror.tree).items() >= contents(upstream.root).items()


def test_superseded_packages_are_no_new_deletion_after_the_manifest_is_lost(mirror, upstream):
    def replace_packages(names):
        shutil.rmtree(upstream.root / "os")
        layouts.rpm(upstream.root / "os", names)

    def lose_work_directory():
        mirror.node.stop()
        shutil.rmtree(mirror.root / "work/demo")
        mirror.start()

    mirror.sync()
    replace_packages("cd")
    mirror.sync()
    recorded = manifest(mirror.tree)["hash"]
    mirror.configure("max_delete_percent = 0")
    lose_work_directory()
    mirror.sync()
    assert (mirror.tree / "os/Packages/a.rpm").exists() and manifest(mirror.tree)["hash"] == recorded
    # The packages that the published index names are still protected.
    replace_packages("c")
    lose_work_directory()
    assert f"STEAD-0{MASS_DELETION}" in mirror.sync(check=False).stderr


def test_a_fill_does_not_blame_the_sibling_for_local_damage(mirror, upstream, tmp_path):
    fleet = Fleet(mirror, tmp_path, {"a": "trusted = true", "b": ""}, SETTINGS)
    with mirror.edge(tmp_path, "a"):
        with mirror.edge(tmp_path, "b"):
            mirror.sync()
        shutil.rmtree(tmp_path / "b/work/demo")
        damage(fleet.tree("b") / "old/7")
        with Edge(tmp_path, "b") as edge:
            mirror.sync("--node", "b")
            assert mirrored(fleet.tree("b")) == contents(upstream.root)
            assert "the local copy of old/7 was damaged" in edge.log() and "is damaged on" not in edge.log()


@pytest.mark.parametrize("lost", [INDEX, "os/Packages/a.rpm"])
def test_an_edge_that_loses_a_held_repository_leaves_rotation_until_a_sibling_restores_it(
    mirror, upstream, tmp_path, lost
):
    with Fleet(mirror, tmp_path, {"a": "trusted = true\nsupply_siblings = false", "b": ""}, SETTINGS) as fleet:
        mirror.sync()
        good = mirrored(fleet.tree("b"))
        _, package = layouts.rpm(upstream.root / "os", "cd")
        package.unlink()
        (upstream.root / "os/Packages/a.rpm").unlink()
        advance(upstream)
        assert "last good copy" in mirror.sync(check=False).stderr
        (fleet.tree("b") / lost).write_text("wrong")
        for _ in range(2):
            mirror.sync("--node", "b", "--full", check=False)
            wait_rotation(mirror.node, "demo", "a")

        fleet.tables = fleet.tables.replace("supply_siblings = false", "")
        fleet.configure(SETTINGS)
        mirror.sync("--node", "b", check=False)
        wait_rotation(mirror.node, "demo", "ab")
        assert mirrored(fleet.tree("b")) == good


@pytest.mark.parametrize("route", ["demo", "metalink/demo"])
def test_a_stray_file_is_not_linked_and_its_edge_deletes_it(mirror, tmp_path, route):
    with Fleet(mirror, tmp_path, {"a": "trusted = true"}, SETTINGS) as fleet:
        mirror.sync()
        wait_rotation(mirror.node, "demo", "a")
        # The manifest omits the generated trace files too, but they are not strays.
        assert fetch(f"{endpoint(mirror.node)}/{route}/project/trace/_traces").status in (200, 302)
        stray = fleet.tree("a") / "stray"
        stray.write_text("wrong")
        # The redirector trusts an edge that has responded within the last second.
        time.sleep(1.1)
        assert fetch(f"{endpoint(mirror.node)}/{route}/stray").status == 404
        wait_for(lambda: not stray.exists())
        wait_rotation(mirror.node, "demo", "a")


def test_a_copied_file_keeps_its_digest(mirror):
    mirror.sync()
    expected = digest_header(f"{mirror.url}/old/7")
    shutil.copy2(mirror.tree / "old/7", mirror.tree / "copy")
    (mirror.tree / "copy").replace(mirror.tree / "old/7")
    assert expected and digest_header(f"{mirror.url}/old/7") == expected


def test_a_fill_of_an_unchanged_project_without_a_freshness_file_finds_damage(mirror, upstream, tmp_path):
    with Fleet(mirror, tmp_path, {"a": "trusted = true", "b": "supply_siblings = false"}) as fleet:
        mirror.sync()
        layouts.link(fleet.tree("b") / "latest", "nowhere")
        mirror.sync()
        assert mirrored(fleet.tree("b")) == contents(upstream.root)


def test_a_lost_listing_is_rebuilt_without_a_download(mirror, upstream):
    upstream.write("image", os.urandom(1 << 20))
    mirror.sync()
    recorded = manifest(mirror.tree)["hash"]
    (mirror.root / "work/demo/checkpoint").unlink()
    assert cost(upstream, mirror.sync) < 100_000
    assert manifest(mirror.tree)["hash"] == recorded and manifest(mirror.tree)["from_upstream"]


@pytest.mark.parametrize("has_listing", [True, False])
def test_a_restore_without_times_deletes_nothing_while_the_upstream_is_down(mirror, upstream, has_listing):
    mirror.sync()
    for path in contents(mirror.tree):
        os.utime(mirror.tree / path, (time.time() + 60,) * 2)
    if not has_listing:
        lose_listing(mirror.tree, "old/7")
    working = upstream.config.read_text()
    upstream.configure(f"max connections = -1\nlock file = {upstream.config}.lock")
    mirror.fails(UPSTREAM, "max connections")
    upstream.config.write_text(working)
    mirror.sync()
    assert mirrored(mirror.tree) == contents(upstream.root)


@pytest.mark.parametrize("option, fault", [("--full", "truncated"), ("--checksum", "same size and time")])
def test_a_requested_check_finds_damage_without_the_upstream(mirror, upstream, tmp_path, option, fault):
    with Fleet(mirror, tmp_path, {"a": ""}, SETTINGS) as fleet:
        mirror.sync()
        FAULTS[fault](fleet.tree("a"), "old/7")
        moved = upstream.root.rename(tmp_path / "moved")
        assert f"STEAD-0{UPSTREAM}" in mirror.sync(option, check=False).stderr
        wait_rotation(mirror.node, "demo", [])
        moved.rename(upstream.root)
        mirror.sync()
        assert mirrored(fleet.tree("a")) == contents(upstream.root)


def test_damage_from_before_the_first_manifest_is_repaired(mirror, upstream):
    mirror.configure(SETTINGS)
    mirror.sync()
    mirror.node.stop()
    # Earlier releases store a checkpoint, but no manifest.
    file = mirror.root / "work/demo/state.json"
    state = json.loads(file.read_text())
    recorded = state["tree"].pop("manifest")["hash"]
    file.write_text(json.dumps(state))
    (mirror.tree / "TIME").write_text(str(int(time.time())))
    (mirror.tree / "old/7").write_text("wrong")
    mirror.start()
    mirror.sync()
    assert mirrored(mirror.tree) == contents(upstream.root)
    assert manifest(mirror.tree)["hash"] == recorded and manifest(mirror.tree)["from_upstream"]


def test_an_adopted_tree_does_not_vote_and_a_fill_corrects_it(mirror, upstream, tmp_path):
    with Fleet(mirror, tmp_path, {"a": "trusted = true", "b": ""}, SETTINGS) as fleet:
        shutil.copytree(upstream.root, tmp_path / "old", symlinks=True)
        damage(tmp_path / "old/old/7")
        mirror.node.run("mirror", "adopt", "demo", tmp_path / "old", "--data", tmp_path / "b")
        wait_for(fleet.tree("b").exists)
        mirror.sync("--node", "b")
        assert not manifest(fleet.tree("b"))["from_upstream"]
        mirror.sync("--node", "a")
        wait_rotation(mirror.node, "demo", "ab")
        mirror.sync()
        assert mirrored(fleet.tree("b")) == contents(upstream.root)
