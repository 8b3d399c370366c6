"""Locks, leases and change notifications between SMB and other protocols."""

import errno
import fcntl
import struct
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest
import smb2
from access import User, sign_in
from accounts import ok, s3_code
from nodes import wait_for
from prerequisites import require_fuse
from shares import errno_of, mounted
from smb import SETTINGS, user

CHANGE_NOTIFY, OPLOCK_BREAK = 15, 18
ADDED, REMOVED, MODIFIED = 1, 2, 3
NAMES_AND_SIZES = 0xB
LOCK_NOT_GRANTED = "0xc0000055"


class Client(smb2.Connection):
    def __init__(self, node, name, role="writer", share="box"):
        login = user(node, name, role)
        node.run("smb", "add", share)
        super().__init__(urlsplit(node.ready["endpoints"]["smb"]).port, login, share)

    def create(self, path):
        self.close(self.open(path, smb2.MAY_WRITE, smb2.CREATE_NEW))

    def next_message(self):
        (size,) = struct.unpack(">I", self.stream.read(4))
        message = self.stream.read(size)
        return *struct.unpack_from("<IH", message, 8), message[smb2.HEADER_BYTES :]

    def watch(self):
        """Watches the whole share, and returns an iterator of actions and names."""
        body = struct.pack("<HHI16sI4x", 32, 1, smb2.MAX_BYTES, self.open("", options=smb2.DIRECTORY), NAMES_AND_SIZES)
        header = struct.pack("<4sHH4xHH8xQ4xIQ16x", b"\xfeSMB", 64, 1, CHANGE_NOTIFY, 1, self.message, self.tree, self.session)
        self.message += 1
        self.stream.write(struct.pack(">I", len(header + body)) + header + body)
        self.stream.flush()
        assert self.next_message()[0] == smb2.PENDING

        def changes():
            entries = self.next_message()[2][8:]
            while True:
                following, action, size = struct.unpack_from("<III", entries)
                yield action, entries[12 : 12 + size].decode("utf-16le").replace("\\", "/")
                entries = entries[following:] if following else self.request(CHANGE_NOTIFY, body)[8:]

        return changes()

    def lease(self, path, access=smb2.MAY_READ):
        """Opens a file with a read, write and handle lease."""
        name = smb2.wide_path(path)
        context = struct.pack("<4xHH2xHI4s4x16sI12x", 16, 4, 24, 32, b"RqLs", b"key", 7)
        fields = struct.pack("<HxBI16xI4xII4xHHII", 57, 0xFF, 2, access, 7, smb2.OPEN, 120, len(name), 184, len(context))
        response = self.request(smb2.CREATE, fields + name.ljust(64, b"\0") + context)
        assert response[2] == 0xFF
        return response[64:80]

    def expect_break(self):
        _, command, body = self.next_message()
        assert (command, *struct.unpack_from("<II", body, 24)) == (OPLOCK_BREAK, 7, 0)
        self.request(OPLOCK_BREAK, struct.pack("<H6x16s12x", 36, b"key"))


@pytest.fixture
def node(cluster):
    require_fuse()
    cluster.settings += SETTINGS
    first = cluster.found()
    first.s3().create_bucket(Bucket="box")
    upload(first, "folder/file")
    return first


def upload(node, key, bucket="box"):
    node.s3().put_object(Bucket=bucket, Key=key, Body=b"uploaded")


def can_lock(file, offset):
    try:
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, offset)
    except BlockingIOError:
        return False
    return True


def test_locks_of_several_smb_users_conflict_with_a_mount(node):
    ana = Client(node, "ana")
    ben = Client(node, "ben", "reader")
    hers = ana.open("folder/file", smb2.MAY_WRITE)
    his = ben.open("folder/file")
    ana.lock(hers, 0, 1, smb2.EXCLUSIVE)
    ben.lock(his, 1, 1, smb2.SHARED)
    with mounted(node) as root, (root / "folder/file").open("r+b", buffering=0) as file:
        assert [can_lock(file, offset) for offset in range(3)] == [False, False, True]
        with pytest.raises(smb2.SmbError, match=LOCK_NOT_GRANTED):
            ana.lock(hers, 2, 1, smb2.EXCLUSIVE)
        ana.write(hers, 0, b"U")
        ana.lock(hers, 0, 1, smb2.UNLOCK)
        assert can_lock(file, 0) and file.read() == b"Uploaded"
        ben.close(his)
        assert can_lock(file, 1)


