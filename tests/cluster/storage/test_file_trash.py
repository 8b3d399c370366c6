"""The trash of files: its entries, moves between owners, moves out of a share, and erasing."""

import json
import subprocess
from urllib.parse import quote

import pytest
from accounts import call, own_key
from conftest import made
from mounts import remote
from shares import Dav
from test_renames import LARGE, events
from test_sharing import family  # noqa: F401


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found("--enable", "webdav")


@pytest.fixture
def shared(family):  # noqa: F811
    """An owner, a recipient, and the folder that both may edit."""
    owner, recipient = family
    folder = f"{owner.name}/shared/"
    owner.put(f"{folder}readme")
    owner.share(folder, user=recipient.name, writable=True)
    return owner, recipient, folder


def write(member, key, body=b"content"):
    """Returns the query that reads this version."""
    return f"?at={member.ok('PUT', f'objects/home/{key}', body)['position']}"


def fill(member, folder, count):
    keys = sorted(f"{folder}{number}" for number in range(count))
    for key in keys:
        write(member, key)
    return keys


def move(member, old, new):
    member.ok("POST", "move", {"bucket": "home", "from": old, "to": new})


def delete(member, key):
    member.ok("DELETE", f"objects/home/{key}")


def undelete(member, key):
    return member.call("POST", "undelete", {"bucket": "home", "key": key}).status


def erase(member, **body):
    return member.call("POST", "erase", {"bucket": "home", **body})


def command(member, *words):
    return json.loads(subprocess.check_output([member.node.binary, *remote(member.node, member.key), *words, "--json"]))


def trash(member):
    return [item["key"] for item in member.ok("GET", f"deleted/home?prefix={member.name}%2F")["items"]]


@pytest.mark.parametrize("protocol", ["api", "webdav"])
def test_a_move_to_another_owner_leaves_files_and_history_behind(node, shared, protocol):
    owner, recipient, folder = shared
    keys = fill(owner, f"{folder}album/", LARGE)
    delete(owner, keys[0])
    # The files are in the trash even though their first owner can still read them.
    recipient.share(recipient.name, user=owner.name)
    taken = f"{recipient.name}/album/"
    if protocol == "api":
        move(recipient, f"{folder}album/", taken)
    else:
        assert Dav(node).move(f"/home/{folder}album/", f"/home/{taken}") == 201
    assert undelete(recipient, f"{taken}0") == 404
    delete(recipient, f"{taken}1")
    assert erase(recipient, prefix=taken).json["objects"] == 1
    assert trash(owner) == keys
    assert node.json("undelete", f"home/{folder}") == {"restored": LARGE}


@pytest.mark.parametrize("how", ["file", "s3", "small folder", "large folder"])
def test_a_file_that_leaves_a_share_takes_its_versions_and_old_names_along(shared, how):
    owner, recipient, folder = shared
    fill(owner, f"{folder}sub/", LARGE if how == "large folder" else 1)
    draft = f"{folder}draft"
    final = f"{folder}sub/final"
    private = f"{owner.name}/private"
    versions = [(draft, write(owner, draft))]
    move(owner, draft, final)
    versions += [(final, write(owner, final)) for _ in range(2)]
    assert [recipient.get(*version) for version in versions] == [b"content"] * 3
    if how == "file":
        move(owner, final, private)
    elif how == "s3":
        owner.s3.copy_object(Bucket="home", Key=private, CopySource=f"home/{final}")
        write(owner, f"{folder}unrelated")
        owner.s3.delete_object(Bucket="home", Key=final)
    else:
        move(owner, f"{folder}sub/", f"{private}/")
    assert recipient.trash(folder) == []
    for key, at in versions:
        assert recipient.get(key, at) == 403
        assert undelete(recipient, key) in (403, 404)
        assert recipient.ok("GET", f"file-versions/home/{key}")["items"] == []
        assert owner.get(key, at) == b"content"
    write(owner, final, b"another file")
    delete(owner, final)
    assert undelete(recipient, final) == 200


def test_emptying_the_trash_keeps_the_versions_of_existing_files(node, shared):
    owner, _, folder = shared
    at = {name: write(owner, folder + name) for name in ["a", "a2", "draft", "old"]}
    move(owner, f"{folder}draft", f"{folder}final")
    move(owner, f"{folder}old", f"{folder}existing")
    for name in ["a", "a2", "final"]:
        delete(owner, folder + name)

    def readable():
        return [name for name in at if owner.get(folder + name, at[name]) == b"content"]

    report = node.json("erase", f"home/{folder}", "--dry-run")
    assert (report["objects"], report["losses"][0]["resource"]) == (3, "bucket/home")
    assert readable() == list(at)
    assert "Erased 1 deleted file" in node.run("erase", f"home/{folder}a").stdout
    assert readable() == ["a2", "draft", "old"]
    assert "not a deleted file" in node.run("erase", f"home/{folder}existing", check=False).stderr
    assert erase(owner, prefix=f"{owner.name}/").json["objects"] == 2
    assert (readable(), trash(owner)) == (["old"], [])
    assert undelete(owner, f"{folder}final") == 404


