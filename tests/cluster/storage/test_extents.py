"""Small writes and holes are stored as extents, and every reader sees the bytes that were written."""

import ctypes
import errno
import json
import os
import random
from http.client import IncompleteRead
from pathlib import Path

import pytest
from access import fetch
from nodes import wait_for
from shares import Dav, Nfs, errno_of, export, mounted
from storage import put, verify
from test_copies import QUICK

PAGE, MIB = 4096, 1 << 20
ENCRYPTION = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
KEEP_SIZE, PUNCH_HOLE = 1, 2
LIBC = ctypes.CDLL(None, use_errno=True)


def punch(file, offset, length):
    result = LIBC.fallocate(file.fileno(), KEEP_SIZE | PUNCH_HOLE, ctypes.c_int64(offset), ctypes.c_int64(length))
    assert result == 0, os.strerror(ctypes.get_errno())


def encrypt(node):
    node.s3().put_bucket_encryption(Bucket="box", ServerSideEncryptionConfiguration=ENCRYPTION)


def bucket(cluster, kind):
    node = export(cluster, 3 if kind == "erasure" else 1)
    if kind == "encrypted":
        encrypt(node)
    if kind == "erasure":
        node.run("bucket", "set", "box", "--erasure", "2+1")
    return node


def cid(node, key):
    return node.s3().head_object(Bucket="box", Key=key)["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]


def has_extents(node, key):
    return cid(node, key).startswith("bafyrei")


def disk(node):
    """The bytes of blocks and of the permanent log."""
    log = sum(path.stat().st_size for path in Path(node.data, "log", "main").iterdir())
    return node.status()["blocks"]["bytes"] + 64 * node.blocks() + log


def change(rng, path, model, steps):
    """Applies the same random changes to a file and to its model."""

    def offset():
        unit = rng.choice([1, 1, PAGE, PAGE, MIB])
        return rng.randrange(min(len(model), 4 * MIB) + 300_000) // unit * unit

    def length():
        return rng.choice([1, 100, PAGE, PAGE, 2 * PAGE, rng.randrange(1, 20_000), rng.randrange(1, 300_000)])

    with open(path, "r+b", buffering=0) as file:
        for step in range(steps):
            kind, at = rng.choices(["write", "append", "punch", "truncate", "read"], [12, 3, 4, 1, 3])[0], offset()
            size = length() if rng.random() < 0.95 else rng.choice([MIB, 2 * MIB + 5])
            if kind in ("write", "append"):
                at, data = len(model) if kind == "append" else at, rng.randbytes(size)
                assert os.pwrite(file.fileno(), data, at) == size
                model.extend(bytes(max(0, at - len(model))))
                model[at : at + size] = data
            elif kind == "punch":
                punch(file, at, size)
                model[at : at + size] = bytes(len(model[at : at + size]))
            elif kind == "truncate":
                file.truncate(at := max(at, offset()))
                model[:] = model[:at].ljust(at, b"\0")
            else:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                assert os.pread(file.fileno(), size, at) == model[at : at + size], step
            if rng.random() < 0.4:
                os.fsync(file.fileno())


def patch(node, key, content, offset=5000):
    """Changes three bytes through NFS, and returns the new content."""
    nfs = Nfs(node)
    nfs.write(nfs.lookup(nfs.mount(), key), offset, b"new", stable=2)
    assert has_extents(node, key)
    return content[:offset] + b"new" + content[offset + 3 :]


def check_s3(rng, node, key, content):
    s3, source = node.s3(), {"Bucket": "box", "Key": key}
    for _ in range(5):
        first, last = sorted(rng.randrange(len(content)) for _ in range(2))
        assert s3.get_object(**source, Range=f"bytes={first}-{last}")["Body"].read() == content[first : last + 1]
    s3.copy_object(Bucket="box", Key="copy", CopySource=source)
    s3.copy_object(Bucket="box", Key="sealed", CopySource=source, ServerSideEncryption="AES256")
    upload = {"Bucket": "box", "Key": "part"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=source, CopySourceRange=f"bytes={first}-{last}")
    parts = [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    verify(node, {key: content, "copy": content, "sealed": content, "part": content[first : last + 1]})


@pytest.mark.parametrize("kind", ["plain", "encrypted", "erasure"])
def test_random_changes_match_a_model(cluster, tmp_path, kind):
    node, rng = bucket(cluster, kind), random.Random(f"{kind}{os.environ.get('SEED', '')}")
    model = bytearray(rng.randbytes(4 * MIB + 77))
    put(node, {"f": bytes(model)})
    with mounted(node) as box:
        change(rng, box / "f", model, 150)
        node.run("snapshot", "create", "box", "half")
        half = bytes(model)
        change(rng, box / "f", model, 150)
    assert has_extents(node, "f")
    check_s3(rng, node, "f", bytes(model))

    node.kill()
    node.start()
    cluster.settle()
    node.run("gc", "--free-now")
    node.run("scrub")
    with mounted(cluster.nodes[-1]) as box:
        assert (box / ".snapshots/half/f").read_bytes() == half
        assert (box / "f").read_bytes() == model
        change(rng, box / "f", model, 50)
    node.run("backup", "create", tmp_path / "backup")
    if kind == "erasure":
        node.run("gc", "--free-now")
        node.wait_can_lose(1)
        node.kill()
        verify(cluster.leader(), {"f": model})

    # Another cluster has another key, so it encrypts the extents again.
    cluster.nodes.append(other := cluster.new().start())
    other.run("backup", "restore", tmp_path / "backup", "--only", "bucket/box")
    other.run("gc", "--free-now")
    verify(other, {"f": model})
    with mounted(other) as box:
        change(rng, box / "f", model, 20)
    verify(other, {"f": model})


@pytest.mark.parametrize("kind", ["plain", "encrypted"])
def test_small_writes_take_little_space(cluster, kind):
    node, rng = bucket(cluster, kind), random.Random(1)
    model = bytearray(rng.randbytes(2 * MIB))
    put(node, {"f": bytes(model)})
    nfs = Nfs(node)
    handle, before = nfs.lookup(nfs.mount(), "f"), disk(node)
    # Enough writes to rewrite both leaves.
    for _ in range(count := 900):
        at, data = rng.randrange(len(model) // PAGE) * PAGE, rng.randbytes(PAGE)
        nfs.write(handle, at, data, stable=2)
        model[at : at + PAGE] = data
    assert count * PAGE + 2 * MIB < disk(node) - before < count * 16 * 1024
    before = disk(node)
    for _ in range(count := 100):
        nfs.write(handle, len(model), data := rng.randbytes(100), stable=2)
        model += data
    assert disk(node) - before < count * 6 * 1024
    verify(node, {"f": model})


def test_sequential_and_whole_leaf_writes_give_the_cid_of_an_upload(cluster):
    node, rng = export(cluster), random.Random(2)
    content = put(node, {"upload": rng.randbytes(12 * MIB + 700_000)})["upload"]
    nfs = Nfs(node)

    def write(name, offsets, size, sync_every):
        handle = nfs.create(nfs.mount(), name)
        for count, at in enumerate(offsets, 1):
            nfs.write(handle, at, content[at : at + size], stable=2 * (count % sync_every == 0))
        nfs.commit(handle)
        assert cid(node, name) == cid(node, "upload"), name

    write("sequential", range(0, len(content), 100_000), 100_000, 29)
    write("leaves", rng.sample(range(0, len(content), MIB), 13), MIB, 1)
    # More leaves are in progress than the node keeps in memory.
    pieces = sorted(range(0, len(content), 1 << 16), key=lambda at: at % MIB)
    write("download", pieces, 1 << 16, len(pieces))
    patch(node, "leaves", content)
    nfs.write(nfs.lookup(nfs.mount(), "leaves"), 0, content[:MIB], stable=2)
    assert cid(node, "leaves") == cid(node, "upload")


@pytest.mark.parametrize("kind", ["plain", "encrypted"])
def test_holes_take_no_space_and_can_be_found(cluster, kind):
    node, size = bucket(cluster, kind), 1 << 40
    with mounted(node) as box, open(box / "f", "w+b", buffering=0) as file:
        fd = file.fileno()
        file.write(data := os.urandom(3 * MIB))
        file.truncate(size)
        os.pwrite(fd, b"end", size - 3)
        os.fsync(fd)
        assert disk(node) < 4 * MIB
        punch(file, PAGE - 1, PAGE + 2)
        punch(file, MIB - PAGE, 2 * MIB)
        edges = [0]
        for whence in [os.SEEK_HOLE, os.SEEK_DATA] * 3 + [os.SEEK_HOLE]:
            edges.append(os.lseek(fd, edges[-1], whence))
        assert edges == [0, PAGE, 2 * PAGE, MIB - PAGE, 3 * MIB - PAGE, 3 * MIB, size - PAGE, size]
        assert errno_of(os.lseek, fd, size, os.SEEK_DATA) == errno.ENXIO
        assert os.pread(fd, 3 * PAGE, 0) == data[: PAGE - 1] + bytes(PAGE + 2) + data[2 * PAGE + 1 : 3 * PAGE]
    node.run("gc", "--free-now")
    assert node.status()["blocks"]["bytes"] < 1.2 * MIB


@pytest.mark.essential
def test_a_multipart_upload_with_odd_parts_can_be_patched(cluster):
    node, rng = bucket(cluster, "encrypted"), random.Random(3)
    s3, upload, bodies = node.s3(), {"Bucket": "box", "Key": "f"}, [rng.randbytes(5 * MIB + 13), rng.randbytes(2 * MIB)]
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=body)["ETag"]}
        for number, body in enumerate(bodies, 1)
    ]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    content = patch(node, "f", patch(node, "f", b"".join(bodies), 5 * MIB + 12), 6 * MIB - 1)
    assert Dav(node)("PUT", "/box/f", b"dav", Content_Range="bytes 7-9/*").status == 204
    verify(node, {"f": content[:7] + b"dav" + content[10:]})


