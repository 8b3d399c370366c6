"""Installs apps and creates machines and volumes in the console, from another host. Busybox replaces the real apps."""

import contextlib
import http.server
import json
import subprocess
import threading
from urllib.parse import urlsplit

import pytest
from accounts import PASSWORD, call, ok, person, piped, policy, send
from browser import run_flow
from browser_apps import (
    COMPOSE,
    MODULES,
    chromium_options,
    name_settings,
    push_whoami,
)
from compute import ECHO_DISK, compute_cluster, request, shell, stead, up
from lab import NET, Lab
from nodes import wait_for

NAME = "stead.test"
# Unlike ECHO_DISK, this boot sector powers the machine off at the ACPI power button, so that a shutdown is quick.
# It prints "ok", enables the button's event, waits for it, and enters the sleep state S5.
QUICK_CODE = bytes.fromhex("baf803 b06f ee b06b ee b00a ee ba0206 b80001 ef ba0006 fb f4 ed f6c401 74f9 ba0406 b80020 ef ebfe")
QUICK_DISK = QUICK_CODE.ljust(510, b"\0") + ECHO_DISK[510:]


@pytest.fixture(scope="module")
def node():
    lab = Lab()
    try:
        for cluster in compute_cluster([*MODULES, "vms"], lab, name_settings(NAME)):
            node = cluster.new()
            node.listen = "0.0.0.0:0"
            cluster.nodes.append(node.start())
            node.ready["endpoints"] = {name: url.replace("127.0.0.1", f"{NET}.1") for name, url in node.ready["endpoints"].items()}
            node.run("group", "create", "family")
            node.admin = person(node, "boss", "--role", "admin")
            node.ana = person(node, "ana", "--role", "member", "--group", "family")
            node.ben = person(node, "ben", "--role", "member")
            push_whoami(node)
            yield node
    finally:
        lab.end()


def url_of(node, module, host=NAME):
    return f"https://{host}:{urlsplit(node.ready['endpoints'][module]).port}"


def browse(node, flow, **given):
    run_flow(flow, 500, origin=url_of(node, "web"), password=PASSWORD, chromium=chromium_options(NAME, f"{NET}.1"), **given)


def last_step(node, path, body, key=None):
    with send(node, key or node.admin, "POST", path, body) as response:
        assert response.status == 200, response.read()
        return json.loads(response.read().splitlines()[-1])


def visit(node, app, **headers):
    """Waits for the certificate of an app's host name."""

    def attempt():
        with contextlib.suppress(OSError):
            return request(node.ready["endpoints"]["ingress"], f"{app}.{NAME}", ca=node.run("tls", "ca").stdout, **headers)

    return wait_for(attempt)


def launcher(node, key):
    return {app["name"]: app["url"] for app in ok(node, key, "GET", "launcher")["apps"]}


def test_an_administrator_installs_apps_and_members_open_them(node):
    push_whoami(node, "stand-in:1", 3000)
    browse(node, "apps", compose=COMPOSE, url=url_of(node, "ingress", f"hello.{NAME}"))
    assert "hello" not in launcher(node, node.ana) and "grafana" in launcher(node, node.ben)
    # No name server knows the cluster's name here.
    issuer = f"{url_of(node, 'web')}/oidc"
    assert f"TOKEN_URL={issuer}/token" in shell(node, "grafana", "web", "env").stdout
    # Busybox cannot use the node's ciphers, so the console's refusal of plain HTTP shows that it is reachable.
    assert "HTTP/1.1 " in shell(node, "grafana", "web", f"wget -SO- {issuer.replace('https', 'http')}", check=False).stderr


def test_an_administrator_opens_and_releases_a_held_app(node):
    push_whoami(node, "films:1", 8096)
    browse(node, "held-app", url=url_of(node, "ingress", f"jellyfin.{NAME}"))


def test_an_install_finishes_without_its_client(node):
    body = {"compose": {"text": COMPOSE.replace("8099", "8098")}, "settings": {"SIGN_IN": "on"}}
    send(node, node.admin, "POST", "apps/left/installation", body).close()
    wait_for(lambda: any(one["name"] == "left.dir.data" and one["schedule"] for one in node.json("volume", "list")), 180)
    assert node.json("app", "show", "left")["endpoints"] == [f"left.{NAME}"], "the published port would bypass the sign-in"
    assert visit(node, "left", remote_user="boss")[0] == 302

    body["settings"]["SIGN_IN"] = "off"
    wait_for(lambda: call(node, node.admin, "GET", "apps/left").json["phase"] == "running")
    assert last_step(node, "apps/left/installation", body)["result"]["endpoints"] == [f"left.{NAME}", "8098/tcp"]
    assert visit(node, "left") == (200, "Hello, stranger. Welcome.")
    assert "nobody (disabled)" in node.run("oidc", "list").stdout


