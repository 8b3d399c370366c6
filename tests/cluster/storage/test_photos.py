"""Photos and videos as phones make them, the uploader, and links that show a grid or accept uploads."""

import io
import json
import os
import shutil
import struct
import subprocess
import tempfile
import zipfile
from pathlib import Path
from urllib.parse import quote

import pytest
from access import fetch
from accounts import PASSWORD, call, ok, s3, send
from browser import run_flow
from conftest import made
from images import jpeg, jpeg_size, png, taken
from prerequisites import without_programs
from test_drive import Member

JULY_2019 = 1562241600


def run(*command):
    subprocess.run([*map(str, command)], check=True, capture_output=True)


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found()


@pytest.fixture
def member(node):
    return Member(node, f"user{os.urandom(4).hex()}")


@pytest.fixture(scope="module")
def media(tmp_path_factory):
    directory = tmp_path_factory.mktemp("media")
    (directory / "source.jpg").write_bytes(jpeg(2400, 1200, taken("2021:04:11 15:47:53")))
    run("heif-enc", "-p", "preset=ultrafast", "-o", directory / "photo.heic", directory / "source.jpg")
    (directory / "small.png").write_bytes(png(128, 64))
    run("heif-enc", "--avif", "-o", directory / "photo.avif", directory / "small.png")
    source = ["ffmpeg", "-f", "lavfi", "-i", "testsrc=size=640x360:duration=1", "-pix_fmt", "yuv420p"]
    run(*source, "-metadata", "creation_time=2019-07-04T12:00:00Z", directory / "clip.mp4")
    run(*source, "-c:v", "libx265", "-preset", "ultrafast", directory / "hevc.mov")
    for name in ("clip.webm", "clip.avi", "clip.mts"):
        run(*source, directory / name)
    # The index follows more than 20 MiB of frames.
    run("ffmpeg", "-f", "lavfi", "-i", "testsrc=size=640x360:duration=2", "-c:v", "rawvideo", "-pix_fmt", "rgb24", directory / "long.mov")
    # This turns the track's matrix by 90 degrees, as a phone does that is held upright.
    video, matrix = (directory / "clip.mp4").read_bytes(), bytes.fromhex("00010000" + "00" * 12 + "00010000")
    at = video.index(matrix, video.rindex(b"tkhd"))
    (directory / "upright.mp4").write_bytes(video[:at] + bytes.fromhex("00000000 00010000 00000000 ffff0000 00000000") + video[at + 20 :])
    return directory


def link(member, path, **options):
    return ok(member.node, member.key, "POST", "shares/links", {"path": f"home/{member.name}/{path}", **options})


def visit(url, method="GET", body=None, **headers):
    with fetch(url, method, body, {name.replace("_", "-"): value for name, value in headers.items()}) as response:
        return response.status, response.read()


def test_phone_formats_have_thumbnails_and_previews(member, media):
    videos = dict.fromkeys(["clip.mp4", "hevc.mov", "clip.webm", "clip.avi", "clip.mts", "long.mov"], (384, 216))
    for name, size in {"photo.heic": (384, 192), "photo.avif": (128, 64), "upright.mp4": (216, 384), **videos}.items():
        member.put(name, (media / name).read_bytes())
        assert member.thumbnail(name)[1:3] == ("decoded", size), name
    assert member.thumbnail("photo.heic", "?large=true").size == (2048, 1024)
    assert member.thumbnail("photo.heic", "?quick=true").size == (384, 192)


def test_a_bad_photo_or_video_gets_a_placeholder(member, media):
    cases = {
        "cut.heic": ((media / "photo.heic").read_bytes()[:400], "damaged"),
        "cut.mp4": ((media / "clip.mp4").read_bytes()[:3000], "damaged"),
        "playlist.mp4": (b"#EXTM3U\n#EXTINF:1,\nclip.mp4\n", "unsupported"),
        "huge.heic": ((media / "photo.heic").read_bytes() + bytes(50 << 20), "too-large"),
    }
    for name, (data, reason) in cases.items():
        member.put(name, data)
        assert member.thumbnail(name)[:3] == (200, reason, (384, 384)), name