def test_encryption_covers_old_extents_and_never_repeats_a_key_stream(cluster):
    node, marker = export(cluster), b"recognizable 16b"
    content = patch(node, "f", put(node, {"f": marker * (MIB // 8)})["f"])
    encrypt(node)
    content = patch(node, "f", content, MIB)
    roots = {cid(node, "f")}
    for _ in range(3):
        patch(node, "f", content, MIB)
        roots.add(cid(node, "f"))
    assert len(roots) == 4
    verify(node, {"f": content})
    node.run("ipfs", "export", "box/f", car := Path(node.data).parent / "f.car")
    assert marker not in car.read_bytes()


def test_a_file_with_extents_is_erasure_coded_later(cluster):
    cluster.settings = QUICK
    node = export(cluster, 3)
    content = patch(node, "f", put(node, {"f": os.urandom(8 * MIB)})["f"])
    node.run("gc", "--free-now")
    node.run("bucket", "set", "box", "--erasure", "2+1")
    wait_for(lambda: '"object.striped"' in node.run("log", "--json").stdout)
    wait_for(lambda: sum(member.status()["blocks"]["bytes"] for member in cluster.nodes) < 13 * MIB)
    content = patch(node, "f", content, 3 * MIB)
    node.wait_can_lose(1)
    node.kill()
    verify(cluster.leader(), {"f": content})


def test_extents_move_to_an_external_store(cluster, tmp_path):
    node = export(cluster)
    (tmp_path / "nas").mkdir()
    node.run("store", "add", "nas", "dir", "--path", tmp_path / "nas")
    node.run("bucket", "set", "box", "--store", "nas")
    content = put(node, {"f": os.urandom(3 * MIB)})["f"]
    for offset in range(0, 3 * MIB, 100_000):
        content = patch(node, "f", content, offset)
    node.run("store", "wait")
    node.run("gc", "--free-now")
    verify(node, {"f": patch(node, "f", content)})


def gateway(node, path):
    return fetch(f"{node.ready['endpoints']['ipfs']}/{path}")


@pytest.mark.essential
def test_ipfs_gets_unixfs_instead_of_extents(cluster, tmp_path):
    node = export(cluster)
    content = patch(node, "public/f", put(node, {"public/f": os.urandom(2 * MIB + 9)})["public/f"])
    put(node, {"upload": content})
    for number, source in enumerate(["box/public/f", cid(node, "public/f")]):
        node.run("ipfs", "export", source, car := tmp_path / f"{number}.car")
        assert node.json("ipfs", "import", car, f"box/imported{number}")["roots"] == [cid(node, "upload")]
    refused = node.run("ipfs", "pin", cid(node, "public/f"), "box/pin", "--from", node.ready["endpoints"]["ipfs"], check=False)
    assert refused.returncode == 1 and "extents" in refused.stderr

    name = node.json("ipfs", "publish", "box/public/")["ipns"]
    assert gateway(node, f"ipns/{name}/f").read() == content
    assert gateway(node, f"ipfs/{cid(node, 'upload')}").read() == content
    assert gateway(node, f"ipfs/{cid(node, 'public/f')}?format=raw").status == 404
    content = patch(node, "public/f", content, MIB)

    def serves_new_content():
        try:
            return gateway(node, f"ipns/{name}/f").read() == content
        except IncompleteRead:
            # A download of the old version ends when its replaced block stops being public.
            return False

    wait_for(serves_new_content)
    node.run("gc", "--free-now")
    assert gateway(node, f"ipns/{name}/f").read() == content


def test_a_publication_retries_a_file_whose_blocks_were_unavailable(cluster, tmp_path):
    node, store = export(cluster), tmp_path / "nas"
    store.mkdir()
    node.run("store", "add", "nas", "dir", "--path", store)
    node.run("bucket", "set", "box", "--store", "nas")
    content = patch(node, "folder/f", put(node, {"folder/f": os.urandom(2 * MIB)})["folder/f"])
    node.run("store", "wait")
    store.rename(tmp_path / "unmounted")
    name = node.json("ipfs", "publish", "box")["ipns"]
    wait_for(lambda: gateway(node, f"ipns/{name}/").status == 200, 120)
    assert gateway(node, f"ipns/{name}/folder/f").status == 404
    (tmp_path / "unmounted").rename(store)
    wait_for(lambda: gateway(node, f"ipns/{name}/folder/f").read() == content, 120)


def test_a_publication_follows_a_renamed_folder(cluster):
    node = export(cluster)
    put(node, {f"old/{number % 3}/{number}": b"%d" % number for number in range(300)})
    dav, publication = Dav(node), node.json("ipfs", "publish", "box")
    name, inner = f"ipns/{publication['ipns']}", f"ipns/{node.json('ipfs', 'publish', 'box/new/1/')['ipns']}"
    assert dav.move("/box/old/", "/box/between/") == dav.move("/box/between/", "/box/new/") == 201
    wait_for(lambda: gateway(node, f"{name}/new/2/299").read() == b"299" and gateway(node, f"{inner}/4").read() == b"4")
    assert [gateway(node, f"{name}/{folder}/").status for folder in ("old", "between")] == [404, 404]
    assert dav.move("/box/new/", "/box/old/") == 201
    wait_for(lambda: publication["cid"] in [row.get("cid") for row in node.json("ipfs", "ls")["published"]])

    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/secret/*"}
    node.s3().put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    assert gateway(node, f"{name}/old/2/299").read() == b"299"
    assert dav.move("/box/old/", "/box/secret/") == 201
    assert [gateway(node, f"{name}/{folder}/2/299").status for folder in ("old", "secret")] == [404, 404]
