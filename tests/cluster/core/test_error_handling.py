"""Failures and revoked rights do not pass silently."""

import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import IncompleteRead
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg
import pytest
import resp
from access import read_until_closed
from accounts import call, command, own_key, person, piped, policy
from botocore.exceptions import BotoCoreError, ClientError
from nodes import wait_for
from test_postgres import address


def stop_and_damage(node):
    """Corrupts every block that contains the word "damaged"."""
    assert node.stop() == 0
    for pack in Path(node.data, "blocks").rglob("*.pack"):
        pack.write_bytes(pack.read_bytes().replace(b"damaged", b"DAMAGED"))


def test_undelivered_redis_messages_warn_once(cluster):
    cluster.settings = resp.SETTINGS
    first, _, third = cluster.of(3).nodes
    publisher = resp.connect(first, first.ready)
    assert publisher("SET", "k", "v") == "OK"
    subscriber = resp.connect(third, first.ready)
    subscriber("SUBSCRIBE", "news")
    wait_for(lambda: publisher("PUBLISH", "news", "delivered") == 1)

    def warnings():
        return first.log().count("cannot deliver a Redis Pub/Sub message")

    before = warnings()
    third.kill()
    for _ in range(5):
        assert publisher("PUBLISH", "news", "lost") == 0
    assert wait_for(lambda: warnings() - before) == 1


def test_app_up_stops_if_its_check_fails(cluster, tmp_path):
    node = cluster.found()
    status, problem = call(node, node.ready, "GET", "objects/no-such-bucket")
    requests = []

    class Api(BaseHTTPRequestHandler):
        def reply(self, code, document):
            requests.append(self.command)
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            body = json.dumps(document).encode()
            self.send_response(code)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self):
            self.reply(*call(node, node.ready, "GET", self.path))

        def do_POST(self):
            self.reply(status, problem)

        def do_PUT(self):
            self.reply(200, {"changed": True})

    compose = tmp_path / "compose.yaml"
    compose.write_text(json.dumps({"name": "site", "services": {"web": {"image": "web:1"}}}))
    keys = {"STEAD_ACCESS_KEY": node.ready["access_key"], "STEAD_SECRET_KEY": node.ready["secret_key"]}
    with ThreadingHTTPServer(("127.0.0.1", 0), Api) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        done = command("--server", url, "app", "up", "-f", compose, "--dry-run", check=False, **keys)
        server.shutdown()
    assert "POST" in requests, done.stderr
    assert "PUT" not in requests
    assert done.returncode != 0, done.stderr


def test_narrowing_a_role_closes_an_idle_postgres_connection(cluster):
    node = cluster.found("--enable", "postgres")
    node.run("db", "create", "shop")
    piped(node, policy(("Allow", "databases:*", "*")), "role", "create", "clerk", "-")
    key = own_key(node, person(node, "ben", "--role", "clerk"))
    with psycopg.connect(address(node, "shop", key), autocommit=True) as connection:
        connection.execute("select 1")
        piped(node, policy(("Allow", "databases:Read", "*")), "role", "set", "clerk", "-")
        # psycopg notices a closed connection only at its next query, so watch the socket.
        raw = socket.fromfd(connection.fileno(), socket.AF_INET, socket.SOCK_STREAM)
        assert b"28000" in read_until_closed(raw)


def test_a_flood_of_log_lines_is_limited_and_each_names_its_request(cluster):
    node = cluster.found()
    s3 = node.s3()
    s3.create_bucket(Bucket="files")
    content = b"a block that is about to be damaged " * 4000
    s3.put_object(Bucket="files", Key="file", Body=content)
    stop_and_damage(node)
    node.start()
    s3 = node.s3()
    requests = []

    def fail():
        with pytest.raises(ClientError) as error:
            s3.get_object(Bucket="files", Key="file")
        requests.append(error.value.response["ResponseMetadata"]["RequestId"])
        return [json.loads(line) for line in node.log().splitlines() if "request failed with an internal error" in line]

    while "suppressed" not in (lines := fail())[-1]:
        assert len(requests) < 2000
    assert len(lines) + lines[-1]["suppressed"] == len(requests)
    assert [line["request"] for line in lines[:100]] == requests[:100]
    assert b"internal error" in node.output("logs", requests[0])


def test_a_damaged_restore_marker_stops_the_start(cluster):
    node = cluster.found()
    assert node.stop() == 0
    marker = Path(node.data, "restored")
    marker.write_bytes(b"\0\0")
    node.start(wait=False)
    assert node.process.wait(60) != 0
    assert f"cannot read {marker}" in node.log()


def test_concurrent_restores_of_different_buckets_all_succeed(cluster):
    node = cluster.found()
    s3 = node.s3()
    names = [f"bucket-{number}" for number in range(10)]
    for name in names:
        s3.create_bucket(Bucket=name)
        s3.put_object(Bucket=name, Key="file", Body=b"content")
        s3.delete_object(Bucket=name, Key="file")
        s3.delete_bucket(Bucket=name)
    with ThreadPoolExecutor(len(names)) as pool:
        list(pool.map(lambda name: node.run("trash", "restore", f"bucket/{name}"), names))
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == names


def test_failed_downloads_are_searchable_even_if_standard_error_is_unwritable(cluster):
    node = cluster.found()
    s3 = node.s3()
    s3.create_bucket(Bucket="files")
    s3.put_object(Bucket="files", Key="large", Body=bytes(12 << 20) + b"damaged" * 50_000)
    s3.put_object(Bucket="files", Key="small", Body=b"damaged" * 20_000)
    stop_and_damage(node)
    # Every write to a pipe without a reader fails.
    node.prefix = ["bash", "-c", 'exec 2> >(true); wait $!; exec "$@"', "-"]
    node.start()
    response = node.s3().get_object(Bucket="files", Key="large")
    with pytest.raises(BotoCoreError):
        response["Body"].read()
    assert b"aborted" in node.output("logs", response["ResponseMetadata"]["RequestId"])
    with pytest.raises((IncompleteRead, ConnectionError)):
        call(node, node.ready, "GET", "objects/files/large")
    assert b"operation=" in node.output("logs", "aborted")
    status, problem = call(node, node.ready, "GET", "objects/files/small")
    assert status == 500
    assert problem["detail"].encode() in node.output("logs", "request failed")
