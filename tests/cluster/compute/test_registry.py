"""The OCI registry with skopeo and podman, its cache in front of docker-registry, and GC during a push."""

import contextlib
import gzip
import json
import os
import socket
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, quote, urlsplit

import pytest
from accounts import call, own_key, person, piped
from compute import (
    ARCHITECTURE,
    MANIFEST,
    Registry,
    busybox,
    compute_cluster,
    digest,
    layer,
)
from nodes import wait_for

INDEX = "application/vnd.oci.image.index.v1+json"


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["registry"]):
        cluster.settings = '[modules]\nenable = ["registry"]\n'
        node = cluster.found()
        node.run("config", "set", "images.upstreams", '["up.test=http://127.0.0.1:5999"]')
        node.run("config", "set", "images.gc_grace_seconds", "4")
        yield node


@pytest.fixture
def registry(node):
    return Registry(node)


def run(*command, check=True):
    environment = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
    done = subprocess.run([*map(str, command)], capture_output=True, text=True, timeout=120, check=False, env=environment)
    assert not check or done.returncode == 0, done
    return done


def credentials(key):
    return f"{key['access_key']}:{key['secret_key']}"


def copy(node, source, target, *options, check=True):
    flags = [f"--{side}-{flag}" for side in ("src", "dest") for flag in ("tls-verify=false", f"creds={credentials(node.ready)}")]
    return run("skopeo", "--insecure-policy", "copy", *flags, *options, source, target, check=check)


def code(response):
    return response.status, json.loads(response.body)["errors"][0]["code"]


@pytest.mark.essential
def test_podman_and_skopeo_push_and_pull(node, registry, tmp_path):
    podman = ["podman", "--root", tmp_path / "root", "--runroot", "/tmp/stead-podman", "--storage-driver=vfs", "--cgroup-manager=cgroupfs", "--events-backend=none"]
    remote, name = ["--tls-verify=false", "--creds", credentials(node.ready)], f"{registry.host}/tools/busybox"
    (tmp_path / "root.tar").write_bytes(busybox())
    run(*podman, "import", tmp_path / "root.tar", f"{name}:1")
    run(*podman, "push", *remote, f"{name}:1")
    copy(node, f"docker://{name}:1", f"docker://{registry.host}/other:2", "--format=v2s2")
    run(*podman, "rmi", "--all")
    run(*podman, "pull", *remote, f"{registry.host}/other:2")
    assert digest(busybox()) in run(*podman, "inspect", f"{registry.host}/other:2").stdout
    assert json.loads(run("skopeo", "list-tags", *remote, f"docker://{name}").stdout)["Tags"] == ["1"]
    assert "unauthorized" in run(*podman, "pull", "--tls-verify=false", f"{name}:1", check=False).stderr
    run("skopeo", "delete", *remote, f"docker://{name}:1")
    assert [image["repository"] for image in node.json("image", "ls")] == ["other"]


def test_chunks_ranges_pages_and_referrers(registry):
    content = os.urandom(3 << 20)
    location = registry.send("POST", "app/blobs/uploads/").getheader("location")
    assert registry.send("PATCH", location, content[:1000], content_range="0-999").getheader("range") == "0-999"
    assert registry.send("PATCH", location, b"x", content_range="5-5").status == 416
    assert registry.send("PUT", f"{location}?digest={digest(content)}", content[1000:]).status == 201
    assert registry.send("GET", f"app/blobs/{digest(content)}", range="bytes=1048570-2097160").body == content[1048570:2097161]
    (subject,) = {registry.push(f"app:{tag}", [content]) for tag in "abc"}
    page = registry.send("GET", "app/tags/list?n=2")
    assert json.loads(page.body)["tags"] == ["a", "b"] and "last=b" in page.getheader("link")
    signature = registry.manifest("app", [b"signature"]) | {"artifactType": "test/signature", "subject": {"mediaType": MANIFEST, "digest": subject, "size": 1}}
    assert registry.put("app", digest(json.dumps(signature).encode()), signature).getheader("oci-subject") == subject
    found = [json.loads(registry.send("GET", f"app/referrers/{subject}?artifactType={kind}").body)["manifests"] for kind in ("test/signature", "other")]
    assert [len(manifests) for manifests in found] == [1, 0]