def test_erasing_keeps_the_old_name_of_an_existing_file(shared):
    owner, _, folder = shared
    scan = f"{folder}scan"
    at = write(owner, scan, b"first")
    move(owner, scan, f"{folder}kept")
    assert erase(owner, keys=[scan]).json["objects"] == 0
    write(owner, scan, b"second")
    move(owner, scan, f"{folder}unwanted")
    delete(owner, f"{folder}unwanted")
    assert erase(owner, prefix=folder).json["objects"] == 1
    assert owner.get(scan, at) == b"first"


def entries(member, folder: str) -> list[dict]:
    return member.ok("GET", f"deleted/home?group=true&prefix={quote(folder, safe='')}")["items"]


def restore(member, entry: dict, **more):
    return member.call("POST", "undelete", {"bucket": "home", "id": entry["id"], **more})


def version_sizes(member, key: str) -> list[int]:
    return [version["size"] for version in member.ok("GET", f"file-versions/home/{quote(key)}")["items"]]


def test_erasing_a_reused_name_keeps_the_versions_of_other_files(node, shared):
    owner, _, folder = shared
    scan = f"{folder}scan"
    kept = write(owner, scan, b"1")
    write(owner, scan, b"22")
    move(owner, scan, f"{folder}kept")
    erased = write(owner, scan, b"333")
    delete(owner, scan)
    write(owner, scan, b"4444")
    write(owner, scan, b"55555")

    (entry,) = entries(owner, folder)
    assert node.json("erase", "home", "--id", entry["id"])["objects"] == 1
    assert (trash(owner), owner.get(scan, kept)) == ([], b"1")
    assert owner.get(scan, erased) in (403, 404)
    assert (version_sizes(owner, f"{folder}kept"), version_sizes(owner, scan)) == ([2, 1], [5, 4])
    assert erase(owner, ids=[entry["id"]]).status == 404


def test_each_deletion_of_a_name_returns_by_its_id(node, shared):
    owner, recipient, folder = shared
    key = f"{folder}cv.txt"
    for versions in [(b"1", b"same"), (b"22", b"same"), (b"333",)]:
        for body in versions:
            write(owner, key, body)
        delete(owner, key)
    third, second, first = entries(owner, folder)

    assert restore(recipient, first).json["key"] == key
    assert entries(owner, folder) == [third, second]
    assert restore(owner, second, to=key).status == 412
    assert undelete(owner, key) == 412
    assert node.json("undelete", "home", "--id", second["id"]) == {"restored": 1, "path": f"home/{folder}cv (restored).txt"}
    node.run("undelete", f"home/{key}", "--to", f"{folder}third")

    assert trash(owner) == []
    assert [version_sizes(owner, folder + name) for name in ("cv.txt", "cv (restored).txt", "third")] == [[4, 1], [4, 2], [3]]
    assert restore(owner, second).status == 404
    assert node.json("view", "rebuild")["equal"]


def test_only_one_restore_takes_an_entry_and_its_versions(shared):
    owner, _, folder = shared
    key = f"{folder}thesis"
    write(owner, key, b"1")
    at = write(owner, key, b"22")
    delete(owner, key)

    # A key that looks like the source of a restore is an ordinary key.
    lookalike = f"{key}?restored={at.removeprefix('?at=')}"
    owner.s3.put_object(Bucket="home", Key=lookalike, Body=b"22")
    move(owner, lookalike, f"{folder}other")
    assert trash(owner) == [key]

    owner.ok("POST", "undelete", {"bucket": "home", "key": key, "to": f"{folder}kept"})
    assert undelete(owner, key) == 404
    owner.ok("POST", "copy", {"source_bucket": "home", "source_key": key, "source_at": at.removeprefix("?at="), "bucket": "home", "key": key})
    delete(owner, key)
    assert erase(owner, keys=[key]).json["objects"] == 1
    assert version_sizes(owner, f"{folder}kept") == [2, 1]


def test_a_restore_into_another_home_leaves_the_owners_entry(shared):
    owner, recipient, folder = shared
    key = f"{folder}thesis"
    taken = f"{recipient.name}/thesis"
    write(owner, key)
    delete(owner, key)

    recipient.ok("POST", "undelete", {"bucket": "home", "key": key, "to": taken})
    assert trash(owner) == [key]

    delete(recipient, taken)
    assert erase(recipient, keys=[taken]).json["objects"] == 1
    assert undelete(owner, key) == 200


