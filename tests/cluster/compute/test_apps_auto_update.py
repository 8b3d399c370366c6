"""Update checks, scheduled updates, and the network path of pulls. The registry is a mock; the proxy is tinyproxy."""

import contextlib
import gzip
import json
import socket
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, quote, urlsplit

import pytest
from accounts import call
from compute import (
    ARCHITECTURE,
    MANIFEST,
    busybox,
    compute_cluster,
    digest,
    layer,
    shell,
    stead,
    up,
)
from nodes import wait_for

SERVE = "exec httpd -f -h /www"
# A cron expression is due once a minute at most.
RUN_TIMEOUT = 300


class Upstream:
    """A registry with a token server and two tags on each page. `refusals` maps a part of a path to a status."""

    def __init__(self):
        self.base = gzip.compress(busybox(), 1)
        self.blobs = {}
        self.manifests = {}
        self.refusals = {}
        self.requests = []
        self.tags = []
        self.token = "first"
        self.before_blob = lambda path: None

    def publish(self, name, text, script=SERVE, architecture=ARCHITECTURE, **settings):
        settings |= {"Cmd": ["sh", "-c", script], "StopSignal": "SIGKILL"}
        configuration = json.dumps({"architecture": architecture, "os": "linux", "config": settings}).encode()
        blobs = {digest(blob): blob for blob in (configuration, self.base, layer({"version": text.encode()}))}
        config, *layers = [{"digest": key, "size": len(blob)} for key, blob in blobs.items()]
        self.blobs |= blobs
        self.manifests[name] = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers}).encode()
        return f"up.test/{name}"

    def answer(self, target, headers):
        url = urlsplit(target)
        self.requests.append(url.path)
        for part, status in self.refusals.items():
            if part in url.path:
                return status, {}, b""
        if url.path == "/token":
            return 200, {}, json.dumps({"token": self.token}).encode()
        if headers["authorization"] != f"Bearer {self.token}":
            return 401, {"www-authenticate": 'Bearer realm="/token"'}, b""
        repository, kind, version = url.path[4:].split("/")
        if kind == "blobs":
            self.before_blob(url.path)
            return 200, {}, self.blobs[version]
        if kind == "manifests":
            manifest = self.manifests[f"{repository}:{version}"]
            return 200, {"docker-content-digest": digest(manifest)}, manifest
        last = parse_qs(url.query).get("last", [""])[0]
        rest = sorted(tag for tag in self.tags if tag > last)
        link = {"link": f'<{url.path}?n=2&last={quote(rest[1])}>; rel="next"'} if len(rest) > 2 else {}
        return 200, link, json.dumps({"tags": rest[:2]}).encode()


