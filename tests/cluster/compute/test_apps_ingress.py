"""Client addresses, and ingress routes by path and to LAN hosts, with curl and nginx in a lab network."""

import contextlib
import json
import socket
import ssl
import subprocess
from urllib.parse import parse_qs, urlsplit

import pytest
from accounts import call, ok, own_key, person, piped, policy
from compute import compute_cluster, shell, stead, up
from dns_tools import UPSTREAM, wait_for_answer
from lab import NET, ip
from nodes import wait_for
from test_apps_network import CLIENT, ECHO, FIRST, HTTPS, deploy, on, start

# Answers each datagram with its sender's address, padded to the same size.
UDP_SERVER = """socket(S, 2, 2, 0); bind(S, pack("Sn x12", 2, 7)) or die;
while ($$from = recv(S, $$data, 9000, 0)) { send(S, pack("A" . length $$data, join ".", unpack "x4 C4", $$from), 0, $$from) }"""
NGINX = """daemon off; master_process off; pid pid; events {}
http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  server { listen 8080; listen 8443 ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem;
    location / { return 200 "$scheme $host $request_uri $http_x_forwarded_for$http_x_original_url"; }
    location ~* ^/(admin|staff)(/|$) { return 200 "private $http_remote_user"; }
    location /socket { proxy_pass http://127.0.0.1:7; proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; }
} }"""


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "ingress", "registry", "oidc"], lab)


def curl(url, *options, prefix=()):
    """Returns the status and the body."""
    command = [*prefix, "curl", "-s", "--noproxy", "*", "--path-as-is", "-m", "10", "-w", "%{http_code}", *options, url]
    text = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    return int(text[-3:]), text[:-3]


def visit(location, *options):
    return curl(f"http://{location}", "--connect-to", f"::{FIRST}:7380", *options)


def variables(response):
    return dict(line.split("=", 1) for line in response[1].splitlines() if "=" in line)


def seen_address(server, *options, prefix=()):
    return variables(curl(f"http://{server}:8000/cgi-bin/show", *options, prefix=prefix)).get("REMOTE_ADDR", "")


def routed(*routes, **service):
    return {"command": "httpd -f -p 0.0.0.0:80 -h /www", "x-stead": {"ingress": list(routes)}, **service}


def set_routes(node, *routes, check=True):
    tables = ("{" + ", ".join(f"{key} = {json.dumps(value)}" for key, value in route.items()) + "}" for route in routes)
    return stead(node, "config", "set", "ingress.routes", f"[{', '.join(tables)}]", check=check)


def test_an_app_sees_the_client_through_every_node(hosts, tmp_path):
    node = start(hosts, 3)
    home, servers, distant = hosts.nodes[2], [f"{NET}.{number}" for number in (1, 2, 3)], "10.78.0.9"
    ip("address", "add", f"{distant}/32", "dev", "br0")
    for one in hosts.nodes:
        one.host.inside("ip", "route", "add", "default", "via", CLIENT)
        one.host.inside("sh", "-c", "cd /proc/sys/net/ipv4/conf/all && echo 1 | tee rp_filter src_valid_mark")
    web = routed({"host": "web.test"}, ports=["8000:80"], **on(home))
    udp = {"command": ["/usr/bin/perl", "-e", UDP_SERVER], "ports": ["7007:7/udp"], **on(home)}
    deploy(node, tmp_path, "site", {"web": web, "udp": udp})
    wait_for(lambda: [seen_address(server) for server in servers] == [CLIENT] * 3)
    assert seen_address(FIRST, "--interface", distant) == distant
    assert variables(visit("web.test/cgi-bin/show", "--interface", distant))["HTTP_X_FORWARDED_FOR"] == distant
    # One socket contacts all nodes, with datagrams below and above the tunnel's MTU.
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(10)
        for size in (20, 1392, 4000):
            for server in servers:
                client.sendto(bytes(size), (server, 7007))
            assert {client.recvfrom(9000) for _ in servers} == {(CLIENT.encode().ljust(size), (server, 7007)) for server in servers}
    shell(node, "site", "web", "yes | head -c 5000000 > /www/large")
    assert curl(f"http://{FIRST}:8000/large") == (200, "y\n" * 2_500_000)
    # The app's own node and its containers keep source NAT.
    assert seen_address(FIRST, prefix=home.prefix).startswith("10.213.0.")
    assert shell(node, "site", "udp", f"wget -qO- {FIRST}:8000").stdout == "one"
    with socket.create_connection((FIRST, 8000), 30) as connection:
        node.kill()
        assert seen_address(FIRST) == CLIENT
        node.start()
        deploy(node, tmp_path, "other", {"web": on(home)})
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert connection.makefile().read().endswith("one")
    assert "client addresses" not in node.run("doctor", check=False).stdout


