"""Console sessions across nodes, restarts, outages and restores."""

import hashlib
import hmac
import http.client
import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from access import fetch
from accounts import PASSWORD, ok, person, piped, sign_in
from nodes import start_all, wait_for


class Browser:
    """One cookie jar, behind a name that can lead to any node."""

    def __init__(self):
        self.cookie = ""
        self.csrf = ""

    def open(self, node, path, method="GET", body=None):
        headers = {"content-type": "application/json", "cookie": self.cookie, "x-stead-csrf": self.csrf}
        data = json.dumps(body) if isinstance(body, dict) else body
        response = fetch(node.ready["endpoints"]["web"] + path, method, data, headers)

        # A deleted cookie is kept, as a copy of it would be.
        cookie = response.getheader("set-cookie", "")
        if cookie and "Max-Age=0" not in cookie:
            self.cookie = cookie.split(";")[0]
        return response

    def send(self, *request):
        with self.open(*request) as response:
            response.read()
            return response.status

    def enter(self, node, proof):
        assert self.send(node, "/session", "POST", proof) == 200
        self.csrf = json.load(self.open(node, "/session"))["csrf"]
        return self

    def statuses(self, nodes):
        """The path needs no quorum."""
        return [self.send(node, "/api/v1/cluster/usage") for node in nodes]

    def sign_out(self, node):
        assert self.send(node, "/session", "DELETE") == 200


def link(node):
    return {"token": node.json("console")["url"].split("#")[1]}


def key_proof(node, key):
    challenge = json.load(Browser().open(node, "/session/challenge", "POST"))["challenge"]
    text = f"stead-console-sign-in\n{key['access_key']}\n{challenge}"
    signature = hmac.new(key["secret_key"].encode(), text.encode(), hashlib.sha256).hexdigest()
    return {"access_key": key["access_key"], "challenge": challenge, "signature": signature}


def as_owner(node):
    return Browser().enter(node, link(node))


def with_key(node, key):
    return Browser().enter(node, key_proof(node, key))


def restart_all(cluster):
    for node in cluster.nodes:
        node.kill()
    start_all(cluster.nodes)
    cluster.settle()


def system_position(node):
    return next(position for tenant, position, _ in node.head() if "system" in tenant)


def test_a_session_works_on_every_node_and_after_restarts_without_events(three):
    first, second, third = three.nodes
    account = person(first, "ana", "--role", "admin")
    key = first.json("key", "create", "root")
    three.settle()
    before = system_position(first)

    # Each step of a sign-in may reach another node.
    browsers = [Browser().enter(second, proof) for proof in (link(first), key_proof(third, account), key_proof(first, key))]
    for browser in browsers:
        assert browser.statuses(three.nodes) == [200] * 3
    assert system_position(first) == before

    restart_all(three)
    for number, browser in enumerate(browsers):
        assert browser.statuses(three.nodes) == [200] * 3
        assert browser.send(third, f"/api/v1/buckets/box{number}", "PUT") < 300

    logs = [path for node in three.nodes for path in [Path(f"{node.data}.log"), *Path(node.data, "log").rglob("*.jsonl")]]
    stored = "".join(path.read_text() for path in logs)
    assert "box2" in stored
    assert not any(secret in stored for browser in browsers for secret in (browser.cookie.split("=")[1], browser.csrf))

    altered = browsers[0]
    altered.cookie = altered.cookie[:40] + altered.cookie[40:].swapcase()
    assert altered.statuses([first]) == [401]


def test_a_link_or_challenge_works_once_on_all_nodes(three):
    first, second, _ = three.nodes
    for proof in (link(first), key_proof(first, first.json("key", "create", "root"))):
        with ThreadPoolExecutor(6) as pool:
            statuses = pool.map(lambda node, proof=proof: Browser().send(node, "/session", "POST", proof), three.nodes * 2)
        assert sorted(statuses) == [200] + [403] * 5

    used = link(first)
    Browser().enter(first, used)
    first.kill()
    assert Browser().send(second, "/session", "POST", used) == 503
    first.start()
    assert Browser().send(first, "/session", "POST", used) == 403


def test_ended_sessions_stay_ended_on_a_node_that_was_offline(three):
    first, second, late = three.nodes
    key = first.json("key", "create", "root")
    accounts = {name: person(first, name, "--role", "admin") for name in ("revoked", "password", "disabled")}
    ended = {name: with_key(late, account) for name, account in accounts.items()}
    ended |= {"key": with_key(late, key), "signed out": as_owner(late), "replaced": as_owner(late)}
    kept = Browser()
    kept.cookie = ended["replaced"].cookie
    late.kill()
    three.settle()

    kept.enter(first, link(first))
    ended["signed out"].sign_out(first)
    first.run("key", "revoke", key["access_key"])
    ok(second, sign_in(second, "revoked"), "DELETE", f"account/credentials/{accounts['revoked']['access_key']}")
    piped(first, f"new {PASSWORD}", "user", "set", "password", "--password-stdin")
    first.run("user", "set", "disabled", "--disable")
    for name, browser in ended.items():
        assert browser.statuses([second, first]) == [401] * 2, name

    # Alone, the node cannot know what it has missed.
    first.kill()
    second.kill()
    late.start()
    assert ended["signed out"].statuses([late]) == [503]

    start_all([first, second])
    three.settle()
    for name, browser in ended.items():
        assert browser.statuses(three.nodes) == [401] * 3, name
    assert kept.statuses(three.nodes) == [200] * 3


