"""DNS on one node: the protocol, the forwarder and the sockets. dnsmasq is the upstream server and the router."""

import contextlib
import random
import re
import socket
import urllib.request
from pathlib import Path

import pytest
from dns_tools import (
    CLIENT,
    FIRST,
    UPSTREAM,
    add,
    address,
    dig,
    dnsmasq,
    wait_for_answer,
    wait_for_mdns,
)
from lab import NET, ip
from nodes import wait_for

NAME = "home.test"
# A documentation address that the tests assign to their own bridge, as a client outside the private ranges.
PUBLIC = "203.0.113.9"
QUERY = b"\0\7\1\0\0\1\0\0\0\0\0\0\4home\4test\0\0\1\0\1"


def wait_for_warning(node, text):
    wait_for(lambda: text in node.run("doctor", check=False).stdout, otherwise=f"no warning has {text!r}")


def counters(node):
    with urllib.request.urlopen(f"http://{address(node)}:7301/metrics", timeout=30) as response:
        found = re.findall(r'stead_dns_queries_total\{result="(\w+)"\} (\d+)', response.read().decode())
    return {result: int(count) for result, count in found}


@pytest.fixture
def single(hosts):
    hosts.settings = UPSTREAM
    node = add(hosts, "Attic Pi", listen=f"{FIRST}:7300")
    wait_for_warning(node, "the cluster has no DNS name")
    node.run("config", "set", "cluster.name", NAME)
    wait_for_answer(FIRST, NAME, FIRST)
    return node


def test_records_follow_the_protocol_and_a_rename(single):
    for options in (["+notcp"], ["+tcp"], ["+noedns"], ["+dnssec"]):
        reply = dig(FIRST, "Attic-PI.Home.Test", *options)
        assert reply.answers == [["Attic-PI.Home.Test.", "5", "IN", "A", FIRST]] and "aa" in reply.flags, reply.text
        assert ("EDNS: version: 0" in reply.text) == (options != ["+noedns"])
    assert dig(FIRST, f"my.photos.s3.{NAME}").data == [FIRST]
    assert dig(FIRST, NAME, "NS").data == [f"attic-pi.{NAME}."]
    assert dig(FIRST, NAME, "SOA").data[0].endswith(" 5")
    negative = [(NAME, kind, "NOERROR") for kind in ("AAAA", "HTTPS", "MX", "TYPE65280")]
    for name, kind, status in [*negative, (f"photos.{NAME}", "A", "NXDOMAIN"), (f"_x._tcp.s3.{NAME}", "SRV", "NXDOMAIN")]:
        reply = dig(FIRST, name, kind)
        assert (reply.status, reply.data) == (status, []), reply.text
        assert [record[:4] for record in reply.authority] == [[f"{NAME}.", "5", "IN", "SOA"]]
    assert dig(FIRST, NAME, "+edns=1", "+noednsnegotiation").status == "BADVERS"
    assert dig(FIRST, NAME, "+opcode=update").status == "NOTIMP"
    assert dig(FIRST, "version.bind", "CH", "TXT").status == "REFUSED"
    assert "Transfer failed" in dig(FIRST, NAME, "AXFR").text

    listed = single.run("dns", "list")
    assert re.search(rf"attic-pi.{NAME} +{FIRST} +node", listed.stdout) and f"DNS servers: {FIRST}" in listed.stderr
    single.run("config", "set", "cluster.name", "new.test")
    wait_for_answer(FIRST, "attic-pi.new.test", FIRST)
    assert dig(FIRST, NAME, "+norecurse").status == "REFUSED"

    single.run("config", "set", "dns.mdns", "false")
    wait_for(lambda: single.json("dns", "list")["mdns"] == [])
    for setting, value in [("dns.allow", '["lan"]'), ("dns.upstreams", '["router"]'), ("dns.upstreams", '["0.0.0.0"]')]:
        refused = single.run("config", "set", setting, value, check=False)
        assert refused.returncode != 0 and "IP address" in refused.stderr


