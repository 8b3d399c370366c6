"""`stead restore`: returning a file or folder to an earlier state."""

import json
import os
import shlex
from collections.abc import Iterator

import pytest
from accounts import ok, send
from conftest import made
from nodes import Node
from shares import Dav, mounted
from test_file_trash import command, delete, move, shared  # noqa: F401
from test_renames import LARGE
from test_restore_readers import LOCK
from test_sharing import Member, family  # noqa: F401

Shared = tuple[Member, Member, str]


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    for cluster in made():
        yield cluster.found("--enable", "webdav")


class Bucket:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.name = f"box-{os.urandom(3).hex()}"
        self.s3 = node.s3()
        self.s3.create_bucket(Bucket=self.name)

    def put(self, files: dict[str, bytes], **options: str) -> None:
        for key, body in files.items():
            self.s3.put_object(Bucket=self.name, Key=key, Body=body, **options)

    def delete(self, *keys: str) -> None:
        for key in keys:
            self.s3.delete_object(Bucket=self.name, Key=key)

    def move(self, old: str, new: str) -> None:
        ok(self.node, self.node.ready, "POST", "move", {"bucket": self.name, "from": old, "to": new})

    def files(self) -> dict[str, bytes]:
        return contents(self.node, self.name)

    def versions(self, key: str) -> list[dict]:
        return ok(self.node, self.node.ready, "GET", f"file-versions/{self.name}/{key}")["items"]

    def trash(self) -> list[dict]:
        return ok(self.node, self.node.ready, "GET", f"deleted/{self.name}")["items"]

    def erase(self, **selection: object) -> None:
        ok(self.node, self.node.ready, "POST", "erase", {"bucket": self.name, **selection})

    def had(self, key: str, at: str) -> bool:
        with send(self.node, self.node.ready, "GET", f"objects/{self.name}/{key}?at={at}") as response:
            return response.status == 200

    def now(self) -> str:
        return position(self.node, self.name)

    def restore(self, path: str, at: str, *options: str) -> dict:
        return self.node.json("restore", f"{self.name}/{path}", "--at", at, *options)


@pytest.fixture
def box(node: Node) -> Bucket:
    return Bucket(node)


def position(node: Node, bucket: str) -> str:
    return str(ok(node, node.ready, "GET", f"objects/{bucket}?limit=1")["position"])


