"""The event store: appends, causation, and subscriptions over server-sent events and webhooks."""

import contextlib
import json
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from accounts import call, ok, own_key, person, piped, policy, send
from conftest import made
from information import events, javascript, put
from nodes import wait_for
from servers import free_port


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found()


def append(node, stream, *values, key=None, **options):
    return call(node, key or node.ready, "POST", f"streams/{stream}", {"events": [{"type": "Seen", "data": value} for value in values], **options})


def subscription(node, name):
    return next(own for own in node.query("subscription", "list") if own["name"] == name)


@contextlib.contextmanager
def webhook(port, status=lambda event: 204):
    received = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            event = json.loads(body)
            self.send_response(code := status(event))
            if code == 204:
                received.append(event | {"body": body, "headers": dict(self.headers)})
            self.end_headers()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield received
        finally:
            server.shutdown()


def test_racing_writers_get_one_version_and_one_result_per_key(node):
    with ThreadPoolExecutor(8) as pool:
        racing = list(pool.map(lambda number: append(node, "race/1", number, expected_version=0), range(8)))
        repeated = list(pool.map(lambda _: append(node, "race/1", "a", "b", idempotency_key="once").json, range(8)))
        free = list(pool.map(lambda number: append(node, "race/1", number).json["version"], range(8)))
    assert sorted((reply.status, reply.json.get("code")) for reply in racing) == [(200, None)] + [(409, "STEAD-0866")] * 7
    assert {(own["version"], *own["ids"]) for own in repeated} == {(3, *repeated[0]["ids"])}
    assert sum(not own["duplicate"] for own in repeated) == 1 and sorted(free) == list(range(4, 12))
    assert append(node, "race/1", "other", idempotency_key="once").json["code"] == "STEAD-0867"
    before = events(node, "race/1")
    node.run("view", "rebuild")
    assert events(node, "race/*") == before and [event["version"] for event in before] == list(range(1, 12))


def test_bad_appends_change_nothing(node):
    deep = json.loads("[" * 70 + "]" * 70)
    for values, options in [((), {}), ([1] * 101, {}), ((1, "x" * 70_000), {}), (["x" * 60_000] * 5, {}), ((deep,), {}), ((1,), {"causation_id": "1-1"}), ((1,), {"expected": 0})]:
        assert append(node, "bad", *values, **options).status in (400, 404)
    assert [append(node, name, 1).status for name in ("bucket/box", "a%2A", "a//b", "a%00")] == [400] * 4
    assert node.json("stream", "list", "b") == []


def test_why_follows_causes_across_streams_and_objects(node):
    client = node.s3()
    client.create_bucket(Bucket="files")
    put(client, "files/order", 1)
    [placed] = node.json("stream", "append", "orders/1", "Placed", "--cause", "files/order")["ids"]
    put(client, "files/label", 2, Metadata={"causation-id": placed})
    [shipped] = node.json("stream", "append", "parcels/1", "Shipped", "--cause", "files/label", "--correlation", "order 1")["ids"]
    node.run("stream", "append", "parcels/1", "Delivered", "--cause", shipped)
    causes = node.json("why", shipped)
    assert causes["complete"] and [event["stream"] for event in causes["chain"]] == ["parcels/1", "bucket/files", "orders/1", "bucket/files"]
    assert "Caused by Placed in orders/1@1" in node.run("why", "files/label").stdout
    assert [event["type"] for event in events(node, "--correlation", "order 1")] == ["Shipped", "Delivered"]
    key = node.json("key", "create", "courier", "--bucket", "parcels")
    hidden = ok(node, key, "GET", f"causes?of={shipped}")
    assert (len(hidden["chain"]), hidden["complete"]) == (1, False)
    assert [own["name"] for own in ok(node, key, "GET", "streams")["streams"]] == ["parcels/1"]
    assert [append(node, "orders/1", 1, key=key).status, call(node, key, "GET", "stream-events?source=bucket%2Ffiles").status] == [403, 403]


