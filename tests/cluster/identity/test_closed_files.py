"""File permissions in archives, histories, events, search, links and IPFS, and the mapping of old owners."""

import http.server
import io
import json
import os
import queue
import struct
import threading
import urllib.error
import urllib.request
import zipfile
from urllib.parse import urlsplit

import pytest
from accounts import call, ok, own_key, person, s3, send
from conftest import made
from nodes import PATIENCE, wait_for
from shares import mounted
from storage import refused

ACCESS, DEFAULT, WINDOWS = "system.posix_acl_access", "system.posix_acl_default", "security.NTACL"


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        node = cluster.found()
        node.run("group", "create", "family")
        node.ana = person(node, "ana", "--role", "member", "--group", "family")
        node.ben = person(node, "ben", "--role", "member", "--role", "reader")
        node.uid = node.json("user", "show", "ana")["uid"]
        yield node


@pytest.fixture
def bucket(node):
    name = f"b{os.urandom(3).hex()}"
    node.run("bucket", "create", name)
    return name


def create(path, mode, uid, gid=100):
    """A name with an extension is a file that contains its name."""
    if path.suffix:
        path.write_text(f"walrus {path.name}")
    else:
        path.mkdir()
    os.chown(path, uid, gid)
    path.chmod(mode)


def fill(root, uid):
    """Only `open.txt` and the name `private.txt` are visible to everyone."""
    for name, mode in [
        ("docs", 0o755),
        ("docs/open.txt", 0o644),
        ("docs/private.txt", 0o600),
        ("docs/closed", 0o700),
        ("docs/closed/hidden.txt", 0o644),
        ("docs/unlisted", 0o711),
        ("docs/unlisted/hidden.txt", 0o644),
    ]:
        create(root / name, mode, uid)


def download(url):
    try:
        with urllib.request.urlopen(url) as response:
            return response.read()
    except urllib.error.HTTPError as error:
        return error.code


def archived(content):
    return sorted(zipfile.ZipFile(io.BytesIO(content)).namelist())


def test_archives_histories_events_and_search_omit_closed_files(node, bucket):
    node.run("index", "add", bucket)
    node.run("share", "add", bucket, "--user", "ana")
    with mounted(node, bucket=bucket) as root:
        fill(root, node.uid)
        for name in ["docs/gone.txt", "docs/closed/hidden-gone.txt", "docs/unlisted/hidden-gone.txt"]:
            create(root / name, 0o644, node.uid)
            (root / name).unlink()

    def archive(session, query=""):
        with send(node, session, "GET", f"zip?bucket={bucket}&prefix=docs%2F{query}") as response:
            assert response.status == 200, response.read()
            return response.read()

    def found(session):
        return sorted(hit["key"] for hit in ok(node, session, "GET", f"search?q=walrus&in={bucket}")["hits"])

    position = ok(node, node.ben, "GET", f"objects/{bucket}")["position"]
    assert len(archived(archive(node.ana))) == 4
    for content in (archive(node.ben), archive(node.ben, f"&at={position}")):
        assert archived(content) == ["OMITTED FILES.txt", "docs/open.txt"]
        note = zipfile.ZipFile(io.BytesIO(content)).read("OMITTED FILES.txt").decode()
        assert note.splitlines()[2:] == ["docs/closed/", "docs/private.txt", "docs/unlisted/"]
    wait_for(lambda: len(found(node.ana)) == 4)
    assert found(node.ben) == ["docs/open.txt"]

    assert [item["key"] for item in ok(node, node.ben, "GET", f"deleted/{bucket}")["items"]] == ["docs/gone.txt"]
    for route in [f"log?stream=bucket%2F{bucket}&from=1&limit=1000", f"stream-events?source=bucket%2F{bucket}"]:
        events = json.dumps(ok(node, node.ben, "GET", route))
        assert "docs/open.txt" in events and "hidden" not in events and "private.txt" not in events
    for route in ["history", "meta"]:
        assert call(node, node.ben, "GET", f"{route}/{bucket}/docs/open.txt")[0] == 200
        for key in ["docs/private.txt", "docs/closed/hidden.txt"]:
            assert call(node, node.ben, "GET", f"{route}/{bucket}/{key}")[0] in (403, 404)