def test_the_relay_is_closed_to_the_lan_and_falls_back_to_source_nat(hosts, tmp_path):
    node = start(hosts, 2)
    home = hosts.nodes[1]
    home.host.inside(*["ip", "link", "add", "blocker", "up", "type", "vxlan", "id", "7311", "dstport", "7311"])
    deploy(node, tmp_path, "site", {"web": routed(ports=["8000:80"], **on(home))})
    wait_for(lambda: seen_address(FIRST).startswith("10.213.0."))
    assert "cannot preserve client addresses" in home.run("doctor", check=False).stdout
    home.host.inside("ip", "link", "delete", "blocker")
    wait_for(lambda: seen_address(FIRST) == CLIENT, 120)
    # Of two VXLAN headers from the LAN, only the one for another network passes the guard.
    home.host.inside("nft", "table ip probe { chain input { type filter hook input priority 0; iifname eth0 udp dport 7311 counter; }; }")
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        for network, size in ((7311, 100), (1, 200)):
            client.sendto((b"\x08\0\0\0" + network.to_bytes(3, "big")).ljust(size, b"\0"), (f"{NET}.2", 7311))
    wait_for(lambda: b"packets 1 bytes 228" in subprocess.check_output([*home.prefix, "nft", "list table ip probe"]))
    deploy(node, tmp_path, "site", {"web": routed(**on(home))})
    wait_for(lambda: b"stead-relay" not in subprocess.check_output([*home.prefix, "sh", "-c", "ip link; nft list tables"]))


def test_the_longest_path_wins_across_services_and_apps(hosts, tmp_path):
    node = start(hosts)

    def service(path, **options):
        return routed({"host": "site.test", "path": path, "strip_path": True, **options}, environment={"ROUTE": path})

    deploy(node, tmp_path, "site", {"root": service("/"), "api": service("/api"), "partial": service("/cgi")})
    deploy(node, tmp_path, "next", {"api": service("/api/v2/")})
    for path, route in {"": "/", "/api": "/api", "/api/v2": "/api/v2/"}.items():
        seen = variables(visit(f"site.test{path}/cgi-bin/show?a=%2f", "-H", "X-Forwarded-Prefix: /forged"))
        assert (seen["ROUTE"], seen["REQUEST_URI"], seen.get("HTTP_X_FORWARDED_PREFIX", "")) == (route, "/cgi-bin/show?a=%2f", path)
    assert visit("site.test/api?a") == (200, "one")
    assert node.json("app", "show", "next")["urls"] == ["http://site.test:7380/api/v2/"]
    bypass = routed({"host": "a.test", "path": "/open", "strip_path": True}, {"host": "a.test", "sign_in": "a"})
    refused = [(service("/API", strip_path=False), "belongs to app site"), (bypass, "the same sign_in")]
    refused += [(service(path), "invalid path") for path in ("api", "/a//b", "/a/..", "/a%2f", "/a/*")]
    for definition, message in refused:
        assert message in up(node, tmp_path, "bad", {"web": {"image": "box:1", **definition}}, check=False).stderr

    piped(node, policy(("Allow", ["apps:*", "images:Read"], "*"), ("Allow", "dns:Write", "arn:stead:dns:::*.test")), "role", "create", "deployer", "-")
    key = own_key(node, person(node, "deployer", "--role", "deployer"))

    def claim(app, *locations):
        needs = {"replicas": 0, "routes": [{"host": location, "port": 80} for location in locations]}
        return call(node, key, "PUT", f"apps/{app}", {"services": {"api": {"service": needs, "task": {"image": "box:1"}}}}).status

    set_routes(node, {"host": "nas.test", "path": "/files", "url": f"http://{CLIENT}:9"})
    assert [claim("own", one) for one in ("site.test/login", "nas.test", "nas.test/files/a", "site.test", "own.test/..")] == [403, 403, 409, 409, 400]
    assert claim("own", "mail.example.org") == 403
    assert claim("own", "own.test", "own.test/api") == 200
    # An update may keep the route that an administrator has granted.
    assert [claim("next", "site.test/api/v3"), claim("next", "site.test/api/v2/")] == [403, 200]
    assert call(node, key, "POST", "config/changes", {}).status == 403


