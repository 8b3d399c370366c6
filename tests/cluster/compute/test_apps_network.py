"""The networks of apps: modes, shared networks, existing clients, host firewalls, and the ingress's protocols.

Each node has its own network namespace, and this process is a client in their LAN.
"""

import contextlib
import gzip
import http.client
import json
import re
import socket
import ssl
import subprocess
import threading

import pytest
from compute import (
    Registry,
    busybox,
    compute_cluster,
    layer,
    request,
    shell,
    stead,
    up,
    with_libraries,
)
from lab import NET
from nodes import wait_for

FIRST, CLIENT = f"{NET}.1", f"{NET}.254"
# Usage: echo NAME. On UDP port 7, it answers with its name. On TCP port 7, it accepts any upgrade, and then echoes.
ECHO = rb"""#!/usr/bin/perl
$| = 1; $SIG{CHLD} = "IGNORE"; my $any = pack("Sn x12", 2, 7);
if (fork) { socket(S, 2, 2, 0); bind(S, $any) or die; while (my $from = recv(S, my $data, 99, 0)) { send(S, $ARGV[0], 0, $from) } }
socket(S, 2, 1, 0); setsockopt(S, 1, 2, 1); bind(S, $any) or die; listen(S, 9);
while (1) {
    accept(C, S) or next;
    if (fork) { close C; next }
    sysread(C, my $head, 9999) or exit;
    my ($protocol) = $head =~ /^upgrade: (.*)\r/mi or syswrite(C, "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\nplain") and exit;
    syswrite(C, "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: $protocol\r\n\r\n");
    syswrite(C, $_) while sysread(C, $_, 99);
    exit;
}
"""
# Usage: client udp|tcp ADDRESS. It logs each answer to one UDP socket, or waits on an idle TCP connection.
ECHO_CLIENT = rb"""#!/usr/bin/perl
$| = 1; my $server = pack("Sn a4 x8", 2, 7, scalar gethostbyname $ARGV[1]);
if ($ARGV[0] eq "tcp") { socket(S, 2, 1, 0); connect(S, $server) or die; print "connected\n"; sysread(S, $_, 1); print "$!\n"; exec "sleep 999" }
socket(S, 2, 2, 0);
while (1) { send(S, "?", 0, $server); select(undef, undef, undef, 0.2); print "$_\n" if recv(S, $_, 99, 64) }
"""


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "ingress", "registry"], lab)


def start(cluster, count=1, settings=""):
    """Returns the first node, which has the image `box:1`."""
    cluster.settings += settings
    node, *_ = [cluster.add("--name", f"host{number + 1}") for number in range(count)]
    cluster.settle()
    programs = layer({**with_libraries("/usr/bin/perl"), "bin/echo-server": ECHO, "bin/echo-client": ECHO_CLIENT})
    Registry(node).push("box:1", [gzip.compress(one, 1) for one in (busybox(), programs)])
    return node


def deploy(node, directory, name, services, **top):
    services = {name: {"image": "box:1", "restart": "always", **service} for name, service in services.items()}
    return up(node, directory, name, json.dumps({"services": services, **top}))


def on(node, comparison="=="):
    return {"deploy": {"placement": {"constraints": [f"node.hostname {comparison} host{node.number}"]}}}


def ingress(host, port=80):
    return {"x-stead": {"ingress": {"host": host, "port": port}}}


def attempt(action, *arguments, **options):
    with contextlib.suppress(OSError, http.client.HTTPException):
        return action(*arguments, **options)


def reaches(node, app, service, target):
    return shell(node, app, service, f"timeout 3 wget -qO- {target}", check=False).stdout == "one"


def address(node, app, service, name):
    """The address that a service resolves a name to, if any."""
    script = f"""/usr/bin/perl -e 'print join ".", unpack "C4", scalar gethostbyname "{name}"'"""
    return shell(node, app, service, script).stdout


def doctor(node):
    report = json.loads(node.run("doctor", "--json", check=False).stdout)
    return "\n".join(re.findall(r'"((?:this node|cannot redirect|no certificate)[^"]*)"', json.dumps(report)))


