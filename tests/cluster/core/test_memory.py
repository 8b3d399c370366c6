"""The transfer buffer budget: bounded memory, no starvation and no deadlock, with real sockets."""

import contextlib
import hashlib
import os
import pathlib
import socket
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest
from nodes import wait_for
from usage import memory_mib

MIB = 1 << 20
# An optimised build has up to 74 MiB of code resident under this load.
CODE_MIB = 80
# A node unmaps its startup code 15 s after it is ready.
STARTUP_SECONDS = 17


def fetch(url, method="GET", body=None):
    request = urllib.request.Request(url, body, {"Content-Type": ""}, method=method)
    with urllib.request.urlopen(request, timeout=300) as response:
        return response.read()


def metric(node, name):
    lines = fetch(f"{node.ready['endpoints']['api']}/metrics").decode().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"stead_transfer_{name} "))


def peak_mib(node):
    """Without the program's code: a debug build maps 100 to 145 MiB of it, depending on the page cache."""
    return round(memory_mib(node.process.pid, "VmHWM") - memory_mib(node.process.pid, "RssFile"))


def reset_peaks(nodes):
    """A peak from before the startup code was unmapped would count that code as heap."""
    time.sleep(STARTUP_SECONDS)
    for node in nodes:
        pathlib.Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")


def link(s3, operation, key):
    return s3.generate_presigned_url(operation, {"Bucket": "box", "Key": key})


@pytest.fixture
def stalled():
    with contextlib.ExitStack() as stack:
        yield stack


def begin(stack, url, method="GET", length=0):
    """Sends the head of a request. Small segments keep the kernel from buffering the response."""
    url = urlsplit(url)
    client = stack.enter_context(socket.socket())
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    client.settimeout(120)
    client.connect((url.hostname, url.port))
    client.sendall(f"{method} {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: {length}\r\n\r\n".encode())
    return client


@pytest.mark.parametrize("erasure", [False, pytest.param(True, marks=pytest.mark.full)])
def test_400_clients_fit_in_256_mib(cluster, stalled, erasure):
    node = cluster.of(3 if erasure else 1).nodes[0]
    reset_peaks(cluster.nodes)
    s3, body = node.s3(), os.urandom(4 * MIB)
    s3.create_bucket(Bucket="box")
    if erasure:
        node.run("bucket", "set", "box", "--erasure", "2+1")
    cid = s3.put_object(Bucket="box", Key="big", Body=body)["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]
    node.run("ipfs", "publish", "box")
    ipfs = f"{node.ready['endpoints']['ipfs']}/ipfs/{cid}"
    urls = [link(s3, "get_object", "big"), ipfs, f"{ipfs}?format=car", f"{ipfs}?format=tar"]
    expected = [fetch(url) for url in urls]
    assert expected[:2] == [body, body] and metric(node, "spooled_bytes_total") == 0
    for client in [begin(stalled, url) for url in urls * 50]:
        assert client.recv(12) == b"HTTP/1.1 200"
    assert [fetch(url) for url in urls] == expected
    with ThreadPoolExecutor(200) as pool:
        list(pool.map(lambda url: fetch(url, "PUT", body), [link(s3, "put_object", f"k{n}") for n in range(200)]))
    etags = [item["ETag"] for item in s3.list_objects_v2(Bucket="box")["Contents"]]
    assert etags == [f'"{hashlib.md5(body).hexdigest()}"'] * 201
    peaks = [peak_mib(one) for one in cluster.nodes]
    print("peak resident MiB:", peaks)
    assert max(peaks) < 256 - CODE_MIB
    stalled.close()
    wait_for(lambda: metric(node, "buffer_used_bytes") == 0)


def test_freed_buffers_return_to_the_kernel(cluster, stalled, monkeypatch):
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "20")
    # With NBD, the allocator keeps large buffers for reuse.
    cluster.settings = '[modules]\nenable = ["nbd"]\n[storage]\nbuffer_mib = 256\n'
    # A trim leaves the end of a thread's heap. On one core, one heap has all buffers, and the last upload holds its end.
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cores)})
    try:
        node = cluster.found()
    finally:
        os.sched_setaffinity(0, cores)
    s3, body, pid = node.s3(), os.urandom(MIB), node.process.pid
    s3.create_bucket(Bucket="box")
    # The first trim ends startup, and must not be the only one.
    time.sleep(STARTUP_SECONDS)
    idle = memory_mib(pid, "RssAnon")
    with contextlib.ExitStack() as uploads:
        for _ in range(90):
            begin(uploads, link(s3, "put_object", "k"), "PUT", MIB).sendall(body[:-1])
        wait_for(lambda: memory_mib(pid, "RssAnon") > idle + 80)
        wait_for(lambda: metric(node, "buffer_used_bytes") == 90 * MIB)
        begin(stalled, link(s3, "put_object", "k"), "PUT", MIB).sendall(body[:-1])
        wait_for(lambda: metric(node, "buffer_used_bytes") == 91 * MIB)
    wait_for(lambda: memory_mib(pid, "RssAnon") < idle + 25, 20)


@pytest.fixture
def exhausted(cluster, stalled):
    """A node with the smallest budget, whose client pool is taken by stalled uploads."""
    cluster.settings = "[storage]\nbuffer_mib = 8\n"
    node = cluster.found()
    s3 = node.s3()
    s3.create_bucket(Bucket="box")
    for _ in range(3):
        begin(stalled, link(s3, "put_object", "stalled"), "PUT", 2 * MIB).sendall(bytes(100_000))
    wait_for(lambda: metric(node, "buffer_used_bytes") == 3 * MIB)
    return node


def test_copies_and_imports_finish_beside_stalled_uploads(exhausted, tmp_path):
    s3, body = exhausted.s3(timeout=300), os.urandom(2 * MIB + 77)
    cid = s3.put_object(Bucket="box", Key="k", Body=body)["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]
    exhausted.run("ipfs", "publish", "box")
    (tmp_path / "k.car").write_bytes(fetch(f"{exhausted.ready['endpoints']['ipfs']}/ipfs/{cid}?format=car"))
    exhausted.run("ipfs", "import", tmp_path / "k.car", "box/imported")

    def copy(n):
        s3.copy_object(Bucket="box", Key=f"c{n}", CopySource="box/imported", ServerSideEncryption="AES256")
        return s3.get_object(Bucket="box", Key=f"c{n}")["Body"].read() == body

    with ThreadPoolExecutor(6) as pool:
        assert all(pool.map(copy, range(6)))
    assert metric(exhausted, "spooled_bytes_total") >= len(body)


def test_temporary_files_hold_no_plaintext_of_encrypted_objects(exhausted, stalled):
    s3, half = exhausted.s3(), b"top secret" * 10_000
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket="box", ServerSideEncryptionConfiguration={"Rules": [rule]})
    client = begin(stalled, link(s3, "put_object", "k"), "PUT", 2 * len(half))
    client.sendall(half)
    wait_for(lambda: metric(exhausted, "spooled_bytes_total") == len(half))
    descriptors = pathlib.Path(f"/proc/{exhausted.process.pid}/fd").iterdir()
    [spooled] = [fd.read_bytes() for fd in descriptors if os.path.realpath(fd).endswith("(deleted)")]
    assert len(spooled) == len(half) and b"top secret" not in spooled
    client.sendall(half)
    assert client.recv(12) == b"HTTP/1.1 200"
    assert fetch(link(s3, "get_object", "k")) == 2 * half
