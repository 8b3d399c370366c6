"""The limits of a Raspberry Pi: no cryptography instructions, large pages and a 39-bit address space."""

# ruff: noqa: F401, F811

import contextlib
import http.client
import os
import re

from access import stalled_upload
from compute import basic, build_probe
from conftest import cluster
from emulation import NATIVE, join

CRYPTO = re.compile(r"^0x\w+: +\w{8} +(aes\w+|sha\d\w+|pmull2? +v\d+\.1q)", re.MULTILINE)


def test_no_cryptography_instruction_runs_on_a_processor_without_them(cluster, tmp_path, monkeypatch):
    """QEMU would execute them although they are hidden, so this reads its log of translated code."""
    monkeypatch.setenv("QEMU_LOG", "in_asm")
    monkeypatch.setenv("QEMU_LOG_FILENAME", str(log := tmp_path / "instructions"))
    node = cluster.found()
    s3, body = node.s3(), os.urandom(100_000)
    s3.create_bucket(Bucket="box")
    checksums = [{"ChecksumAlgorithm": name} for name in ("CRC32", "SHA1", "SHA256")]
    for options in [*checksums, {"ServerSideEncryption": "AES256"}]:
        s3.put_object(Bucket="box", Key="note", Body=body, **options)
        assert s3.get_object(Bucket="box", Key="note")["Body"].read() == body
    # A second node makes it use TLS and QUIC.
    join(cluster, NATIVE)
    assert node.stop() == 0
    instructions = log.read_text(errors="replace")
    assert re.search(r"^0x\w+: +\w{8} +ldr ", instructions, re.MULTILINE), "this QEMU has no disassembler"
    assert set(CRYPTO.findall(instructions)) == set()


def test_128_function_calls_fit_into_a_39_bit_address_space(cluster, tmp_path, monkeypatch):
    cluster.settings = '[modules]\nenable = ["functions"]\n'
    monkeypatch.setenv("QEMU_RESERVED_VA", "512G")
    node = cluster.found()
    node.run("fn", "deploy", build_probe(tmp_path), "--memory", "8M", "--timeout", "5m", limit=180)
    with contextlib.ExitStack() as calls:
        for _ in range(128):
            url = f"{node.ready['endpoints']['functions']}/probe/echo"
            response = http.client.HTTPResponse(calls.enter_context(stalled_upload("POST", url, basic(node.ready))))
            calls.callback(response.close)
            response.begin()
            assert (response.status, response.read(5)) == (200, b"start")