@pytest.mark.parametrize("creator", ["root", "home", "role"])
def test_a_folder_link_shows_only_what_everyone_may_read(node, bucket, creator):
    folder = "home/ana" if creator == "home" else bucket
    with mounted(node, bucket=folder.split("/")[0]) as root:
        root /= folder.partition("/")[2]
        root.mkdir(exist_ok=True)
        fill(root, node.json("user", "show", "ben")["uid"] if creator == "role" else node.uid)

    def link(path):
        if creator == "root":
            url = node.json("share", "link", f"{folder}/{path}")["url"]
        else:
            url = ok(node, node.ana if creator == "home" else node.ben, "POST", "shares/links", {"path": f"{folder}/{path}"})["url"]
        return node.ready["endpoints"]["api"] + urlsplit(url).path

    url = link("docs/")
    assert archived(download(url)) == ["docs/open.txt"]
    assert download(f"{url}/open.txt") == b"walrus open.txt"
    for path in ["private.txt", "private.txt?thumbnail", "closed/", "closed/?list", "closed/hidden.txt", "unlisted/?list"]:
        assert download(f"{url}/{path}") == 404, path
    assert download(link("docs/private.txt")) == b"walrus private.txt"
    assert "close it to visitors" in refused(node, "share", "link", f"{folder}/docs/closed/")


def test_ipfs_follows_the_modes_of_files_and_folders(node, bucket):
    names = ["docs/open.txt", "docs/private.txt", "docs/closed/hidden.txt", "docs/unlisted/hidden.txt"]

    def current():
        return next(item["cid"] for item in node.json("ipfs", "list")["published"] if item["bucket"] == bucket)

    def served(cid):
        return [name for name in names if isinstance(download(f"{node.ready['endpoints']['ipfs']}/ipfs/{cid}/{name}"), bytes)]

    with mounted(node, bucket=bucket) as root:
        fill(root, node.uid)
        first = node.json("ipfs", "publish", bucket)["cid"]
        assert served(first) == names[:1]

        (root / "docs/closed").chmod(0o755)
        (root / "docs/private.txt").chmod(0o644)
        wait_for(lambda: served(current()) == names[:3])

        before = current()
        (root / "docs/open.txt").chmod(0o600)
        (root / "docs/closed").chmod(0o700)
        assert served(before) in ([], ["docs/private.txt"])
        wait_for(lambda: served(current()) == ["docs/private.txt"])

        root.chmod(0o700)
        wait_for(lambda: served(current()) == [])
        root.chmod(0o755)
        wait_for(lambda: served(current()) == ["docs/private.txt"])


