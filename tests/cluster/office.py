"""One user's clients for every protocol, to compare the answers that they get."""

import contextlib
import io
import struct
import zipfile
from urllib.parse import quote, urlencode

from accounts import ok, own_key, person, s3, send
from botocore.exceptions import ClientError
from shares import Dav, Nfs, NfsError
from smb import port_of
from smb2 import (
    MAY_DELETE,
    MAY_WRITE,
    OVERWRITE_OR_CREATE,
    SET_INFO,
    Connection,
    SmbError,
)

SETTINGS = '[modules]\nenable = ["nfs", "smb", "webdav"]\n'
PROTOCOLS = ["console", "s3", "webdav", "smb", "nfs"]
FULL_CONTROL, READ_AND_EXECUTE = 0x1F01FF, 0x1200A9
ALLOW, DENY = 0, 1
EVERYONE = struct.pack("<BB5xBI", 1, 1, 1, 0)
MAY_CHANGE_ACL = 0x60080


def start(cluster):
    """A node whose buckets `office` and `home` are served by every protocol, and its members ana, ben and kim."""
    cluster.settings += SETTINGS
    node = cluster.found()
    node.run("bucket", "create", "office")
    users = [User(node, name) for name in ("ana", "ben", "kim")]
    for user in users:
        node.run("share", "add", "office", "--user", user.name, "--write")
    for bucket in ("office", "home"):
        node.run("smb", "add", bucket)
    node.run("export", "add", "office", "--allow", "127.0.0.0/8")
    return node, users


