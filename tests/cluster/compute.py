"""Images made of this machine's Debian packages, and helpers for tests of apps, machines and pipelines. Requires root."""

import base64
import contextlib
import gzip
import hashlib
import hmac
import http.client
import io
import json
import os
import platform
import re
import shutil
import signal
import socket
import ssl
import subprocess
import tarfile
import threading
from pathlib import Path
from urllib.parse import urlsplit

from access import fetch
from conftest import made
from nodes import BINARY
from prerequisites import require_root

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
POSTGRES = "/usr/lib/postgresql/15"
# No test may reach a public registry.
SETTINGS = "[images]\nupstreams = []\n[vms]\nkvm = false\n"
SHOW = b"#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'; env; hostname\n"
# An x86 boot sector that prints "ok" on the serial port, and then echoes it.
ECHO_CODE = bytes.fromhex("baf803 b06f ee b06b ee b00a ee bafd03 ec a801 74f8 baf803 ec ee ebf1")
ECHO_DISK = (ECHO_CODE.ljust(510, b"\0") + b"\x55\xaa").ljust(1 << 20, b"\0")


def layer(files, links=(), owned=()):
    """A tar archive. `files` maps paths to content, and `owned` lists directories with their owner."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, target in links:
            entry = tarfile.TarInfo(name)
            entry.type, entry.linkname = tarfile.SYMTYPE, target
            tar.addfile(entry)
        for name, uid, mode in owned:
            entry = tarfile.TarInfo(name)
            entry.type, entry.uid, entry.gid, entry.mode = tarfile.DIRTYPE, uid, uid, mode
            tar.addfile(entry)
        for name, content in files.items():
            entry = tarfile.TarInfo(name.lstrip("/"))
            entry.size, entry.mode = len(content), 0o755
            tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


def busybox():
    applets = subprocess.check_output(["busybox", "--list"], text=True).split()
    files = {"bin/busybox": Path(shutil.which("busybox")).read_bytes(), "www/cgi-bin/show": SHOW, "www/index.html": b"one"}
    files["etc/passwd"] = b"root:x:0:0::/root:/bin/sh\npostgres:x:70:70::/tmp:/bin/sh\n"
    return layer(files, [(f"bin/{name}", "busybox") for name in applets if name != "busybox"], [("tmp", 0, 0o1777)])


def with_libraries(*programs):
    libraries = re.findall(r"\s(/\S+) \(", subprocess.check_output(["ldd", *programs], text=True))
    return {path: Path(path).read_bytes() for path in {*programs, *libraries}}


def postgres():
    programs = [f"{POSTGRES}/bin/{name}" for name in ("postgres", "initdb", "psql")]
    files = with_libraries(*programs, f"{POSTGRES}/lib/plpgsql.so", f"{POSTGRES}/lib/dict_snowball.so")
    shared = [path for path in Path("/usr/share/postgresql/15").rglob("*") if path.is_file() and "man" not in path.parts]
    files |= {str(path): path.read_bytes() for path in [*shared, Path("/usr/share/zoneinfo/UTC")]}
    return layer(files, owned=[("data", 70, 0o700)])


def digest(content):
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def basic(key):
    return "Basic " + base64.b64encode(f"{key['access_key']}:{key['secret_key']}".encode()).decode()


class Registry:
    """A minimal client of the distribution API."""

    def __init__(self, node, key=None):
        self.url, self.key = node.ready["endpoints"]["registry"], key or node.ready
        self.host = urlsplit(self.url).netloc

    def send(self, method, path, body=None, **headers):
        connect = http.client.HTTPConnection
        if self.url.startswith("https"):
            connect = lambda host, timeout: http.client.HTTPSConnection(host, timeout=timeout, context=ssl._create_unverified_context())
        with contextlib.closing(connect(self.host, timeout=120)) as connection:
            headers = {name.replace("_", "-"): value for name, value in headers.items()}
            connection.request(method, path if path.startswith("/") else f"/v2/{path}", body, {"authorization": basic(self.key), **headers})
            response = connection.getresponse()
            response.body = response.read()
            return response

    def blob(self, repository, content, media_type="application/vnd.oci.image.layer.v1.tar"):
        if self.send("HEAD", f"{repository}/blobs/{digest(content)}").status != 200:
            response = self.send("POST", f"{repository}/blobs/uploads/?digest={digest(content)}", content)
            assert response.status == 201, response.body
        return {"mediaType": media_type + ("+gzip" if content[:2] == b"\x1f\x8b" else ""), "digest": digest(content), "size": len(content)}

    def manifest(self, repository, layers, architecture=ARCHITECTURE, **settings):
        """Uploads an image's blobs, and returns its manifest."""
        plain = [digest(gzip.decompress(one) if one[:2] == b"\x1f\x8b" and one[-1] < 0x10 else one) for one in layers]
        settings.setdefault("Cmd", ["httpd", "-f", "-h", "/www"])
        # As process 1, httpd ignores SIGTERM.
        settings.setdefault("StopSignal", "SIGKILL")
        configuration = {"architecture": architecture, "os": "linux", "config": settings, "rootfs": {"type": "layers", "diff_ids": plain}}
        link = self.blob(repository, json.dumps(configuration).encode(), "application/vnd.oci.image.config.v1+json")
        return {"schemaVersion": 2, "mediaType": MANIFEST, "config": link, "layers": [self.blob(repository, one) for one in layers]}

    def put(self, repository, version, manifest):
        return self.send("PUT", f"{repository}/manifests/{version}", json.dumps(manifest), content_type=manifest["mediaType"])

    def push(self, reference, layers, **settings):
        repository, tag = reference.split(":")
        response = self.put(repository, tag, self.manifest(repository, layers, **settings))
        assert response.status == 201, response.body
        return response.getheader("docker-content-digest")


