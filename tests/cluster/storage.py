"""Real storage servers and shared checks for the tests of external stores and off-site backups."""

import contextlib
import json
import os
import random
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import pytest
from botocore.exceptions import ClientError
from nodes import wait_for
from servers import certificate, free_port, running

MIB = 1 << 20
SECRET = "storage/secret+1"


@contextlib.contextmanager
def storage_server(kind, directory, monkeypatch):
    """Yields the command line of a location in a directory, MinIO with TLS, or rclone's WebDAV server."""
    port, files = free_port(), directory / "files"
    files.mkdir(parents=True)
    if kind == "dir":
        yield ["dir", "--path", files]
    elif kind == "s3":
        url, ca = f"https://127.0.0.1:{port}", certificate(directory)[0]
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "storage-user")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
        command = ["minio", "server", "--quiet", "--address", f"127.0.0.1:{port}", "--certs-dir", directory, files]
        env = {"MINIO_ROOT_USER": "storage-user", "MINIO_ROOT_PASSWORD": SECRET}
        with running(command, port, MINIO_BROWSER="off", MINIO_UPDATE="off", **env):
            session = boto3.Session("storage-user", SECRET, region_name="us-east-1")
            session.client("s3", endpoint_url=url, verify=str(ca)).create_bucket(Bucket="cold")
            yield ["s3", "--url", f"{url}/cold/some/prefix", "--ca", ca]
    else:
        monkeypatch.setenv("STEAD_WEBDAV_PASSWORD", SECRET)
        command = ["rclone", "serve", "webdav", files, "--addr", f"127.0.0.1:{port}", "--user", "me", "--pass", SECRET]
        with running([*command, "--config", "", "--cache-dir", directory / "cache"], port):
            yield ["webdav", "--url", f"http://127.0.0.1:{port}/", "--user", "me"]


@pytest.fixture(params=["dir", "s3", "webdav"])
def location(request, tmp_path, monkeypatch):
    with storage_server(request.param, tmp_path / "storage", monkeypatch) as words:
        yield words


def conformance(location):
    program = Path(os.environ["STEAD_XTASK"]).with_name("storage-conformance")
    subprocess.run([program, *location], check=True, timeout=300)


def mixed(prefix="o", large=2):
    """Objects of every size class: empty, inline, one block, and several packs."""
    sizes = [0, 1, 4096, 70_000, MIB] + [5 * MIB + 1] * large
    return {f"{prefix}{number}": os.urandom(size) for number, size in enumerate(sizes)}


def put(node, objects, bucket="box"):
    s3 = node.s3()
    for key, body in objects.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)
    return objects


def verify(node, objects, bucket="box"):
    s3 = node.s3()
    for key, body in objects.items():
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body, key


def s3_error(request, **arguments):
    """The status and message of a request that must fail."""
    with pytest.raises(ClientError) as raised:
        request(**arguments)
    return raised.value.response["ResponseMetadata"]["HTTPStatusCode"], raised.value.response["Error"]["Message"]


def refused(node, *command):
    done = node.run(*command, check=False)
    assert done.returncode in (1, 2), (done.stdout, done.stderr)
    return done.stdout + done.stderr


def check(node, name):
    """A health check as `VERDICT: MESSAGE`, or an empty string."""
    checks = json.loads(node.run("doctor", "--json", check=False).stdout)["checks"]
    return format_check(checks, name)


def format_check(checks, name):
    return next((f"{one['verdict']}: {one['message']}" for one in checks if one["name"] == name), "")


def wait_check(node, name, text):
    try:
        wait_for(lambda: text in format_check(node.health_checks(), name), 120)
    except AssertionError:
        pytest.fail(f"expected {text!r} in {check(node, name)!r}")


def store_info(node, name):
    return next(store for store in node.json("store", "list")["stores"] if store["name"] == name)


def local_bytes(node):
    return node.status()["blocks"]["bytes"]


def settle(node, *members):
    """Finishes all moves, and frees the old copies."""
    node.run("store", "wait", limit=300)
    for member in members or [node]:
        member.run("gc", "--grace", "0s")


def files(directory, pattern="**/*"):
    return sorted(path for path in Path(directory).glob(pattern) if path.is_file())


def flip(path):
    """Inverts every 1,000th byte."""
    content = bytearray(path.read_bytes())
    content[500::1000] = bytes(byte ^ 0xFF for byte in content[500::1000])
    path.write_bytes(content)


@contextlib.contextmanager
def load(nodes, objects):
    """Writes new objects and reads earlier ones through every node. No request may fail."""
    stop = threading.Event()

    def work(node, s3):
        while not stop.is_set():
            key, body = f"load/{node.number}/{len(objects)}", os.urandom(random.choice([100, 70_000, MIB + 1]))
            s3.put_object(Bucket="box", Key=key, Body=body)
            objects[key], key = body, random.choice(list(objects))
            assert s3.get_object(Bucket="box", Key=key)["Body"].read() == objects[key], key
            stop.wait(0.1)

    def progress():
        count = len(objects) + 3 * len(nodes)
        wait_for(lambda: len(objects) >= count or any(worker.done() for worker in workers))

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(work, node, node.s3()) for node in nodes]
        try:
            progress()
            yield
            progress()
        finally:
            stop.set()
        for worker in workers:
            worker.result()
