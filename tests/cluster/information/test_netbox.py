"""Sync and import; against real NetBox, PostgreSQL and Valkey in --full."""

import contextlib
import json
import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg
import pytest
from access import User, fetch
from accounts import command
from compute import compute_cluster, stead
from information import postgres
from lab import NET
from nodes import wait_for
from servers import free_port, running
from test_vms import ECHO_DISK

URL, TOKEN = "http://127.0.0.1:8000", "nbt_steadtestkey." + "t" * 40
CONFIGURATION = """
ALLOWED_HOSTS = ["*"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "HOST": "127.0.0.1"}}
REDIS = {name: {"HOST": "127.0.0.1", "DATABASE": number} for number, name in enumerate(["tasks", "caching"])}
SECRET_KEY = "s" * 50
API_TOKEN_PEPPERS = {1: "p" * 50}
ISOLATED_DEPLOYMENT = True
FIELD_CHOICES = {"dcim.Device.status+": [("on-loan", "On loan", "blue")]}
MAX_PAGE_SIZE = 2
"""
CREATE_TOKENS = """
from users.models import Token, User
user = User.objects.create_superuser("admin")
Token(user=user, version=2, key="steadtestkey", token="t" * 40).save()
Token(user=user, version=1, token="1" * 40).save()
"""
INVENTORY = """
site = [{name = "home"}]
rack = [{name = "shelf", units = 9}]
circuit = [{name = "hall", volts = 230, amps = 16}]
outlet = [{name = "wall", circuit = "hall"}]
switch = [{name = "router", power = ["wall"], rack = "shelf", uplink = true}]
node = [{name = "first", power = ["wall"], rack = "shelf", network = ["router"]}]
"""


@contextlib.contextmanager
def server(handle):
    """Serves `handle(method, path, headers, body)`, which returns a status and a body."""

    class Handler(BaseHTTPRequestHandler):
        def respond(self):
            status, body = handle(self.command, self.path, dict(self.headers), self.rfile.read(int(self.headers["Content-Length"] or 0)))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = do_PATCH = respond

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as own:
        threading.Thread(target=own.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{own.server_port}"
        finally:
            own.shutdown()


def test_a_wrong_server_gets_a_clear_error():
    def error(url, token="secret-token"):
        done = command("netbox", "import", "--url", url, check=False, NETBOX_TOKEN=token)
        assert done.returncode != 0 and not done.stdout and "secret-token" not in done.stderr
        return done.stderr

    for response, message in [((200, b"<html>"), "not JSON"), ((200, b"[]"), "not a NetBox list"), ((403, b'{"detail": "Invalid token"}'), "Invalid token")]:
        with server(lambda *_, response=response: response) as url:
            assert message in error(url)
    assert "STEAD-0874" in error(f"http://127.0.0.1:{free_port()}") and "NETBOX_TOKEN" in error(URL, "")


@pytest.fixture
def netbox(tmp_path):
    """Migrations take minutes, so the migrated database is cached beside the installation."""
    prefix = Path(os.environ["STEAD_NETBOX"])
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/configuration.py").write_text(CONFIGURATION)
    env, cache = {"NETBOX_ROOT": str(tmp_path)}, prefix / "migrated"
    with running(["valkey-server", "--bind", "127.0.0.1", "--save", ""], 6379), postgres(cache) as data:
        if not cache.exists():
            for arguments in (["migrate"], ["shell", "-c", CREATE_TOKENS]):
                subprocess.run([prefix / "bin/netbox", *arguments], env=os.environ | env, check=True)
            with psycopg.connect(host="127.0.0.1", user="postgres") as connection:
                connection.execute("CHECKPOINT")
            subprocess.run(["sh", "-c", 'cp -a "$0" "$1.new" && rm "$1.new/postmaster.pid" && mv "$1.new" "$1"', data, cache], check=True)
        with running([prefix / "bin/gunicorn", "--bind", "127.0.0.1:8000", "--timeout", "300", "--no-control-socket", "netbox.wsgi"], 8000, **env) as process:
            wait_for(lambda: subprocess.run(["curl", "-s", "--noproxy", "*", f"{URL}/api/"], capture_output=True, check=False).stdout, 300)
            yield
            process.terminate()
            process.wait()


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["vms", "mirror"], lab)