def test_a_service_runs_only_in_the_network_of_its_sidecar(hosts, tmp_path):
    node = start(hosts)
    services = {
        "vpn": {"command": "sh -c 'until rm /tmp/exit 2>/dev/null; do sleep 0.2; done'", "ports": ["8001:80"], **ingress("vpn.test")},
        "web": {"network_mode": "service:vpn", "ports": ["8002:80"], **ingress("web.test")},
        "other": {},
    }

    def namespace(service):
        # The kernel reuses namespace and interface numbers, but gives each interface a random address.
        return shell(node, "side", service, "readlink /proc/self/ns/net; ip -o link | grep -o 'ether [^ ]*'", check=False).stdout

    def check():
        wait_for(lambda: namespace("web") == namespace("vpn") != "")
        for url, host in [(f"http://{FIRST}:{port}", "any") for port in (8001, 8002)] + [(node.ready["endpoints"]["ingress"], f"{name}.test") for name in ("vpn", "web")]:
            wait_for(lambda url=url, host=host: attempt(request, url, host) == (200, "one"))
        assert reaches(node, "side", "other", "web") and reaches(node, "side", "other", "vpn") and reaches(node, "side", "web", "other")
        return namespace("web")

    deploy(node, tmp_path, "side", services)
    first = check()
    shell(node, "side", "vpn", "touch /tmp/exit")
    wait_for(lambda: namespace("vpn") not in ("", first))
    check()
    services["vpn"] |= {"restart": "no", "dns": CLIENT}
    deploy(node, tmp_path, "side", services)
    check()
    assert shell(node, "side", "web", "cat /etc/resolv.conf").stdout == f"nameserver {CLIENT}\n"
    shell(node, "side", "vpn", "touch /tmp/exit")
    wait_for(lambda: "waiting for the network of vpn" in stead(node, "app", "show", "side").stdout)
    assert namespace("web") == ""


@contextlib.contextmanager
def name_server(answer):
    """Resolves every name to one address."""
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((CLIENT, 53))
        server.settimeout(0.2)

        def serve():
            while server.fileno() >= 0:
                if received := attempt(server.recvfrom, 512):
                    query, client = received
                    question = query[12 : query.index(0, 12) + 5]
                    record = bytes.fromhex("c00c 0001 0001 00000005 0004") + socket.inet_aton(answer)
                    server.sendto(query[:2] + bytes.fromhex("8180 0001 0001 0000 0000") + question + record, client)

        threading.Thread(target=serve, daemon=True).start()
        yield


def test_modes_names_and_port_forms(hosts, tmp_path):
    node = start(hosts)
    node.host.inside("ip", "address", "add", f"{NET}.101/24", "dev", "eth0")
    services = {
        "host": {"network_mode": "host", "command": "httpd -f -p 8123 -h /www", "ports": ["8123:8123"], **ingress("host.test", 8123)},
        "none": {"network_mode": "none"},
        "db": {"ports": [f"{FIRST}:8003:80", f"{NET}.101:8003:80", "0.0.0.0:8004:80", "[::]:8004:80", "8005-8009:80/TCP"]},
        "web": {"links": ["db:store"], "extra_hosts": ["host.docker.internal:host-gateway"], "dns": [CLIENT], "dns_search": "home.test"},
    }
    assert "services.host.ports: ignored" in deploy(node, tmp_path, "modes", services).stderr
    assert request(node.ready["endpoints"]["ingress"], "host.test") == (200, "one")
    for target in (f"{FIRST}:8003", f"{NET}.101:8003", f"{FIRST}:8004", f"{FIRST}:8005", f"{FIRST}:8123"):
        assert wait_for(lambda target=target: attempt(request, f"http://{target}", "any")) == (200, "one")
    assert shell(node, "modes", "none", "ls /sys/class/net; wget -qO- 127.0.0.1").stdout == "lo\none"
    assert all(reaches(node, "modes", "web", target) for target in ("store", "modes-db-1", "host:8123", "host.docker.internal:8123"))
    assert address(node, "modes", "db", "store") == ""
    with name_server("192.0.2.7"):
        assert address(node, "modes", "web", "printer") == "192.0.2.7"
    stead(node, "app", "down", "modes")
    assert not re.search(r"local 10\.213\.[^0]", subprocess.check_output([*node.prefix, "ip", "route", "show", "table", "local"], text=True))


