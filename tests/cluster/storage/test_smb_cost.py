"""The log that a copy over SMB writes, and the attributes that are committed with a file's content."""

import re

import pytest
from access import fetch
from nodes import wait_for
from prerequisites import require_fuse
from smb import SETTINGS, Smb, user

FILES = 10


@pytest.fixture
def node(cluster):
    require_fuse()
    cluster.settings += SETTINGS
    first = cluster.found()
    first.s3().create_bucket(Bucket="box")
    first.run("smb", "add", "box")
    return first


@pytest.mark.parametrize("folder", ["", "docs/2026/"])
def test_a_copied_file_takes_two_events_and_2_kb(node, tmp_path, folder):
    alice = Smb(node, user(node, "alice"))
    source = tmp_path / "source"
    source.write_bytes(b"x" * 4096)
    assert alice.status("mkdir docs; mkdir docs/2026") == "OK"
    assert alice.status(";".join(f'put "{source}" {folder}report-{number}.txt' for number in range(FILES))) == "OK"
    events = [line for line in node.run("log", "--from", "1", "--json").stdout.splitlines() if "report-" in line]
    assert len(events) == 2 * FILES
    assert sum(map(len, events)) <= 2000 * FILES


def test_a_copied_file_takes_eight_requests(node, tmp_path):
    def requests():
        metrics = fetch(node.ready["endpoints"]["api"] + "/metrics").read().decode()
        return sum(map(int, re.findall(r'stead_requests_total{.*"FileOperation".*} (\d+)', metrics)))

    source = tmp_path / "source"
    source.write_bytes(b"x" * 4096)
    counts = []
    with Smb(node, user(node, "alice")).session() as run:
        for number in range(FILES):
            before = requests()
            assert "NT_STATUS" not in run(f'put "{source}" {number}')
            counts.append(requests() - before)
    # Some copies also refresh expired cache entries.
    assert 0 < min(counts) <= 8, counts


def test_closed_files_keep_content_and_attributes_after_a_crash(node):
    login = user(node, "alice")
    alice = Smb(node, login)
    contents = {"full": b"text", "empty": b""}
    for name, content in contents.items():
        assert alice.put(name, content) == "OK"
    node.kill()
    node.start()
    alice = Smb(node, login)
    wait_for(lambda: alice.status() == "OK")
    for name, content in contents.items():
        assert alice.get(name) == content
        assert b"attributes: A (20)" in alice.run(f"allinfo {name}").stdout
