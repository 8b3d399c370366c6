"""Content and names stay private by default: in stores, on a witness, in metrics and over local NBD."""

import os
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from accounts import own_key, person
from nbd import MIB, content, uri
from nodes import wait_for
from storage import files, put, refused, settle, verify
from test_backup import restored

MARKER = b"a private letter "


def holds_marker(directory):
    return any(MARKER in path.read_bytes() for path in files(directory))


def letters(node, prefix):
    return put(node, {f"{prefix}{number}": MARKER * (1 + 100 * number) + os.urandom(8) for number in range(5)})


def test_new_stores_are_encrypted_and_existing_ones_keep_their_setting(cluster, tmp_path):
    node = cluster.found()
    for name in ("nas", "plain", "defined"):
        (tmp_path / name).mkdir()
    node.run("store", "add", "nas", "dir", "--path", tmp_path / "nas")
    assert "cannot be used with" in refused(node, "store", "add", "--encrypt", "plain", "dir", "--path", tmp_path, "--no-encrypt")
    node.run("store", "add", "plain", "dir", "--path", tmp_path / "plain", "--no-encrypt")

    # A file that omits `encrypt` changes no existing store, even with --prune.
    definitions = tmp_path / "stores.toml"
    dumped = node.run("dump").stdout.replace("encrypt = false\n", "").replace("encrypt = true\n", "")
    table = dumped[dumped.index("[store.plain") :].split("\n\n[store.nas")[0]
    added = "\n".join(block for block in table.split("\n\n") if block.startswith("[store.plain"))
    definitions.write_text(dumped + "\n" + added.replace("store.plain", "store.defined").replace('/plain"', '/defined"'))
    node.run("apply", definitions, "--prune", "--yes")
    stores = node.json("store", "list")["stores"]
    assert {store["name"]: store["encrypted"] for store in stores} == {"nas": True, "plain": False, "defined": True}

    node.s3().create_bucket(Bucket="box")
    objects = letters(node, "letter")
    for name, is_readable in (("plain", True), ("nas", False)):
        node.run("bucket", "set", "box", "--store", name)
        settle(node)
        assert files(tmp_path / name, "*/packs/**/*") and holds_marker(tmp_path / name) == is_readable

    node.run("key", "rotate")
    node.run("backup", "create", tmp_path / "backup")
    node.stop()
    verify(restored(cluster, tmp_path / "backup"), objects)


def test_a_witness_passes_on_small_files_that_it_cannot_read(cluster):
    first, second = cluster.of(2).nodes
    first.s3().create_bucket(Bucket="box")
    objects = letters(first, "before")
    witness = cluster.add("--witness")
    cluster.settle()
    objects |= letters(first, "leader") | letters(second, "follower")
    second.run("stream", "append", "diary", "Written", f'"{MARKER.decode()}"')
    assert MARKER.decode() in first.run("stream", "read", "diary").stdout
    cluster.settle()

    # A scrub must neither miss the blocks nor fetch them.
    witness.run("scrub")
    assert holds_marker(first.data) and not holds_marker(witness.data)

    # Only `first` and the witness get these files. The witness's checkpoint must not drop them.
    second.kill()
    cluster.settle()
    objects |= letters(first, "alone")
    witness.run("gc", "--free-now", check=False)
    time.sleep(35)
    first.kill()
    second.start()
    cluster.settle()
    verify(second, objects)

    witness.stop()
    assert not holds_marker(witness.data)
    assert "alone0" in witness.run("ls", "box").stdout
    for key in ("before0", "leader0", "alone0"):
        read = witness.run("cat", f"box/{key}", check=False)
        assert read.returncode != 0 and MARKER.decode() not in read.stdout


def scrape(node, key=None):
    headers = {"authorization": f"Bearer {key['access_key']}:{key['secret_key']}"} if key else {}
    request = urllib.request.Request(node.ready["endpoints"]["api"] + "/metrics", headers=headers)
    with urllib.request.urlopen(request, timeout=60) as response:
        return response.read().decode()


def test_metrics_show_each_key_its_names(cluster, tmp_path):
    node = cluster.found()
    node.run("bucket", "create", "medical-records")
    node.run("snapshot", "schedule", "medical-records", "--every", "1d")
    node.run("store", "add", "attic-nas", "dir", "--path", tmp_path)
    operator = own_key(node, person(node, "olga", "--role", "operator"))
    member = own_key(node, person(node, "ana", "--role", "member"))

    def names(key):
        text = scrape(node, key)
        assert "stead_requests_total{" in text and text.endswith("# EOF\n")
        return [name for name in ("attic-nas", "medical-records") if name in text]

    wait_for(lambda: names(node.ready) == ["attic-nas", "medical-records"] and "stead_stores_online{" in node.metrics())
    assert names(operator) == ["attic-nas"]
    assert names(member) == names(None) == []
    assert 'stead_health_check{check="other"}' in scrape(node)

    with pytest.raises(urllib.error.HTTPError, match="401"):
        scrape(node, operator | {"secret_key": "wrong"})

    witness = cluster.add("--witness")
    assert "attic-nas" not in scrape(witness, operator)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs a second user")
def test_another_local_user_needs_a_token_for_nbd(cluster):
    node = cluster.found("--enable", "nbd")
    node.run("volume", "create", "disk", "--size", "1M")
    token = node.json("volume", "token", "disk", "--key", node.ready["access_key"])["export"]

    def as_nobody(export):
        command = ["qemu-img", "info", uri(node, export)]
        return subprocess.run(command, user=65534, cwd=Path("/"), capture_output=True, text=True, timeout=60, check=False)

    assert "access denied" in as_nobody("disk").stderr
    assert content(node, "disk") == bytes(MIB)
    wait_for(lambda: as_nobody(token).returncode == 0)