def test_closing_a_file_releases_its_open_file_description_locks(node):
    with mounted(node) as root, (root / "folder/file").open("r+b") as file:
        with (root / "folder/file").open("r+b") as holder:
            fcntl.fcntl(holder, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 1, 0))
            assert not can_lock(file, 0)
        wait_for(lambda: can_lock(file, 0))


def test_uploads_and_renames_break_leases(node):
    # The earlier clients keep the replaced files open.
    *earlier, last = (Client(node, name) for name in ("ana", "ben", "cleo", "dan"))
    for client in earlier:
        client.lease("folder/file")
        upload(node, "folder/file")
        client.expect_break()
    last.lease("folder/file")
    with mounted(node) as root:
        (root / "folder").rename(root / "renamed")
    last.expect_break()


def refusal(node, key="folder/file"):
    return s3_code(node.s3().put_object, Bucket="box", Key=key, Body=b"refused")


def test_a_file_that_is_open_for_writing_is_not_replaced(node):
    upload(node, "folder/other")
    ana = Client(node, "ana")
    with ana.opened("folder/file", smb2.MAY_WRITE) as handle:
        ana.write(handle, 0, b"kept")
        assert refusal(node) == "OperationAborted"
        for question in ("s3:PutObject", "s3:DeleteObject"):
            answer = node.run("access", "check", "ana", question, "box/folder/file", check=False)
            assert "ana has it open over SMB" in answer.stdout

        objects = [{"Key": "folder/file"}, {"Key": "folder/other"}]
        result = node.s3().delete_objects(Bucket="box", Delete={"Objects": objects})
        assert [item["Key"] for item in result["Errors"] + result["Deleted"]] == ["folder/file", "folder/other"]
    assert node.s3().get_object(Bucket="box", Key="folder/file")["Body"].read() == b"keptaded"
    upload(node, "folder/file")


def test_a_mount_writes_only_to_a_file_that_is_shared_for_writing(node):
    def write(path):
        with path.open("r+b", buffering=0) as file:
            file.write(b"U")

    ana = Client(node, "ana")
    with mounted(node) as root:
        file = root / "folder/file"
        with ana.opened("folder/file", smb2.MAY_WRITE):
            write(file)
            with ana.opened("folder/file", sharing=smb2.SHARE_READ_WRITE):
                assert errno_of(file.unlink) == errno_of((root / "folder").rename, root / "moved") == errno.EBUSY
        with ana.opened("folder/file", sharing=smb2.SHARE_READ) as handle:
            assert errno_of(file.write_bytes, b"refused") == errno_of(write, file) == errno.EBUSY
            file.chmod(0o666)
            assert ana.read(handle) == b"Uploaded"
        file.unlink()


def test_an_upload_waits_for_a_client_to_close_a_cached_handle(node):
    ana = Client(node, "ana")
    handle = ana.lease("folder/file", smb2.MAY_WRITE)
    with ThreadPoolExecutor() as pool:
        uploading = pool.submit(upload, node, "folder/file")
        ana.expect_break()
        ana.close(handle)
        uploading.result()


@pytest.mark.parametrize("has_share", [True, False])
def test_an_exclusive_lock_of_a_mount_refuses_uploads(node, has_share):
    if has_share:
        node.run("smb", "add", "box")
    with mounted(node) as root, (root / "folder/file").open("r+b") as file:
        assert can_lock(file, 0)
        assert refusal(node) == "OperationAborted"
        fcntl.lockf(file, fcntl.LOCK_UN)
        upload(node, "folder/file")