def test_bad_input_is_refused(node, registry):
    wrong, manifest = digest(b"other"), registry.manifest("bad", [b"layer"])
    assert code(registry.send("POST", f"bad/blobs/uploads/?digest={wrong}", b"content")) == (400, "DIGEST_INVALID")
    assert code(registry.put("bad", "1", manifest | {"layers": [{"digest": wrong, "size": 5}]})) == (400, "MANIFEST_BLOB_UNKNOWN")
    assert code(registry.send("PUT", "bad/manifests/1", "[" * 100_000)) == (400, "MANIFEST_INVALID")
    assert code(registry.send("GET", "Bad/tags/list")) == (400, "NAME_INVALID")
    assert code(registry.send("GET", "bad/manifests/1")) == (404, "MANIFEST_UNKNOWN")
    assert code(registry.send("POST", "up.test/a/blobs/uploads/")) == (403, "DENIED")
    stranger = Registry(node, node.json("key", "create", "stranger"))
    assert code(stranger.put("bad", "1", manifest)) == code(stranger.send("GET", "bad/tags/list")) == (403, "DENIED")
    assert json.loads(stranger.send("GET", "_catalog").body)["repositories"] == []
    reader = Registry(node, node.json("key", "create", "puller", "--read-only", "--bucket", "bad"))
    assert code(reader.put("bad", "1", manifest)) == (403, "DENIED") and reader.send("HEAD", f"bad/blobs/{digest(b'layer')}").status == 200


@pytest.mark.essential
def test_gc_keeps_live_images_and_a_push_in_progress(node, registry):
    child, old = registry.manifest("gc", [b"live"]), registry.manifest("gc", [b"old"])
    link = {"mediaType": MANIFEST, "digest": digest(json.dumps(child).encode()), "size": len(json.dumps(child))}
    registry.put("gc", link["digest"], child)
    assert registry.put("gc", "index", {"schemaVersion": 2, "mediaType": INDEX, "manifests": [link]}).status == 201
    registry.blob("gc", b"garbage")
    # A client has seen that the blobs of `old` exist, and sends its manifest only after GC has run.
    wait_for(lambda: node.run("image", "gc", "--untagged") and registry.send("HEAD", f"gc/blobs/{digest(b'old')}").status == 404)
    assert registry.put("gc", "late", old).status == 201
    removed = lambda: node.run("image", "gc", "--untagged") and registry.send("POST", f"probe/blobs/uploads/?mount={digest(b'garbage')}&from=gc").status == 202
    time.sleep(4)
    wait_for(removed)
    assert [registry.send("GET", f"gc/blobs/{digest(content)}").body for content in (b"live", b"old")] == [b"live", b"old"]


