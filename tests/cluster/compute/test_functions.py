"""WebAssembly functions: requests, limits, grants, schedules and events."""

import http.client
import json
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from access import fetch, is_aborted, stalled_upload
from accounts import ok, own_key, person
from compute import basic, build_probe
from conftest import made
from nodes import wait_for


@pytest.fixture(scope="module")
def probe(tmp_path_factory):
    return build_probe(tmp_path_factory.mktemp("probe"))


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        cluster.settings = '[modules]\nenable = ["functions"]\n'
        yield cluster.found()


def invoke(node, path, body=None, key=None):
    response = fetch(f"{node.ready['endpoints']['functions']}/{path}", "POST", body, {"authorization": basic(key)} if key else {})
    return response.status, response.read().decode()


@pytest.mark.essential
def test_a_function_serves_requests_within_its_limits(node, probe):
    node.run("fn", "deploy", probe, "--timeout", "3s", "--memory", "8M")
    assert invoke(node, "probe/echo", "hello")[0] == 401 and invoke(node, "probe/echo", "hello", node.ready) == (200, "hello")
    keys = [node.json("key", "create", "stranger"), node.json("key", "create", "caller", "--bucket", "probe")]
    assert [invoke(node, "probe/echo", key=key)[0] for key in keys] == [403, 200]
    for path, message in [("spin", "exceeded its time limit"), ("grow", "exceeded its memory limit")]:
        status, text = invoke(node, f"probe/{path}", key=node.ready)
        assert status == 502 and message in text and message in node.run("fn", "logs", "probe").stdout
    node.stop()
    for file in Path(node.data).glob("functions/*"):
        file.write_bytes(b"not machine code")
    node.start()
    assert node.run("fn", "call", "probe", "--body", "again").stdout == "again\n"
    node.run("fn", "rm", "probe")
    assert invoke(node, "probe/echo", key=node.ready)[0] == 404


@pytest.mark.parametrize("timeout, reason", [("3s", "time limit"), ("5m", "revoked")])
def test_an_interrupted_response_does_not_look_complete(node, probe, timeout, reason):
    node.run("fn", "deploy", probe, "--name", "slow", "--timeout", timeout)
    key = node.json("key", "create", f"caller-{timeout}", "--bucket", "slow")
    with stalled_upload("POST", f"{node.ready['endpoints']['functions']}/slow/echo", basic(key)) as connection:
        response = http.client.HTTPResponse(connection)
        response.begin()
        assert response.read(5) == b"start"
        if reason == "revoked":
            node.run("key", "revoke", key["access_key"])
        assert is_aborted(response)
    wait_for(lambda: reason in node.run("fn", "logs", "slow").stdout)


def test_only_components_are_accepted(node, tmp_path):
    for content in (b"\0asm\1\0\0\0", b"\0asm\x0d\0\1\0", b"\x7fELF"):
        (tmp_path / "bad.wasm").write_bytes(content)
        assert "not a usable wasi:http component" in node.run("fn", "deploy", str(tmp_path / "bad.wasm"), check=False).stderr


def test_a_function_reaches_only_what_it_was_granted(node, probe):
    for bucket in ("granted", "private"):
        node.s3().create_bucket(Bucket=bucket)
        node.s3().put_object(Bucket=bucket, Key="a", Body=b"x")
    key, api = node.json("key", "create", "function", "--bucket", "granted")["access_key"], node.ready["endpoints"]["api"]
    paths = [f"{urlsplit(api).netloc}/healthz", f"{urlsplit(node.ready['endpoints']['s3']).netloc}/", "stead/api/v1/objects/granted/a", "stead/api/v1/objects/private/a"]
    statuses = lambda: [invoke(node, f"client/fetch/{path}")[0] for path in paths]
    node.run("fn", "deploy", probe, "--name", "client", "--public")
    assert statuses() == [599] * 4
    node.run("fn", "deploy", probe, "--name", "client", "--public", "--allow", api, "--key", key)
    assert statuses() == [200, 599, 200, 403]
    node.run("key", "revoke", key)
    assert statuses() == [200, 599, 599, 599]