def test_networks_connect_only_their_members(hosts, tmp_path):
    node = start(hosts, 2)
    here, there = map(on, hosts.nodes)
    deploy(node, tmp_path, "edge", {"proxy": {"networks": ["default", "web"], **here}, "db": here}, networks={"web": {"name": "public"}})
    services = {
        "front": {"networks": {"public": {"aliases": ["storefront"]}, "middle": None}, **there},
        "api": {"networks": ["middle", "back"], **here},
        "db": {"networks": ["back"], **there},
        "host": {"network_mode": "host", "command": "httpd -f -p 8123 -h /www", **ingress("host.test", 8123), **there},
    }
    done = deploy(node, tmp_path, "shop", services, networks={"public": {"external": True}, "middle": None, "back": {"internal": True}})
    assert "warning" not in done.stderr.lower()
    wait_for(lambda: reaches(node, "edge", "proxy", "front"))
    for source, target in [("edge proxy", "storefront"), ("edge proxy", "tasks.front"), ("shop front", "proxy"), ("shop front", "api"), ("shop api", "db"), ("shop db", "api")]:
        assert reaches(node, *source.split(), target), (source, target)
    assert address(node, "edge", "proxy", "db") == address(node, "edge", "db", "db") != address(node, "shop", "db", "db")
    assert request(node.ready["endpoints"]["ingress"], "host.test") == (200, "one")
    for source, target in [("edge proxy", "api"), ("edge db", "front"), ("shop front", "db")]:
        assert address(node, *source.split(), target) == ""
        for name in (target, f"tasks.{target}"):
            known = address(node, "shop", "api", name)
            assert known and not reaches(node, *source.split(), known), (source, name)
    # The LAN is reachable, except from an internal network.
    assert reaches(node, "shop", "api", f"{NET}.2:8123") and not reaches(node, "shop", "db", f"{NET}.2:8123")


class UdpClient(socket.socket):
    """Keeps its source port, as WireGuard does."""

    def __init__(self):
        super().__init__(type=socket.SOCK_DGRAM)
        self.settimeout(0.3)

    def ask(self):
        self.sendto(b"?", (FIRST, 7007))
        return attempt(self.recv, 99)


def last_line(node, service):
    return stead(node, "app", "logs", "echo", service, "-n1").stdout.strip().rpartition("| ")[2]


def test_udp_clients_follow_updates_and_restarts(hosts, tmp_path):
    node, client = start(hosts), UdpClient()
    # This flow exists before the port is published.
    deploy(node, tmp_path, "echo", {"server": {"ports": ["8000:80"]}})
    assert client.ask() is None
    for version, order in [("one", "start-first"), ("two", "start-first"), ("three", "stop-first")]:
        server = {"command": f"echo-server {version}", "ports": ["7007:7/udp"], "deploy": {"update_config": {"order": order}}}
        deploy(node, tmp_path, "echo", {"server": server, "client": {"command": "echo-client udp server"}})
        wait_for(lambda version=version: client.ask() == version.encode(), 15)
        wait_for(lambda version=version: last_line(node, "client") == version, 15)
    stead(node, "app", "scale", "echo", "server=0")
    wait_for(lambda: client.ask() is None)
    stead(node, "app", "scale", "echo", "server=1")
    wait_for(lambda: client.ask() == b"three", 15)


