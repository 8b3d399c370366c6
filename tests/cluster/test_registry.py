"""The OCI registry with skopeo and podman, its cache in front of docker-registry, and GC during a push."""

import gzip
import json
import os
import socket
import subprocess
import time

import pytest
from compute import MANIFEST, Registry, busybox, compute_cluster, digest, layer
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
