"""My files: moves, the trash, versions and thumbnails, through the API and in Chromium."""

import os
import random
import re
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

import pytest
from access import fetch
from accounts import PASSWORD, call, ok, person, s3, send
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from browser import run_flow
from conftest import made
from images import exif, jpeg, jpeg_size, png
from shares import Dav

Thumbnail = namedtuple("Thumbnail", "status kind size etag body")


class Member:
    """A user with only a home. Paths are relative to it."""

    def __init__(self, node, name):
        self.node, self.name = node, name
        self.key = person(node, name, "--role", "member")

    def url(self, route, path):
        return f"{route}/home/{quote(f'{self.name}/{path}')}"

    def put(self, path, data=b"data"):
        return ok(self.node, self.key, "PUT", self.url("objects", path), data)

    def delete(self, path):
        ok(self.node, self.key, "DELETE", self.url("objects", path))

    def move(self, old, new, by=None):
        body = {"bucket": "home", "from": f"{self.name}/{old}", "to": f"{self.name}/{new}"}
        return call(self.node, (by or self).key, "POST", "move", body)

    def share(self, path, other, **options):
        ok(self.node, self.key, "POST", "shares", {"path": f"home/{self.name}/{path}", "user": other.name, **options})

    def names(self, route="objects", query=""):
        items = ok(self.node, self.key, "GET", f"{route}/home?limit=1000&prefix={self.name}%2F{query}")["items"]
        return [item["key"].split("/", 1)[1] for item in items if not item["key"].endswith("/")]

    def trash(self):
        return self.names("deleted", "&hide_moved=true")

    def versions(self, path):
        """The content of each version, newest first."""

        def read(version):
            url = f"objects/home/{quote(version['key'])}?at={version['position']}"
            with send(self.node, self.key, "GET", url) as response:
                return response.read()

        items = ok(self.node, self.key, "GET", self.url("file-versions", path))["items"]
        assert [item["current"] for item in items] == [True] + [False] * (len(items) - 1)
        return [read(item) for item in items]

    def thumbnail(self, path, query="", by=None, etag=None):
        key, url = (by or self).key, f"{self.node.ready['endpoints']['api']}/api/v1/{self.url('thumbnails', path)}{query}"
        request = AWSRequest("GET", url, headers={"If-None-Match": etag} if etag else {})
        S3SigV4Auth(Credentials(key["access_key"], key["secret_key"]), "stead", "stead").add_auth(request)
        with fetch(url, "GET", None, dict(request.headers)) as response:
            body = response.read()
        size = jpeg_size(body) if response.status == 200 else None
        return Thumbnail(response.status, response.getheader("x-stead-thumbnail"), size, response.getheader("etag"), body)


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found("--enable", "webdav")


@pytest.fixture(scope="module")
def stranger(node):
    return Member(node, "stranger")


@pytest.fixture
def member(node):
    return Member(node, f"user{os.urandom(4).hex()}")


def created(node):
    """The number of thumbnails and placeholders that the node has computed."""
    with send(node, None, "GET", "/metrics") as response:
        return sum(map(int, re.findall(r"^stead_thumbnails_created_total\S* (\d+)", response.read().decode(), re.MULTILINE)))


def test_files_and_folders_move_without_replacing(member):
    for path in ["a.txt", "b.txt", "docs/c.txt", "docs/deep/d.txt", "other/e.txt"]:
        member.put(path, path.encode())
    assert member.move("a.txt", "docs/ü +?.txt").status == 200
    assert member.move("docs/", "other/papers/").status == 200
    expected = ["b.txt", "other/e.txt", "other/papers/c.txt", "other/papers/deep/d.txt", "other/papers/ü +?.txt"]
    assert member.names() == expected

    refused = [
        ("b.txt", "other/e.txt", 409, "already exists"),
        ("b.txt", "other", 409, "already exists"),
        ("b.txt", "b.txt", 409, "already exists"),
        ("absent", "x", 404, "does not exist"),
        ("b.txt", "absent/b.txt", 404, "does not exist"),
        ("b.txt", "other/e.txt/b.txt", 400, "not a folder"),
        ("other/", "other/papers/other/", 400, "into itself"),
        ("other", "x", 400, "is a folder"),
        ("b.txt/", "x/", 400, "is a file"),
        ("b.txt", "other/", 400, "both"),
        ("b.txt", "../stranger/b.txt", 400, "invalid path"),
        ("b.txt", "x" * 256, 400, "invalid path"),
    ]
    for old, new, status, message in refused:
        reply = member.move(old, new)
        assert (reply.status, message in reply.json["detail"]) == (status, True), (old, new, reply)
    assert member.names() == expected