def test_malformed_packets_get_no_reply(single):
    response, pointer_loop = QUERY[:2] + b"\x81" + QUERY[3:], QUERY[:12] + b"\xc0\x0c\0\1\0\1"
    huge_counts = QUERY[:6] + b"\xff" * 6 + QUERY[12:]
    malformed = [*(QUERY[:length] for length in range(len(QUERY))), response, pointer_loop, huge_counts]
    malformed += [random.Random(seed).randbytes(seed * 40) for seed in range(1, 30)]
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.connect((FIRST, 53))
        for packet in malformed:
            client.send(packet)
            client.send(b"ok" + QUERY[2:])
            assert client.recv(512).startswith(b"ok"), packet
    assert counters(single)["malformed"] == len(malformed)
    for data in (b"\xff\xff", b"\0\3abc"):
        with socket.create_connection((FIRST, 53), 30) as stream:
            stream.sendall(data)
            assert stream.recv(1) == b""
    with socket.create_connection((FIRST, 53), 30):
        assert dig(FIRST, NAME, "+tcp", "+keepopen", f"s3.{NAME}").text.count("status: NOERROR") == 2


def test_only_allowed_clients_use_the_forwarder(single):
    ip("address", "add", f"{PUBLIC}/32", "dev", "br0")
    single.host.inside("ip", "route", "add", PUBLIC, "dev", "eth0")
    records = ["--host-record=www.outside.test,192.0.2.7", "--local=/test/", "--dns-rr=odd.outside.test,65280,abcd"]
    long_text = "--txt-record=long.outside.test," + ",".join(["x" * 250] * 8)
    with dnsmasq(CLIENT, 5300, *records, long_text, "--edns-packet-max=4096"):
        for transport in ("+notcp", "+tcp"):
            reply = dig(FIRST, "WWW.outside.test", transport)
            assert reply.data == ["192.0.2.7"] and "ra" in reply.flags and ";WWW.outside.test." in reply.text
            reply = dig(FIRST, "-b", PUBLIC, "www.outside.test", transport)
            assert reply.status == "REFUSED" and "ra" not in reply.flags
        assert dig(FIRST, "missing.outside.test").status == "NXDOMAIN"
        assert dig(FIRST, "odd.outside.test", "TYPE65280").data == ["\\# 2 ABCD"]
        for size in ("+noedns", "+bufsize=4096"):
            assert "tc" in dig(FIRST, "long.outside.test", "TXT", size, "+ignore").flags
            assert dig(FIRST, "long.outside.test", "TXT", size).data[0].count("x") == 2000
        assert dig(FIRST, "-b", PUBLIC, NAME).data == [FIRST]

        single.run("config", "set", "dns.allow", f'["{PUBLIC}"]')
        wait_for(lambda: dig(FIRST, "-b", PUBLIC, "www.outside.test").data == ["192.0.2.7"])
        assert [dig(FIRST, name).status for name in (NAME, "www.outside.test")] == ["REFUSED"] * 2
        single.run("config", "set", "dns.allow", "[]")
        wait_for_answer(FIRST, NAME, FIRST)

    # An upstream server that never replies must not delay the cluster's names.
    with socket.socket(type=socket.SOCK_DGRAM) as silent, socket.socket(type=socket.SOCK_DGRAM) as client:
        silent.bind((CLIENT, 5300))

        def is_overloaded():
            for _ in range(150):
                client.sendto(QUERY.replace(b"home", b"away"), (FIRST, 53))
            return counters(single).get("overloaded")

        wait_for(is_overloaded)
        assert dig(FIRST, NAME).data == [FIRST]
        wait_for(lambda: counters(single).get("failed"))
        assert dig(FIRST, "www.outside.test").status == "SERVFAIL"