@pytest.mark.full
def test_a_failover_resets_idle_connections_and_moves_udp_clients(hosts, tmp_path):
    node, client = start(hosts, 3), UdpClient()
    services = {"server": {"command": "echo-server one", "ports": ["7007:7/udp", "7007:7"], **on(node, "!=")}}
    services["client"] = {"command": "echo-client tcp server", "depends_on": {"server": {"condition": "service_healthy"}}, **on(node)}
    deploy(node, tmp_path, "echo", services)
    wait_for(lambda: client.ask() == b"one" and last_line(node, "client") == "connected")
    (chosen,) = [one["node"] for one in node.json("app", "show", "echo")["instances"] if one["name"] == "server.1"]
    victim = next(other for other in hosts.nodes if other.status()["node"] == chosen)
    with socket.create_connection((FIRST, 7007), 90) as idle:
        victim.kill()
        victim.host.cut()
        with pytest.raises(ConnectionResetError):
            idle.recv(1)
    wait_for(lambda: last_line(node, "client") == "Connection reset by peer")
    wait_for(lambda: client.ask() == b"one")


DOCKER = """
{0} -P FORWARD DROP; {0} -N DOCKER-USER; {0} -A DOCKER-USER -j RETURN; {0} -A FORWARD -j DOCKER-USER
{0} -A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
{0} -A FORWARD -i docker0 ! -o docker0 -m comment --comment 'not "-j DROP"' -j ACCEPT
"""
NFTABLES = """nft 'table inet host {
chain input { type filter hook input priority 0; policy drop; ct state vmap { established : accept, invalid : drop }; iif lo accept; tcp dport 7000-7999 accept; }
chain zones { iifname "eth0" goto public; }
chain public { ip protocol icmp accept; limit rate 1/minute log; }
chain forward { type filter hook forward priority 0; ct state established,related accept; jump zones; reject; }
}'"""
FIREWALLS = {
    "Docker": DOCKER.format("iptables-nft"),
    "iptables-legacy": "iptables-legacy -P FORWARD DROP; iptables-legacy -A INPUT ! -i eth0 -p udp -j REJECT",
    "nft": NFTABLES,
    "ufw": "ufw --force enable; ufw allow 7000:7999/tcp",
}


@pytest.mark.parametrize("firewall", FIREWALLS)
def test_a_host_firewall_is_named_with_the_commands_that_open_it(hosts, tmp_path, firewall):
    node = start(hosts)
    subprocess.run(["cp", "-a", "/etc/ufw", tmp_path], check=True)

    def run(script):
        node.host.inside("unshare", "--mount", "sh", "-ec", f"mount --bind {tmp_path}/ufw /etc/ufw\n{script}")

    run(FIREWALLS[firewall])
    services = {"web": {"ports": ["8000:80"]}, "db": {}}
    deploy(node, tmp_path, "site", services)
    assert not reaches(node, "site", "web", "db") and not attempt(request, f"http://{FIRST}:8000", "any", timeout=1)
    warnings = doctor(node)
    assert f"this node has a firewall ({firewall}" in warnings and "traffic to published ports" in warnings
    assert ("DNS queries" in warnings) == (firewall != "Docker")
    run("\n".join(re.findall("`(.*)`", warnings)))
    assert reaches(node, "site", "web", "db") and request(f"http://{FIRST}:8000", "any") == (200, "one")
    stead(node, "app", "scale", "site", "db=2")
    wait_for(lambda: doctor(node) == "", 60)


def test_taken_ports_are_named_and_left_alone(hosts, tmp_path):
    node = start(hosts)
    for rule in ("-N DOCKER", "-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER", "-A DOCKER ! -i docker0 -p tcp --dport 8001 -j DNAT --to 172.17.0.2:80"):
        node.host.inside("iptables", "-t", "nat", *rule.split())
    deploy(node, tmp_path, "site", {"web": {"ports": ["8000:80", "8001:80", "7300:80", "7310:80/udp"]}})
    assert sorted(doctor(node).replace("this node does not publish port ", "").splitlines()) == [
        "7300/tcp of app site, because Stead's module s3 listens on it",
        "7310/udp of app site, because Stead's overlay network uses it (compute.overlay_port)",
        "8001/tcp of app site, because a Docker container publishes it",
    ]
    assert request(f"http://{FIRST}:8000", "any") == (200, "one") and node.s3().list_buckets()["Buckets"] == []


