"""What images expect from Docker: name resolution, writable files, health checks and restarts.

The node has its own network and mounts. Its name server is a dnsmasq in the test's LAN.
"""

import os
import shutil
from pathlib import Path

import pytest
from compute import (
    Registry,
    busybox,
    compute_cluster,
    layer,
    shell,
    stead,
    up,
    with_libraries,
)
from dns_tools import CLIENT, dnsmasq
from nodes import wait_for

WEB = {"image": "web:1", "restart": "always"}


@pytest.fixture
def start(lab, tmp_path):
    """Starts a node after a shell command has run in its mount namespace."""
    for cluster in compute_cluster(["apps", "registry"], lab):

        def start_node(setup="true", cluster=cluster):
            resolver = tmp_path / "resolv.conf"
            resolver.write_text(f"domain old.test\nsearch empty.test home.test # DHCP\nnameserver {CLIENT}\n")
            node = cluster.new()
            cluster.nodes.append(node)
            script = f'mount --bind "$0" /etc/resolv.conf; {setup}; exec "$@"'
            node.prefix = [*node.prefix, "unshare", "--mount", "sh", "-ec", script, resolver]
            node.start()
            Registry(node).push("web:1", [busybox()])
            return node

        yield start_node


def test_names_resolve_as_in_docker(start, tmp_path):
    node = start()
    Registry(node).push("dig:1", [busybox(), layer(with_libraries("/usr/bin/dig"))])
    up(node, tmp_path, "site", """
services:
  web: {image: "dig:1", networks: [default, back]}
  custom: {image: "dig:1", dns: 127.0.0.11, dns_search: other.test}
  db: {image: "dig:1", networks: [back]}
networks: {back: {internal: true}}
""")

    def dig(service, query):
        return shell(node, "site", service, f"dig {query}").stdout.strip()

    hosts = ["printer.home.test,192.0.2.7", "printer.other.test,192.0.2.8", "db.home.test,192.0.2.9", "router,192.0.2.1"]
    large = "--txt-record=large.test," + ",".join(["x" * 200] * 4)
    with dnsmasq(CLIENT, 53, "--local=/#/", large, *(f"--host-record={host}" for host in hosts)):
        for server in ("", "+tcp", "@127.0.0.11", "+tcp +keepopen @127.0.0.11"):
            database, *others = dig("web", f"+short {server} db printer printer.home.test router").split()
            assert database.startswith("10.213.") and others == ["192.0.2.7", "192.0.2.7", "192.0.2.1"]
            assert "NXDOMAIN" in dig("db", f"{server} printer")
            assert "REFUSED" in dig("db", f"{server} printer.home.test")
        assert dig("web", "+short +search db") == database
        assert dig("web", "+short db.site_back") == database
        assert "NXDOMAIN" in dig("web", "db.other_back") and "NXDOMAIN" in dig("custom", "db.site_back")
        assert "NOERROR" in dig("web", "printer AAAA") and "NXDOMAIN" in dig("web", "missing")
        assert dig("custom", "+short printer") == "192.0.2.8"
        retried = dig("web", "+noedns large.test TXT")
        assert "(TCP)" in retried and retried.count("x" * 200) == 4
    assert "SERVFAIL" in dig("web", "printer")
    assert "search empty.test home.test\n" in shell(node, "site", "web", "cat /etc/resolv.conf").stdout


def test_standard_files_and_temporary_volumes_are_writable(start, tmp_path):
    node = start()
    outside = tmp_path / "outside"
    Registry(node).push("temp:1", [busybox(), layer({}, [(".stead-etc-hosts", str(outside))])], Volumes={"/tmp": {}})
    common = {**WEB, "image": "temp:1"}
    services = {
        "web": {**common, "storage_opt": {"size": "16M"}},
        "sealed": {**common, "read_only": True, "user": "postgres", "scale": 2},
    }
    up(node, tmp_path, "files", services)
    script = "echo '127.0.0.1 added' >> /etc/hosts && echo > /etc/resolv.conf && wget -qO- added"
    assert shell(node, "files", "web", script).stdout == "one" and not outside.exists()
    full = shell(node, "files", "web", "dd if=/dev/zero of=/etc/hosts bs=1M count=32", check=False)
    assert "No space left" in full.stdout + full.stderr
    assert "/etc/hosts ro" in shell(node, "files", "sealed", "touch /tmp/note && cut -d' ' -f2,4 /proc/mounts").stdout
    up(node, tmp_path, "files", services)
    assert node.json("app", "show", "files")["revision"] == 1 and node.json("volume", "list") == []


def test_a_read_only_host_path_includes_the_mounts_below_it(start, tmp_path):
    (tmp_path / "media/disk").mkdir(parents=True)
    node = start(f"mount -t tmpfs disk {tmp_path}/media/disk")
    up(node, tmp_path, "media", {"web": {**WEB, "volumes": [f"{tmp_path}/media:/media:ro"]}})
    assert "Read-only" in shell(node, "media", "web", "touch /media/disk/note 2>&1", check=False).stdout