@pytest.mark.parametrize("denier", ["role", "bucket"])
def test_a_deny_hides_an_objects_events_everywhere(cluster, denier):
    node, port = cluster.found(), free_port()
    node.run("config", "set", "streams.allow_private_webhooks", "true")
    client, key = node.s3(), own_key(node, person(node, "ana", "--role", "writer"))
    client.create_bucket(Bucket="box")
    for name in ("first", "private/pay", "last"):
        put(client, f"box/{name}", name)
    client.delete_object(Bucket="box", Key="private/pay")
    hidden = events(node, "bucket/box")[1]
    assert ok(node, key, "GET", f"causes?of={hidden['id']}")["chain"][0]["data"]["key"] == "private/pay"
    ok(node, key, "PUT", "subscriptions/hook", {"source": "bucket/box", "webhook": f"http://127.0.0.1:{port}/"})
    # The webhook is offline, with all four events in its batch.
    wait_for(lambda: subscription(node, "hook")["error"])

    denial = json.loads(policy(("Deny", "s3:GetObject*", "arn:aws:s3:::box/private/*")))
    if denier == "role":
        piped(node, json.dumps(denial), "role", "create", "limited", "-")
        node.run("user", "set", "ana", "--role", "limited")
    else:
        denial["Statement"][0]["Principal"] = "*"
        client.put_bucket_policy(Bucket="box", Policy=json.dumps(denial))
    assert [event["data"]["key"] for event in ok(node, key, "GET", "stream-events?source=bucket%2Fbox")["events"]] == ["first", "last"]
    assert call(node, key, "GET", f"causes?of={hidden['id']}").status == 404
    with send(node, key, "GET", "log?stream=bucket%2Fbox") as response:
        log = response.read().decode()
    assert '"last"' in log and "private/pay" not in log
    with webhook(port) as received:
        wait_for(lambda: not subscription(node, "hook")["pending"])
    assert [event["data"]["key"] for event in received] == ["first", "last"]


def test_listeners_resume_after_the_last_acknowledged_event(node):
    def listen(count):
        return [json.loads(line)["data"] for line in node.run("--json", "subscription", "listen", "counter", "--count", str(count)).stdout.splitlines()]

    append(node, "count/a", 1, 2)
    node.run("subscription", "create", "counter", "count/*")
    append(node, "count/b", 3)
    assert listen(2) == [1, 2]
    with send(node, node.ready, "GET", "subscriptions/counter/events") as response:
        receipt = response.readline().decode().split()[1]
    node.kill()
    node.start()
    append(node, "count/a", 4)
    assert listen(2) == [3, 4]
    assert "would skip events" in node.run("subscription", "replay", "counter", "--after", "999999", check=False).stderr
    assert call(node, node.ready, "GET", "stream-events?after=999999").status == 400
    node.run("subscription", "replay", "counter")
    assert call(node, node.ready, "POST", "subscriptions/counter/ack", {"receipt": receipt}).status == 409
    assert listen(4) == [1, 2, 3, 4] and subscription(node, "counter")["pending"] == 0


def test_a_quiet_subscription_keeps_up_without_passing_an_unacknowledged_event(node):
    for name in ("quiet", "unread"):
        node.run("subscription", "create", name, name)
    append(node, "unread", 1)
    for _ in range(101):
        last = append(node, "busy", *range(100)).json["position"]
    append(node, "unread", 2)
    assert subscription(node, "unread")["pending"] == 2
    with send(node, node.ready, "GET", "subscriptions/quiet/events"), send(node, node.ready, "GET", "subscriptions/unread/events") as unread:
        assert len([unread.readline() for _ in range(5)][-1]) > 100
        wait_for(lambda: subscription(node, "quiet")["position"] > last - 200)
    assert subscription(node, "unread")["pending"] == 2