def contents(node: Node, bucket: str, prefix: str = "") -> dict[str, bytes]:
    s3 = node.s3()
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix)
    keys = [item["Key"] for page in pages for item in page.get("Contents", [])]
    return {key.removeprefix(prefix): s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def actions(report: dict) -> dict[str, str]:
    return {change["key"]: change["action"] for change in report["changes"]}


def undo(node: Node, report: dict) -> None:
    node.run(*shlex.split(report["undo_command"])[1:])


@pytest.mark.parametrize("kind", ["plain", "versioned", "encrypted"])
def test_a_restore_matches_its_preview_and_can_be_undone(node: Node, box: Bucket, kind: str) -> None:
    if kind == "versioned":
        box.s3.put_bucket_versioning(Bucket=box.name, VersioningConfiguration={"Status": "Enabled"})
    options = {"ServerSideEncryption": "AES256"} if kind == "encrypted" else {}
    before = {f"it's/{name}": name.encode() for name in ("deleted", "overwritten", "renamed", "same")} | {"it's/empty/": b""}
    box.put(before | {"it's too": b"old"}, **options)
    at = box.now()

    box.delete("it's/deleted", "it's/empty/")
    box.put({"it's/overwritten": b"new", "it's/added": b"new", "it's too": b"new"}, **options)
    box.move("it's/renamed", "it's/renamed.locked")
    damaged = box.files()

    preview = box.restore("it's/", at, "--dry-run")
    assert box.files() == damaged and preview["undo"] is None
    report = box.restore("it's/", at)
    assert actions(report) == actions(preview)
    assert [report[total] for total in ("restored", "reverted", "trashed", "folders")] == [2, 1, 2, 1]
    assert box.files() == before | {"it's too": b"new"}
    assert "it's/added" in node.run("ls", "--deleted", f"{box.name}/it's/").stdout
    assert "Nothing to restore" in node.run("restore", f"{box.name}/it's/", "--at", at).stdout

    undo(node, report)
    assert box.files() == damaged


def test_a_large_restore_continues_after_an_interruption(node: Node, box: Bucket) -> None:
    before = {f"d/{number:04}": b"old" for number in range(1100)}
    box.put(before)
    at = box.now()
    node.run("rm", "-r", f"{box.name}/d/")
    box.put({"d/new": b"new"})

    request = {"bucket": box.name, "path": "d/", "at": at}
    first = ok(node, node.ready, "POST", "restore", request)
    assert 0 < first["restored"] < len(before) and "d/" not in first["next"]
    box.put({"d/1099": b"concurrent"})
    second = ok(node, node.ready, "POST", "restore", request | {"cursor": first["next"]})
    third = ok(node, node.ready, "POST", "restore", request | {"cursor": second["next"]})
    assert actions(third)["d/1099"] == "keep" and third["next"] is None
    assert box.files() == before | {"d/1099": b"concurrent"}

    # The first response already names the undo of the whole restore.
    box.delete("d/1099")
    undo(node, first)
    assert box.files() == {"d/new": b"new"}


def test_changes_after_a_preview_stay(node: Node, box: Bucket) -> None:
    box.put({"a": b"old", "b": b"old"})
    at = box.now()
    box.put({"a": b"bad", "b": b"bad"})
    planned = box.restore("", at, "--dry-run")["planned"]
    box.put({"b": b"good", "c": b"good"})

    ok(node, node.ready, "POST", "restore", {"bucket": box.name, "at": at, "planned": planned})
    assert box.files() == {"a": b"old", "b": b"good", "c": b"good"}


@pytest.mark.parametrize("count", [2, LARGE])
def test_renamed_folders(node: Node, box: Bucket, count: int) -> None:
    before = {f"top/trip/{number}": b"old" for number in range(count)}
    box.put(before | {"top/other": b"old"})
    at = box.now()
    box.move("top/trip/", "top/journey/")
    box.put({"top/journey/0": b"new"})
    damaged = box.files()

    # The path itself keeps its present name.
    report = box.restore("top/journey/", at)
    assert report["earlier_path"] == "top/trip/"
    assert contents(node, box.name, "top/journey/") == {str(number): b"old" for number in range(count)}
    undo(node, report)

    preview = box.restore("top/", at, "--dry-run")
    report = box.restore("top/", at)
    assert actions(report) == actions(preview)
    assert box.files() == before | {"top/other": b"old"}
    assert count < LARGE or actions(report) == {"top/trip/": "rename", "top/trip/0": "revert"}
    undo(node, report)
    assert box.files() == damaged

    # Its old name returns beside it.
    box.restore("top/trip/", at)
    assert box.files() == damaged | before


def test_a_file_and_a_folder_that_replaced_each_other(node: Node, family: tuple[Member, Member]) -> None:  # noqa: F811
    ana, _ = family
    top = f"{ana.name}/top/"
    ana.put(f"{top}was-file")
    ana.put(f"{top}was-folder/file")
    before = contents(node, "home", top)
    at = position(node, "home")
    for old, new in [("was-file", "was-file/new"), ("was-folder/file", "was-folder")]:
        delete(ana, top + old)
        ana.put(top + new)

    for name in ("was-file", "was-folder"):
        assert command(ana, "restore", f"home/{top}{name}", "--at", at)["trashed"] == 1
    assert contents(node, "home", top) == before


def test_an_older_file_never_ends_up_only_in_the_trash(node: Node, box: Bucket) -> None:
    box.put({"outside": b"only copy", "d/reused": b"secret", "d/kept": b"kept"})
    at = box.now()
    box.move("outside", "d/moved")
    box.delete("d/reused")
    node.run("erase", f"{box.name}/d/reused")
    box.put({"d/reused": b"second"})

    assert actions(box.restore("d/", at)) == {"d/moved": "keep", "d/reused": "keep"}
    box.restore("", at)
    assert box.files() == {"outside": b"only copy", "d/reused": b"second", "d/kept": b"kept"}


def sizes(versions: list[dict]) -> list[int]:
    return [version["size"] for version in versions]


@pytest.mark.parametrize("how", ["restore", "by", "snapshot", "copy", "undelete", "moved folder", "copy after a move", "key by key"])
def test_a_restored_file_keeps_its_versions_when_the_renamed_one_is_erased(node: Node, box: Bucket, how: str) -> None:
    box.put({"d/t": b"1", "d/other": b"other", "top/": b""})
    draft = box.now()
    box.put({"d/t": b"22"})
    good = box.now()
    if how == "snapshot":
        node.run("snapshot", "create", box.name, "good")

    box.put({"d/t": b"333"})
    damaged = box.now()
    box.move("d/t", "d/t.locked")
    if how in ("moved folder", "copy after a move"):
        box.move("d/", "top/d/")

    key = "d/t"
    if how in ("restore", "moved folder"):
        box.restore("", good)
    elif how == "by":
        box.restore("", good, "--by", box.versions("d/other")[0]["actor"])
    elif how == "snapshot":
        node.run("snapshot", "restore", box.name, "good")
    elif how == "key by key":
        rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "d/"}, "Expiration": {"Days": 30}}
        box.s3.put_bucket_lifecycle_configuration(Bucket=box.name, LifecycleConfiguration={"Rules": [rule]})
        box.move("d/", "e/")
        box.restore("e/", good)
        key = "e/t"
    else:
        path = f"{box.name}/d/t"
        node.run(*(["undelete", path] if how == "undelete" else ["cp", "--at", good, path, f"stead:{path}"]))
        box.delete("d/t.locked", "top/d/t.locked")

    box.erase(prefix="")
    assert box.trash() == []
    assert sizes(box.versions(key)) == ([3, 2, 1] if how == "undelete" else [2, 1])
    assert box.had("d/t", draft) and box.had("d/t", damaged) == (how == "undelete")

    # The shared versions go with the last file that has them.
    box.delete(key)
    box.erase(prefix="")
    assert box.trash() == [] and not box.had("d/t", draft)


