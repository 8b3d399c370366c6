"""A held app admits only administrators until one releases it. curl is the browser, in a lab network."""

import json
import socket
from urllib.parse import urlsplit

import pytest
from accounts import call, command, ok, own_key, person, piped, policy
from compute import compute_cluster, shell, stead, up
from lab import NET
from nodes import wait_for
from test_apps_ingress import curl, routed, variables, visit
from test_apps_network import FIRST, HTTPS, on, start

OPEN = (200, "one")


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "ingress", "registry"], lab)


def deploy(node, directory, name, web, *options, hold=True, volume=None, check=True):
    project = {"x-stead": {"hold": hold}, "services": {"web": {"image": "box:1", "restart": "always", **web}}}
    if volume:
        project["services"]["web"]["volumes"] = [f"{volume}:/data"]
        project["volumes"] = {volume: {"x-stead": {"size": "32M"}}}
    return up(node, directory, name, json.dumps(project), *options, check=check)


def is_held(node, app):
    return node.json("app", "show", app)["held"]


def enter(link, jar):
    """Opens a link, and returns curl's options for that browser."""
    browser = ["-b", jar, "-c", jar]
    assert visit(link.removeprefix("http://"), "-L", *browser) == OPEN
    return browser


def test_the_templates_with_a_first_visitor_are_held(tmp_path):
    templates = json.loads(command("app", "catalogue", "--json").stdout)
    names = {one["name"] for one in templates if "first visitor" in one["first_sign_in"]}
    assert names == {"home-assistant", "immich", "jellyfin", "n8n", "uptime-kuma"}
    for name in names:
        command("app", "catalogue", name, "--write", tmp_path / name)
        config = command("app", "config", "-f", tmp_path / name / "compose.yaml", "--json")
        assert json.loads(config.stdout)["spec"]["hold"], name


def test_only_an_administrator_reaches_a_held_app_through_any_node(hosts, tmp_path):
    node = start(hosts, 2)
    second = f"{NET}.2"
    done = deploy(node, tmp_path, "films", routed({"host": "films.test"}, ports=["8000:80"], **on(node)))
    assert "stead app open films" in done.stderr and "stead app release films" in done.stderr
    assert "running, held" in node.run("app", "ls").stdout

    status, page = visit("films.test")
    assert status == 403 and "stead app open" in page
    wait_for(lambda: curl("http://films.test", "--connect-to", f"::{second}:7380")[0] == 403)
    assert [curl(f"http://{server}:8000")[0] for server in (FIRST, second)] == [0, 0]
    assert ok(node, node.ready, "GET", "launcher")["apps"] == []

    # The node and the app itself can connect, but another app cannot.
    assert curl("http://127.0.0.1:8000", prefix=node.prefix) == OPEN
    deploy(node, tmp_path, "other", on(node), hold=False)
    for request in (f"{FIRST}:8000", f"--header 'Host: films.test' {FIRST}:7380"):
        assert shell(node, "films", "web", f"wget -qO- {request}").stdout == "one"
        assert shell(node, "other", "web", f"wget -qO- {request}", check=False).returncode != 0

    browser = enter(node.run("app", "open", "films").stdout.strip(), tmp_path / "jar")
    assert curl("http://films.test", "--connect-to", f"::{second}:7380", *browser) == OPEN
    seen = variables(visit("films.test/cgi-bin/show", *browser, "-b", "own=1"))
    assert seen["HTTP_COOKIE"] == "own=1"
    assert visit("films.test/.stead/open?mistyped")[0] == 403

    piped(node, policy(("Allow", ["apps:*"], "*")), "role", "create", "deployer", "-")
    key = own_key(node, person(node, "deployer", "--role", "deployer"))
    assert [call(node, key, "POST", f"apps/films/{action}").status for action in ("links", "release")] == [403, 403]

    assert node.json("app", "release", "films")["held"] is False
    wait_for(lambda: [visit("films.test"), curl(f"http://{FIRST}:8000"), curl(f"http://{second}:8000")] == [OPEN] * 3)
    assert node.json("app", "open", "films") == {"links": ["http://films.test:7380"], "held": False}
    assert node.json("app", "release", "films")["held"] is False