@pytest.fixture
def servers(hosts, tmp_path):
    """nginx, and an echo server for upgraded connections behind it."""
    certificate = f"req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=nas -addext subjectAltName=IP:{CLIENT}"
    subprocess.run(["openssl", *certificate.split()], cwd=tmp_path, check=True, capture_output=True)
    (tmp_path / "nginx.conf").write_text(NGINX)
    nginx = ["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]
    with contextlib.ExitStack() as stack:
        for command in (nginx, ["unshare", "--pid", "--kill-child", "perl", "-e", ECHO]):
            stack.callback(stack.enter_context(subprocess.Popen(command)).kill)
        wait_for(lambda: curl(f"http://{CLIENT}:8080/socket") == (200, "plain"))
        yield


def test_no_spelling_of_a_path_avoids_its_sign_in(hosts, servers, tmp_path):
    node = start(hosts)
    for name in ("admin", "staff"):
        node.run("oidc", "add", name, "--origin", "http://nas.test")
    route = {"host": "nas.test", "url": f"http://{CLIENT}:8080"}
    set_routes(node, route, *({**route, "path": f"/{name}", "sign_in": name} for name in ("admin", "staff")))
    deploy(node, tmp_path, "site", {"web": routed({"host": "site.test"}, {"host": "site.test", "path": "/admin", "sign_in": "admin"})})
    understood = ["//admin", "/%61dmin", "/ADMIN", "/a/../admin", "/./admin", "/a/%2e%2e/admin", "/admin%2fa", "/staff/../admin"]
    assert {curl(f"http://{CLIENT}:8080{path}") for path in understood} == {(200, "private ")}
    others = ["/admin;a", "/;a/admin", "/a/..;/admin", "/%2561dmin", "/%5cadmin", "/admin.", "/admin%20", "/admin%00", "/ad%09min", "/adm%C4%B1n", "/%u0061dmin"]
    for host in ("nas.test", "site.test"):
        assert [path for path in understood + others if visit(host + path)[0] != 400] == []
        assert {visit(host, "--request-target", path)[0] for path in ("/admin", "/admin/", "/admin?a", "/admin#a", f"http://{host}/admin")} == {302}
    for path in ("/", "/administrator", "/ad", "/admin.css", "/a//b%2Fc;d", "/%C3%A9%20a", "/.well-known/a", "/a?b=/../admin", "/files/100%25"):
        assert visit(f"nas.test{path}", "-H", "X-Original-URL: /admin") == (200, f"http nas.test {path} {CLIENT}")
    session, jar = person(node, "member", "--role", "reader"), ["-b", tmp_path / "jar", "-c", tmp_path / "jar"]
    for path in ("/admin", "/staff"):
        status, location = visit(f"nas.test{path}", *jar, "-w", "%{redirect_url}%{http_code}")
        assert status == 302
        callback = ok(node, session, "POST", "oidc/authorizations", {"request": parse_qs(urlsplit(location).query)["request"][0]})["url"]
        assert visit(callback.removeprefix("http://"), "-L", *jar) == (200, "private member")


def test_a_lan_host_gets_a_name_a_certificate_and_upgrades(hosts, servers, tmp_path):
    hosts.settings = hosts.settings.replace('"oidc"', '"dns"')
    node = start(hosts, settings=HTTPS + UPSTREAM)
    ca = tmp_path / "ca.pem"
    ca.write_text(node.run("tls", "ca").stdout)
    plain = {"host": "Plain.test", "path": "/nas", "strip_path": True, "url": f"http://{CLIENT}:8080/"}
    untrusted = {"host": "untrusted.test", "url": f"https://{CLIENT}:8443"}
    loop = {"host": "loop.test", "url": f"https://{FIRST}", "ca": str(ca)}
    set_routes(node, plain, untrusted, loop, {**untrusted, "host": "secure.test", "ca": str(tmp_path / "cert.pem")})
    for change in ({"url": "ftp://a"}, {"url": "http://a/b"}, {"url": "http://a:b@c"}, {"host": "a b"}, {"host": ""}, {"signin": "a"}, {"ca": "/a"}):
        assert "ingress.routes" in set_routes(node, plain | change, check=False).stderr
    assert "used twice" in set_routes(node, plain, plain, check=False).stderr

    def get(location):
        return curl(f"https://{location}", "--cacert", ca, "--connect-to", f"::{FIRST}:443")

    wait_for_answer(FIRST, "plain.test", FIRST)
    wait_for(lambda: get("plain.test/nas/a?b") == (200, f"http plain.test /a?b {CLIENT}"))
    assert get("secure.test/a") == (200, f"https secure.test /a {CLIENT}")
    assert [get(host)[0] for host in ("plain.test", "untrusted.test", "loop.test")] == [404, 502, 508]
    assert "untrusted.test" in node.run("doctor", check=False).stdout
    with ssl.create_default_context(cafile=ca).wrap_socket(socket.create_connection((FIRST, 443), 10), server_hostname="secure.test") as client:
        client.sendall(b"GET /socket HTTP/1.1\r\nhost: secure.test\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n")
        assert client.recv(999).startswith(b"HTTP/1.1 101")
        client.sendall(b"\x81\x02hi")
        assert client.recv(99) == b"\x81\x02hi"
        set_routes(node, plain)
        assert client.recv(1) == b""