def test_an_erasure_keeps_the_versions_of_another_entry(node: Node, box: Bucket) -> None:
    for key, erased, expected in [("a", 0, [3, 2, 1]), ("b", 1, [2, 1])]:
        box.put({key: b"1"})
        box.put({key: b"22"})
        at = box.now()
        box.put({key: b"333"})
        box.delete(key)
        box.restore(key, at)
        box.delete(key)

        entries = box.trash()
        box.erase(ids=[entries.pop(erased)["id"]])
        assert box.trash() == entries
        node.run("undelete", f"{box.name}/{key}")
        assert sizes(box.versions(key)) == expected


@pytest.mark.parametrize("survivor", ["t", "t.locked"])
def test_an_undo_keeps_a_file_whose_other_name_is_erased(node: Node, box: Bucket, survivor: str) -> None:
    box.put({"t": b"1", "deleted": b"1"})
    at = box.now()
    box.put({"t": b"22"})
    box.move("t", "t.partial")
    box.move("t.partial", "t.locked")
    box.delete("deleted")

    report = box.restore("", at)
    if survivor == "t.locked":
        report = ok(node, node.ready, "POST", "restore", report["undo"])
    box.erase(keys=["t", "t.locked"])

    undone = ok(node, node.ready, "POST", "restore", report["undo"])
    assert actions(undone) == {survivor: "keep", "deleted": "trash" if survivor == "t" else "restore"}
    assert sizes(box.versions(survivor)) == ([1] if survivor == "t" else [2, 1])


@pytest.mark.parametrize("count", [2, LARGE])
def test_a_versioned_folder_leaves_its_entries_behind_at_every_size(box: Bucket, count: int) -> None:
    box.s3.put_bucket_versioning(Bucket=box.name, VersioningConfiguration={"Status": "Enabled"})
    box.put({f"a/{number}": b"1" for number in range(count)})
    box.put({"a/1": b"22"})
    box.delete("a/0")
    (entry,) = box.trash()

    box.move("a/", "b/")
    assert (box.trash(), sizes(box.versions("b/1"))) == ([entry], [2, 1])