def test_the_default_upstreams_exclude_the_node_and_a_router_that_forwards_back(hosts, tmp_path):
    second = f"{NET}.253"
    ip("address", "add", f"{second}/24", "dev", "br0")
    (resolv := tmp_path / "resolv.conf").write_text("".join(f"nameserver {server}\n" for server in (FIRST, CLIENT, second)))
    hosts.nodes.append(node := hosts.new())
    # The mount exists only in the node's own namespace.
    node.prefix = [*node.prefix, "unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/resolv.conf; exec "$@"', resolv]
    node.start("--enable", "dns")
    with dnsmasq(CLIENT, 53, f"--server={FIRST}"), dnsmasq(second, 53, "--host-record=www.outside.test,192.0.2.7"):
        wait_for_answer(FIRST, "www.outside.test", "192.0.2.7")
        wait_for_warning(node, f"{CLIENT}:53 forwards queries back")
        states = {upstream["address"]: upstream["state"] for upstream in node.json("dns", "list")["upstreams"]}
        assert states == {f"{CLIENT}:53": "loop", f"{second}:53": "usable"}
        assert dig(CLIENT, "www.outside.test").data == ["192.0.2.7"]


def test_sockets_coexist_with_other_servers_and_follow_addresses(hosts):
    hosts.settings = f'[cluster]\nname = "{NAME}"\n{UPSTREAM}'
    hosts.nodes.append(node := hosts.new())
    ip("address", "add", "fd77::254/64", "dev", "br0", "nodad")
    node.host.inside("ip", "address", "add", "fd77::1/64", "dev", "eth0", "nodad")
    node.listen = "[::]:7300"
    with contextlib.ExitStack() as other, dnsmasq("127.0.0.53", 53, prefix=node.prefix):
        other.enter_context(dnsmasq(FIRST, 53, prefix=node.prefix))
        node.start("--enable", "dns")
        wait_for_warning(node, f"cannot answer DNS on {FIRST}:53")
        other.close()
        wait_for_answer(FIRST, NAME, FIRST)
        assert dig("fd77::1", NAME, "AAAA").data == ["fd77::1"]
        with urllib.request.urlopen("http://[fd77::1]:7301/healthz", timeout=30) as response:
            assert response.status == 200

        later = f"{NET}.50"
        node.host.inside("ip", "address", "add", f"{later}/32", "dev", "eth0")
        wait_for_answer(later, NAME, FIRST)
        assert dig(later, NAME, "+tcp").data == [FIRST]
        node.host.inside("ip", "address", "delete", f"{later}/32", "dev", "eth0")
        wait_for(lambda: f"{later}:53" not in node.json("dns", "list")["listening"])
        assert node.json("dns", "list")["problems"] == []


def test_a_specific_address_also_serves_the_tunnel_until_the_module_stops(hosts):
    hosts.settings = f'[cluster]\nname = "{NAME}"\n{UPSTREAM}'
    node = hosts.found()
    node.run("module", "enable", "dns")
    for interface, network in (("steadvpn0", "10.88.0"), ("other", "10.89.0")):
        node.host.inside("ip", "link", "add", interface, "type", "bridge")
        node.host.inside("ip", "address", "add", f"{network}.1/24", "dev", interface)
        node.host.inside("ip", "link", "set", interface, "up")
    ip("route", "add", "10.88.0.0/24", "via", FIRST)
    wait_for_answer("10.88.0.1", NAME, FIRST)
    assert node.json("dns", "list")["listening"] == [f"{FIRST}:53", "10.88.0.1:53"]
    wait_for(lambda: node.json("dns", "list")["mdns"])
    node.run("module", "disable", "dns")
    wait_for(lambda: dig(FIRST, NAME).status is None and dig(FIRST, NAME, "+tcp").status is None)
    wait_for_mdns({"_http._tcp.local": []})
    node.run("module", "enable", "dns")
    wait_for_answer(FIRST, NAME, FIRST)


def test_a_drill_is_silent_until_it_is_promoted(single):
    single.stop()
    (Path(single.data) / "drill").touch()
    single.start("--enable", "dns")
    wait_for_mdns({"attic-pi.local": [], "_http._tcp.local": []})
    assert dig(FIRST, NAME).status is None
    single.run("backup", "promote", "--yes")
    wait_for_answer(FIRST, NAME, FIRST)
    wait_for_mdns({"attic-pi.local": [FIRST], "_http._tcp.local": ["attic-pi.local:7302"]})
