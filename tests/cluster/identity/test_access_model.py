"""Changes permissions, shares, names and history at random, and checks two rules after every step.

1. Every protocol, and `stead access check`, gives each user the same answer.
2. No operation but a grant adds a reader.

Each file has unique content, which identifies it across renames, deletions and restores. STEAD_MODEL_SEEDS selects
other seeds, such as 5,6,7.
"""

import contextlib
import os
import random
import time

import office
import pytest
from accounts import call
from office import (
    ALLOW,
    DENY,
    EVERYONE,
    FULL_CONTROL,
    READ_AND_EXECUTE,
    agreed,
    posix_acl,
)
from prerequisites import require_fuse
from shares import keys, mounted
from smb2 import SmbError

SEEDS = [int(seed) for seed in os.environ.get("STEAD_MODEL_SEEDS", "1,2").split(",")]
STEPS = 40
ROOTS = ["office/", "home/ana/"]
UNKNOWN_OWNER = 1026
MAX_FILES = 6
# Samba's mount lets the kernel keep attributes for 10 ms.
CACHE_SECONDS = 0.05


class Model:
    def __init__(self, seed, node, users, mounts):
        self.random = random.Random(seed)
        self.node = node
        self.users = users
        self.ana = users[0]
        self.mounts = mounts
        self.serial = 0
        self.log = []
        self.deleted = []
        self.snapshots = []
        self.shares = []
        # The users who could read each content when it last existed.
        self.readers = {}
        self.reader_counts = set()
        self.contents = {}
        self.folders = []

    def new_name(self, kind):
        self.serial += 1
        return f"{kind}{self.serial}"

    def local(self, path):
        bucket, key = path.split("/", 1)
        return self.mounts[bucket] / key

    def any_file(self):
        return self.random.choice(sorted(self.contents))

    def any_entry(self):
        return self.random.choice(sorted(self.contents) + self.folders)

    def as_administrator(self, method, path, body=None):
        reply = call(self.node, self.node.ready, method, path, body)
        assert reply.status < 500, (reply, self.log)
        return reply

    # Grants. Each returns a description.

    def create_folder(self):
        parents = [folder for folder in ROOTS + self.folders if folder.count("/") < 4]
        path = self.random.choice(parents) + self.new_name("d")
        self.local(path).mkdir(0o755)
        return path

    def create_file(self):
        if len(self.contents) >= MAX_FILES:
            return None
        name = self.new_name("f")
        path = self.random.choice(self.folders) + name
        self.local(path).write_bytes(name.encode())
        return path

    def change_mode(self):
        path = self.any_entry()
        modes = [0o700, 0o755, 0o777, 0o711, 0o770] if path.endswith("/") else [0o600, 0o644, 0o666, 0o640]
        mode = self.random.choice(modes)
        self.local(path).chmod(mode)
        return path, oct(mode)

    def change_owner(self):
        path = self.any_entry()
        ids = [user.uid for user in self.users] + [UNKNOWN_OWNER]
        owners = self.random.choice(ids), self.random.choice(ids)
        os.chown(self.local(path), *owners)
        return path, owners

    def set_posix_acl(self):
        path = self.any_entry()
        choices = [0, 5, 7] if path.endswith("/") else [0, 4, 6]
        named = {self.random.choice(self.users).uid: self.random.choice(choices)}
        other = self.random.choice(choices)
        os.setxattr(self.local(path), "system.posix_acl_access", posix_acl(choices[-1], named, other, other))
        return path, named, other

    def set_windows_acl(self):
        path = self.any_entry()
        other = self.random.choice(self.users[1:])
        entries = self.random.choice(
            [[], [(ALLOW, other.sid, READ_AND_EXECUTE)], [(DENY, other.sid, FULL_CONTROL), (ALLOW, EVERYONE, FULL_CONTROL)]]
        )
        os.chown(self.local(path), self.ana.uid, self.ana.uid)
        time.sleep(CACHE_SECONDS)
        # A folder above may be closed to ana.
        with contextlib.suppress(SmbError):
            self.ana.set_windows_acl(path, (ALLOW, self.ana.sid, FULL_CONTROL), *entries)
        return path, other.name, len(entries)

    def share(self):
        tops = [folder for folder in self.folders if folder.startswith("home/") and folder.count("/") == 3]
        if not tops:
            return None
        body = {"path": self.random.choice(tops), "user": self.random.choice(self.users[1:]).name, "writable": self.random.random() < 0.7}
        reply = call(self.node, self.ana.session, "POST", "shares", body)
        assert reply.status < 300, (reply, self.log)
        self.shares.append(reply.json["id"])
        return body

    def move_elsewhere(self):
        path = self.any_file()
        bucket, key = path.split("/", 1)
        folders = [folder for folder in self.folders if folder.startswith(f"{bucket}/")]
        target = self.random.choice(folders or [path.rpartition("/")[0] + "/"]).split("/", 1)[1] + self.new_name("f")
        self.as_administrator("POST", "move", {"bucket": bucket, "from": key, "to": target})
        self.deleted.append(path)
        return path, target

    # Other operations.

    def rename(self):
        path = self.any_entry()
        user = self.random.choice(self.users)
        bucket, key = path.split("/", 1)
        folder, slash, _ = key.rstrip("/").rpartition("/")
        target = folder + slash + self.new_name("r") + "/" * key.endswith("/")
        return user.name, path, target, user.api("POST", "move", {"bucket": bucket, "from": key, "to": target}) is not None

    def overwrite(self):
        path = self.any_file()
        user = self.random.choice(self.users)
        is_allowed = user.is_allowed("s3:PutObject", path)
        assert agreed(user.writes(path, self.contents[path]), user.name, path, self.log) == is_allowed, (user.name, path, self.log)
        return user.name, path, is_allowed

    def delete(self):
        path = self.any_file()
        user = self.random.choice(self.users)
        is_allowed = user.is_allowed("s3:DeleteObject", path)
        protocol = self.random.choice([name for name in office.PROTOCOLS if name != "nfs" or path.startswith("office/")])
        user.delete(path, protocol)
        self.scan()
        assert (path not in self.contents) == is_allowed, (user.name, path, protocol, self.log)
        self.deleted.append(path)
        return user.name, path, is_allowed

    def delete_folder(self):
        if len(self.folders) < 3:
            return None
        path = self.random.choice(self.folders)
        self.deleted += [file for file in self.contents if file.startswith(path)] + [path]
        self.node.run("rm", "-r", path, "--yes")
        return path

    def undelete(self):
        if not self.deleted:
            return None
        path = self.random.choice(self.deleted)
        user = self.random.choice([None, *self.users])
        bucket, key = path.split("/", 1)
        if user and not path.endswith("/"):
            return user.name, path, user.api("POST", "undelete", {"bucket": bucket, "key": key}) is not None
        return path, self.node.run("undelete", path, check=False).returncode

    def restore_version(self):
        path = self.any_file()
        bucket, key = path.split("/", 1)
        oldest = self.as_administrator("GET", f"file-versions/{path}").json["items"][-1]
        if not oldest["size"]:
            return None
        body = {"bucket": bucket, "key": key, "source_bucket": bucket, "source_key": oldest["key"], "source_at": oldest["position"]}
        return path, self.as_administrator("POST", "copy", body).status

    def take_snapshot(self):
        self.snapshots.append((self.random.choice(list(self.mounts)), self.new_name("s")))
        self.node.run("snapshot", "create", *self.snapshots[-1])
        return self.snapshots[-1]

    def restore_snapshot(self):
        if not self.snapshots:
            return None
        snapshot = self.random.choice(self.snapshots)
        self.node.run("snapshot", "restore", *snapshot)
        return snapshot

    def end_share(self):
        if not self.shares:
            return None
        share = self.shares.pop(self.random.randrange(len(self.shares)))
        return share, self.as_administrator("DELETE", f"shares/{share}").status

    # Checks.

    def scan(self):
        paths = [f"{bucket}/{key}" for bucket in self.mounts for key in keys(self.node, bucket)]
        paths = [path for path in paths if path.startswith(tuple(ROOTS)) and path not in ROOTS]
        prefixes = {path[: index + 1] for path in paths for index, letter in enumerate(path) if letter == "/"}
        self.folders = sorted(prefixes - {"home/", *ROOTS})
        objects = {path: dict(zip(["Bucket", "Key"], path.split("/", 1), strict=True)) for path in paths if not path.endswith("/")}
        self.contents = {path: self.node.s3().get_object(**name)["Body"].read() for path, name in objects.items()}

    def check(self, is_grant):
        time.sleep(CACHE_SECONDS)
        self.scan()
        readers = {content: set() for content in self.contents.values()}
        for path, content in self.contents.items():
            for user in self.users:
                answer = agreed(user.reads(path), user.name, path, self.log)
                assert answer in (None, content), (user.name, path, self.log)
                assert user.is_allowed("s3:GetObject", path) == (answer is not None), (user.name, path, self.log)
                readers[content] |= {user.name} if answer is not None else set()

        for folder in self.random.sample(self.folders, min(len(self.folders), 3)):
            for user in self.users:
                agreed(user.listings(folder), user.name, folder, self.log)

        for content, names in readers.items():
            assert is_grant or names <= self.readers.get(content, names), (content, names, self.readers[content], self.log)
        self.readers |= readers
        self.reader_counts |= {len(names) for names in readers.values()}

    def step(self, operation, is_grant):
        description = operation()
        if description is None:
            return
        self.log.append((operation.__name__, description))
        self.check(is_grant)

    def run(self):
        for root in ROOTS * 2:
            self.local(root + self.new_name("d")).mkdir(0o755)
        self.scan()

        grants = [self.create_folder, self.create_file, self.change_mode, self.change_mode, self.change_owner]
        grants += [self.set_posix_acl, self.set_windows_acl, self.share, self.move_elsewhere]
        others = [self.rename, self.overwrite, self.delete, self.delete_folder, self.undelete, self.undelete]
        others += [self.restore_version, self.take_snapshot, self.restore_snapshot, self.end_share]
        while len(self.log) < STEPS:
            if not self.folders:
                operation = self.create_folder
            elif len(self.contents) < 3:
                operation = self.create_file
            else:
                operation = self.random.choice(grants + others)
            self.step(operation, operation in grants)


@pytest.mark.parametrize("seed", SEEDS)
def test_protocols_agree_and_only_a_grant_adds_a_reader(cluster, seed):
    require_fuse()
    node, users = office.start(cluster)
    with mounted(node, "--direct-io", bucket="office") as shared, mounted(node, "--direct-io", bucket="home") as homes:
        model = Model(seed, node, users, {"office": shared, "home": homes})
        model.run()

    # A run in which access never differs would prove nothing.
    assert len(model.reader_counts) > 1, model.log