def test_only_one_of_several_moves_to_a_name_succeeds(member):
    sources = [f"{number}.txt" for number in range(6)]
    for path in sources:
        member.put(path)
    with ThreadPoolExecutor(6) as pool:
        statuses = sorted(pool.map(lambda path: member.move(path, "winner").status, sources))
    assert statuses == [200] + [409] * 5
    assert len(member.names()) == 6


def test_shares_and_links_follow_moves(node, member):
    guest = Member(node, "guest")
    member.put("trip/photo.jpg", jpeg(80, 60))
    member.share("trip/", guest)
    ok(node, member.key, "POST", "shares/links", {"path": f"home/{member.name}/trip/photo.jpg"})
    assert member.move("trip/photo.jpg", "trip/x.jpg", by=guest).status == 403
    member.move("trip/photo.jpg", "trip/beach.jpg")
    member.move("trip/", "holiday/")
    dav = Dav(node)
    assert dav("MOVE", f"/home/{member.name}/holiday/", Destination=f"{dav.url}/home/{member.name}/summer/").status == 201
    shared = ok(node, member.key, "GET", "shares")
    paths = [item["path"].split("/", 2)[2] for item in shared["shares"] + shared["links"]]
    assert paths == ["summer/", "summer/beach.jpg"]
    assert member.thumbnail("summer/beach.jpg", by=guest).size == (80, 60)


def test_the_mv_command(node):
    node.run("bucket", "create", "moves")
    for key in ["a", "folder/b"]:
        node.s3().put_object(Bucket="moves", Key=key, Body=b"x")
    assert node.json("mv", "moves/a", "moves/folder/") == {"bucket": "moves", "from": "a", "to": "folder/a"}
    assert "Moved" in node.run("mv", "moves/folder/", "moves/new/").stdout
    assert "already exists" in node.run("mv", "moves/new/a", "moves/new/b", check=False).stderr
    assert node.run("mv", "--merge", "moves/new/a", "moves/c", check=False).returncode == 2
    assert node.json("mv", "moves/new", "moves/other") == {"bucket": "moves", "from": "new/", "to": "other/"}
    node.run("mv", "moves/other", "moves/new")
    node.run("mv", "moves/new/a", "moves")
    assert [item["Key"] for item in node.s3().list_objects_v2(Bucket="moves")["Contents"]] == ["a", "new/", "new/b"]


def test_the_trash_omits_old_names_unless_the_file_left_the_home(node, member, stranger):
    for path in ["renamed", "deleted", "taken", "folder/inner"]:
        member.put(path)
    member.move("renamed", "new")
    member.move("folder/", "directory/")
    member.delete("deleted")
    node.run("mv", f"home/{member.name}/taken", "home/stranger/")
    assert member.trash() == ["deleted", "taken"]
    assert member.names("deleted") == member.trash()
    member.delete("new")
    assert member.trash() == ["deleted", "new", "taken"]


@pytest.mark.parametrize("neighbours", [0, 70])
def test_versions_follow_renames(member, neighbours):
    """A folder with more than 64 keys is renamed by a redirect."""
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(member.put, [f"old/{number}" for number in range(neighbours)]))
    member.put("old/draft", b"one")
    member.put("old/draft", b"two")
    member.move("old/draft", "old/final")
    member.put("old/final", b"three")
    member.move("old/", "new/")
    assert member.versions("new/final") == [b"three", b"two", b"one"]


def test_another_member_learns_nothing(node, member, stranger):
    member.put("photo.jpg", jpeg(800, 600))
    etag = member.thumbnail("photo.jpg").etag
    for path in ["photo.jpg", "absent.jpg"]:
        assert member.thumbnail(path, by=stranger).status == 403
        assert member.thumbnail(path, by=stranger, etag=etag).status == 403
        assert member.move(path, "x.jpg", by=stranger).status == 403
        assert call(node, stranger.key, "GET", member.url("file-versions", path)).status == 403
    for old, new in [(f"{member.name}/photo.jpg", "stranger/x.jpg"), (f"{member.name}/", "free/")]:
        for user in (member, stranger):
            assert call(node, user.key, "POST", "move", {"bucket": "home", "from": old, "to": new}).status == 403
    assert call(node, None, "GET", member.url("thumbnails", "photo.jpg")).status in (401, 403)
    assert member.names() == ["photo.jpg"]