def test_a_time_without_history_needs_a_snapshot(node: Node, box: Bucket) -> None:
    box.put({"a": b"first"})
    node.run("snapshot", "create", box.name, "good")
    box.put({"a": b"second", "b": b"second"})
    at = box.now()
    box.put({"a": b"third", "b": b"third"})
    node.run("gc", "--bucket", box.name, "--free-now")

    refusal = node.run("restore", box.name, "--at", at, check=False)
    assert refusal.returncode and "nearest snapshot" in refusal.stderr
    assert actions(box.restore("", at, "--allow-incomplete")) == {"a": "keep", "b": "keep"}
    box.restore("", "good")
    assert box.files() == {"a": b"first"}


def test_a_mistake_is_an_error_and_changes_nothing(node: Node, box: Bucket) -> None:
    at = box.now()
    box.put({"a": b"content"})

    for path, options, message in [
        ("", ["--at", "soon"], "is not a time"),
        ("", ["--at", "999999999"], "is not a time"),
        ("", ["--at", "2001-01-01"], "did not exist"),
        ("", ["--at", "2999-01-01"], "is in the future"),
        ("b", ["--at", at], "does not exist"),
        ("a/", ["--at", at, "--dry-run"], "does not exist"),
        ("a", ["--at", at, "--by", "bne"], "is not a known user"),
    ]:
        result = node.run("restore", f"{box.name}/{path}", *options, check=False)
        assert result.returncode and message in result.stderr, options
    assert box.files() == {"a": b"content"}

    # A restore can be repeated after it has trashed its path.
    assert [box.restore("a", at)["trashed"] for _ in range(2)] == [1, 0]


def test_by_knows_users_without_changes_and_deleted_users(node: Node, shared: Shared) -> None:  # noqa: F811
    ana, ben, folder = shared
    request = {"bucket": "home", "path": folder, "at": position(node, "home"), "by": ben.name}
    assert ana.ok("POST", "restore", request)["changes"] == []

    ben.put(f"{folder}readme", b"ben")
    node.run("user", "delete", ben.name)
    assert [ana.ok("POST", "restore", request)["reverted"] for _ in range(2)] == [1, 0]

    # A member cannot tell a service key's name from a misspelled one.
    node.run("key", "create", f"service-{ana.name}")
    for name in ("bne", f"service-{ana.name}"):
        assert ana.call("POST", "restore", request | {"by": name}).status == 400
    assert node.json("restore", f"home/{folder}", "--at", request["at"], "--by", f"service-{ana.name}")["changes"] == []


def test_a_full_quota_and_a_locked_file(node: Node, box: Bucket) -> None:
    before = {"a": b"x" * 400, "locked": b"old", "z": b"old"}
    box.put(before)
    at = box.now()
    box.delete("a")
    box.put({"b": b"y" * 400, "locked": b"new", "z": b"new"})
    ok(node, node.ready, "PUT", f"quotas/{box.name}", {"bytes": 500})
    assert Dav(node)("LOCK", f"/{box.name}/locked", LOCK).status == 200

    result = node.run("restore", box.name, "--at", at, check=False)
    assert result.returncode and "has locked it over WebDAV" in result.stdout and "To undo: stead restore" in result.stdout
    assert box.files() == before | {"locked": b"new"}


def test_attributes_and_links_return(node: Node, box: Bucket) -> None:
    with mounted(node, bucket=box.name) as root:
        folder = root / "top/closed"
        folder.mkdir(parents=True)
        (folder / "program").write_bytes(b"code")
        (folder / "program").chmod(0o4750)
        os.setxattr(folder / "program", "user.note", b"kept")
        os.link(folder / "program", folder / "hard")
        (folder / "soft").symlink_to("program")
        (root / "top").chmod(0o750)
    at = box.now()
    node.run("rm", "-r", f"{box.name}/top/")

    box.restore("top/closed/", at)
    with mounted(node, bucket=box.name) as root:
        folder = root / "top/closed"
        assert [path.stat().st_mode & 0o7777 for path in (root / "top", folder / "program")] == [0o750, 0o4750]
        assert os.getxattr(folder / "program", "user.note") == b"kept"
        assert os.readlink(folder / "soft") == "program" and (folder / "hard").samefile(folder / "program")