def test_rejected_events_become_dead_letters_and_can_be_retried(node):
    port, poison = free_port(), {2}
    secret = node.json("subscription", "create", "hook", "hook", "--webhook", f"http://127.0.0.1:{port}/private-token", "--attempts", "2")["secret"]
    with webhook(port, lambda event: 422 if event["data"] in poison else 204) as received:
        append(node, "hook", 1, 2, 3)
        wait_for(lambda: subscription(node, "hook")["pending"] == 0)
        [letter] = node.json("subscription", "dead-letters", "hook")
        assert (letter["event"]["data"], [event["data"] for event in received]) == (2, [1, 3]) and "422" in letter["error"]
        wait_for(lambda: "1 dead letter" in node.run("doctor", check=False).stdout)
        poison.clear()
        node.run("subscription", "retry", "hook")
        wait_for(lambda: subscription(node, "hook")["dead_letters"] == 0)
    assert [event["data"] for event in received] == [1, 3, 2]
    javascript("verify.mjs", secret, received[0]["body"], json.dumps(received[0]["headers"]))
    log = node.run("--json", "log", "--stream", "ext/streams").stdout
    assert "subscribed" in log and secret not in log and "private-token" not in log


@pytest.mark.parametrize("name, options, expected", [("outage", [], [1, 2]), ("limited", ["--attempts", "5"], [2])])
def test_status_500_is_an_outage_unless_the_attempts_are_limited(node, name, options, expected):
    port, statuses = free_port(), iter([500] * 5)
    node.run("subscription", "create", name, name, "--webhook", f"http://127.0.0.1:{port}/", *options)
    with webhook(port, lambda _: next(statuses, 204)) as received:
        append(node, name, 1, 2)
        wait_for(lambda: subscription(node, name)["pending"] == 0)
    assert [event["data"] for event in received] == expected
    node.run("subscription", "delete", name)


def test_a_users_webhook_stops_at_private_addresses_and_with_its_key(node):
    port, key = free_port(), node.json("key", "create", "app", "--bucket", "user")
    ok(node, key, "PUT", "subscriptions/user", {"source": "user", "webhook": f"http://127.0.0.1:{port}/"})
    with webhook(port) as received:
        append(node, "user", 1)
        wait_for(lambda: subscription(node, "user")["error"])
        assert not received
        node.run("config", "set", "streams.allow_private_webhooks", "true")
        wait_for(lambda: subscription(node, "user")["pending"] == 0)
        node.run("key", "revoke", key["access_key"])
        append(node, "user", 2)
        wait_for(lambda: "revoked" in (subscription(node, "user")["error"] or ""))
    assert [event["data"] for event in received] == [1]


@pytest.mark.parametrize("change", ["delete ana", "set ana --disable", "set ana --remove-role admin"])
def test_an_administrators_webhooks_stop_with_its_access(cluster, change):
    node, port = cluster.found(), free_port()
    node.run("user", "create", "remaining", "--role", "admin")
    session = person(node, "ana", "--role", "admin")
    for name, key in {"session": session, "key": own_key(node, session), "root": node.ready}.items():
        ok(node, key, "PUT", f"subscriptions/{name}", {"source": "a", "webhook": f"http://127.0.0.1:{port}/"})
    node.run("key", "rotate")
    with webhook(port) as received:
        node.run("stream", "append", "a", "Before")
        wait_for(lambda: not any(own["pending"] for own in node.json("subscription", "list")))
        node.run("user", *change.split())
        node.run("stream", "append", "a", "After")
        wait_for(lambda: subscription(node, "session")["error"] and subscription(node, "key")["error"] and len(received) > 3)
    assert [event["type"] for event in received] == ["Before"] * 3 + ["After"]


def test_a_full_disk_does_not_repeat_deliveries(cluster, tmp_path):
    cluster.directory = tmp_path
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=300m,mode=700", "tmpfs", tmp_path], check=True)
    try:
        node, port = cluster.found(), free_port()
        ok(node, node.ready, "PUT", "subscriptions/hook", {"source": "a", "webhook": f"http://127.0.0.1:{port}/"})
        assert append(node, "a", 1, 2).status == 200
        (tmp_path / "filler").write_bytes(bytes(os.statvfs(tmp_path).f_bavail * 4096 - (1 << 20)))
        wait_for(lambda: append(node, "probe", 0).status == 507)
        with webhook(port) as received:
            wait_for(lambda: received and "full" in (subscription(node, "hook")["error"] or ""))
            (tmp_path / "filler").unlink()
            wait_for(lambda: not subscription(node, "hook")["pending"])
        assert [event["data"] for event in received] == [1, 2]
    finally:
        cluster.end()
        subprocess.run(["umount", "--lazy", tmp_path], check=True)