def test_a_pasted_file_cannot_use_the_node(node, tmp_path):
    (tmp_path / "file").write_text("services: {web: {image: 'whoami:1'}}")
    path, web = str(tmp_path / "file"), {"image": "whoami:1"}
    refused = [
        ({"services": {"web": web | {"env_file": path}}}, "cannot read other files"),
        ({"services": {"web": {"extends": {"file": path, "service": "web"}}}}, "cannot read other files"),
        ({"include": [path]}, "cannot read other files"),
        ({"services": {"web": web | {"secrets": ["a"]}}, "secrets": {"a": {"file": path}}}, "cannot read other files"),
        ({"services": {"web": {"build": str(tmp_path)}}}, "no build context"),
        ({"services": {"web": web | {"volumes": [f"{path}:/a"]}}}, "a path of the node"),
        ({"services": {"web": web | {"volumes": [f"..{path}:/a"]}}}, "a path of the node"),
        ({"services": {"web": web | {"volumes": ["./site.conf:/a:ro"]}}}, "no other files"),
        ({"services": {"web": web | {"command": "${PATH:?}"}}}, "PATH is required"),
        ({"services": {"web": web | {"command": "x" * 50_000}}}, "exceed 48 KiB"),
        ({"services": {"web": web}}, "exactly one web address"),
    ]
    for file, problem in refused:
        step = last_step(node, "apps/bad/installation", {"compose": {"text": json.dumps(file)}, "settings": {"SIGN_IN": "on"}})
        assert problem in step["error"]["detail"]
    assert "app.bad" not in node.run("secret", "list").stdout + node.run("oidc", "list").stdout


def test_an_install_has_only_the_rights_of_its_caller(node):
    body = {"compose": {"text": COMPOSE}}
    assert call(node, node.ana, "POST", "apps/mine/installation", body).status == 403
    piped(node, policy(("Allow", "apps:*", "*")), "role", "create", "deployer", "-")
    assert last_step(node, "apps/mine/installation", body, person(node, "carl", "--role", "deployer"))["error"]["status"] == 403


def test_the_launcher_lists_other_apps_and_follows_groups(node, tmp_path):
    done = up(node, tmp_path, "wiki", {"web": {"image": "whoami:1", "x-stead": {"ingress": {"host": f"wiki.{NAME}", "port": 8080}}}})
    assert f"open {url_of(node, 'ingress', f'wiki.{NAME}')}" in done.stderr
    node.run("oidc", "add", "photos", "--redirect-uri", "https://photos.example.org/callback", "--group", "family")
    node.run("oidc", "add", "tool", "--redirect-uri", "http://127.0.0.1:8000/callback")
    ana, ben = launcher(node, node.ana), launcher(node, node.ben)
    assert ana["wiki"] == ben["wiki"] == url_of(node, "ingress", f"wiki.{NAME}")
    assert ana["photos"] == "https://photos.example.org" and "photos" not in ben and "tool" not in ana
    node.run("tenant", "create", "club")
    assert launcher(node, person(node, "club/dora")) == {}


def test_the_launcher_works_without_the_apps_module(cluster):
    bare = cluster.found()
    assert launcher(bare, person(bare, "ana", "--role", "member")) == {}


class Images(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path == "/disk.raw" else 302)
        self.send_header("location", "/disk.raw")
        self.end_headers()
        self.wfile.write(QUICK_DISK if self.path == "/disk.raw" else b"")


def test_machines_and_volumes_are_managed_in_the_console(node):
    with http.server.ThreadingHTTPServer((f"{NET}.254", 0), Images) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            browse(node, "machines", image=f"http://{NET}.254:{server.server_port}/latest")
        finally:
            server.shutdown()
    sizes = {volume["name"]: volume["size_bytes"] for volume in node.json("volume", "list")}
    assert sizes["copy"] == 1 << 30 and not {"notes", "vm-tiny"} & sizes.keys()


def test_a_machine_comes_from_a_bucket_and_its_image_cannot_name_files(node, tmp_path):
    (tmp_path / "raw").write_bytes(QUICK_DISK)
    subprocess.run(["qemu-img", "convert", "-O", "qcow2", "raw", "good"], cwd=tmp_path, check=True)
    subprocess.run(["qemu-img", "create", "-qf", "qcow2", "-o", f"data_file={tmp_path}/data", "linked", "1M"], cwd=tmp_path, check=True)
    node.run("bucket", "create", "images")

    def create(key):
        stead(node, "cp", tmp_path / key, f"stead:images/{key}")
        return last_step(node, "vms/stored/provision", {"cpus": 1, "memory_bytes": 32 << 20, "image": {"bucket": "images", "key": key}})

    assert create("linked")["error"]["detail"] == "the image has an external data file"
    assert create("good")["result"][0]["phase"] == "running"
    wait_for(lambda: "ok" in node.run("vm", "logs", "stored").stdout)