def test_an_id_gives_nobody_more_access(shared):
    owner, recipient, folder = shared
    private = fill(owner, f"{owner.name}/private/", 2)
    public = fill(owner, f"{folder}public/", 2)
    for key in private + public:
        delete(owner, key)
    hidden, visible = entries(owner, f"{owner.name}/")

    assert (restore(recipient, hidden).status, erase(recipient, ids=[hidden["id"]]).status) == (404, 404)
    assert erase(recipient, ids=[visible["id"]]).status == 403
    assert restore(recipient, visible, to=f"{owner.name}/elsewhere/").status == 403
    assert [restore(owner, {"id": text}).status for text in ("x", "0", "1-0", "99999999", f"{visible['id']}9")] == [400, 404, 404, 404, 404]
    assert restore(owner, visible, to=f"{folder}file").status == 400
    assert trash(owner) == private + public


@pytest.mark.parametrize("how", ["rm", "webdav", "s3"])
def test_a_deleted_folder_is_one_entry(node, shared, how):
    owner, _, folder = shared
    album = f"{folder}album/"
    earlier, *keys = fill(owner, album, 3) + fill(owner, f"{album}sub/", 2)
    delete(owner, earlier)
    if how == "rm":
        node.run("rm", "-r", f"home/{album}")
    elif how == "webdav":
        assert Dav(node)("DELETE", f"/home/{album}").status == 204
    else:
        for key in keys:
            owner.s3.delete_object(Bucket="home", Key=key)
    write(owner, keys[0], b"another file")

    entry, single = entries(owner, folder)
    assert (entry["key"], entry["files"], single["key"]) == (album, 4, earlier)
    assert "album/ (4 files)" in node.run("ls", "--deleted", f"home/{folder}").stdout
    restored = restore(owner, entry).json["key"]
    assert restored == f"{folder}album (restored)/"
    assert [key for key in owner.list(Prefix=restored) if not key.endswith("/")] == [key.replace(album, restored) for key in keys]
    assert (trash(owner), owner.get(keys[0])) == ([earlier], b"another file")


def test_undelete_of_a_deleted_folder_leaves_earlier_deletions(node, shared):
    owner, _, folder = shared
    album = f"{folder}album/"
    earlier, first, second = fill(owner, album, 3)
    delete(owner, earlier)
    node.run("rm", "-r", f"home/{album}")
    (entry, _) = entries(owner, folder)

    assert undelete(owner, second) == 200
    assert entries(owner, folder)[0]["id"] == entry["id"]
    assert "deleted before its folder" in node.run("undelete", f"home/{album}").stderr
    assert (owner.list(Prefix=album), trash(owner)) == ([first, second], [earlier])


@pytest.mark.parametrize("count", [2, LARGE])
def test_entries_and_versions_follow_renames_at_every_size(shared, count):
    owner, recipient, folder = shared
    gone, changed, *_ = fill(owner, f"{folder}a/", count)
    write(owner, changed, b"1")
    delete(owner, gone)
    (entry,) = entries(owner, folder)

    move(owner, f"{folder}a/", f"{folder}b/")
    between = write(owner, f"{folder}unrelated")
    move(owner, f"{folder}b/", f"{folder}c/")
    assert entries(owner, folder) == [{**entry, "key": f"{folder}c/0"}]
    assert version_sizes(owner, f"{folder}c/1") == [1, 7]
    assert [member.get(f"{folder}b/1", between) for member in (owner, recipient)] == [b"1", b"1"]
    assert restore(recipient, entry).json["key"] == f"{folder}c/0"


def test_a_versioned_bucket_has_an_entry_for_each_deletion(node):
    node.run("bucket", "create", "versioned", "--versioned")
    s3 = node.s3()
    for body in (b"1", b"22"):
        s3.put_object(Bucket="versioned", Key="key", Body=body)
        for _ in range(2):
            s3.delete_object(Bucket="versioned", Key="key")
    newer, older = node.json("ls", "--deleted", "versioned")["deleted"]

    for entry in (newer, older):
        node.run("undelete", "versioned", "--id", entry["id"])
    assert [s3.get_object(Bucket="versioned", Key=key)["Body"].read() for key in ("key", "key (restored)")] == [b"22", b"1"]
    assert node.json("ls", "--deleted", "versioned")["deleted"] == []


def test_a_reused_name_is_erased_if_the_renamed_file_loses_nothing(shared):
    owner, _, folder = shared
    scan = f"{folder}scan"
    write(owner, scan, b"only version")
    move(owner, scan, f"{folder}kept")
    write(owner, scan, b"unwanted")
    delete(owner, scan)
    assert erase(owner, keys=[scan]).json["objects"] == 1