def test_triggers_continue_on_another_node(cluster, probe):
    cluster.settings = '[modules]\nenable = ["functions"]\n'
    elected, *others = sorted(cluster.of(3).nodes, key=lambda node: node.status()["node"])
    node = others[0]
    node.run("fn", "deploy", probe, "--name", "timer", "--every", "1s")
    node.run("fn", "deploy", probe, "--name", "watcher", "--on", "object.put:bucket/watched*")
    lines = lambda name: [text for _, text in ok(node, node.ready, "GET", f"functions/{name}")["activity"]["lines"]]
    keys = lambda: [json.loads(line)["body"]["key"] for line in lines("watcher")]
    for bucket in ("ignored", "watched"):
        node.s3().create_bucket(Bucket=bucket)
        node.s3().put_object(Bucket=bucket, Key=f"in-{bucket}", Body=b"x")
    assert wait_for(keys) == ["in-watched"]
    elected.kill()
    cluster.settle(voters=3)
    node.s3().put_object(Bucket="watched", Key="later", Body=b"x")
    wait_for(lambda: keys()[-1:] == ["later"] and len(lines("timer")) >= 4)
    assert node.run("history", "fn/timer", "--full").stdout.count("on its schedule") == 1


def test_a_cron_trigger_fires_at_the_start_of_its_minute(node, probe):
    node.run("fn", "deploy", probe, "--name", "minutely", "--cron", "* * * * *")
    job = lambda: next(job for job in node.json("schedule", "list")["jobs"] if job["name"] == "minutely")
    due = job()["next_run"]
    assert due.endswith(":00.000000Z")
    wait_for(lambda: (job()["last_run"] or "") >= due and ok(node, node.ready, "GET", "functions/minutely")["activity"]["lines"], 90)
    assert job()["last_run"][:16] == due[:16]
    ok(node, node.ready, "DELETE", "functions/minutely")


def test_events_arrive_in_order_and_only_at_the_deployed_version(node, probe):
    def watch(*options):
        node.run("fn", "deploy", probe, "--name", "ordered", "--on", "object.put:bucket/ordered", *options)

    def lines():
        return [text for _, text in ok(node, node.ready, "GET", "functions/ordered")["activity"]["lines"]]

    client, keys = node.s3(), [str(number) for number in range(30)]
    client.create_bucket(Bucket="ordered")
    watch()
    for key in keys:
        client.put_object(Bucket="ordered", Key=key, Body=b"x")
    wait_for(lambda: len(lines()) == len(keys))
    assert [json.loads(line)["body"]["key"] for line in lines()] == keys
    ok(node, node.ready, "PUT", "secrets/missing", {"value": "x" * 20})
    watch("--secret", "A=missing")
    node.run("secret", "rm", "missing")
    client.put_object(Bucket="ordered", Key="late", Body=b"x")
    wait_for(lambda: any("does not exist" in line for line in lines()))
    assert not [line for line in lines() if '"late"' in line]


def test_a_trigger_gets_no_event_of_a_file_that_is_closed_to_its_key(node, probe):
    key = own_key(node, person(node, "rita", "--role", "reader"))["access_key"]
    client = node.s3()
    client.create_bucket(Bucket="mixed")
    node.run("fn", "deploy", probe, "--name", "bound", "--on", "object.put:bucket/mixed", "--key", key)
    client.put_object(Bucket="mixed", Key="private", Metadata={"stead-posix": '- {"mode":384,"uid":1026}'})
    client.put_object(Bucket="mixed", Key="open")

    lines = wait_for(lambda: ok(node, node.ready, "GET", "functions/bound")["activity"]["lines"])
    assert [json.loads(text)["body"]["key"] for _, text in lines] == ["open"]