def test_thumbnails_are_small_and_upright(member):
    preview = jpeg(160, 120)
    cases = {
        "plain.jpg": (jpeg(4032, 3024), ("decoded", (384, 288)), (384, 288)),
        "rotated.jpg": (jpeg(1600, 1200, exif(6)), ("decoded", (288, 384)), (288, 384)),
        "camera.jpg": (jpeg(1600, 1200, exif(8, preview)), ("embedded", (120, 160)), (288, 384)),
        "cropped.jpg": (jpeg(1200, 1200, exif(1, preview)), ("decoded", (384, 384)), (384, 384)),
        "bad-preview.jpg": (jpeg(1600, 1200, exif(1, b"\xff\xd8 no")), ("decoded", (384, 288)), (384, 288)),
        "png-inside.jpg": (png(1000, 500), ("decoded", (384, 192)), (384, 192)),
        "thin.png": (png(5000, 1), ("decoded", (384, 1)), (384, 1)),
        "tiny.png": (png(3, 2), ("decoded", (3, 2)), (3, 2)),
    }
    for path, (data, quick, size) in cases.items():
        member.put(path, data)
        assert member.thumbnail(path, "?quick=true")[1:3] == quick, path
        assert member.thumbnail(path)[1:3] == ("decoded", size), path


def test_bad_images_get_a_placeholder_and_are_decoded_once(node, member):
    cases = {
        "empty.jpg": (b"", "unsupported"),
        "page.jpg": (b"<script>alert(1)</script>", "unsupported"),
        "drawing.svg": (b'<svg xmlns="http://www.w3.org/2000/svg"/>', "unsupported"),
        "cut.jpg": (jpeg(800, 600)[:300], "damaged"),
        "cut.png": (png(800, 600, rows=2), "damaged"),
        "bomb.jpg": (jpeg(65000, 65000, scan=False), "too-large"),
        "progressive.jpg": (jpeg(6000, 5000, progressive=True, scan=False), "too-large"),
        "bomb.png": (png(20000, 20000, rows=1), "too-large"),
        "bomb.gif": (b"GIF89a\xff\xff\xff\xff\0\0\0,\0\0\0\0\xff\xff\xff\xff\x80\0\0\0\0\0\0\x02\x02D\x01\0;", "too-large"),
        "long.jpg": (jpeg(8, 8) + bytes(50 << 20), "too-large"),
    }
    for path, (data, reason) in cases.items():
        member.put(path, data)
        assert member.thumbnail(path)[:4] == (200, reason, (384, 384), None), path
    before = created(node)
    assert before >= len(cases)
    for path, (_, reason) in cases.items():
        assert member.thumbnail(path, "?quick=true").kind == reason
    assert created(node) == before


def test_corrupted_images_always_get_an_image(member):
    rng = random.Random(1)
    for number in range(60):
        data = bytearray(rng.choice([jpeg(64, 48, exif(6, jpeg(16, 12))), png(16, 12)]))
        for _ in range(3):
            data[rng.randrange(len(data))] = rng.randrange(256)
        member.put("file", bytes(data))
        assert member.thumbnail("file", "?quick=true").status == 200, number


def test_the_cache_follows_content_and_does_not_outlive_the_file(node, member):
    member.put("a.jpg", jpeg(808, 404))
    first, before = member.thumbnail("a.jpg"), created(node)
    member.move("a.jpg", "b.jpg")
    assert member.thumbnail("b.jpg") == first and created(node) == before
    assert member.thumbnail("b.jpg", etag=first.etag).status == 304
    member.put("b.jpg", jpeg(404, 808))
    assert member.thumbnail("b.jpg", etag=first.etag).size == (192, 384)
    member.delete("b.jpg")
    assert {member.thumbnail(path, etag=first.etag).status for path in ("a.jpg", "b.jpg")} <= {403, 404}


def test_thumbnails_of_encrypted_files_stay_off_the_disk(node, member):
    s3(node, member.key).put_object(Bucket="home", Key=f"{member.name}/a.jpg", Body=jpeg(900, 300), ServerSideEncryption="AES256")
    thumbnail = member.thumbnail("a.jpg")
    assert thumbnail.size == (384, 128)
    assert not [path for path in Path(node.data).rglob("*") if path.is_file() and thumbnail.body in path.read_bytes()]


# Last, because it leaves a quota on the homes.
def test_my_files_in_the_browser(node):
    ana, ben = Member(node, "ana"), Member(node, "ben")
    ben.put("Recipes/soup.txt", b"leeks")
    ben.put("Trip/plan.txt", b"north")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(ana.put, [f"Many/{number:03}.txt" for number in range(150)]))
    node.run("bucket", "create", "family")
    node.run("share", "add", "family", "--user", "ana", "--write")
    ben.share("Recipes/", ana)
    ben.share("Trip/", ana, writable=True)
    admin = node.json("console")["url"]
    run_flow("drive", limit=480, origin=node.ready["endpoints"]["web"], password=PASSWORD, admin=admin, data=str(node.data))
