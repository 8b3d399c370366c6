"""Edges of earlier releases work with this cluster, and their directories survive an upgrade and a rollback."""

import os

import layouts
import pytest
from mirror_sites import Fleet, Mirror, contents, cost
from mirrors import Edge, endpoint, fetch, wait_rotation
from upstreams import Upstream


@pytest.fixture(params=["5e0e1292", "2bb81c58"])
def release(request):
    return request.param


@pytest.mark.full
def test_released_edges_work_upgrade_and_roll_back(cluster, tmp_path, release):
    with Upstream(tmp_path) as upstream:
        mirror = Mirror(cluster.found("--enable", "mirror"), upstream)
        fleet = Fleet(mirror, tmp_path, {"a": "", "b": ""}, "upstream_slots = 2\nmax_delete_percent = 100\n[serve]\ndscp = 'cs1'")
        for name in ("image.iso", "embargoed/image.iso"):
            upstream.write(name, os.urandom(1 << 20))
        (upstream.root / "embargoed").chmod(0o750)
        (tmp_path / "a.token").write_text(mirror.node.run("mirror", "token", "a").stdout)
        with mirror.edge(tmp_path, "b"):
            for step, is_released in enumerate((True, True, False, False, True, False)):
                edge = Edge(tmp_path, "a")
                if is_released:
                    edge.command[0] = os.environ[f"STEAD_BIN_{release}"]
                with edge:
                    for package in upstream.root.glob("os/Packages/new*"):
                        package.unlink()
                    layouts.rpm(upstream.root / "os", ["a", f"new{step}"])
                    downloaded = cost(upstream, mirror.sync)
                    # After the rollback, the release downloads the embargoed image again.
                    assert step in (0, 4) or downloaded < 100_000
                    wait_rotation(mirror.node, "demo", "ab")
                    expected = {path: data for path, data in contents(upstream.root).items() if "embargoed" not in path}
                    for name in "ab":
                        assert contents(fleet.tree(name)).items() >= expected.items()
                        ignores_embargoes = is_released and name == "a" and release == "5e0e1292"
                        assert (fleet.tree(name) / "embargoed").exists() == ignores_embargoes
                    state = mirror.node.json("mirror", "status")["manifests"].get("a", {}).get("demo", {}).get("state")
                    assert (state in (None, "unsupported")) == is_released
                    assert fetch(f"{fleet.url('a')}/os/Packages/new{max(step - 1, 0)}.rpm").status == 200
                    assert fetch(f"{mirror.url}/image.iso").status == 302
                    # An edge of the release sends no digest, so the redirector hashes the index itself.
                    metalink = fetch(f"{endpoint(mirror.node)}/metalink/demo/os/repodata/repomd.xml").text
                    assert layouts.sha256(expected["os/repodata/repomd.xml"]) in metalink


@pytest.mark.full
def test_edges_of_a_released_cluster_use_the_upstream(cluster, tmp_path, monkeypatch, release):
    monkeypatch.setattr("nodes.BINARY", os.environ[f"STEAD_BIN_{release}"])
    with Upstream(tmp_path) as upstream:
        upstream.write("image.iso", os.urandom(1 << 20))
        mirror = Mirror(cluster.found("--enable", "mirror"), upstream)
        with Fleet(mirror, tmp_path, {"a": "", "b": ""}) as fleet:
            assert cost(upstream, mirror.sync) > 2 << 20
            wait_rotation(mirror.node, "demo", "ab")
            assert contents(fleet.tree("a")) == contents(fleet.tree("b")) == contents(upstream.root)