def test_by_takes_back_one_users_changes(node: Node, shared: Shared) -> None:  # noqa: F811
    ana, ben, folder = shared
    for name in ("encrypted", "edited-before", "edited-after", "untouched"):
        ana.put(folder + name, b"old")
    at = position(node, "home")

    for name in ("edited-before", "untouched", "created"):
        ana.put(folder + name, b"ana")
    for name in ("encrypted", "edited-before", "edited-after", "note"):
        ben.put(folder + name, b"ben")
    # A session and a key are the same actor.
    delete(ben, f"{folder}created")
    move(ben, f"{folder}encrypted", f"{folder}encrypted.locked")
    ana.put(f"{folder}edited-after", b"ana")

    report = command(ana, "restore", f"home/{folder}", "--at", at, "--by", ben.name)
    kept = [(change["key"], change["reason"]) for change in report["changes"] if change["action"] == "keep"]
    assert report["by"] == ben.name and kept == [(f"{folder}edited-after", f"{ana.name} has changed it since")]
    by_ana = dict.fromkeys(["edited-before", "edited-after", "untouched", "created"], b"ana")
    assert contents(node, "home", folder) == by_ana | {"encrypted": b"old", "readme": b"content"}

    again = node.json("restore", f"home/{folder}", "--at", at, "--by", ben.name)
    assert actions(again) == {f"{folder}edited-after": "keep"}


def test_by_a_key_spares_its_users_other_changes(node: Node, family: tuple[Member, Member]) -> None:  # noqa: F811
    ana, _ = family
    folder = f"{ana.name}/work/"
    for name in ("by-key", "by-session", "by-both"):
        ana.put(folder + name, b"old")
    at = position(node, "home")

    for name in ("by-key", "by-both", "added"):
        ana.put(folder + name, b"key")
    for name in ("by-session", "by-both"):
        ana.ok("PUT", f"objects/home/{folder}{name}", b"session")

    report = ana.ok("POST", "restore", {"bucket": "home", "path": folder, "at": at, "by": ana.key["access_key"]})
    assert actions(report) == {f"{folder}by-key": "revert", f"{folder}added": "trash", f"{folder}by-both": "keep"}
    assert contents(node, "home", folder) == {"by-key": b"old", "by-session": b"session", "by-both": b"session"}


def test_by_a_key_refuses_changes_that_record_none(node: Node, box: Bucket) -> None:
    box.put({"a": b"old"})
    at = box.now()
    box.put({"a": b"new"})
    user = ok(node, node.ready, "GET", f"file-versions/{box.name}/a")["items"][0]["actor"]
    second_key = node.json("key", "create", user)["access_key"]

    result = node.run("restore", box.name, "--at", at, "--by", second_key, check=False)
    assert result.returncode and f"`--by {user}` covers all" in result.stdout
    assert box.files() == {"a": b"new"}


@pytest.mark.parametrize("renamer", ["attacker", "owner"])
def test_by_follows_the_renames_of_folders(node: Node, shared: Shared, renamer: str) -> None:  # noqa: F811
    ana, ben, folder = shared
    for number in range(LARGE):
        ana.put(f"{folder}a/{number}", b"old")
    before = contents(node, "home", f"{folder}a/")
    at = position(node, "home")

    ben.put(f"{folder}a/0", b"ben")
    move(ben if renamer == "attacker" else ana, f"{folder}a/", f"{folder}b/")
    ben.put(f"{folder}b/1", b"ben")
    ana.put(f"{folder}b/2", b"ana")

    node.run("restore", f"home/{folder}", "--at", at, "--by", ben.name)
    name = "a" if renamer == "attacker" else "b"
    expected = {f"{name}/{key}": body for key, body in (before | {"2": b"ana"}).items()}
    assert contents(node, "home", folder) == expected | {"readme": b"content"}