def test_a_missing_program_is_named_and_a_decoder_is_confined(cluster, media):
    with tempfile.TemporaryDirectory() as top:
        programs, private = Path(top, "bin"), Path(top, "private.png")
        os.chmod(top, 0o755)
        programs.mkdir()
        node = cluster.new()
        node.prefix = [*without_programs("ffmpeg", "heif-thumbnailer"), "env", f"PATH={programs}"]
        cluster.nodes.append(node.start())
        ana = Member(node, "ana")
        for name, package in {"photo.heic": "heif-thumbnailer", "clip.mp4": "ffmpeg"}.items():
            ana.put(name, (media / name).read_bytes())
            with send(node, ana.key, "GET", ana.url("thumbnails", name)) as response:
                assert response.getheader("x-stead-missing-package") == package
        assert "apt install ffmpeg heif-thumbnailer" in node.run("doctor", check=False).stdout
        shutil.copy(shutil.which("heif-thumbnailer"), programs)
        assert ana.thumbnail("photo.heic").kind == "decoded"

        # This stand-in for ffmpeg prints a file that every user may read.
        private.write_bytes(png(8, 8))
        (programs / "ffmpeg").write_text(f"#!/bin/sh\nexec /bin/cat {private}\n")
        (programs / "ffmpeg").chmod(0o755)
        has_landlock = "landlock" in subprocess.run(["cat", "/proc/kallsyms"], capture_output=True, text=True, check=False).stdout
        assert ana.thumbnail("clip.mp4").kind == ("damaged" if has_landlock else "decoded")


def with_large_exif():
    """The boxes that locate an EXIF item of 150 kB, as Xiaomi's phones write it. There is no image."""

    def box(kind, *parts):
        return struct.pack(">I", 8 + sum(map(len, parts))) + kind + b"".join(parts)

    item = b"\0\0\0\6Exif\0\0" + taken("2023:04:27 19:44:18") + bytes(150_000)
    info = box(b"iinf", bytes(4), b"\0\1", box(b"infe", b"\2\0\0\0\0\1\0\0Exif\0"))
    location = box(b"iloc", bytes(4), struct.pack(">5HII", 0x4400, 1, 1, 0, 1, 1000, len(item)))
    return (box(b"ftyp", b"heic\0\0\0\0mif1") + box(b"meta", bytes(4), info, location)).ljust(1000, b"\0") + item


def test_dates_taken_come_from_the_content(node, member, media):
    files = {
        "a.jpg": jpeg(8, 8, taken("2020:02:29 08:00:00", "+02:00")),
        "b.JPG": jpeg(8, 8, taken("0000:00:00 00:00:00")),
        "c.jpg": jpeg(8, 8),
        "d.heic": (media / "photo.heic").read_bytes(),
        "large.heic": with_large_exif(),
        "e.mp4": (media / "clip.mp4").read_bytes(),
        "f.mov": b"",
        "inner/g.jpg": jpeg(8, 8, taken("2001:01:01 00:00:00")),
    }
    for name, data in files.items():
        member.put(name, data)
    route = f"dates-taken/home?prefix={member.name}%2F"
    expected = {"a.jpg": "2020-02-29T06:00:00Z", "d.heic": "2021-04-11T15:47:53", "e.mp4": "2019-07-04T12:00:00Z"}
    expected["large.heic"] = "2023-04-27T19:44:18"
    assert ok(node, member.key, "GET", route) == {"dates": expected, "next": None}
    assert call(node, Member(node, "nosy").key, "GET", route).status == 403


def test_archives_and_listings_have_the_files_dates(node, member):
    for name, mtime in {"old": str(JULY_2019), "ancient": "-9000000000", "future": "9000000000", "bad": "soon"}.items():
        s3(node, member.key).put_object(Bucket="home", Key=f"{member.name}/d/{name}", Body=b"x", Metadata={"mtime": mtime, "other": "x"})
    with send(node, member.key, "GET", f"zip?bucket=home&prefix={member.name}%2Fd%2F") as response:
        dates = {Path(entry.filename).name: entry.date_time for entry in zipfile.ZipFile(io.BytesIO(response.read())).infolist()}
    assert (dates["old"], dates["ancient"][0], dates["future"][0]) == ((2019, 7, 4, 12, 0, 0), 1980, 2106)
    assert dates["bad"][0] > 2025
    [item] = ok(node, member.key, "GET", f"objects/home?prefix={member.name}%2Fd%2Fold")["items"]
    assert item["metadata"] == {"mtime": str(JULY_2019)}


