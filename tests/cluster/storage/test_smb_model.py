"""Two SMB users and an S3 client run seeded operations. Each result must equal that of Samba on a local directory.

On the local directory, direct file access stands in for S3. S3 has no handles, so it uses only files that no SMB user has open.
"""

import contextlib
import os
import random

import pytest
import smb2
from nodes import wait_for
from prerequisites import require_fuse
from smb import SETTINGS, plain_samba, port_of, user
from smb2 import MAY_DELETE, MAY_READ, MAY_WRITE, Connection, SmbError

SEEDS = os.environ.get("STEAD_SMB_SEEDS", "1 2 3").split()
ROUNDS = 6
STEPS = 40
FOLDERS = ["one", "two"]
FILES = ["a", "b", "one/a", "two/a"]
# Database programs lock a byte far beyond the end of the file.
APPEND_LOCK = 1 << 40


class User:
    """The operations of one SMB user. A slot names an open handle on both servers."""

    def __init__(self, port, login, source):
        self.smb = Connection(port, login, source=source)
        self.handles = {}

    def open(self, slot, *arguments):
        self.handles[slot] = self.smb.open(*arguments)

    def close(self, slot):
        self.smb.close(self.handles.pop(slot))

    def use(self, slot, operation, *arguments):
        return getattr(self.smb, operation)(self.handles[slot], *arguments)

    def append(self, slot, data):
        self.use(slot, "lock", APPEND_LOCK, 1, smb2.EXCLUSIVE)
        try:
            size = self.use(slot, "size")
            self.use(slot, "write", size, data)
            self.use(slot, "flush")
            return size
        finally:
            self.use(slot, "lock", APPEND_LOCK, 1, smb2.UNLOCK)

    def get(self, path):
        with self.smb.opened(path) as handle:
            return self.smb.read(handle)

    def put(self, path, data):
        with self.smb.opened(path, MAY_WRITE, smb2.OVERWRITE_OR_CREATE) as handle:
            self.smb.write(handle, 0, data)

    def delete(self, path):
        with self.smb.opened(path, MAY_DELETE) as handle:
            self.smb.delete(handle)

    def rename(self, old, new, replace):
        with self.smb.opened(old, MAY_DELETE) as handle:
            self.smb.rename(handle, new, replace)

    def safe_save(self, path, data):
        self.put(f"{path}.new", data)
        self.rename(path, f"{path}.old", True)
        self.rename(f"{path}.new", path, False)
        self.delete(f"{path}.old")

    def mkdir(self, path):
        self.smb.close(self.smb.open(path, MAY_READ, smb2.CREATE_NEW, options=smb2.DIRECTORY))

    def list(self, path):
        return self.smb.list(path)


class Bucket:
    def __init__(self, s3):
        self.s3 = s3

    def put(self, key, data):
        self.s3.put_object(Bucket="box", Key=key, Body=data)

    def get(self, key):
        with contextlib.suppress(self.s3.exceptions.NoSuchKey):
            return self.s3.get_object(Bucket="box", Key=key)["Body"].read()

    def delete(self, key):
        self.s3.delete_object(Bucket="box", Key=key)

    def paths(self):
        return sorted(item["Key"].rstrip("/") for item in self.s3.list_objects_v2(Bucket="box").get("Contents", []))

    def list(self):
        # A file that was deleted or replaced while it was open keeps a temporary name until just after its last close.
        wait_for(lambda: not any(".fuse_hidden" in path for path in self.paths()), 10)
        return self.paths()


class Directory:
    """The operations of `Bucket` on local files."""

    def __init__(self, root):
        self.root = root

    def put(self, key, data):
        self.delete(key)
        (self.root / key).write_bytes(data)
        (self.root / key).chmod(0o666)

    def get(self, key):
        with contextlib.suppress(FileNotFoundError):
            return (self.root / key).read_bytes()

    def delete(self, key):
        (self.root / key).unlink(missing_ok=True)

    def list(self):
        return sorted(str(path.relative_to(self.root)) for path in self.root.rglob("*"))


def clients(port, logins, s3):
    return {"ana": User(port, logins[0], "127.0.0.1"), "ben": User(port, logins[1], "127.0.0.2"), "s3": s3}


def outcome(client, operation, arguments):
    try:
        return getattr(client, operation)(*arguments)
    except SmbError as error:
        return str(error)