@pytest.mark.parametrize("grant", ["share", "link"])
def test_undelete_closes_files_that_were_deleted_before_the_folder_was_shared(node, family, grant):  # noqa: F811
    owner, recipient = family
    folder = f"{owner.name}/album/"
    private, named, public, _ = fill(owner, folder, 4)
    outside = f"{owner.name}/diary.txt"
    for key in (private, named, outside):
        delete(owner, key)
    if grant == "share":
        owner.share(folder, user=recipient.name)
    else:
        owner.link(folder)
    delete(owner, public)
    assert command(owner, "undelete", f"home/{owner.name}/", "--skip-unshared") == {"restored": 2, "skipped": 2}
    assert trash(owner) == [private, named]
    assert "stead reopen" in node.run("undelete", f"home/{named}").stderr
    assert node.json("undelete", f"home/{folder}") == {"restored": 1, "closed": [f"home/{private}"]}
    assert (trash(owner), owner.get(private)) == ([], b"content")
    if grant == "share":
        assert [recipient.get(key) for key in (private, named, public)] == [403, 403, b"content"]


def test_history_shows_a_member_the_versions_of_a_file(family):  # noqa: F811
    owner, other = family
    key = f"{owner.name}/notes"
    write(owner, key, b"1")
    write(owner, key, b"22")
    assert [version["size"] for version in command(owner, "history", f"home/{key}")["versions"]] == [1, 2]
    with pytest.raises(subprocess.CalledProcessError):
        command(other, "history", f"home/{key}")


def test_only_the_owner_erases(node, shared):
    owner, recipient, folder = shared
    key = f"{folder}file"
    write(recipient, key)
    delete(recipient, key)
    assert erase(recipient, keys=[key]).status == 403
    assert erase(owner, keys=[key, f"{recipient.name}/file"]).status == 403
    assert erase(owner, prefix="").status == 403
    read_only = own_key(node, owner.session, read_only=True)
    assert call(node, read_only, "POST", "erase", {"bucket": "home", "keys": [key]}).status == 403
    for body in [{}, {"keys": []}, {"prefix": owner.name}, {"prefix": folder, "keys": [key]}]:
        assert erase(owner, **body).status == 400
    assert trash(owner) == [key]


def test_a_snapshot_keeps_an_erased_file(node, shared):
    owner, _, folder = shared
    key = f"{folder}file"
    at = write(owner, key)
    node.run("snapshot", "create", "home", "before")
    delete(owner, key)
    assert erase(owner, keys=[key]).json["kept"] == 1
    assert (trash(owner), owner.get(key, at)) == ([], b"content")


def test_undelete_of_a_folder_skips_temporary_names(node, shared):
    owner, _, folder = shared
    write(owner, f"{folder}.file.tmp")
    move(owner, f"{folder}.file.tmp", f"{folder}file")
    node.run("cp", f"stead:home/{folder}file", f"stead:home/{folder}copy")
    node.run("rm", f"home/{folder}file")
    assert node.json("undelete", f"home/{folder}") == {"restored": 1}
    assert owner.get(f"{folder}file") == b"content"
    assert node.json("undelete", f"home/{folder}.file.tmp") == {"restored": 1}


def test_only_a_related_lifecycle_rule_makes_a_rename_move_each_key(node, shared):
    owner, _, folder = shared
    fill(owner, f"{folder}a/", LARGE)
    rule = {"ID": "logs", "Status": "Enabled", "Filter": {"Prefix": f"{folder}logs/1"}, "Expiration": {"Days": 30}}
    node.s3().put_bucket_lifecycle_configuration(Bucket="home", LifecycleConfiguration={"Rules": [rule]})
    assert events(node, lambda: move(owner, f"{folder}a/", f"{folder}b/")) < 10
    assert events(node, lambda: move(owner, f"{folder}b/", f"{folder}logs/")) > LARGE


def test_a_folder_beyond_one_commit_moves_to_another_owner(node, shared):
    owner, recipient, folder = shared
    # Long keys reach the size limit of a commit with fewer files.
    deep = f"{'d' * 230}/" * 4
    keys = fill(owner, f"{folder}{deep}album/", 2100)
    write(recipient, f"{recipient.name}/{deep}readme")
    taken = f"{recipient.name}/{deep}album/"
    assert Dav(node).move(f"/home/{folder}{deep}album/", f"/home/{taken}") == 502
    move(recipient, f"{folder}{deep}album/", taken)
    arrived = node.s3().get_paginator("list_objects_v2").paginate(Bucket="home", Prefix=taken)
    assert sum(size > 0 for size in arrived.search("Contents[].Size")) == len(keys)
    assert node.json("undelete", f"home/{folder}") == {"restored": len(keys)}