def test_a_link_serves_its_grid_without_naming_its_parents(member, tmp_path):
    member.put("trip/a.jpg", jpeg(800, 600, taken("2020:01:01 10:00:00")))
    member.put("trip/", b"")
    member.put("trip/day 1/b.jpg", jpeg(80, 60))
    member.put("private.jpg", jpeg(80, 60))
    url = link(member, "trip/")["url"]
    status, listing = visit(f"{url}?list")
    assert status == 200 and member.name.encode() not in listing and b"trip" not in listing
    assert ([item["key"] for item in json.loads(listing)["items"]], json.loads(listing)["prefixes"]) == (["a.jpg"], ["day 1/"])
    assert json.loads(visit(f"{url}?dates")[1])["dates"] == {"a.jpg": "2020-01-01T10:00:00"}
    assert jpeg_size(visit(f"{url}/a.jpg?thumbnail")[1]) == (384, 288)
    assert visit(f"{url}/..%2Fprivate.jpg?thumbnail")[0] == 404
    locked = link(member, "trip/", password="for grandmother", uploads=True)["url"]
    assert {visit(locked + path)[0] for path in ("?list", "?dates", "/a.jpg?thumbnail")} == {401}
    assert visit(f"{locked}/new.jpg", "PUT", b"x")[0] == 401
    (tmp_path / "password").write_text("for grandmother\n")
    jar = tmp_path / "cookies"
    run("curl", "-f", "-c", jar, "--data-urlencode", f"password@{tmp_path / 'password'}", locked)
    run("curl", "-f", "--http1.1", "-b", jar, "-T", tmp_path / "password", f"{locked}/")
    assert "trip/password" in member.names()


def test_visitors_only_add_files_and_only_if_the_link_allows_it(node, member):
    member.put("party/first.jpg", b"original")
    assert visit(f"{link(member, 'party/')['url']}/new.jpg", "PUT", b"x")[0] == 403
    assert call(node, member.key, "POST", "shares/links", {"path": f"home/{member.name}/party/first.jpg", "uploads": True}).status == 400
    created = link(member, "party/", uploads=True)
    url = created["url"]
    assert visit(f"{url}/{quote('Tanz/ü #1.html')}", "PUT", b"new", content_type="text/html", x_stead_meta_mtime="5")[0] == 201
    stored = s3(node, member.key).head_object(Bucket="home", Key=f"{member.name}/party/Tanz/ü #1.html")
    assert (stored["ContentType"], stored["Metadata"]) == ("application/octet-stream", {"mtime": "5"})
    assert visit(f"{url}/first.jpg", "PUT", b"replaced", if_match="*")[0] == 412
    assert visit(f"{url}/first.jpg")[1] == b"original"
    for name in ("..%2Fout.jpg", "a//b", "folder/", "a%5Cb", "a%0Ab", "x" * 256, "x/" * 600 + "x"):
        assert visit(f"{url}/{name}", "PUT", b"x")[0] == 400, name
    assert b"with a slash" in visit(url, "PUT", b"x")[1]
    # File protocols would hide a file that has the name of a folder.
    for name in ("first.jpg/inside", "first.jpg/a/b", "Tanz"):
        assert visit(f"{url}/{name}", "PUT", b"x")[0] == 409, name
    node.run("quota", "set", f"home/{member.name}", "--size", "1KiB")
    status, refusal = visit(f"{url}/large.jpg", "PUT", bytes(2000))
    assert status in (403, 507) and member.name.encode() not in refusal
    ok(node, member.key, "DELETE", f"shares/{created['id']}")
    assert visit(f"{url}/late.jpg", "PUT", b"x")[0] == 404
    assert member.names() == ["party/Tanz/ü #1.html", "party/first.jpg"]


def test_a_reader_cannot_create_a_link_for_uploads(node):
    node.run("bucket", "create", "archive")
    node.run("user", "create", "reader", "--role", "reader")
    key = node.json("key", "create", "reader")
    assert call(node, key, "POST", "shares/links", {"path": "archive", "uploads": True}).status == 403


def test_the_uploader_in_the_browser(node):
    """1,000 photos through an outage of 30 seconds, lost responses and a reload."""
    Member(node, "ben")
    run_flow("uploader", limit=480, origin=node.ready["endpoints"]["web"], password=PASSWORD, data=str(node.data))


def test_the_grid_in_the_browser(node, media):
    ana = Member(node, "ana")
    for name in ("photo.heic", "hevc.mov", "clip.mp4"):
        ana.put(f"Trip/{name}", (media / name).read_bytes())
    for number, year in ((9, 2022), (10, 2005)):
        ana.put(f"Trip/IMG_{number}.jpg", jpeg(800, 600, taken(f"{year}:01:01 10:00:00")))
    for number in range(130):
        ana.put(f"Many/{number}.txt", bytes(number))
    run_flow("photo-grid", origin=node.ready["endpoints"]["web"], password=PASSWORD)