class Model:
    def __init__(self, seed, reference, subject):
        self.random = random.Random(seed)
        self.reference = reference
        self.subject = subject
        self.root = reference["s3"].root
        # The local inode behind each open slot. It identifies the file across renames.
        self.inodes = {}

    def compare(self, name, operation, *arguments):
        expected = outcome(self.reference[name], operation, arguments)
        print(name, operation, *arguments, "->", f"{expected!r:.60}")
        actual = outcome(self.subject[name], operation, arguments)
        assert actual == expected, actual

    def data(self):
        return self.random.randbytes(self.random.randint(1, 12)).hex().encode()

    def open(self, name, slot):
        choose = self.random.choice
        path = choose(["a", "a", *FILES])
        access = choose([MAY_READ, MAY_WRITE, MAY_WRITE | MAY_DELETE, MAY_WRITE | MAY_DELETE])
        disposition = choose([smb2.OPEN, smb2.CREATE_NEW, smb2.OVERWRITE_OR_CREATE, *[smb2.OPEN_OR_CREATE] * 5])
        sharing = choose([smb2.SHARE_NONE, smb2.SHARE_READ, smb2.SHARE_READ_WRITE, *[smb2.SHARE_ALL] * 12])
        self.compare(name, "open", slot, path, access, disposition, sharing)
        if slot in self.reference[name].handles:
            self.inodes[name, slot] = (self.root / path).stat().st_ino

    def close(self, name, slot):
        self.compare(name, "close", slot)
        del self.inodes[name, slot]

    def handle_step(self, name):
        choose = self.random.choice
        slot = choose([0, 1])
        offset = choose([0, 8, 4090])
        if (name, slot) not in self.inodes:
            self.open(name, slot)
        elif self.random.random() < 0.1:
            self.close(name, slot)
        elif self.random.random() < 0.2:
            self.compare(name, "append", slot, self.data())
        else:
            frequent = [
                ("read",),
                ("size",),
                ("write", offset, self.data()),
                ("lock", choose([0, 8]), 10, choose([smb2.SHARED, smb2.EXCLUSIVE, smb2.UNLOCK])),
            ]
            rare = [("flush",), ("truncate", offset), ("delete",), ("rename", choose(FILES), True)]
            self.compare(name, "use", slot, *choose(frequent * 2 + rare))

    def path_step(self, name):
        choose = self.random.choice
        path, other = self.random.sample(FILES, 2)
        folder, other_folder = self.random.sample(FOLDERS, 2)
        operations = [
            ("get", path),
            ("put", path, self.data()),
            ("safe_save", path, self.data()),
            ("delete", choose([path, folder])),
            ("rename", path, other, choose([False, True])),
            ("rename", folder, other_folder, False),
            ("mkdir", folder),
            ("list", choose(["", folder])),
        ]
        self.compare(name, *choose(operations))

    def s3_step(self, name):
        key = self.random.choice(FILES)
        path = self.root / key
        is_open = path.exists() and path.stat().st_ino in self.inodes.values()
        if path.parent.exists() and not is_open:
            self.compare("s3", *self.random.choice([("get", key), ("put", key, self.data()), ("delete", key)]))
            self.compare(name, "get", key)

    def run(self):
        self.compare("ana", "mkdir", "one")
        for number in range(ROUNDS):
            for step in self.random.choices([self.handle_step, self.path_step, self.s3_step], [6, 3, 1], k=STEPS):
                step(self.random.choice(["ana", "ben"]))
            for name, slot in list(self.inodes):
                self.close(name, slot)
            self.compare("s3", "list")
            for key in FILES:
                self.compare("s3", "get", key)
            # This frees a name, so that the next round can rename or recreate a folder.
            self.compare("ben", "rename", "two", f"archive{number}", False)


@pytest.mark.parametrize("seed", SEEDS)
def test_two_users_and_s3_agree_with_samba_on_a_local_disk(cluster, seed):
    require_fuse()
    cluster.settings = SETTINGS
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    node.run("smb", "add", "box")
    subject = clients(port_of(node), [user(node, "ana"), user(node, "ben")], Bucket(node.s3()))
    with plain_samba() as (port, logins, root):
        Model(seed, clients(port, logins, Directory(root)), subject).run()