def test_access_check_agrees_with_appends(node):
    node.run("tenant", "create", "checked")
    callers = [(person(node, "checked/eve", "--role", "writer"), "eve", "checked"), (node.json("key", "create", "till", "--bucket", "till"), "till", "main")]
    for key, user, tenant in callers:
        for stream in ("till/1", "other"):
            decision = node.run("--json", "access", "check", user, "streams:Write", stream, "--tenant", tenant, check=False)
            assert json.loads(decision.stdout)["allowed"] == (append(node, stream, 1, key=key).status == 200), decision


def test_a_tenants_events_are_separate_and_encrypted(node):
    node.run("tenant", "create", "acme")
    key = node.json("key", "create", "root", "--tenant", "acme")
    append(node, "secret", "only for acme", key=key)
    assert ok(node, key, "GET", "streams/secret")["events"][0]["data"] == "only for acme"
    assert call(node, node.ready, "GET", "streams/secret").status == 404
    assert not [file for file in Path(node.data).rglob("*") if file.is_file() and b"only for acme" in file.read_bytes()]


def test_events_count_towards_a_tenants_quota(node):
    node.run("tenant", "create", "small", "--size", "100KiB")
    key, data = node.json("key", "create", "root", "--tenant", "small"), "x" * 40_000
    assert append(node, "big", data, key=key, idempotency_key="first").status == 200
    assert append(node, "big", data, data, key=key).status == 507
    used = next(own["used_bytes"] for own in node.json("tenant", "usage")["tenants"] if own["name"] == "small")
    assert len(data) < used < 100 << 10
    node.run("tenant", "set", "small", "--size", f"{used}B")
    node.kill()
    node.start()
    assert append(node, "other", None, key=key).status == 507
    assert append(node, "big", data, key=key, idempotency_key="first").status == 200
    assert len(ok(node, key, "GET", "streams/big")["events"]) == 1


def versions(node, *words):
    return [event["version"] for event in events(node, *words)]


def receipts(node, name, count):
    with send(node, node.ready, "GET", f"subscriptions/{name}/events") as stream:
        found = (line[4:].strip().decode() for line in stream if line.startswith(b"id: "))
        return [next(found) for _ in range(count)]


def test_retention_and_deletion_spare_the_events_of_subscriptions(node):
    append(node, "meter/1", *range(6), idempotency_key="first")
    node.run("subscription", "create", "meters", "meter/*")
    node.run("subscription", "create", "faults", "meter/*", "--type", "Failed")
    sent = receipts(node, "meters", 6)
    ok(node, node.ready, "POST", "subscriptions/meters/ack", {"receipt": sent[1]})
    node.run("stream", "retention", "meter/1", "--max-events", "1", "--free-now")
    assert versions(node, "meter/1", "--backward") == [6, 5, 4, 3]
    assert "subscriptions: meters\n" in node.run("stream", "delete", "meter/1", check=False).stderr

    ok(node, node.ready, "POST", "subscriptions/meters/ack", {"receipt": sent[3], "error": "rejected"})
    ok(node, node.ready, "POST", "subscriptions/meters/ack", {"receipt": sent[5]})
    wait_for(lambda: versions(node, "meter/1") == [4, 5, 6])
    assert call(node, node.ready, "DELETE", "streams/meter/1").status == 409
    append(node, "gauge/1", 1)
    piped(node, policy(("Allow", "streams:*", "*")), "role", "create", "pruner", "-")
    pruner = person(node, "petra", "--role", "pruner")
    assert call(node, pruner, "DELETE", "streams/meter/1?force=true").status == 403
    for key in (person(node, "walter", "--role", "writer"), node.json("key", "create", "gauge", "--bucket", "gauge")):
        assert call(node, key, "DELETE", "streams/gauge/1").status == 403
    ok(node, pruner, "DELETE", "streams/gauge/1")
    node.run("stream", "delete", "meter/1", "--force")
    ok(node, node.ready, "POST", "subscriptions/meters/ack", {"receipt": sent[5], "error": "late"})
    assert subscription(node, "meters")["dead_letters"] == 0 and node.json("stream", "list", "meter/") == []

    assert [append(node, "meter/1", 1, expected_version=stale).json["code"] for stale in (0, 6)] == ["STEAD-0866"] * 2
    assert append(node, "meter/1", *range(6), idempotency_key="first").json["code"] == "STEAD-0867"
    assert append(node, "meter/1", 1).json["version"] == 8
    assert node.json("view", "rebuild")["different"] == []