def test_a_cookie_opens_one_app_and_ends_with_its_administrator(hosts, tmp_path):
    node = start(hosts)
    deploy(node, tmp_path, "site", routed({"host": "site.test"}), hold=False)
    deploy(node, tmp_path, "wiki", routed({"host": "site.test", "path": "/wiki", "strip_path": True}))
    deploy(node, tmp_path, "echo", routed({"host": "echo.test", "port": 7}, command="echo-server one"))
    assert [visit(f"site.test{path}")[0] for path in ("/", "/wiki/", "//wiki/")] == [200, 403, 400]

    person(node, "owner", "--role", "admin")
    session = person(node, "boss", "--role", "admin")
    (link,) = ok(node, session, "POST", "apps/wiki/links")["links"]
    browser = enter(link, tmp_path / "jar")
    assert "HTTP_COOKIE" not in variables(visit("site.test/cgi-bin/show", *browser))
    assert visit(f"echo.test/.stead/open?{urlsplit(link).query}")[0] == 403

    (echo_link,) = ok(node, session, "POST", "apps/echo/links")["links"]
    cookie = visit(echo_link.removeprefix("http://"), "-w", "%header{set-cookie}%{http_code}")[1].split(";")[0]
    assert visit("site.test/wiki/", "-b", cookie)[0] == 403

    upgrade = "GET / HTTP/1.1\r\nhost: echo.test\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
    with socket.create_connection((FIRST, 7380), 30) as client:
        client.sendall(f"{upgrade}\r\n".encode())
        assert client.recv(999).startswith(b"HTTP/1.1 403")
    with socket.create_connection((FIRST, 7380), 30) as client:
        client.sendall(f"{upgrade}cookie: {cookie}\r\n\r\n".encode())
        assert client.recv(999).startswith(b"HTTP/1.1 101")
        client.sendall(b"hi")
        assert client.recv(99) == b"hi"
        node.run("user", "set", "boss", "--disable")
        assert client.recv(1) == b""
    assert visit("site.test/wiki/", *browser)[0] == 403
    assert visit(link.removeprefix("http://"))[0] == 403


def test_a_hold_follows_the_data(hosts, tmp_path):
    node = start(hosts)

    def version(number, *options, volume="data", hold=True):
        web = routed({"host": "films.test"}, environment={"VERSION": str(number)})
        deploy(node, tmp_path, "films", web, *options, volume=volume, hold=hold)
        return is_held(node, "films")

    assert version(1)
    assert version(2, hold=False)
    stead(node, "app", "down", "films")
    node.run("trash", "restore", "app/films")
    node.kill()
    node.start()
    assert visit("films.test")[0] == 403
    wait_for(lambda: node.json("app", "show", "films")["phase"] == "running", 120)

    # The snapshot of revision 2 is from before the release.
    assert version(3)
    node.run("backup", "create", tmp_path / "held")
    node.run("app", "release", "films")
    stead(node, "app", "rollback", "films", "--to", "2", "--with-data")
    assert is_held(node, "films")

    node.run("app", "release", "films")
    assert not version(4)
    node.run("backup", "create", tmp_path / "released")
    for name in ("held", "released"):
        node.run("backup", "restore", tmp_path / name, "--only", "app/films", "--as", name)
        assert is_held(node, name) == (name == "held")
    assert version(5, "--yes", volume="empty")

    # The earlier volume still has the app's administrator.
    node.run("app", "release", "films")
    assert not version(6, "--yes")


def test_a_dump_holds_a_new_app_but_not_an_existing_one(hosts, tmp_path):
    node = start(hosts)
    # A dump would hide a command as a secret.
    web = {"x-stead": {"ingress": {"host": "films.test"}}}
    deploy(node, tmp_path, "films", web, hold=False)
    deploy(node, tmp_path, "films", web)
    assert visit("films.test") == OPEN

    dump = tmp_path / "dump.toml"
    dump.write_text(node.run("dump").stdout)
    stead(node, "app", "down", "films")
    stead(node, "apply", dump, "--yes")
    assert is_held(node, "films")

    refused = deploy(node, tmp_path, "films", {"network_mode": "host"}, hold=False, check=False)
    assert "a held app cannot use network_mode: host" in refused.stderr


def test_the_cookie_is_secure_with_tls(hosts, tmp_path):
    node = start(hosts, settings=HTTPS)
    deploy(node, tmp_path, "films", routed({"host": "films.test"}))
    ca, jar = tmp_path / "ca.pem", tmp_path / "jar"
    ca.write_text(node.run("tls", "ca").stdout)

    link = node.run("app", "open", "films").stdout.strip()
    wait_for(lambda: curl(link, "--cacert", ca, "--connect-to", f"::{FIRST}:443", "-L", "-c", jar) == OPEN)
    assert "__Host-stead-hold-" in jar.read_text()