def posix_acl(owner, named, group, other):
    """The value of system.posix_acl_access. `named` maps user ids to permission bits."""
    entries = [(1, owner, -1), *((2, bits, uid) for uid, bits in sorted(named.items())), (4, group, -1), (16, 7, -1), (32, other, -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def unless_refused(action):
    try:
        return action()
    except (ClientError, NfsError, SmbError):
        return None


class User:
    def __init__(self, node, name, role="member"):
        self.node = node
        self.name = name
        self.session = person(node, name, "--role", role)
        self.key = own_key(node, self.session)
        self.uid = node.json("user", "show", name)["uid"]
        self.sid = struct.pack("<BB5xBII", 1, 2, 22, 1, self.uid)
        self.password = node.json("smb", "password", name)["password"]
        self.s3 = s3(node, self.key)
        self.dav = Dav(node, self.key["access_key"], self.key["secret_key"])
        self.connections = {}

    def smb(self, bucket):
        if bucket not in self.connections:
            self.connections[bucket] = Connection(port_of(self.node), (self.name, self.password), bucket)
        return self.connections[bucket]

    @contextlib.contextmanager
    def nfs(self):
        client = Nfs(self.node, self.uid)
        with client.socket, client.input:
            yield client, client.mount("/office")

    def api(self, method, path, body=None):
        """The body of the response, or None if the request was refused."""
        with send(self.node, self.session, method, path, body) as response:
            assert response.status < 500 or response.status == 507, response.read()
            return response.read() if response.status < 300 else None

    def is_allowed(self, action, path):
        query = urlencode({"user": self.name, "action": action, "resource": path})
        return ok(self.node, self.node.ready, "GET", f"access/check?{query}")["allowed"]

    def reads(self, path):
        """Maps each protocol to the content that it returns, or to None."""
        bucket, key = path.split("/", 1)

        def over_smb():
            with self.smb(bucket).opened(key) as handle:
                return self.smb(bucket).read(handle)

        def over_nfs():
            with self.nfs() as (client, root):
                return client.read(client.lookup(root, key))

        def from_archive():
            archive = self.api("POST", "zip", {"bucket": bucket, "keys": [key]})
            files = zipfile.ZipFile(io.BytesIO(archive)) if archive else None
            return files.read(files.namelist()[0]) if files and files.namelist() else None

        reply = self.dav("GET", f"/{path}")
        answers = {
            "console": self.api("GET", f"objects/{quote(path)}"),
            "s3": unless_refused(lambda: self.s3.get_object(Bucket=bucket, Key=key)["Body"].read()),
            "webdav": reply.body if reply.status == 200 else None,
            "smb": unless_refused(over_smb),
            "zip": from_archive(),
        }
        return answers | ({"nfs": unless_refused(over_nfs)} if bucket == "office" else {})

    def writes(self, path, content):
        """Maps each protocol to whether it stores the file."""
        bucket, key = path.split("/", 1)

        def over_smb():
            with self.smb(bucket).opened(key, MAY_WRITE, OVERWRITE_OR_CREATE) as handle:
                self.smb(bucket).write(handle, 0, content)
            return True

        def over_nfs():
            with self.nfs() as (client, root):
                return client.write(client.lookup(root, key), 0, content, stable=2)

        answers = {
            "smb": unless_refused(over_smb),
            "webdav": self.dav("PUT", f"/{path}", content).status < 300 or None,
            "console": self.api("PUT", f"objects/{quote(path)}", content),
            "s3": unless_refused(lambda: self.s3.put_object(Bucket=bucket, Key=key, Body=content)),
        }
        answers |= {"nfs": unless_refused(over_nfs)} if bucket == "office" else {}
        return {protocol: answer is not None for protocol, answer in answers.items()}

    def delete(self, path, protocol):
        """Tries to delete a file. Samba may not report a refusal, so check the result."""
        bucket, key = path.split("/", 1)

        def over_smb():
            with self.smb(bucket).opened(key, MAY_DELETE) as handle:
                self.smb(bucket).delete(handle)

        def over_nfs():
            folder, _, name = key.rpartition("/")
            with self.nfs() as (client, root):
                client.remove(client.lookup(root, folder), name)

        actions = {
            "console": lambda: self.api("DELETE", f"objects/{quote(path)}"),
            "s3": lambda: self.s3.delete_object(Bucket=bucket, Key=key),
            "webdav": lambda: self.dav("DELETE", f"/{path}"),
            "smb": over_smb,
            "nfs": over_nfs,
        }
        unless_refused(actions[protocol])

    def listings(self, path):
        """Maps each protocol to the names in a folder, or to None. `path` ends with a slash."""
        bucket, prefix = path.split("/", 1)

        def over_s3():
            page = self.s3.list_objects_v2(Bucket=bucket, Prefix=prefix, Delimiter="/")
            keys = [item["Key"] for item in page.get("Contents", [])] + [item["Prefix"] for item in page.get("CommonPrefixes", [])]
            return sorted(key.removeprefix(prefix).rstrip("/") for key in keys if key != prefix)

        def over_nfs():
            with self.nfs() as (client, root):
                return client.list(client.lookup(root, prefix))

        reply = self.dav("PROPFIND", f"/{path}", Depth="1")
        answers = {
            "s3": unless_refused(over_s3),
            "webdav": self.dav.list(f"/{path}") if reply.status == 207 else None,
            "smb": unless_refused(lambda: self.smb(bucket).list(prefix.rstrip("/"))),
        }
        return answers | ({"nfs": unless_refused(over_nfs)} if bucket == "office" else {})

    def set_windows_acl(self, path, *entries):
        """Sets a protected ACL from (type, SID, mask) triples, as the Security tab does."""
        bucket, key = path.split("/", 1)
        aces = b"".join(struct.pack("<BBHI", kind, 0, 8 + len(sid), mask) + sid for kind, sid, mask in entries)
        descriptor = struct.pack("<BxHIIII", 1, 0x9004, 0, 0, 0, 20) + struct.pack("<BxHH2x", 2, 8 + len(aces), len(entries)) + aces
        with self.smb(bucket).opened(key.rstrip("/"), MAY_CHANGE_ACL) as handle:
            self.smb(bucket).request(SET_INFO, struct.pack("<HBBIH2xI16s", 33, 3, 0, len(descriptor), 96, 4, handle) + descriptor)


def agreed(answers, *context):
    """The one answer of all protocols."""
    first = next(iter(answers.values()))
    assert all(answer == first for answer in answers.values()), (answers, *context)
    return first