def test_a_share_keeps_the_names_of_files_and_folders_apart(node):
    upload(node, "pair")
    upload(node, "pair/file")
    node.run("snapshot", "create", "box", "before")
    node.run("smb", "add", "box")

    assert refusal(node, "folder") == refusal(node, "folder/file/below") == "FileFolderConflict"
    answer = node.run("access", "check", node.ready["access_key"], "s3:PutObject", "box/folder", check=False)
    assert "box/folder cannot be both a file and a folder" in answer.stdout

    upload(node, "pair")
    node.s3().delete_object(Bucket="box", Key="pair")
    assert refusal(node, "pair") == "FileFolderConflict"
    node.run("snapshot", "restore", "box", "before")
    assert node.s3().head_object(Bucket="box", Key="pair")["ContentLength"] == len(b"uploaded")


def test_the_console_keeps_names_apart_in_any_bucket_and_names_the_holder(node):
    console = sign_in(User(node).json("console/link", {})["url"])
    assert console("/api/v1/objects/box/folder", "PUT").status == 409

    with Client(node, "ana").opened("folder/file", smb2.MAY_WRITE):
        response = console("/api/v1/objects/box/folder/file", "PUT")
        assert response.status == 423 and b"ana has it open over SMB" in response.read()


def test_changes_of_all_protocols_are_reported(node):
    changes = Client(node, "ana").watch()
    upload(node, "new/12:30")
    assert [next(changes), next(changes)] == [(ADDED, "new"), (ADDED, "new/12\uf02230")]
    upload(node, "folder/file")
    assert next(changes) == (MODIFIED, "folder/file")
    node.s3().delete_object(Bucket="box", Key="folder/file")
    assert [next(changes), next(changes)] == [(REMOVED, "folder"), (REMOVED, "folder/file")]
    # Samba splits the messages for such a long path.
    deep = "/".join(["d" * 250] * 4)
    upload(node, f"{deep}/s3")
    assert (ADDED, f"{deep}/s3") in changes
    Client(node, "ben").create(f"{deep}/smb")
    assert next(changes) == (ADDED, f"{deep}/smb")


def test_a_member_is_notified_only_of_visible_names(node):
    ana = Client(node, "ana", "member", "home")
    ana.close(ana.open("ana/shared", disposition=smb2.CREATE_NEW, options=smb2.DIRECTORY))
    ben = Client(node, "ben", "member", "home")
    node.run("share", "add", "home/ana/shared", "--user", "ben")
    changes = (change for change in ben.watch() if change[1] != "ben")
    for key in ("ana/private", "ana/private folder/file", "another/file", "ben/own"):
        upload(node, key, "home")
    assert next(changes) == (ADDED, "ben/own")
    ana.create("ana/secret")
    ana.create("ana/shared/photo")
    assert next(changes) == (ADDED, "ana/shared/photo")


def test_notifications_and_lease_breaks_use_the_short_path(node):
    ana = Client(node, "ana", "member", "home")
    upload(node, "ana/private/shared/file", "home")
    ben = Client(node, "ben", "member", "home")
    share = node.json("share", "add", "home/ana/private/shared", "--user", "ben", "--write")
    short = f"ana/shared-{share['id'][:6]}"

    ben.lease(f"{short}/file")
    upload(node, "ana/private/shared/file", "home")
    ben.expect_break()

    changes = (change for change in ben.watch() if change[0] == ADDED and change[1] != "ben")
    ana.create("ana/private/secret")
    ana.create("ana/private/shared/photo")
    assert next(changes) == (ADDED, f"{short}/photo")


def test_a_file_deleted_while_open_returns_under_its_own_name(node):
    def keys():
        return [item["Key"] for item in node.s3().list_objects_v2(Bucket="box")["Contents"]]

    upload(node, "folder/other")
    ana = Client(node, "ana")
    with ana.opened("folder/file", smb2.MAY_WRITE | smb2.MAY_DELETE) as handle:
        ana.delete(handle)
    wait_for(lambda: keys() == ["folder/other"])
    node.run("undelete", "box/folder/")
    assert keys() == ["folder/file", "folder/other"]

    with ana.opened("folder/file", smb2.MAY_WRITE | smb2.MAY_DELETE) as handle:
        ana.delete(handle)
    wait_for(lambda: keys() == ["folder/other"])
    assert ok(node, node.ready, "POST", "erase", {"bucket": "box", "keys": ["folder/file"]})["objects"] == 1
    assert ok(node, node.ready, "GET", "deleted/box")["items"] == []
