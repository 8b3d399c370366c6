"""Sync tools and scanners can detect every change, from checksums and directory times."""

import base64
import hashlib
import os

from shares import export, mounted
from storage import MIB, put


def as_rclone(request, **_):
    request.headers["User-Agent"] = "rclone/v1.60.1"


def test_an_edited_file_has_an_md5_and_a_stable_etag(cluster):
    node = export(cluster)
    contents = {"small": os.urandom(MIB // 2), "large": bytes(65 * MIB)}
    put(node, contents)
    with mounted(node) as box:
        for name in contents:
            with open(box / name, "r+b") as file:
                file.write(b"edit")
    s3 = node.s3()
    etags = {entry["Key"]: entry["ETag"] for entry in s3.list_objects_v2(Bucket="box")["Contents"]}
    assert "md5chksum" not in s3.head_object(Bucket="box", Key="large")["Metadata"]
    assert "md5chksum" in s3.head_object(Bucket="box", Key="small")["Metadata"]
    s3.meta.events.register("before-send.s3.HeadObject", as_rclone)
    s3.head_object(Bucket="box", Key="large")
    node.kill()
    node.start()
    for name, content in contents.items():
        response = node.s3().get_object(Bucket="box", Key=name, IfMatch=etags[name])
        response["Body"].close()
        assert base64.b64decode(response["Metadata"]["md5chksum"]) == hashlib.md5(b"edit" + content[4:]).digest()


def test_directory_times_survive_later_events_and_a_restart(cluster):
    node = export(cluster)
    changed = ["added", "emptied", "from", "to"]
    put(node, {f"{name}/file": b"old" for name in [*changed, "edited"]})

    def times():
        with mounted(node) as box:
            return {name: (box / name).stat().st_mtime_ns for name in [*changed, "edited"]}

    before = times()
    put(node, {"added/sub/file": b""})
    with mounted(node, "--write-back") as box:
        (box / "emptied/file").unlink()
        (box / "from/file").rename(box / "to/file")
        (box / "edited/file").write_bytes(b"new")
        for number in range(4200):
            (box / str(number)).touch()
    after = times()
    assert [name for name in after if after[name] != before[name]] == changed
    node.kill()
    node.start()
    assert times() == after
