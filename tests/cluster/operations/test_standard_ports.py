"""The console, links and apps on ports 443 and 80, on a host of the lab network."""

import contextlib
import http.server
import json
import subprocess
import sys
import threading

import pytest
from accounts import PASSWORD, piped
from lab import NET
from nodes import wait_for

NAME, ADDRESS = "stead.local", f"{NET}.1"


def service(hosts):
    """A stopped node with the environment of the systemd unit."""
    node = hosts.new()
    node.prefix = [*node.prefix, "env", "STEAD_STANDARD_PORTS=1"]
    hosts.nodes.append(node)
    return node


def curl(node, url, *options, address=ADDRESS):
    """Returns the status, with the target of a redirect, and the body."""
    command = ["curl", "-s", "--noproxy", "*", "-m", "10", "--connect-to", f"::{address}:", "--cacert", f"{node.data}/tls-ca.pem"]
    done = subprocess.run([*command, "-w", "\n%{http_code} %{redirect_url}", *options, url], capture_output=True, text=True, check=False)
    body, _, status = done.stdout.rpartition("\n")
    return status.strip(), body


def setting(node, name):
    return next(one["value"] for one in node.json("config", "show")["settings"] if one["name"] == name)


def port_warnings(node):
    checks = node.query("doctor", check=False)["checks"]
    return [check["message"] for check in checks if check["name"] == "standard-ports" and check["verdict"] != "ok"]


@contextlib.contextmanager
def occupied(node, port):
    script = f"import socket; server = socket.create_server(('', {port})); print(flush=True); input()"
    with subprocess.Popen([*node.host.prefix, sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        other.stdout.readline()
        yield
        other.communicate(b"\n")


@pytest.fixture
def app(lab):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(f"app {self.headers['Host']} {self.headers['X-Forwarded-Proto']}".encode())

    with http.server.ThreadingHTTPServer((f"{NET}.254", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{NET}.254:{server.server_port}"
        server.shutdown()


def test_the_default_set_up_has_one_address(hosts, app):
    node = service(hosts)
    node.plaintext = False
    node.start("--enable", "ingress")
    wait_for(lambda: node.json("console")["url"].startswith(f"https://{ADDRESS}/signin#"))
    assert not node.json("setup", "--admin", "ana", "--name", NAME, "--tls", "auto")["restarted"]
    wait_for(lambda: curl(node, f"https://{NAME}/signin")[0] == "200")
    assert "dns" in setting(node, "modules.enable")
    for url in (f"https://{ADDRESS}/signin", f"https://{NAME}:7302/signin"):
        assert curl(node, url)[0] == "200", url
    assert curl(node, f"http://{NAME}/drive?p=a")[0] == f"308 https://{NAME}/drive?p=a"
    assert curl(node, "http://elsewhere.example/")[0] == "404"
    assert node.json("user", "invite", "ana")["url"].startswith(f"https://{NAME}/signin#")
    node.run("bucket", "create", "photos")
    link = node.json("share", "link", "photos")["url"]
    assert link.startswith(f"https://{NAME}/s/") and curl(node, f"{link}?list")[0] == "200"

    routes = ", ".join(f'{{host = "{host}", url = "{app}"}}' for host in (f"wiki.{NAME}", "printer.lan", NAME))
    node.run("config", "set", "ingress.routes", f"[{routes}]")
    for host in (f"wiki.{NAME}", "printer.lan", "printer.lan:7380"):
        wait_for(lambda host=host: curl(node, f"https://{host}/") == ("200", f"app {host} https"))
    assert curl(node, "http://printer.lan/a")[0] == "308 https://printer.lan/a"
    assert curl(node, f"https://{NAME}/")[0] == f"303 https://{NAME}/signin", "an app cannot take the console's name"

    # Each of the two keeps its own allow list.
    for closed, expected in (("ingress", ("403", "200")), ("web", ("200", "403"))):
        node.run("config", "set", f"{closed}.allow", '["192.0.2.0/24"]')
        wait_for(lambda expected=expected: (curl(node, "https://printer.lan/")[0], curl(node, f"https://{NAME}/signin")[0]) == expected)
        node.run("config", "unset", f"{closed}.allow")
    node.run("config", "set", "web.standard_ports", "false")
    wait_for(lambda: curl(node, f"https://{NAME}/signin")[0] == "000")
    assert node.json("user", "invite", "ana")["url"].startswith(f"https://{NAME}:7302/")


def test_a_node_that_joins_continues_sessions_and_links_under_the_name(hosts, tmp_path):
    first = service(hosts)
    first.plaintext = False
    first.start()
    first.run("setup", "--admin", "ana", "--name", NAME, "--tls", "auto")
    first.run("bucket", "create", "photos")
    link = json.loads(piped(first, PASSWORD, "share", "link", "photos", "--password-stdin", "--json").stdout)["url"]

    jar = ["-b", tmp_path / "cookies", "-c", tmp_path / "cookies"]
    token = json.dumps({"token": first.json("console")["url"].split("#")[1]})
    wait_for(lambda: curl(first, f"https://{NAME}/signin")[0] == "200")
    assert curl(first, f"https://{NAME}/session", *jar, "--json", token)[0] == "200"
    assert curl(first, link, *jar, "--data-urlencode", f"password={PASSWORD}")[0] == f"303 {link}"

    # The client trusts only the CA that it got from the first node.
    hosts.add()
    joined = f"{NET}.2"
    wait_for(lambda: curl(first, f"https://{NAME}/api/v1/buckets", *jar, address=joined)[0] == "200")
    assert curl(first, f"{link}?list", address=joined)[0] == "401"
    assert curl(first, f"{link}?list", *jar, address=joined)[0] == "200"
    assert curl(first, f"http://{NAME}/drive", address=joined)[0] == f"308 https://{NAME}/drive"


def test_a_node_without_tls_serves_the_console_on_port_80(hosts):
    node = service(hosts).start("--tls", "off")
    wait_for(lambda: node.json("console")["url"].startswith(f"http://{ADDRESS}/signin#"))
    assert curl(node, f"http://{ADDRESS}/signin")[0] == "200"


def test_a_taken_port_is_reported_and_used_once_it_is_free(hosts):
    node = service(hosts)
    with occupied(node, 443):
        node.start("--tls", "auto")
        assert "Another program uses port 443" in node.log()
        assert setting(node, "web.standard_ports") is False
        assert "Turn on names" in node.run("setup", "--admin", "ana", "--name", NAME, "--dry-run").stdout
        node.run("config", "set", "web.standard_ports", "true")
        assert "port 443: Address already in use" in wait_for(lambda: port_warnings(node))[0]
        assert node.json("console")["url"].startswith(f"https://{ADDRESS}:7302/")
    wait_for(lambda: not port_warnings(node))
    assert curl(node, f"https://{ADDRESS}/signin")[0] == "200"


def test_an_existing_cluster_and_a_node_on_loopback_leave_the_ports_alone(hosts):
    node = hosts.found()
    node.stop()
    node.prefix = [*node.prefix, "env", "STEAD_STANDARD_PORTS=1"]
    assert setting(node.start(), "web.standard_ports") is False
    node.run("config", "set", "web.standard_ports", "true")
    node.stop()
    node.listen = "127.0.0.1:7300"
    assert node.start().json("console")["url"].startswith("http://127.0.0.1:7302/")
    with occupied(node, 80):
        assert not port_warnings(node)