def remove_workloads(node):
    """Ends what a node leaves running on purpose."""
    root = Path(node.data) / "compute"
    for file in [*root.glob("volumes/*/pid"), *root.glob("containers/*.bucket-*/pid")]:
        with contextlib.suppress(OSError, ValueError):
            if str(root) in Path(f"/proc/{int(file.read_text())}/cmdline").read_text():
                # The helper of a kernel NBD device must disconnect it, or unmounting would wait for the node.
                is_nbd = file.match("volumes/*/pid") and "disk" not in os.listdir(file.parent)
                os.kill(int(file.read_text()), signal.SIGTERM if is_nbd else signal.SIGKILL)
    for container in root.glob("runtime/*"):
        subprocess.run(["runc", "--root", root / "runtime", "delete", "--force", container.name], capture_output=True, check=False)
    for tunnel in re.findall(r": (stead\w+):", subprocess.check_output([*node.prefix, "ip", "link"], text=True)):
        subprocess.run([*node.prefix, "ip", "link", "delete", tunnel], check=True)
    for mount in reversed(re.findall(rf" ({re.escape(str(root))}/\S+) ", Path("/proc/self/mounts").read_text())):
        subprocess.run(["umount", "--lazy", "--no-canonicalize", mount], capture_output=True, check=False)


def compute_cluster(modules, lab=None, settings=""):
    """Yields a cluster without nodes, whose nodes enable `modules`."""
    require_root()
    for cluster in made(lab):
        cluster.settings = f"{SETTINGS}[modules]\nenable = {json.dumps(modules)}\n{settings}"
        try:
            yield cluster
        finally:
            cluster.end()
            for node in cluster.nodes:
                remove_workloads(node)


def stead(node, *words, check=True, **options):
    done = subprocess.run([BINARY, "--data", node.data, *map(str, words)], capture_output=True, text=True, timeout=400, check=False, **options)
    assert not check or done.returncode == 0, (words, done.stdout, done.stderr, node.log())
    return done


def up(node, directory, name, text, *options, check=True):
    (directory / "compose.yaml").write_text(text if isinstance(text, str) else json.dumps({"services": text}))
    return stead(node, "app", "up", "-f", directory / "compose.yaml", "-p", name, *options, check=check)


def shell(node, app, service, script, check=True):
    return stead(node, "app", "exec", app, service, "sh", "-c", script, check=check, input="")


def request(url, host, path="/", ca=None, timeout=10, **headers):
    """Sends a request to `url` as if `host` resolved to it. Returns the status and the text."""
    address = urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(host)) as connection:
        connection.sock = socket.create_connection((address.hostname, address.port), timeout)
        if ca:
            connection.sock = ssl.create_default_context(cadata=ca).wrap_socket(connection.sock, server_hostname=host)
        connection.request("GET", path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        return response.status, response.read().decode()


@contextlib.contextmanager
def load(attempt, clients=2):
    """Repeats `attempt` in the background, and yields the list of its results and exceptions."""
    results, done = [], threading.Event()

    def repeat():
        while not done.wait(0.03):
            try:
                results.append(attempt())
            except (OSError, http.client.HTTPException) as error:
                results.append(error)

    threads = [threading.Thread(target=repeat) for _ in range(clients)]
    for thread in threads:
        thread.start()
    try:
        yield results
    finally:
        done.set()
        for thread in threads:
            thread.join()


def git(directory, *words):
    identity = ["-c", "user.name=Test", "-c", "user.email=test@example.org", "-c", "init.defaultBranch=main"]
    return subprocess.check_output(["git", *identity, *map(str, words)], cwd=directory, text=True, stderr=subprocess.STDOUT)


class Repository:
    """A work tree, and a bare remote whose hook sends a signed webhook as a forge does."""

    def __init__(self, directory):
        self.remote, self.work = directory / "remote.git", directory / "work"
        git(directory, "init", "--bare", self.remote)
        git(directory, "clone", self.remote, self.work)

    def add_webhook(self, node, hook):
        self.url, self.secret = node.ready["endpoints"]["api"] + hook["path"], hook["secret"]
        body = '{"ref": "refs/heads/main"}'
        script = self.remote / "hooks/post-receive"
        script.write_text(f"#!/bin/sh\ncurl -sSk --noproxy '*' -H 'X-Hub-Signature-256: {self.sign(body)}' -d '{body}' {self.url}\n")
        script.chmod(0o755)

    def sign(self, body):
        return "sha256=" + hmac.new(self.secret.encode(), body.encode(), hashlib.sha256).hexdigest()

    def notify(self, body, signature=None):
        response = fetch(self.url, "POST", body, {"x-hub-signature-256": signature or self.sign(body)})
        return response.status, json.load(response)

    def push(self, files):
        for name, text in files.items():
            (self.work / name).parent.mkdir(parents=True, exist_ok=True)
            (self.work / name).write_text(text)
        git(self.work, "add", "--all")
        git(self.work, "commit", "--allow-empty", "--message", "Change")
        return git(self.work, "push", "origin", "HEAD:main")


def build_probe(directory):
    """Builds tests/compute/probe.wat against the interfaces in Wasmtime's own package."""
    cargo = Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo")
    interfaces = max(cargo.glob("registry/src/*/wasmtime-wasi-http-48.*/wit"))
    subprocess.run(["node", Path(os.environ["STEAD_COMPUTE_JS"]) / "build.mjs", interfaces, directory / "probe.wasm"], check=True, timeout=300)
    return str(directory / "probe.wasm")