def test_a_folder_that_keeps_a_file_is_not_trashed(node: Node, shared: Shared) -> None:  # noqa: F811
    ana, ben, folder = shared
    ana.put(f"{folder}d/old")
    ana.put(f"{folder}implicit/old")
    at = position(node, "home")

    move(ben, f"{folder}d/", f"{folder}d2/")
    for name in ("d2/empty/", "d2/sub/", "implicit/"):
        ben.put(folder + name, b"")
    ana.put(f"{folder}d2/sub/new")

    request = {"bucket": "home", "path": folder, "at": at, "by": ben.name}
    expected = {"d/old": "restore", "d2/old": "trash", "d2/empty/": "trash", "implicit/": "revert"}
    for is_preview in (True, False):
        report = ana.ok("POST", "restore", request | {"dry_run": is_preview})
        assert actions(report) == {folder + name: action for name, action in expected.items()}
    assert list(contents(node, "home", folder)) == ["d/old", "d2/", "d2/sub/", "d2/sub/new", "implicit/old", "readme"]


@pytest.mark.parametrize("attachment", ["share", "link", "quota"])
def test_a_small_folder_returns_with_its_share_link_or_quota(node: Node, family: tuple[Member, Member], attachment: str) -> None:  # noqa: F811
    ana, ben = family
    folder = f"{ana.name}/trip/"
    ana.put(f"{folder}plan")
    if attachment == "share":
        ana.share(folder, user=ben.name)
    elif attachment == "link":
        ana.link(folder)
    else:
        node.run("quota", "set", f"home/{folder}", "--objects", "5")

    at = position(node, "home")
    move(ana, folder, f"{ana.name}/locked/")
    assert actions(command(ana, "restore", f"home/{ana.name}/", "--at", at)) == {folder: "rename"}

    listing = json.dumps(ok(node, node.ready, "GET", "quotas") if attachment == "quota" else ana.ok("GET", "shares"))
    assert folder in listing and f"{ana.name}/locked/" not in listing


def test_a_folder_that_is_renamed_back_stays_shared(node: Node, family: tuple[Member, Member]) -> None:  # noqa: F811
    ana, ben = family
    for number in range(LARGE):
        ana.put(f"{ana.name}/trip/{number}", b"old")
    ana.share(f"{ana.name}/trip/", user=ben.name)
    at = position(node, "home")
    ana.put(f"{ana.name}/trip/0", b"new")
    move(ana, f"{ana.name}/trip/", f"{ana.name}/locked/")

    # A share covers no history from before its folder was renamed.
    assert command(ana, "restore", f"home/{ana.name}", "--at", at)["closed"] == 1
    assert [ben.get(f"{ana.name}/trip/{number}") for number in (0, 1)] == [403, b"old"]
    command(ana, "reopen", f"home/{ana.name}/trip/")
    assert ben.get(f"{ana.name}/trip/0") == b"old"


def test_a_member_restores_only_what_they_may_see(node: Node, family: tuple[Member, Member]) -> None:  # noqa: F811
    ana, ben = family
    folder = f"{ana.name}/shared/"
    for name in ("open", "withdrawn", "early"):
        ana.put(folder + name, b"old")
    before_share = position(node, "home")
    delete(ana, f"{folder}early")
    ana.share(folder, user=ben.name, writable=True)
    at = position(node, "home")
    ana.put(f"{folder}open", b"new")
    move(ana, f"{folder}withdrawn", f"{ana.name}/private")

    for path, time in [("", at), (f"{ana.name}/", at), (f"{ana.name}/diary.txt", at), (folder, before_share)]:
        assert ben.call("POST", "restore", {"bucket": "home", "path": path, "at": time}).status == 403, path
    report = ben.ok("POST", "restore", {"bucket": "home", "path": folder, "at": at})
    assert actions(report) == {f"{folder}open": "revert"} and "withdrawn" not in json.dumps(report)

    # The owner gets everything back, but the recipient gains nothing.
    assert command(ana, "restore", f"home/{folder}", "--at", before_share)["closed"] == 2
    assert [ben.get(folder + name) for name in ("open", "withdrawn", "early")] == [b"old", 403, 403]