def test_a_timeout_kills_a_health_check_with_its_children(start, tmp_path):
    node = start()
    script = "if [ -e /tmp/busy ]; then sleep 7777; fi; true"
    up(node, tmp_path, "shop", {"web": {**WEB, "healthcheck": {"test": script, "interval": "200ms", "timeout": "1s"}}})
    for command, state in (("touch", "unhealthy"), ("rm", "ready")):
        shell(node, "shop", "web", f"{command} /tmp/busy")
        wait_for(lambda state=state: node.json("app", "show", "shop")["instances"][0]["state"] == state)
    assert "sleep 7777" not in shell(node, "shop", "web", "ps -o args").stdout.splitlines()


def test_a_rollout_waits_for_its_database(start, tmp_path):
    node = start()
    database = {**WEB, "command": "sh -c 'until [ -e /tmp/go ]; do sleep 0.2; done; exec httpd -f -h /www'"}
    services = {"db": database, "web": {**WEB, "command": "sh -c 'timeout 1 wget -qO- db && exec httpd -f'"}}
    up(node, tmp_path, "shop", services, "--detach")
    wait_for(lambda: any(one["restarts"] >= 3 for one in node.json("app", "show", "shop")["instances"]))
    assert node.json("app", "show", "shop")["phase"] == "pending"
    shell(node, "shop", "db", "touch /tmp/go")
    wait_for(lambda: node.json("app", "show", "shop")["phase"] == "running")
    services["web"]["command"] = "false"
    assert "rolled back to revision 1" in up(node, tmp_path, "shop", services, check=False).stderr


def test_the_first_check_follows_the_configured_interval(start, tmp_path):
    node = start()

    def service(**check):
        test = "[ -e /tmp/checked ] || cp /proc/uptime /tmp/checked"
        return {**WEB, "healthcheck": {"test": test, **check}}

    in_image = {"Test": ["CMD", "true"], "StartPeriod": 3600 * 10**9, "StartInterval": 4 * 10**9}
    Registry(node).push("slow:1", [busybox()], Healthcheck=in_image)
    services = {
        "inherited": {**service(interval="1h"), "image": "slow:1"},
        "awaited": service(interval="4s"),
        "explicit": service(interval="1h", start_period="1h", start_interval="4s"),
        "web": {**service(interval="1h"), "depends_on": {"awaited": {"condition": "service_healthy"}}},
    }
    up(node, tmp_path, "shop", services, "--strict")
    for name in ("awaited", "explicit", "inherited"):
        ticks, checked, _ = shell(node, "shop", name, "cut -d' ' -f22 /proc/1/stat; cat /tmp/checked").stdout.split()
        # A slow machine can only lengthen this delay.
        assert float(checked) - int(ticks) / os.sysconf("SC_CLK_TCK") >= 3.9
    refused = up(node, tmp_path, "bad", {"web": service(start_interval="soon")}, check=False)
    assert refused.returncode != 0 and "healthcheck.start_interval" in refused.stderr


def test_a_slow_runtime_does_not_count_as_uptime(start, tmp_path):
    wrapper = tmp_path / "runc"
    wrapper.write_text(f'#!/bin/sh\n[ "$3" != run ] || sleep 4\nexec {shutil.which("runc")} "$@"\n')
    wrapper.chmod(0o755)
    node = start(f"PATH={tmp_path}:$PATH")
    failed = up(node, tmp_path, "slow", {"web": {"image": "web:1", "command": "false"}}, check=False)
    assert failed.returncode != 0 and "exited with code 1" in failed.stderr


def test_a_node_without_the_memory_cgroup_warns(start, tmp_path):
    # The kernel still has the controller. It is hidden only in the node's mount namespace.
    controllers = Path("/sys/fs/cgroup/cgroup.controllers")
    if controllers.exists():
        (tmp_path / "controllers").write_text(controllers.read_text().replace("memory", ""))
        node = start(f"mount --bind {tmp_path}/controllers {controllers}")
    else:
        node = start("umount /sys/fs/cgroup/memory")
    advice = "cgroup_enable=memory"
    assert advice in node.run("doctor", check=False).stdout
    assert "memory cgroup is off" in stead(node, "compute", "nodes").stdout
    assert advice in up(node, tmp_path, "limited", {"web": {**WEB, "mem_limit": "32m"}}).stderr
    assert advice not in up(node, tmp_path, "unlimited", {"web": WEB}).stderr
    context = tmp_path / "context"
    context.mkdir()
    (context / "Dockerfile").write_text("FROM web:1\nRUN true\n")
    assert advice in stead(node, "job", "build", "built:1", context).stderr