@contextlib.contextmanager
def serve(tls=None):
    upstream = Upstream()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, headers, body = upstream.answer(self.path, self.headers)
            self.send_response(status)
            for name, value in {"content-length": len(body), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            if self.command == "GET":
                self.wfile.write(body)

        do_HEAD = do_GET

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        upstream.port = server.server_port
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield upstream
        finally:
            server.shutdown()


@pytest.fixture
def upstream():
    with serve() as upstream:
        yield upstream


@pytest.fixture
def node(upstream):
    for cluster in compute_cluster(["apps"]):
        cluster.settings = cluster.settings.replace("upstreams = []", f'upstreams = ["up.test=http://127.0.0.1:{upstream.port}"]')
        yield cluster.found()


def pull(node, image):
    return call(node, node.ready, "GET", f"images/resolve?reference={quote(image, safe='')}")


def messages(node, check):
    return "\n".join(one["message"] for one in node.health_checks() if one["name"] == check)


def test_layers_share_a_token_until_it_expires(node, upstream):
    assert pull(node, upstream.publish("one:1", "old")).status == 200
    assert upstream.requests.count("/token") == 1
    upstream.before_blob = lambda _: setattr(upstream, "token", "second")
    assert pull(node, upstream.publish("two:1", "old")).status == 200
    assert upstream.requests.count("/token") == 3


def test_a_failed_check_is_never_current(node, upstream, tmp_path):
    up(node, tmp_path, "site", {"web": {"image": upstream.publish("web:latest", "old")}})
    assert "current" in stead(node, "app", "outdated").stdout
    for part, status, expected in [
        ("/manifests/", 429, "credentials"),
        ("/token", 429, "secret registry-up.test"),
        ("/manifests/", 503, "503"),
        ("/manifests/", 404, "does not exist"),
    ]:
        upstream.refusals = {part: status}
        checked = stead(node, "app", "outdated", check=False)
        assert checked.returncode == 1 and expected in checked.stdout and "current" not in checked.stdout
        for options in ([], ["--yes"]):
            updated = stead(node, "app", "update", "site", *options, check=False)
            assert updated.returncode == 1 and expected in updated.stderr and "--no-pull" in updated.stderr
    assert call(node, node.ready, "POST", "apps/site/update").status >= 400
    upstream.refusals = {}
    upstream.publish("web:latest", "new", architecture="s390x")
    assert f"no image for {ARCHITECTURE}" in stead(node, "app", "outdated", check=False).stdout
    upstream.publish("web:latest", "new")
    assert "outdated" in stead(node, "app", "update", "site", "--dry-run").stdout

    # The cache now has the new manifest, but the app must keep its image.
    upstream.requests.clear()
    stead(node, "app", "update", "site", "--no-pull")
    assert upstream.requests == []
    assert node.json("app", "show", "site")["revision"] == 1


def test_newer_versions_come_from_all_pages(node, upstream, tmp_path):
    up(node, tmp_path, "site", {"web": {"image": upstream.publish("web:1.9", "old")}})
    upstream.tags = ["1.8", "1.9", "1.10", "1.11-rc1", "2", "2.0", "2.1", "3.0\x1b[2J", "latest"]
    assert "1.10, 2.1" in stead(node, "app", "outdated").stdout
    upstream.tags = [f"1.{number}" for number in range(500)]
    [status] = json.loads(stead(node, "app", "outdated", "--json", check=False).stdout)
    assert status["newer_tags"] == [] and "too long" in status["tags_error"]
    upstream.refusals = {"/tags/": 403}
    checked = stead(node, "app", "outdated", check=False)
    assert checked.returncode == 1 and "unknown" in checked.stdout
    stead(node, "app", "update", "site", "--dry-run")


def test_a_build_number_in_the_tag_hides_no_version(node, upstream, tmp_path):
    up(node, tmp_path, "site", {"web": {"image": upstream.publish("web:2.14.2-ls236", "old")}})
    upstream.tags = ["2.14.2-ls236", "2.15.1-ls250", "develop-2.16.0-ls251", "arm64v8-2.16.0-ls251"]
    assert [one["newer_tags"] for one in node.json("app", "outdated")] == [["2.15.1-ls250"]]


def test_services_share_the_tag_list_of_their_repository(node, upstream, tmp_path):
    up(node, tmp_path, "site", {f"v{tag}": {"image": upstream.publish(f"web:{tag}", "old")} for tag in "12"})
    upstream.tags = ["1", "2"]
    assert [one["newer_tags"] for one in node.json("app", "outdated")] == [["2"], []]
    assert upstream.requests.count("/v2/web/tags/list") == 1


def test_an_unknown_app_in_the_setting_is_reported(node, upstream, tmp_path):
    up(node, tmp_path, "site", {"web": {"image": upstream.publish("web:1", "old")}})
    stead(node, "config", "set", "apps.auto_update", '["*", "site", "typo"]')
    wait_for(lambda: messages(node, "app-updates") == 'apps.auto_update names the unknown app "typo"')


def test_the_schedule_updates_only_what_is_safe(node, upstream, tmp_path):
    def jobs():
        return {job["name"]: job for job in node.json("schedule", "list")["jobs"] if job["kind"] == "app-update"}

    def wait_for_runs():
        before = jobs()
        wait_for(lambda: all(job["last_run"] != before[name]["last_run"] for name, job in jobs().items()), RUN_TIMEOUT)

    def revisions():
        return {app["name"]: len(app["revisions"]) for app in node.json("app", "ls")}

    names = ["good", "broken", "moved", "retagged", "stopped", "raced", "pinned", "limited"]
    volumes = {name: {"/data": {}} for name in names[:4]}
    for name in names:
        image = upstream.publish(f"{name}:1", "old", Volumes=volumes.get(name))
        up(node, tmp_path, name, {"web": {"image": image, "volumes": [f"{tmp_path}:/host"] if name == "pinned" else []}})
        upstream.publish(f"{name}:1", "new", Volumes=volumes.get(name))
    for name in volumes:
        shell(node, name, "web", "printf rows > /data/file")
    upstream.publish("broken:1", "new", "echo half > /data/file; exit 1", Volumes=volumes["broken"])
    for name in ("moved", "retagged"):
        upstream.publish(f"{name}:1", "new", Volumes={"/elsewhere": {}})
    upstream.refusals = {"/limited/": 429}
    upstream.tags = ["1", "2"]
    stead(node, "app", "stop", "stopped")
    for setting, value in [("update_cron", "often"), ("update_time_zone", "Nowhere/City")]:
        assert stead(node, "config", "set", f"apps.{setting}", value, check=False).returncode != 0
    node.run("config", "set", "apps.auto_update", '["*"]')
    assert jobs() == {}

    # The first run only checks.
    node.run("config", "set", "apps.update_cron", "0 0 29 2 *")
    wait_for(lambda: sum(bool(job["last_run"]) for job in jobs().values()) == len(names))
    assert revisions() == dict.fromkeys(names, 1)
    assert "app good has newer images: web 2, web (same tag)" in messages(node, "app-versions")

    def during_pull(path):
        if "/raced/" in path:
            stead(node, "app", "stop", "raced", "--detach")
        if "/retagged/" in path:
            upstream.publish("retagged:1", "old", Volumes=volumes["retagged"])

    upstream.before_blob = during_pull
    node.run("config", "set", "apps.update_cron", "* * * * *")
    wait_for(lambda: "these images was rolled back" in messages(node, "app-updates"), RUN_TIMEOUT)
    wait_for_runs()
    assert revisions() == dict.fromkeys(names, 1) | {"good": 2, "broken": 2}
    contents = [shell(node, name, "web", "cat /version /data/file").stdout for name in volumes]
    assert contents == ["newrows", "oldrows", "oldrows", "oldrows"]
    assert [one["revision"] for one in node.json("app", "show", "good")["snapshots"]] == [1]
    assert [node.json("app", "show", name)["phase"] for name in ("stopped", "raced")] == ["stopped"] * 2
    errors = {name: job["error"] for name, job in jobs().items() if job["error"]}
    assert sorted(errors) == ["broken", "limited", "moved"]
    assert "429" in errors["limited"] and "/data" in errors["moved"]

    # A fixed image is deployed, and a user's rollback survives a restart.
    stead(node, "app", "rollback", "good")
    node.stop()
    upstream.publish("broken:1", "fixed", Volumes=volumes["broken"])
    node.start()
    wait_for(lambda: revisions()["broken"] == 3 and "rolled back" in (jobs()["good"]["error"] or ""), RUN_TIMEOUT)
    assert node.json("app", "show", "good")["revision"] == 1
    node.run("config", "unset", "apps.update_cron")
    wait_for(lambda: not jobs() and not messages(node, "app-updates"))


def with_hosts(file, text):
    """A command prefix that gives a process its own hosts file."""
    file.write_text(text)
    return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(file)]


