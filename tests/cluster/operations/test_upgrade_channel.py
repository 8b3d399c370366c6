"""Upgrades from a release channel on loopback. The packages are those of test_upgrade.py; test_release.py reads a real channel."""

import hashlib
import json
from pathlib import Path

import pytest
from accounts import PASSWORD, person
from browser import run_flow
from nodes import wait_for
from releases import flip_byte, serving
from test_upgrade import (
    ARCHITECTURE,
    UPGRADE,
    Publisher,
    executables,
    findings,
    refused,
    status,
    upgrade,
    write_load,
)


class Channel:
    def __init__(self, directory, server):
        self.publisher, self.server, self.file = Publisher(directory), server, directory / "stable.json"

    def follow(self, *members):
        self.publisher.trust(*members)
        for node in members:
            Path(node.data, "upgrade-channel").write_text(f"{self.server.url}/moved/stable.json\r\n")

    def publish(self, version, **entry):
        package = self.publisher.package(version=version, deb=True)
        content = package.read_bytes()
        entry = {"path": package.name, "bytes": len(content), "sha256": hashlib.sha256(content).hexdigest()} | entry
        self.file.write_text(json.dumps({"version": version, "packages": [{"architecture": ARCHITECTURE, "format": "deb", **entry}]}))
        self.publisher.key.gpg("--yes", "--detach-sign", self.file)
        return package


@pytest.fixture
def channel(tmp_path):
    (tmp_path / "site").mkdir()
    with serving(tmp_path / "site") as server:
        yield Channel(tmp_path / "site", server)


@pytest.fixture
def node(cluster, channel):
    channel.follow(cluster.found())
    return cluster.nodes[0]


def test_three_nodes_follow_the_channel_under_load(three, channel):
    first = three.nodes[0]
    assert "no release channel" in refused(first)
    channel.follow(*three.nodes)
    channel.publish("9.0.0")
    assert "9.0.0 is available" in first.run(*UPGRADE, "--check").stdout and status(first)["upgrade"] is None
    with write_load(three.nodes):
        first.wait_can_lose(1)
        upgrade(first)
    assert [node.json("version")["version"] for node in three.nodes] == ["9.0.0"] * 3
    # The packages run the tested binary, so the nodes still report its version.
    channel.publish(channel.publisher.build["version"])
    before = status(first)["upgrade"]
    assert "No newer release" in upgrade(first).stdout and status(first)["upgrade"] == before


@pytest.mark.essential
def test_a_changed_or_substituted_file_changes_nothing(node, channel):
    package = channel.publish("9.0.0")
    for path, change, cause in (
        ("/stable.json", flip_byte, "bad signature"),
        ("/stable.json", lambda text: text + b" " * 65536, "length limit"),
        (f"/{package.name}", flip_byte, "bad signature"),
        (f"/{package.name}", lambda content: content[:-1], "is incomplete"),
        (f"/{package.name}", lambda content: content * 2, "length limit"),
    ):
        channel.server.changes = {path: change}
        assert cause in refused(node, "--allow-downtime")
    channel.server.changes = {}
    for entry, cause in (
        ({"path": package.name, "bytes": package.stat().st_size}, "not the package that the channel file names"),
        ({"path": "missing.deb"}, "404"),
        ({"architecture": "other"}, f"no deb package for {ARCHITECTURE}"),
    ):
        channel.publish("9.0.1", **entry)
        assert cause in refused(node, "--allow-downtime")
    assert (status(node)["upgrade"], status(node)["packages"]) == (None, [])


def test_only_the_setting_starts_checks(node, channel):
    channel.publish("9.0.0")
    assert status(node)["release"] is None and "9.0.0" not in findings(node) and not channel.server.requests
    node.run("config", "set", "upgrade.check_daily", "true")
    wait_for(lambda: "9.0.0 is available" in findings(node))
    assert status(node)["upgrade"] is None
    channel.file.unlink()
    assert "STEAD-0914" in refused(node, "--check") and "404" in findings(node)
    node.run("config", "set", "upgrade.check_daily", "false")
    wait_for(lambda: "404" not in findings(node))


def test_a_damaged_state_is_reported_and_an_upgrade_repairs_it(node, channel):
    channel.publish("9.0.0")
    upgrade(node, "--allow-downtime")
    assert node.stop() == 0
    Path(node.data, "releases/state.json").write_text("")
    node.start()
    kept = executables(node)
    assert "state.json" in findings(node) and len(kept) == 1
    # Each of these failures rewrites the file: the first before the restart, the second after it.
    for broken in ({"script": "#!/bin/sh\nexit 1\n"}, {"up": "exit 1", "compression": "xz"}):
        assert "STEAD-0913" in refused(node, "--allow-downtime", channel.publisher.package(version="9.0.1", **broken))
        wait_for(lambda: "state.json" in (found := findings(node)) and "9.0.1 stopped" in found)
        assert kept[0].exists()
    upgrade(node, "--allow-downtime")
    assert node.json("version")["version"] == "9.0.0" and "state.json" not in findings(node)


def test_the_console_finds_and_installs_a_release(node, channel):
    person(node, "boss", "--role", "admin")
    channel.publish("9.0.0")
    run_flow("upgrade", origin=node.ready["endpoints"]["web"], password=PASSWORD, version="9.0.0")
    assert node.json("version")["version"] == "9.0.0"