def api(path, method="GET", **fields):
    body = json.dumps(fields).encode() if fields else None
    return json.load(fetch(f"{URL}/api/{path}", method, body, {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}))


def one(endpoint, query):
    [found] = api(f"{endpoint}/?{query}")["results"]
    return found


@pytest.mark.full
def test_sync_completes_after_an_error_and_keeps_other_fields(hosts, netbox, tmp_path):
    node = hosts.found("--name", "first")
    (tmp_path / "disk").write_bytes(ECHO_DISK)
    stead(node, "vm", "create", "tiny", "--image", tmp_path / "disk", "--memory", "32M")
    (tmp_path / "fleet.toml").write_text('[project.files]\nupstream = "rsync://127.0.0.1:9/files/"\n[node.edge1]\nhostname = "192.0.2.7"\nlocation = {city = "Köln"}\nprojects = ["files"]\n')
    stead(node, "mirror", "apply", tmp_path / "fleet.toml")
    (tmp_path / "lab.toml").write_text(INVENTORY)
    inventory = node.json("inventory", "--list")
    assert [inventory[group]["hosts"] for group in ("role_vm", "stead_edges", "site_Köln")] == [["tiny"], ["edge1"], ["edge1"]]

    def sync(*options, url=URL, token=TOKEN, check=True):
        done = stead(node, "--json", "netbox", "sync", "--url", url, "--inventory", tmp_path / "lab.toml", *options, check=check, env=os.environ | {"NETBOX_TOKEN": token})
        return json.loads(done.stdout)["changes"] if check else done

    preview = sync("--dry-run")
    assert {change["action"] for change in preview} == {"create"} and api("dcim/sites/")["count"] == 0
    writes = []

    def fail_after_the_ninth_write(method, path, headers, body):
        response = fetch(URL + path, method, body or None, headers)
        writes.extend([path] * (method != "GET"))
        return (response.status, response.read()) if len(writes) < 9 else (502, b"Bad Gateway")

    with server(fail_after_the_ninth_write) as proxy:
        assert "502" in sync(url=proxy, check=False).stderr
    assert sync() == preview[9:] and sync(token="1" * 40) == []

    device, feed = one("dcim/devices", "name=first"), one("dcim/power-feeds", "name=hall")
    assert (device["site"]["name"], device["rack"]["name"], feed["voltage"]) == ("home", "shelf", 230)
    assert one("ipam/ip-addresses", f"address={inventory['_meta']['hostvars']['first']['ansible_host']}")["assigned_object"]["device"]["id"] == device["id"]
    api(f"dcim/devices/{device['id']}/", "PATCH", name="renamed", serial="kept")
    stead(node, "vm", "rm", "tiny")
    assert [change["fields"] for change in sync()] == [{"name": ["renamed", "first"]}, {"status": ["active", "decommissioning"]}, {"status": ["active", "deprecated"]}]
    assert one("dcim/devices", "name=first")["serial"] == "kept" and sync() == []
    assert "belongs to another cluster" in sync("--cluster", "other", check=False).stdout

    lab = json.loads(command("--json", "netbox", "import", "--url", URL, "--site", "home", NETBOX_TOKEN=TOKEN).stdout)["lab"]
    assert [[own["name"] for own in lab[kind]] for kind in ("node", "switch", "rack")] == [["first"], ["router"], ["shelf"]]
    assert (lab["circuit"][0]["site"], lab["circuit"][0]["amps"]) == ("home", 16)