def test_a_sign_out_ends_an_event_stream_on_another_node(three):
    first, second, _ = three.nodes
    browser = as_owner(first)
    stream = browser.open(second, "/api/v1/events")
    assert stream.status == 200

    browser.sign_out(first)
    assert browser.statuses([second]) == [401]
    second.run("bucket", "create", "later")
    with pytest.raises((http.client.IncompleteRead, ConnectionResetError)) as aborted:
        stream.read()
    assert b"later" not in getattr(aborted.value, "partial", b"")


def test_a_renewed_cookie_outlasts_the_removal_of_its_first_node(three):
    first, _, leaving = three.nodes
    moved = as_owner(leaving)
    unused = as_owner(leaving)
    assert moved.statuses([first]) == [200]

    first.wait_can_lose(1)
    first.run("node", "remove", leaving.status()["node"])
    assert moved.statuses([first]) == [200]
    assert unused.statuses([first]) == [401]


def test_an_upload_continues_after_the_loss_of_its_node(three):
    first, second, _ = three.nodes
    first.run("bucket", "create", "box")
    browser = as_owner(first)
    chunks = [b"a" * (8 << 20), b"end"]
    target = "?bucket=box&key=film"

    upload = json.load(browser.open(first, "/api/v1/uploads", "POST", {"bucket": "box", "key": "film"}))["upload"]
    path = f"/api/v1/uploads/{upload}"
    assert browser.send(first, f"{path}/1{target}", "PUT", chunks[0]) < 300
    first.kill()
    three.settle()

    assert browser.send(second, f"{path}/2{target}", "PUT", chunks[1]) < 300
    parts = [[part["number"], part["etag"]] for part in json.load(browser.open(second, path + target))["parts"]]
    assert browser.send(second, path + target, "POST", {"parts": parts}) < 300
    assert browser.open(second, "/api/v1/objects/box/film").read() == b"".join(chunks)


def test_the_owner_signs_in_and_out_without_a_quorum(three):
    alone, *others = three.nodes
    earlier = as_owner(others[0])
    assert earlier.statuses([alone]) == [200]
    for node in others:
        node.kill()
    assert earlier.statuses([alone]) == [200]
    earlier.sign_out(alone)

    alone.kill()
    alone.start()
    later = as_owner(alone)
    assert later.statuses([alone]) == [200]
    assert earlier.statuses([alone]) == [401]

    start_all(others)
    wait_for(lambda: not Path(alone.data, "sign-outs.json").exists())
    three.settle()
    assert earlier.statuses(three.nodes) == [401] * 3
    assert later.statuses(three.nodes) == [200] * 3


def test_a_rotation_ends_sessions_and_a_drill_shares_none(cluster, tmp_path):
    original = cluster.found()
    key = original.json("key", "create", "root")
    browser = with_key(original, key)
    original.run("backup", "create", tmp_path / "backup")

    drill = cluster.new()
    Path(drill.data, "stead.toml").unlink(missing_ok=True)
    drill.run("backup", "restore", tmp_path / "backup", "--drill")
    cluster.nodes.append(drill.start())
    in_drill = with_key(drill, key)
    assert browser.statuses([original, drill]) == [200, 401]
    assert in_drill.statuses([original, drill]) == [401, 200]
    assert browser.cookie.split("=")[0] != in_drill.cookie.split("=")[0]

    drill.run("backup", "promote")
    assert in_drill.statuses([drill]) == [200]

    ok(original, key, "POST", "access/rotate")
    assert browser.statuses([original]) == [401]


@pytest.mark.full
def test_one_key_cannot_fill_the_log_with_sign_outs(cluster):
    node = cluster.found()
    key = node.json("key", "create", "viewer", "--read-only")
    bystander = with_key(node, key)
    for _ in range(1001):
        with_key(node, key).sign_out(node)

    assert bystander.statuses([node]) == [401]
    assert Browser().send(node, "/session", "POST", key_proof(node, key)) == 429
    assert as_owner(node).statuses([node]) == [200]


def test_a_running_request_does_not_renew_its_cookie_after_a_rotation(cluster):
    first, second = cluster.of(2).nodes
    key = first.json("key", "create", "root")
    browser = with_key(first, key)

    # The response of another node renews the cookie. The node checks the session before it asks for the body.
    connection = http.client.HTTPConnection(urlsplit(second.ready["endpoints"]["web"]).netloc, timeout=60)
    body = json.dumps({"bucket": "box", "key": "file"}).encode()
    headers = {"cookie": browser.cookie, "x-stead-csrf": browser.csrf, "content-type": "application/json"}
    connection.request("POST", "/api/v1/uploads", headers=headers | {"content-length": len(body), "expect": "100-continue"})
    assert connection.sock.recv(4096).startswith(b"HTTP/1.1 100")

    ok(first, key, "POST", "access/rotate")
    wait_for(lambda: browser.statuses([first, second]) == [401, 401])
    connection.send(body)
    assert connection.getresponse().getheader("set-cookie") is None