def test_the_cache_serves_an_upstream_that_is_down(node, registry, tmp_path):
    (tmp_path / "config.yml").write_text(json.dumps({"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(tmp_path)}}, "http": {"addr": "127.0.0.1:5999"}}))
    cached = f"docker://{registry.host}/up.test/lib/tool:1"
    with subprocess.Popen(["docker-registry", "serve", tmp_path / "config.yml"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as upstream:
        try:
            wait_for(lambda: socket.socket().connect_ex(("127.0.0.1", 5999)) == 0)
            for version in (b"first", b"second"):
                content = gzip.compress(layer({"version": version}))
                registry.push("source:1", [content])
                copy(node, f"docker://{registry.host}/source:1", "docker://127.0.0.1:5999/lib/tool:1")
                copy(node, cached, f"dir:{tmp_path}/{version.decode()}")
        finally:
            upstream.kill()
    copy(node, cached, f"dir:{tmp_path}/offline")
    assert (tmp_path / "offline" / digest(content)[7:]).read_bytes() == content
    assert code(registry.send("GET", "up.test/lib/other/manifests/1"))[0] == 502


@contextlib.contextmanager
def server(answer):
    """Yields the URL of a server. `answer` returns a status, headers and a body, which may be shorter than its header says."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, headers, body = answer(self.path, self.headers)
            self.send_response(status)
            for name, value in {"content-length": len(body), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as listener:
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{listener.server_port}"
        finally:
            listener.shutdown()


class Hub:
    """A mock of a public registry: a token server, and blobs on a CDN that has the given `faults`, one for each request."""

    def __init__(self, faults):
        self.layer, self.faults, self.offsets, self.logins = os.urandom(400_000), list(faults), [], set()
        configuration = json.dumps({"architecture": ARCHITECTURE, "os": "linux"}).encode()
        self.blobs = {digest(blob): blob for blob in (configuration, self.layer)}
        config, *layers = [{"digest": name, "size": len(blob)} for name, blob in self.blobs.items()]
        self.manifest = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers}).encode()

    def registry(self, path, headers):
        if path.startswith("/token"):
            self.logins.add(headers["authorization"])
            query = parse_qs(urlsplit(path).query)
            return 200, {}, json.dumps({"access_token": query["service"][0] + query["scope"][0]}).encode()
        scope = f"repository:{path[4:].rsplit('/', 2)[0]}:pull"
        if headers["authorization"] != f"Bearer hub{scope}":
            return 401, {"www-authenticate": f'Bearer realm="{self.url}/token", service=hub,scope="{scope}"'}, b""
        if "/manifests/" in path:
            return 200, {}, self.manifest
        return 307, {"location": f"{self.cdn_url}/{path.rpartition('/')[2]}?signature=a%2Fb"}, b""

    def cdn(self, path, headers):
        blob = self.blobs.get(path[1:].removesuffix("?signature=a%2Fb"))
        if headers["authorization"] or not blob:
            return 400, {}, b""
        if blob != self.layer:
            return 200, {}, blob
        fault, start = self.faults.pop(0) if self.faults else "", int(headers.get("range", "bytes=0-")[6:-1])
        self.offsets.append(start)
        start = 0 if "no ranges" in fault else start
        fields = {"content-length": len(blob) - start, "content-range": f"bytes {start}-{len(blob) - 1}/{len(blob)}"}
        body = bytes(len(blob) - start) if "corrupt" in fault else blob[start : start + 100_000 if "cut" in fault else None]
        return (503, {}, b"") if fault == "busy" else (206 if start else 200, fields, body)


@contextlib.contextmanager
def hub(node, *faults):
    """Serves a Hub as docker.io, and behind front.test, which redirects to other repository names."""
    mock = Hub(faults)
    forward = lambda path, _: (302, {"location": f"{mock.url}/v2/vendor{path[3:]}"}, b"")
    with server(mock.registry) as mock.url, server(mock.cdn) as mock.cdn_url, server(forward) as front:
        node.run("config", "set", "images.upstreams", json.dumps([f"docker.io={mock.url}", f"front.test={front}", "up.test=http://127.0.0.1:5999"]))
        yield mock


def resolve(node, reference):
    return call(node, node.ready, "GET", f"images/resolve?reference={quote(reference, safe='')}")


def test_a_pull_resumes_after_interruptions(node, registry):
    with hub(node, "cut", "busy", "cut", "cut, no ranges", "no ranges") as mock:
        assert resolve(node, "resumed:1").status == 200
        assert mock.offsets == [0, 100_000, 100_000, 200_000, 200_000]
    assert registry.send("GET", f"docker.io/library/resumed/blobs/{digest(mock.layer)}").body == mock.layer
    with hub(node, "cut", "corrupt"):
        assert [resolve(node, "damaged:1").status for _ in range(2)] == [400, 200]


def test_token_servers_redirects_and_the_names_of_docker_hub(node):
    for host in ("docker.io", "front.test"):
        piped(node, "user:password", "secret", "set", f"registry-{host}")
    with hub(node) as mock:
        assert resolve(node, "front.test/tool:1").status == 200 and mock.logins == {None}
        pinned = digest(mock.manifest)
        for name in ("tool", "index.docker.io/library/tool:1", f"docker.io/tool:1@{pinned}"):
            assert [resolve(node, name).json[key] for key in ("repository", "digest")] == ["docker.io/library/tool", pinned]
        assert mock.logins == {None, "Basic dXNlcjpwYXNzd29yZA=="}
        assert resolve(node, f"tool:1@{digest(b'other')}").status == 400
        assert "add unlisted.test to images.upstreams" in str(resolve(node, "unlisted.test/absent").json)


def test_a_writer_cannot_take_a_public_name(node, registry):
    writer = Registry(node, own_key(node, person(node, "wendy", "--role", "writer")))

    def push(name):
        return writer.put(name, "1", writer.manifest(name, [b"layer"])).status

    with server(lambda path, _: (200 if path.startswith("/v2/acme/vault/") else 404, {}, b"{}")) as url:
        node.run("config", "set", "images.upstreams", json.dumps([f"docker.io={url}"]))
        assert [push("acme/vault"), push("acme/own")] == [403, 201]
        untagged = writer.manifest("acme/vault", [b"layer"])
        assert writer.put("acme/vault", digest(json.dumps(untagged).encode()), untagged).status == 403
    with hub(node):
        assert resolve(node, "acme/vault:1").json["repository"] == "docker.io/acme/vault"
    assert [push("acme/vault"), push("acme/offline")] == [403, 201]
    registry.push("acme/vault:0", [b"layer"])
    assert push("acme/vault") == 201