def acl(user, group):
    entries = [(1, 7, -1), (2, 5, user), (4, 5, -1), (8, 5, group), (16, 5, -1), (32, 0, -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def windows_acl(rid):
    """Samba's version 1, with full control for one account of another server."""
    sid = bytes([1, 5, 0, 0, 0, 0, 0, 5]) + struct.pack("<5I", 21, 1, 2, 3, rid)
    entry = struct.pack("<BBHI", 0, 0, 8 + len(sid), 0x1F01FF) + sid
    return struct.pack("<HHIHH4I", 1, 1, 0x20000, 1, 0x8004, 0, 0, 0, 28) + struct.pack("<4H", 2, 8 + len(entry), 1, 0) + entry


def test_doctor_counts_closed_files_until_their_owners_are_mapped(node, bucket):
    def warning():
        checks = json.loads(node.run("doctor", "--json", check=False).stdout)["checks"]
        return "".join(check["message"] for check in checks if check["name"] == "owners")

    def describe(root):
        infos = {path: path.lstat() for path in root.rglob("*")}
        return {str(path.relative_to(root)): (info.st_ino, info.st_nlink, info.st_mode, info.st_mtime_ns) for path, info in infos.items()}

    node.run("share", "add", bucket, "--user", "ana", "--write")
    with mounted(node, bucket=bucket) as root:
        fill(root, 1026)
        os.chown(root, 1026, 100)
        os.link(root / "docs/private.txt", root / "link.txt")
        os.setxattr(root / "docs/closed", ACCESS, acl(1027, 100))
        os.setxattr(root / "docs/closed", DEFAULT, acl(1027, 100))
        os.setxattr(root / "docs/open.txt", WINDOWS, windows_acl(1002))
        wait_for(lambda: f"{bucket} (5)" in warning())

        (root / "docs/unlisted").rename(root / "renamed")
        create(root / "renamed/new.txt", 0o600, 1026)
        wait_for(lambda: f"{bucket} (6)" in warning())
    node.run("file-defaults", "set", bucket, "--uid", "1026")
    with mounted(node, bucket=bucket) as root:
        before = describe(root)

    listed = node.json("owners", "list", bucket)
    assert [(row["id"], row["files"], row["closed"]) for row in listed["users"]] == [(1026, 10, 6), (1027, 1, 1)]
    assert ([row["id"] for row in listed["groups"]], listed["foreign_windows_acls"]) == ([100], 1)

    mapping = ["owners", "map", bucket, "--user", "1026=ana", "--user", "1027=ben", "--group", "100=family"]
    expected = {"changed": 10, "defaults_changed": True, "foreign_windows_acls": 1}
    assert "no user named" in refused(node, *mapping, "--user", "5=nobody")
    assert "both an old and a new id" in refused(node, *mapping, "--user", f"{node.uid}=ben")
    assert "does not exist" in refused(node, "owners", "list", f"{bucket}/absent")
    assert call(node, node.ana, "POST", "owners/map", {"bucket": bucket, "users": {"1026": "ana"}})[0] == 403
    assert node.json(*mapping, "--dry-run") == {"dry_run": True, **expected}
    assert node.json("owners", "list", bucket) == listed
    assert call(node, node.ana, "GET", f"objects/{bucket}/link.txt")[0] == 403

    assert node.json(*mapping) == {"dry_run": False, **expected}
    assert node.json(*mapping)["changed"] == 0
    with send(node, node.ana, "GET", f"objects/{bucket}/link.txt") as response:
        assert response.read() == b"walrus private.txt"
    wait_for(lambda: bucket not in warning())

    gid = node.json("group", "list")["groups"][0]["gid"]
    assert node.json("owners", "map", f"{bucket}/docs", "--drop-windows-acls")["changed"] == 1
    with mounted(node, bucket=bucket) as root:
        assert describe(root) == before
        assert {(path.stat().st_uid, path.stat().st_gid) for path in [root, *root.rglob("*")]} == {(node.uid, gid)}
        mapped = acl(node.json("user", "show", "ben")["uid"], gid)
        assert [os.getxattr(root / "docs/closed", name) for name in (ACCESS, DEFAULT)] == [mapped, mapped]
        assert WINDOWS not in os.listxattr(root / "docs/open.txt")
    assert node.json("file-defaults", "list")["buckets"][bucket] == {"uid": node.uid}


@pytest.mark.parametrize("options", [(), ("--write-back",)])
def test_a_later_copy_from_the_old_server_keeps_the_mapped_owners(node, bucket, options):
    with mounted(node, bucket=bucket) as root:
        create(root / "docs", 0o755, 1026)
        create(root / "docs/old.txt", 0o644, 1026)
    node.run("owners", "map", f"{bucket}/docs", "--user", "1026=ana", "--group", "100=family")
    gid = node.json("group", "list")["groups"][0]["gid"]

    with mounted(node, *options, bucket=bucket) as root:
        os.chown(root / "docs/old.txt", 1026, 100)
        create(root / "docs/new.txt", 0o644, 1026)
        create(root / "outside.txt", 0o644, 1026)
        os.setxattr(root / "docs", DEFAULT, acl(1026, 100))

    with mounted(node, bucket=bucket) as root:
        infos = [(root / name).stat() for name in ("docs/old.txt", "docs/new.txt", "outside.txt")]
        assert [(info.st_uid, info.st_gid) for info in infos] == [(node.uid, gid), (node.uid, gid), (1026, 100)]
        assert os.getxattr(root / "docs", DEFAULT) == acl(node.uid, gid)


def test_notifications_name_only_the_files_that_their_user_may_read(cluster):
    keys = queue.Queue()

    class Webhook(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            for record in json.loads(self.rfile.read(int(self.headers["Content-Length"])))["Records"]:
                keys.put(record["s3"]["object"]["key"])
            self.send_response(204)
            self.end_headers()

    with http.server.HTTPServer(("127.0.0.1", 0), Webhook) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cluster.settings = f'[[webhook]]\nname = "hook"\nurl = "http://127.0.0.1:{server.server_port}/"\nallow_private = true\n'
        node = cluster.found()
        user = s3(node, own_key(node, person(node, "wendy", "--role", "writer")))
        user.create_bucket(Bucket="watched")
        rules = {"TopicConfigurations": [{"TopicArn": "arn:stead:webhook:::hook", "Events": ["s3:ObjectCreated:*"]}]}

        for client, expected in [(user, "open"), (node.s3(), "private")]:
            client.put_bucket_notification_configuration(Bucket="watched", NotificationConfiguration=rules)
            node.s3().put_object(Bucket="watched", Key="private", Metadata={"stead-posix": '- {"mode":384,"uid":1026}'})
            node.s3().put_object(Bucket="watched", Key="open")
            assert keys.get(timeout=PATIENCE) == expected
        server.shutdown()