def test_members_report_their_prefix_lengths(hosts):
    first, second = hosts.found(), hosts.add()

    def reported():
        return {member["id"]: member for member in User(first).json("cluster/addresses")}

    ids = [node.status()["node"] for node in (first, second)]
    assert all(f"{NET}.{node.host.number}/24" in reported()[own]["addresses"] for node, own in zip((first, second), ids))
    second.kill()
    members = reported()
    assert members[ids[0]]["addresses"] and members[ids[1]]["error"] and not members[ids[1]]["addresses"]


@pytest.mark.full
def test_sync_keeps_an_operators_status_and_prefix_length(hosts, netbox, tmp_path):
    node = hosts.found("--name", "first")
    second, _ = hosts.add("--name", "second"), hosts.add("--name", "third")
    hosts.settle(3)
    (tmp_path / "disk").write_bytes(ECHO_DISK)
    stead(node, "vm", "create", "tiny", "--image", tmp_path / "disk", "--memory", "32M")
    edges = '[node.edge1]\nhostname = "2001:db8::7"\nprojects = ["files"]\nnetwork = {addresses = ["2001:db8::7/64"]}\n'
    (tmp_path / "fleet.toml").write_text('[project.files]\nupstream = "rsync://127.0.0.1:9/files/"\n' + edges)
    stead(node, "mirror", "apply", tmp_path / "fleet.toml")
    devices, vms, addresses = "dcim/devices", "virtualization/virtual-machines", "ipam/ip-addresses"

    def sync(url=URL):
        done = stead(node, "--json", "netbox", "sync", "--url", url, env=os.environ | {"NETBOX_TOKEN": TOKEN})
        return json.loads(done.stdout)["changes"], done.stderr

    def edit(endpoint, query, **fields):
        api(f"{endpoint}/{one(endpoint, query)['id']}/", "PATCH", **fields)

    def status(endpoint, query):
        return one(endpoint, query)["status"]["value"]

    def lengths():
        return [one(addresses, f"address={own}")["address"].split("/")[1] for own in (f"{NET}.1", f"{NET}.2", f"{NET}.3", "2001:db8::7")]

    def wait_state(expected):
        wait_for(lambda: node.json("inventory", "--host", "second").get("stead_online") is expected)

    def forbid_the_new_field(method, path, headers, body):
        if method == "POST" and "custom-fields" in path and b"stead_synced" in body:
            return 403, b'{"detail": "You do not have permission to perform this action."}'
        response = fetch(URL + path, method, body or None, headers)
        return response.status, response.read()

    # Without `stead_synced`, and with a /32, NetBox is as an earlier release left it.
    foreign = api(f"{addresses}/", "POST", address=f"{NET}.3/16", status="reserved")
    with server(forbid_the_new_field) as proxy:
        assert "stead_synced" in sync(proxy)[1]
    assert lengths() == ["24", "24", "16", "64"]
    edit(addresses, f"address={NET}.1", address=f"{NET}.1/32", status="dhcp")
    edit(devices, "name=second", status="offline")
    edit(devices, "name=third", status="planned")
    sync()
    assert lengths() == ["24", "24", "16", "64"] and sync() == ([], "")
    assert [status(devices, "name=second"), status(devices, "name=third"), status(addresses, f"address={NET}.1")] == ["active", "planned", "dhcp"]

    for own in ["offline", "decommissioning", "failed", "on-loan"]:
        edit(devices, "name=first", status=own)
        assert sync()[0] == [] and status(devices, "name=first") == own
    edit(addresses, f"address={NET}.1", address=f"{NET}.1/32")
    edit(vms, "name=tiny", status="staged")
    stead(node, "vm", "rm", "tiny")
    second.kill()
    wait_state(False)
    sync()
    assert (status(devices, "name=second"), status(vms, "name=tiny"), lengths()) == ("offline", "staged", ["32", "24", "16", "64"])
    second.start()
    wait_state(True)
    edit(vms, "name=tiny", status="active")
    sync()
    assert (status(devices, "name=second"), status(vms, "name=tiny")) == ("active", "decommissioning")
    assert sync()[0] == [] and one(addresses, f"address={NET}.3")["last_updated"] == foreign["last_updated"]
