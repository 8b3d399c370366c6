"""A shutdown stops workloads, then their volumes, then the nodes. tests/debian covers systemd."""

import json
import re
import subprocess
from pathlib import Path

import pytest
from compute import Registry, busybox, compute_cluster, shell, up
from lab import NET
from nodes import start_all, wait_for
from nut import Nut

MODULES = ["apps", "registry"]
MAINS = {"ups_status": "OL", "battery_charge": 100}


@pytest.fixture
def single():
    yield from compute_cluster(MODULES)


@pytest.fixture
def ups(lab):
    server = Nut(host=f"{NET}.254")
    yield server.start(rack=MAINS)
    server.end()


@pytest.fixture
def hosts(lab, ups):
    for cluster in compute_cluster(MODULES, lab, f'[power]\nevery_seconds = 1\nups = "rack@{ups.address}"\nups_nodes = ["a", "b", "c"]\n'):
        for name in "abc":
            cluster.add("--name", name)
        cluster.settle()
        yield cluster


def writer(name, volume, delay=0, node=None):
    """Logs its name on SIGTERM, without a sync. It exits with 0 and has no restart policy."""
    script = f"trap 'sleep {delay}; echo {name} >>/data/log; exit 0' TERM; touch /data/log /tmp/ready; sleep 9999 & wait"
    service = {"image": "box:1", "command": ["sh", "-c", script], "stop_grace_period": "25s", "volumes": [f"{volume}:/data"]}
    service["healthcheck"] = {"test": "test -e /tmp/ready", "interval": "1s"}
    return service | ({"deploy": {"placement": {"constraints": [f"node.hostname == {node}"]}}} if node else {})


def deploy(node, directory, services):
    Registry(node).push("box:1", [busybox()], StopSignal="SIGTERM")
    volumes = {service["volumes"][0].partition(":")[0]: {"x-stead": {"size": "16M"}} for service in services.values()}
    up(node, directory, "app", json.dumps({"services": services, "volumes": volumes}))


def wait_stopped(node):
    assert node.process.wait(180) == 0
    assert f"{node.data}/compute/volumes" not in Path("/proc/self/mounts").read_text()


def restore_power(ups, nodes):
    ups.says("rack", **MAINS)
    wait_for(lambda: '"mains"' in nodes[0].run("power", "read", "--nut", ups.address, "--json", check=False).stdout)
    start_all(nodes)


def log(node, service):
    return wait_for(lambda: shell(node, "app", service, "cat /data/log", check=False).stdout, 120).split()


@pytest.mark.essential
def test_cluster_stop_ends_dependents_first_and_all_start_again(single, tmp_path):
    node = single.found()
    deploy(node, tmp_path, {"db": writer("db", "data"), "web": writer("web", "data", delay=2) | {"depends_on": ["db"]}})
    node.run("cluster", "stop")
    wait_stopped(node)
    node.start()
    assert log(node, "db") == log(node, "web") == ["web", "db"]


def test_the_tunnel_survives_a_restart_but_not_a_cluster_stop(hosts, tmp_path):
    def tunnels(node):
        return re.findall(r": (stead[0-9a-f]{8}):", subprocess.check_output([*node.prefix, "ip", "link"], text=True))

    first, *_, last = hosts.nodes
    deploy(first, tmp_path, {"web": writer("web", "data", node="a")})
    wait_for(lambda: all(map(tunnels, hosts.nodes)))
    last.stop()
    assert tunnels(last)
    last.start()
    hosts.settle()
    first.run("cluster", "stop")
    for node in hosts.nodes:
        wait_stopped(node)
        assert not tunnels(node)


def test_a_ups_shutdown_keeps_the_quorum_until_the_slowest_app_has_stopped(hosts, ups, tmp_path):
    deploy(hosts.nodes[0], tmp_path, {"fast": writer("fast", "one", node="a"), "slow": writer("slow", "two", delay=8, node="c")})
    ups.says("rack", ups_status="FSD OB LB")
    for node in hosts.nodes:
        wait_stopped(node)
    restore_power(ups, hosts.nodes)
    assert [log(hosts.nodes[0], name) for name in ("fast", "slow")] == [["fast"], ["slow"]]


def test_a_node_without_a_quorum_still_stops_and_keeps_synced_data(hosts, ups, tmp_path):
    a, b, c = hosts.nodes
    deploy(a, tmp_path, {"alone": writer("alone", "data", node="a")})
    shell(a, "app", "alone", "echo synced >/data/log; sync /data/log")
    b.kill()
    c.kill()
    ups.says("rack", ups_status="FSD OB LB")
    wait_stopped(a)
    restore_power(ups, hosts.nodes)
    assert log(a, "alone")[0] == "synced"