def start_node(cluster, url, prefix):
    cluster.settings = f'[images]\nupstreams = ["up.test={url}"]\n'
    node = cluster.new()
    node.prefix = prefix
    cluster.nodes.append(node)
    return node.start()


def test_a_pull_survives_dead_ipv6(cluster, upstream, tmp_path):
    # A listener with a full backlog drops every further connection request.
    address = ("::1", upstream.port)
    with socket.create_server(address, family=socket.AF_INET6, backlog=0), socket.create_connection(address):
        with pytest.raises(TimeoutError):
            socket.create_connection(address, timeout=1)
        # In turn, these addresses would take longer than a request may.
        prefix = with_hosts(tmp_path / "hosts", "::1 up.test\n" * 8 + "127.0.0.1 up.test\n")
        node = start_node(cluster, f"http://up.test:{upstream.port}", prefix)
        assert pull(node, upstream.publish("web:1", "old")).status == 200


def test_a_pull_uses_the_proxy(cluster, tmp_path):
    pem = tmp_path / "registry.pem"
    command = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=up.test -addext subjectAltName=DNS:up.test"
    subprocess.run([*command.split(), "-out", pem, "-keyout", tmp_path / "key"], check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem, tmp_path / "key")
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    log = tmp_path / "proxy.log"
    (tmp_path / "proxy.conf").write_text(f'Listen 127.0.0.1\nPort {port}\nBasicAuth user sesame\nLogFile "{log}"\nLogLevel Info\n')
    hosts = with_hosts(tmp_path / "hosts", "127.0.0.1 up.test\n")
    with serve(tls) as upstream, subprocess.Popen([*hosts, "tinyproxy", "-d", "-c", tmp_path / "proxy.conf"]) as proxy:
        try:
            wait_for(lambda: log.exists() and "Accepting connections" in log.read_text())
            image = upstream.publish("web:1", "old")

            def pull_with(password, *more):
                variables = [f"SSL_CERT_FILE={pem}", f"HTTPS_PROXY=http://user:{password}@127.0.0.1:{port}", *more]
                node = start_node(cluster, f"https://up.test:{upstream.port}", [*hosts, "env", *variables])
                response = pull(node, image)
                assert password not in node.log() + str(response.json)
                return response

            assert pull_with("sesame").status == 200
            assert log.read_text().count("CONNECT up.test") == len(upstream.requests)
            assert "through the proxy" in str(pull_with("mistyped").json)
            assert pull_with("mistyped", "NO_PROXY=up.test").status == 200
        finally:
            proxy.kill()