def redirect(host, path="/"):
    with contextlib.closing(http.client.HTTPConnection(FIRST, 80, timeout=10)) as connection:
        connection.request("GET", path, headers={"host": host})
        response = connection.getresponse()
        return response.status, response.getheader("location")


HTTPS = '[tls]\nmode = "auto"\n[ingress]\nlisten = "0.0.0.0:443"\n'


def test_a_new_host_gets_https_a_redirect_and_upgrades(hosts, tmp_path):
    node = start(hosts, settings=HTTPS)
    ca, services = node.run("tls", "ca").stdout, {"echo": {"command": "echo-server one", **ingress("echo.test", 7)}}
    blocker = subprocess.Popen([*node.prefix, "busybox", "httpd", "-f", "-h", tmp_path])
    try:
        deploy(node, tmp_path, "site", services)
        assert "cannot redirect port 80 to HTTPS" in doctor(node)
    finally:
        blocker.kill()
        blocker.wait()
    wait_for(lambda: attempt(redirect, "Echo.test:80", "/a?b=c") == (308, "https://echo.test/a?b=c"))
    assert redirect("other.test") == (404, None) and doctor(node) == ""
    assert request(f"https://{FIRST}:443", "echo.test", ca=ca, connection="Upgrade, HTTP2-Settings", upgrade="h2c") == (200, "plain")
    for method, offered, accepted in [("POST", "tailscale-control-protocol", "tailscale-control-protocol"), ("GET", "h2c, websocket", "websocket")]:
        with ssl.create_default_context(cadata=ca).wrap_socket(socket.create_connection((FIRST, 443), 10), server_hostname="echo.test") as client:
            client.sendall(f"{method} /ts2021 HTTP/1.1\r\nhost: echo.test\r\nconnection: upgrade\r\nupgrade: {offered}\r\ncontent-length: 0\r\n\r\n".encode())
            head = client.recv(999).decode()
            assert head.startswith("HTTP/1.1 101") and f"upgrade: {accepted}\r\n" in head
            client.sendall(b"\0\xffbytes")
            assert client.recv(99) == b"\0\xffbytes"
    # An app may have port 80 for itself.
    deploy(node, tmp_path, "own", {"web": {"ports": ["80:80"]}})
    wait_for(lambda: attempt(request, f"http://{FIRST}:80", "echo.test") == (200, "one"))


def test_acme_challenges_share_port_80_with_the_redirect(hosts, tmp_path):
    key = tmp_path / "pebble.pem"
    subprocess.run(f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pebble -addext subjectAltName=IP:{CLIENT} -addext basicConstraints=CA:FALSE -keyout {key} -out {key}".split(), check=True, capture_output=True)
    config = {"listenAddress": f"{CLIENT}:14000", "managementListenAddress": f"{CLIENT}:15000", "certificate": str(key), "privateKey": str(key), "httpPort": 80}
    (tmp_path / "pebble.json").write_text(json.dumps({"pebble": config}))
    dns = f"pebble-challtestsrv -dns01 127.0.0.1:8053 -management 127.0.0.1:8055 -defaultIPv4 {FIRST} -defaultIPv6= -http01= -https01= -tlsalpn01="
    with contextlib.ExitStack() as stack:
        for command in (dns, "env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json -dnsserver 127.0.0.1:8053"):
            stack.callback(stack.enter_context(subprocess.Popen(command.split(), cwd=tmp_path)).kill)
        node = start(hosts, settings=f'{HTTPS}[acme]\ndirectory = "https://{CLIENT}:14000/dir"\nca_file = "{key}"\n')
        deploy(node, tmp_path, "site", {"web": ingress("blog.example.test")})
        assert redirect("blog.example.test")[0] == 308
        root = subprocess.check_output(["curl", "-fsS", "--noproxy", "*", "--cacert", key, f"https://{CLIENT}:15000/roots/0"], text=True)
        node.run("config", "set", "acme.domains", '["blog.example.test"]')
        wait_for(lambda: attempt(request, f"https://{FIRST}:443", "blog.example.test", ca=root) == (200, "one"), 120)
        assert redirect("blog.example.test")[0] == 308
