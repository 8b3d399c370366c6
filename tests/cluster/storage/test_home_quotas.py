"""Each home pays for its own history and for its uploads."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from accounts import call, command, ok, s3, s3_code
from mounts import remote
from nodes import Cluster, Node, wait_for
from office import User, agreed, start, unless_refused
from shares import Dav, NfsError
from storage import MIB


def save(user: User, key: str, mib: int) -> bytes:
    content = os.urandom(mib * MIB)
    user.s3.put_object(Bucket="home", Key=key, Body=content)
    return content


def stead(user: User, *words: str, check: bool = True):
    return command(*remote(user.node, user.key), *words, check=check)


def keys(user: User) -> list[str]:
    return [item["Key"] for item in user.s3.list_objects_v2(Bucket="home", Prefix=f"{user.name}/").get("Contents", [])]


def position(node: Node) -> int:
    return ok(node, node.ready, "GET", "timeline/home")["last"]["position"]


def wait_for_history(node: Node, mib: int) -> None:
    wait_for(lambda: node.status()["history_bytes"] == mib * MIB)


def undeleted(user: User, key: str) -> bytes | None:
    ok(user.node, user.session, "POST", "undelete", {"bucket": "home", "key": key})
    return user.api("GET", f"objects/home/{key}")


@pytest.mark.parametrize("quotas", [["home"], ["home/*"], ["home", "home/*"]], ids=" and ".join)
def test_saves_push_out_only_their_own_surplus_versions(cluster: Cluster, quotas: list[str]) -> None:
    node, (_, ben, kim) = start(cluster)
    for path in quotas:
        node.run("quota", "set", path, "--size", "16MiB")
    deleted = {}
    for user, key, mib in (ben, "ben/thesis", 12), (kim, "kim/letter", 2):
        deleted[key] = save(user, key, mib)
        user.s3.delete_object(Bucket="home", Key=key)
    notes = save(kim, "kim/notes", 2)
    save(kim, "kim/mail/box", 4)
    early = position(node)
    save(kim, "kim/notes", 0)

    for _ in range(8):
        save(kim, "kim/mail/box", 4)
    wait_for_history(node, 12 + 16)

    assert kim.api("GET", f"objects/home/kim/notes?at={early}") == notes
    for key, status in (node.ready, 410), (kim.key, 410), (ben.key, 403):
        assert call(node, key, "GET", f"objects/home/kim/mail/box?at={early}").status == status
    assert call(node, node.ready, "GET", f"objects/home?prefix=ben%2F&at={early}").status == 200
    assert call(node, node.ready, "GET", f"objects/home?prefix=kim%2F&at={early}").status == 410
    node.run("view", "rebuild")
    wait_for_history(node, 12 + 16)
    assert undeleted(kim, "kim/letter") == deleted["kim/letter"]
    node.run("quota", "set", quotas[0], "--size", "32MiB")
    assert undeleted(ben, "ben/thesis") == deleted["ben/thesis"]


def test_a_recipient_does_not_push_out_the_history_of_the_owner(cluster: Cluster) -> None:
    node, (_, ben, kim) = start(cluster)
    node.run("quota", "set", "home/*", "--size", "16MiB")
    thesis = save(ben, "ben/thesis", 14)
    ben.s3.delete_object(Bucket="home", Key="ben/thesis")
    original = save(ben, "ben/shared/plan", 4)
    before = position(node)
    node.run("share", "add", "home/ben/shared", "--user", "kim", "--write")

    for number in range(5):
        save(kim, "ben/shared/plan", 4)
        save(kim, f"ben/shared/{number}", 4)
        kim.s3.delete_object(Bucket="home", Key=f"ben/shared/{number}")
    wait_for_history(node, 14 + 16)

    assert ben.api("GET", f"objects/home/ben/shared/plan?at={before}") == original
    node.run("quota", "set", "home/*", "--size", "32MiB")
    assert undeleted(ben, "ben/thesis") == thesis


def test_saves_through_temporary_files_go_before_a_deleted_file(cluster: Cluster) -> None:
    node, (_, _, kim) = start(cluster)
    node.run("quota", "set", "home/kim", "--size", "16MiB")
    letter = save(kim, "kim/letter", 4)
    kim.s3.delete_object(Bucket="home", Key="kim/letter")

    for number in range(8):
        save(kim, f"kim/{number}.part", 4)
        assert kim.dav.move(f"/home/kim/{number}.part", "/home/kim/film") < 300

    # Each of the three kept versions has two names, and the current one has its temporary name.
    wait_for_history(node, 4 + 3 * 8 + 4)
    assert undeleted(kim, "kim/letter") == letter


def test_an_unfinished_upload_counts_in_every_protocol(cluster: Cluster) -> None:
    node, (ana, _, _) = start(cluster)
    assert ana.dav("MKCOL", "/office/team").status == 201
    assert ana.dav("PUT", "/office/team/file", b"").status == 201
    node.run("quota", "set", "office/team", "--size", "100KiB")
    target = {"Bucket": "office", "Key": "team/large"}
    target["UploadId"] = ana.s3.create_multipart_upload(**target)["UploadId"]
    ana.s3.upload_part(**target, PartNumber=1, Body=bytes(90 << 10))

    [quota] = ok(node, ana.session, "GET", "quotas")["folders"]
    assert (quota["used_bytes"], quota["upload_bytes"]) == (90 << 10, 90 << 10)
    assert "Unfinished" in node.run("quota", "show").stdout
    assert s3_code(ana.s3.upload_part, **target, PartNumber=2, Body=bytes(20 << 10)) == "QuotaExceeded"
    assert not agreed(ana.writes("office/team/file", bytes(20 << 10)))

    ana.s3.abort_multipart_upload(**target)
    assert agreed(ana.writes("office/team/file", bytes(20 << 10)))


def test_a_member_lists_and_aborts_only_her_own_unfinished_uploads(cluster: Cluster) -> None:
    node, (_, ben, kim) = start(cluster)
    node.run("quota", "set", "home/*", "--size", "100KiB")
    for user, key in (ben, "ben/film"), (kim, "kim/film"), (kim, "kim/films/one"):
        upload = user.s3.create_multipart_upload(Bucket="home", Key=key)["UploadId"]
        user.s3.upload_part(Bucket="home", Key=key, UploadId=upload, PartNumber=1, Body=bytes(50 << 10))

    def listed(user: User, *words: str) -> list[tuple[str, int]]:
        return [(item["key"], item["bytes"]) for item in json.loads(stead(user, "quota", "uploads", *words, "--json").stdout)["items"]]

    assert "stead quota uploads" in call(node, kim.key, "PUT", "objects/home/kim/letter", b"x").json["next"]
    first = ok(node, kim.key, "GET", "uploads?path=home%2Fkim&limit=1")
    second = ok(node, kim.key, "GET", f"uploads?path=home%2Fkim&cursor={first['next']}")
    assert [item["key"] for item in first["items"] + second["items"]] == ["kim/film", "kim/films/one"]
    for path in "home", "home/ben":
        assert stead(kim, "quota", "uploads", path, "--abort", check=False).returncode

    assert listed(kim, "home/kim/film", "--abort") == [("kim/film", 50 << 10)]
    assert "aborted 1 upload" in stead(kim, "quota", "uploads", "home/kim/", "--abort").stdout
    assert (listed(kim, "home/kim"), listed(ben, "home/ben")) == ([], [("ben/film", 50 << 10)])
    kim.s3.put_object(Bucket="home", Key="kim/letter", Body=bytes(100 << 10))


def test_deleting_a_home_only_empties_it(cluster: Cluster) -> None:
    node, (_, _, kim) = start(cluster)
    node.run("quota", "set", "home/*", "--size", "1MiB")

    def over_s3() -> None:
        assert "Errors" not in kim.s3.delete_objects(Bucket="home", Delete={"Objects": [{"Key": key} for key in keys(kim)]})

    def over_webdav() -> None:
        assert kim.dav("DELETE", "/home/kim/").status == 204

    def with_versions() -> None:
        node.s3().put_bucket_versioning(Bucket="home", VersioningConfiguration={"Status": "Enabled"})
        stead(kim, "rm", "-r", "--versions", "home/kim/", "--yes")

    assert kim.dav("PUT", "/home/kim/letter", b"x").status == 201
    assert "deleted 1 object" in stead(kim, "rm", "-r", "home/kim/", "--yes").stdout
    stead(kim, "undelete", "home/kim/")
    assert keys(kim) == ["kim/", "kim/letter"]
    assert "only the contents" in node.run("mv", "home/kim/", "home/other/", check=False).stderr

    for empty in over_s3, over_webdav, lambda: node.run("mv", "home/kim/", "office/kim/"), lambda: node.run("rm", "-r", "home/", "--yes"), with_versions:
        assert kim.dav("PUT", "/home/kim/letter", b"x").status < 300
        empty()
        assert keys(kim) == ["kim/"]

    kim.delete("home/kim", "smb")
    assert kim.listings("home/kim/") == {"s3": [], "webdav": [], "smb": []}
    assert "home/kim/" in node.run("quota", "list").stdout


def test_the_folder_of_a_former_member_can_replace_a_home(cluster: Cluster) -> None:
    node, (_, ben, kim) = start(cluster)
    save(ben, "ben/letter", 0)
    node.run("user", "offboard", "ben", "--yes")
    admin = Dav(node)
    assert admin.move("/home/ben/", "/home/kim/") < 300
    assert keys(kim) == ["kim/", "kim/letter"]


def test_many_parts_fill_the_quota_of_a_tenant_exactly(cluster: Cluster) -> None:
    node = cluster.found()
    node.run("tenant", "create", "acme")
    node.run("tenant", "set", "acme", "--size", "300KiB")
    client = s3(node, node.json("key", "create", "boss", "--tenant", "acme"))
    client.create_bucket(Bucket="box")
    upload = client.create_multipart_upload(Bucket="box", Key="large")["UploadId"]

    def send(number: int) -> object:
        return unless_refused(lambda: client.upload_part(Bucket="box", Key="large", UploadId=upload, PartNumber=number, Body=bytes(1024)))

    with ThreadPoolExecutor(8) as pool:
        assert sum(part is not None for part in pool.map(send, range(1, 321))) == 300
    client.abort_multipart_upload(Bucket="box", Key="large", UploadId=upload)
    client.put_object(Bucket="box", Key="whole", Body=bytes(300 << 10))


def test_a_chosen_size_limits_all_homes_and_spares_the_small_ones(cluster: Cluster) -> None:
    node, (_, ben, kim) = start(cluster)
    # Ben's history is exactly half of the size, and mostly surplus.
    drafts = {}
    for _ in range(4):
        content = save(ben, "ben/thesis", 1)
        drafts[position(node)] = content
    # Long names spread the eviction over several events.
    for number in range(200):
        key = f"kim/{number:x<250}"
        kim.s3.put_object(Bucket="home", Key=key, Body=os.urandom(32 << 10))
        kim.s3.delete_object(Bucket="home", Key=key)

    node.run("bucket", "set", "home", "--history-size", "6MiB", "--yes")
    wait_for_history(node, 6)
    for at, content in drafts.items():
        assert ben.api("GET", f"objects/home/ben/thesis?at={at}") == content


def test_unflushed_writes_hold_their_room(cluster: Cluster) -> None:
    node, (ana, _, _) = start(cluster)
    for name in "ab":
        assert ana.dav("PUT", f"/office/{name}", b"").status == 201
    node.run("quota", "set", "office", "--size", "30KiB")

    with ana.nfs() as (client, root):
        first = client.lookup(root, "a")
        client.write(first, 0, bytes(20 << 10), stable=0)
        with pytest.raises(NfsError):
            client.write(client.lookup(root, "b"), 0, bytes(20 << 10), stable=0)
        client.write(first, 20 << 10, bytes(10 << 10), stable=2)
    assert ana.api("GET", "objects/office/a") == bytes(30 << 10)


def test_parallel_uploads_fill_a_quota_exactly(cluster: Cluster, tmp_path: os.PathLike[str]) -> None:
    node, (_, _, kim) = start(cluster)
    node.run("quota", "set", "home/*", "--size", "20MiB")
    with ThreadPoolExecutor(10) as pool:
        stored = pool.map(lambda number: unless_refused(lambda: save(kim, f"kim/{number}", 4)), range(10))
        assert sum(content is not None for content in stored) == 5

    # A copy that cannot fit leaves no parts behind.
    large = os.path.join(tmp_path, "large")
    with open(large, "wb") as file:
        file.truncate(100 * MIB)
    node.run("quota", "set", "home/*", "--size", "90MiB")
    assert "quota exceeded" in node.run("cp", large, "stead:home/kim/large", check=False).stderr
    assert [quota["upload_bytes"] for quota in ok(node, kim.session, "GET", "quotas")["folders"]] == [0]
