"""`modules.enable` starts and stops Bitswap on a running node."""

import pathlib
import socket

from nodes import wait_for


def bitswap(node):
    return node.json("status")["endpoints"].get("bitswap")


def enable(node):
    node.run("config", "set", "modules.enable", '["bitswap"]')
    wait_for(lambda: bitswap(node), 20, "Bitswap did not start")
    return bitswap(node)


def is_free(port, kind):
    with socket.socket(type=kind) as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def test_bitswap_releases_its_ports_and_restarts(cluster):
    node = cluster.found()
    assert bitswap(node) is None
    address = enable(node)
    port = int(address.split("/")[4])
    assert port != 7304
    node.stop()

    listen = [f"/ip4/127.0.0.1/tcp/{port}", f"/ip4/127.0.0.1/udp/{port}/quic-v1"]
    pathlib.Path(node.data, "stead.toml").write_text(f"ipfs.bitswap_listen = {listen}\n")
    assert node.start().ready["endpoints"]["bitswap"] == address

    def free():
        return [is_free(port, kind) for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)]

    for _ in range(2):
        assert not any(free())
        node.run("config", "unset", "modules.enable")
        wait_for(lambda: all(free()) and not bitswap(node), 20, "Bitswap did not stop")
        assert enable(node) == address


def test_module_commands_apply_to_all_nodes(cluster):
    first = cluster.found("--enable", "bitswap,s3")
    assert "bitswap" in first.ready["endpoints"]
    second = cluster.add()
    for name in ("bitswap", "s3", "bitswop"):
        assert first.run("module", "disable", name, check=False).returncode == 2

    def running():
        return {module["name"] for module in second.json("module", "list")["items"] if module["running"]}

    assert "s3" in running() and "bitswap" not in running()
    first.run("module", "enable", "bitswap")
    wait_for(lambda: "bitswap" in running())
    first.run("module", "disable", "bitswap")
    wait_for(lambda: "bitswap" not in running())
    assert bitswap(first)


def test_an_unknown_module_is_rejected(cluster):
    node = cluster.found()
    refused = node.run("config", "set", "modules.enable", '["bitswop"]', check=False)
    assert "STEAD-0076" in refused.stderr and "bitswap" in refused.stderr
    assert node.json("config", "show")["revision"] == 0


def test_restore_overrides_bitswap_only_if_the_original_used_it(cluster, tmp_path):
    node, backup = cluster.found(), str(tmp_path / "backup")
    for used in (False, True):
        if used:
            node.run("config", "set", "ipfs.bitswap", "true")
        node.run("backup", "create", backup)
        restored = cluster.new()
        restored.run("backup", "restore", backup)
        assert ("bitswap = false" in pathlib.Path(restored.data, "stead.toml").read_text()) == used


def test_enable_fails_if_the_module_does_not_start(cluster):
    node = cluster.found()
    node.stop()
    # A documentation address, which no interface has.
    pathlib.Path(node.data, "stead.toml").write_text('ipfs.bitswap_listen = ["/ip4/192.0.2.1/tcp/7304"]\n')
    refused = node.start().run("module", "enable", "bitswap", check=False)
    assert refused.returncode == 1 and "has not started" in refused.stderr
    assert "bitswap is enabled but not running" in node.run("doctor", check=False).stdout