def test_removed_events_free_the_tenants_size(node):
    node.run("tenant", "create", "brief")
    key = node.json("key", "create", "root", "--tenant", "brief")
    for _ in range(11):
        last = append(node, "long", *range(100), key=key).json["ids"][-1]
    append(node, "aging", 1, key=key)
    for rule in ({"max_events": 0}, {"max_age_secs": 0}, {"max_events": -1}, {"events": 1}):
        assert call(node, key, "PUT", "stream-retention/aging", rule).status == 400
    ok(node, key, "PUT", "stream-retention/aging", {"max_age_secs": 86_400})
    ok(node, key, "DELETE", "streams/long")
    assert [event["stream"] for event in ok(node, key, "GET", "stream-events")["events"]] == ["aging"]
    assert call(node, key, "GET", f"causes?of={last}").status == 404
    ok(node, key, "PUT", "stream-retention/aging?free_now=true", {"max_age_secs": 1})
    wait_for(lambda: [own["used_bytes"] for own in node.json("tenant", "usage")["tenants"] if own["name"] == "brief"] == [0])
    assert ok(node, key, "GET", "streams/aging") == {"events": [], "next": 0, "more": False}


def test_a_deleted_stream_is_restored_with_new_versions(cluster, tmp_path):
    node = cluster.found()
    append(node, "notes", *range(5))
    node.run("stream", "retention", "notes", "--max-events", "3", "--free-now")
    node.run("backup", "create", tmp_path / "backup")
    node.run("stream", "delete", "notes")
    node.run("backup", "restore", tmp_path / "backup", "--only", "stream/notes")
    assert [(event["version"], event["data"]) for event in events(node, "notes")] == [(7, 2), (8, 3), (9, 4)]


@pytest.mark.parametrize("command", ["stream read ticks --follow --limit 3", "subscription listen ticks --count 3"])
def test_followers_continue_across_restarts(cluster, command):
    node = cluster.found()
    node.run("subscription", "create", "ticks", "ticks")
    append(node, "ticks", 0)
    follower = subprocess.Popen([node.binary, "--data", node.data, "--json", *command.split()], stdout=subprocess.PIPE)
    try:
        for number, stop in enumerate([node.kill, node.stop]):
            assert json.loads(follower.stdout.readline())["data"] == number
            stop()
            node.start()
            append(node, "ticks", number + 1)
        assert json.loads(follower.communicate(timeout=60)[0])["data"] == 2 and follower.returncode == 0
    finally:
        follower.kill()


@pytest.mark.essential
def test_a_subscriber_that_is_down_misses_nothing_across_a_failover(three):
    port, leader = free_port(), three.leader()
    survivor = next(own for own in three.nodes if own is not leader)
    leader.s3().create_bucket(Bucket="box")
    leader.run("subscription", "create", "all", "*", "--webhook", f"http://127.0.0.1:{port}/", "--attempts", "1")
    leader.run("subscription", "create", "box", "bucket/box", "--webhook", f"http://127.0.0.1:{port}/", "--attempts", "1")
    append(leader, "a", *range(100))
    put(leader.s3(), "box/key", 1)
    wait_for(lambda: subscription(survivor, "all")["error"])
    with webhook(port, lambda event: 204 if event["data"] in range(50) else 503) as first:
        wait_for(lambda: len(first) == 50)
        leader.kill()
    wait_for(lambda: append(survivor, "b", *range(100, 150), key=leader.ready, idempotency_key="b").status == 200)
    with webhook(port) as second:
        wait_for(lambda: [own["pending"] + own["dead_letters"] for own in survivor.json("subscription", "list")] == [0, 0], 120)
    assert list(dict.fromkeys(event["data"] for event in first + second if event["version"])) == list(range(150))
    assert [event["data"]["key"] for event in second if not event["version"]] == ["key"]
