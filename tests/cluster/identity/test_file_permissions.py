"""Modes and ACLs bind a user in every protocol."""

import contextlib
import os
import stat
import struct

import office
import pytest
from access import fetch
from accounts import ok, own_key, person, s3, s3_code
from conftest import made
from mounts import remote
from office import ALLOW, DENY, EVERYONE, FULL_CONTROL, agreed, posix_acl
from prerequisites import require_fuse
from shares import mounted
from smb2 import CREATE_NEW, DIRECTORY, MAY_DELETE, MAY_WRITE, SmbError

OLD_OWNER = 1026


class Place:
    """A new folder of the bucket `office`, which ana has made over SMB."""

    def __init__(self, node, users, mount):
        self.node = node
        self.ana, self.ben, self.kim = users
        self.key = f"f{os.urandom(3).hex()}"
        self.path = f"office/{self.key}"
        self.local = mount / self.key
        self.mkdir("")

    def mkdir(self, name):
        with self.ana.smb("office").opened(f"{self.key}/{name}".rstrip("/"), disposition=CREATE_NEW, options=DIRECTORY):
            pass

    def save(self, name, content=b"secret"):
        with self.ana.smb("office").opened(f"{self.key}/{name}", MAY_WRITE, CREATE_NEW) as handle:
            self.ana.smb("office").write(handle, 0, content)
        return f"{self.path}/{name}"

    def close(self, name):
        self.ana.set_windows_acl(f"{self.path}/{name}", (ALLOW, self.ana.sid, FULL_CONTROL))


@pytest.fixture(scope="module")
def started():
    require_fuse()
    for cluster in made():
        node, users = office.start(cluster)
        with mounted(node, bucket="office") as mount:
            yield node, users, mount


@pytest.fixture
def place(started):
    return Place(*started)


def all_keys(user, prefix):
    pages = user.s3.get_paginator("list_objects_v2").paginate(Bucket="office", Prefix=prefix, PaginationConfig={"PageSize": 1})
    return [item["Key"] for page in pages for item in page.get("Contents", [])]


def test_a_closed_folder_hides_its_files_and_their_names(place):
    place.mkdir("Payroll")
    secrets = [place.save(f"Payroll/{name}") for name in ("a", "b", "c")]
    menu = place.save("menu", b"soup")
    place.close("Payroll")

    assert agreed(place.ana.reads(secrets[0])) == b"secret"
    assert agreed(place.ben.reads(menu)) == b"soup"
    assert agreed(place.ben.reads(secrets[0])) is None
    assert agreed(place.ben.listings(f"{place.path}/Payroll/")) is None
    assert not agreed(place.ben.writes(secrets[0], b"changed"))
    assert all_keys(place.ben, place.key) == [f"{place.key}/", f"{place.key}/Payroll/", f"{place.key}/menu"]
    assert s3_code(place.ben.s3.delete_object, Bucket="office", Key=f"{place.key}/Payroll/") == "AccessDenied"
    assert s3_code(place.ben.s3.put_object, Bucket="office", Key=f"{place.key}/Payroll/") == "AccessDenied"

    checked = place.node.run("access", "check", "ben", "s3:GetObject", secrets[0], check=False)
    assert checked.returncode == 1
    assert f"the permissions of {place.path}/Payroll/ deny it" in checked.stdout + checked.stderr


def test_administrators_and_service_keys_keep_their_reach(place):
    secret = place.save("secret")
    place.close("secret")
    service = s3(place.node, place.node.json("key", "create", place.key, "--bucket", "office"))

    assert service.get_object(Bucket="office", Key=f"{place.key}/secret")["Body"].read() == b"secret"
    answers = office.User(place.node, f"admin{place.key}", "admin").reads(secret)
    # Over NFS, the export has the administrator's key, and the client's id is only an id.
    assert answers.pop("nfs") is None
    assert agreed(answers) == b"secret"


def test_a_windows_acl_can_deny_one_user(place):
    path = place.save("plan")
    place.ana.set_windows_acl(path, (DENY, place.ben.sid, FULL_CONTROL), (ALLOW, EVERYONE, FULL_CONTROL))

    assert agreed(place.ben.reads(path)) is None
    assert agreed(place.kim.reads(path)) == b"secret"
    assert agreed(place.ben.listings(f"{place.path}/")) == ["plan"]

    link = ok(place.node, place.node.ready, "POST", "shares/links", {"path": f"{place.path}/"})["url"]
    assert fetch(f"{link}/plan").status in (403, 404)


def test_a_sid_names_a_user_only_in_the_domain_of_this_server(place):
    def sid(domain):
        return struct.pack("<BB5xBI", 1, 5, 5, 21) + domain + struct.pack("<I", 2 * place.ben.uid + 1000)

    paths = [place.save(name) for name in ("own", "foreign")]
    place.close("own")
    stored = os.getxattr(place.local / "own", "security.NTACL")
    own_domain = stored.split(struct.pack("<BB5xBI", 1, 5, 5, 21))[1][:12]
    for path, domain in zip(paths, [own_domain, bytes(range(12))]):
        place.ana.set_windows_acl(path, (ALLOW, place.ana.sid, FULL_CONTROL), (ALLOW, sid(domain), FULL_CONTROL))

    assert [agreed(place.ben.reads(path)) for path in paths] == [b"secret", None]


def test_a_member_cannot_close_a_whole_bucket(place):
    with pytest.raises(SmbError):
        place.kim.set_windows_acl("office/", (ALLOW, place.kim.sid, FULL_CONTROL))

    assert agreed(place.ben.reads(place.save("menu", b"soup"))) == b"soup"


@pytest.mark.parametrize("protocol", office.PROTOCOLS)
def test_other_users_cannot_delete_a_closed_file_or_one_in_a_sticky_folder(place, protocol):
    place.mkdir("Sticky")
    closed, sticky, other = (place.save(name) for name in ("closed", "Sticky/file", "other"))
    place.close("closed")
    os.chown(place.local / "Sticky", 0, 0)
    (place.local / "Sticky").chmod(0o1777)

    for path in (closed, sticky, other):
        place.ben.delete(path, protocol)
    assert [agreed(place.ana.reads(path)) for path in (closed, sticky, other)] == [b"secret", b"secret", None]


def test_the_recipient_of_a_bucket_has_its_whole_trash(place):
    place.ben.s3.put_object(Bucket="office", Key=f"{place.key}.txt", Body=b"top")
    place.ben.s3.delete_object(Bucket="office", Key=f"{place.key}.txt")

    assert f"{place.key}.txt".encode() in place.ben.api("GET", "deleted/office")


def test_replacing_or_copying_a_file_keeps_its_restrictions(place):
    path = place.save("secret")
    place.close("secret")

    assert agreed(place.ana.writes(path, b"new"))
    source = {"Bucket": "office", "Key": f"{place.key}/secret"}
    place.ana.s3.copy_object(Bucket="office", Key=f"{place.key}/copy", CopySource=source, MetadataDirective="REPLACE")
    for name in ("secret", "copy"):
        assert agreed(place.ana.reads(f"{place.path}/{name}")) == b"new"
        assert agreed(place.ben.reads(f"{place.path}/{name}")) is None


def test_saving_over_a_closed_file_does_not_open_it(place):
    path = place.save("secret")
    place.close("secret")
    (place.local / "template").write_bytes(b"template")
    os.chown(place.local / "template", place.kim.uid, place.kim.uid)

    place.ana.s3.copy_object(Bucket="office", Key=f"{place.key}/secret", CopySource=f"{place.path}/template")
    assert agreed(place.ben.reads(path)) is None
    assert place.ana.dav("PUT", f"/{path}.tmp", b"new").status < 300
    assert place.ana.dav.move(f"/{path}.tmp", f"/{path}") < 300
    assert agreed(place.ana.reads(path)) == b"new"
    assert agreed(place.ben.reads(path)) is None


def test_a_user_can_edit_their_copy_of_a_read_only_file(place):
    (place.local / "template").write_bytes(b"template")
    (place.local / "template").chmod(0o644)
    os.chown(place.local / "template", place.ana.uid, place.ana.uid)
    assert not agreed(place.ben.writes(f"{place.path}/template", b"changed"))

    place.ben.s3.copy_object(Bucket="office", Key=f"{place.key}/by-s3", CopySource=f"{place.path}/template")
    assert place.ben.dav.move(f"/{place.path}/template", f"/{place.path}/by-webdav", "COPY") < 300
    for name in ("by-s3", "by-webdav"):
        assert agreed(place.ben.writes(f"{place.path}/{name}", b"changed"))


def test_a_hard_link_in_a_closed_folder_does_not_lock_out_the_other_name(place):
    place.mkdir("Closed")
    place.save("Closed/first")
    os.link(place.local / "Closed" / "first", place.local / "second")
    place.close("Closed")

    assert agreed(place.ben.reads(f"{place.path}/second")) == b"secret"
    assert place.ben.dav("PUT", f"/{place.path}/second", b"changed").status < 300
    assert agreed(place.ana.reads(f"{place.path}/Closed/first")) == b"changed"


def test_a_folder_without_its_marker_stays_closed(place):
    place.mkdir("Payroll")
    path = place.save("Payroll/salaries")
    place.close("Payroll")
    place.ana.s3.delete_object(Bucket="office", Key=f"{place.key}/Payroll/")
    for name in ("a", "salaries"):
        place.ana.s3.put_object(Bucket="office", Key=f"{place.key}/Payroll/{name}", Body=b"new")
    assert agreed(place.ben.reads(path)) is None

    assert place.ana.dav.move(f"/{place.path}/Payroll", f"/{place.path}/Renamed") < 300
    assert agreed(place.ben.reads(f"{place.path}/Renamed/salaries")) is None
    assert agreed(place.ana.reads(f"{place.path}/Renamed/salaries")) == b"new"


def test_a_deleted_closed_file_keeps_its_versions_from_other_users(started):
    node = started[0]
    writer = office.User(node, "wendy", "writer")
    node.s3().create_bucket(Bucket="versioned")
    node.s3().put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    with mounted(node, bucket="versioned") as mount:
        (mount / "secret").write_bytes(b"secret")
        (mount / "secret").chmod(0o600)
        (mount / "secret").unlink()

    for version in node.s3().list_object_versions(Bucket="versioned")["Versions"]:
        target = {"Bucket": "versioned", "Key": "secret", "VersionId": version["VersionId"]}
        assert s3_code(writer.s3.get_object, **target) == "AccessDenied"
        assert s3_code(writer.s3.delete_object, **target) == "AccessDenied"


def test_a_version_listing_names_no_subfolder_of_a_deleted_closed_folder(started):
    node = started[0]
    reader = office.User(node, "rita", "reader")
    client = node.s3()
    client.create_bucket(Bucket="archive")
    client.put_bucket_versioning(Bucket="archive", VersioningConfiguration={"Status": "Enabled"})
    client.put_object(Bucket="archive", Key="closed/", Metadata={"stead-posix": f'- {{"mode":448,"uid":{OLD_OWNER}}}'})
    for key in ("closed/layoffs/list", "open/plans/list"):
        client.put_object(Bucket="archive", Key=key)
        client.delete_object(Bucket="archive", Key=key)
    client.delete_object(Bucket="archive", Key="closed/")

    def prefixes(prefix):
        page = reader.s3.list_object_versions(Bucket="archive", Prefix=prefix, Delimiter="/")
        return [item["Prefix"] for item in page.get("CommonPrefixes", [])]

    assert [prefixes(prefix) for prefix in ("", "open/", "closed/")] == [["closed/", "open/"], ["open/plans/"], []]


@pytest.mark.parametrize("how", ["gc", "gc of the bucket", "erase"])
def test_a_folder_stays_closed_when_its_deleted_marker_leaves_the_history(cluster, how):
    node = cluster.found()
    reader = s3(node, own_key(node, person(node, "rita", "--role", "reader")))
    client = node.s3()
    client.create_bucket(Bucket="box")
    for folder in ("closed/", "emptied/"):
        client.put_object(Bucket="box", Key=folder, Metadata={"stead-posix": f'- {{"mode":448,"uid":{OLD_OWNER}}}'})
        client.put_object(Bucket="box", Key=f"{folder}file")
        client.delete_object(Bucket="box", Key=folder)
    client.delete_object(Bucket="box", Key="emptied/file")

    if how == "erase":
        ok(node, node.ready, "POST", "erase", {"bucket": "box", "prefix": ""})
    else:
        node.run("gc", "--retention", "0s", *(() if how == "gc" else ("--bucket", "box")))

    assert s3_code(reader.get_object, Bucket="box", Key="closed/file") == "AccessDenied"
    assert [item["Key"] for item in client.list_objects_v2(Bucket="box")["Contents"]] == ["closed/", "closed/file"]


def test_an_upload_inherits_the_default_acl(place):
    os.setxattr(place.local, "system.posix_acl_default", posix_acl(7, {place.kim.uid: 4}, 0, 0))
    place.ana.s3.put_object(Bucket="office", Key=f"{place.key}/new/report", Body=b"report")

    assert agreed(place.kim.reads(f"{place.path}/new/report")) == b"report"
    assert agreed(place.ben.reads(f"{place.path}/new/report")) is None


def test_deleting_a_closed_folder_reveals_nothing(place):
    place.mkdir("Payroll")
    path = place.save("Payroll/salaries")
    position = ok(place.node, place.ana.session, "GET", f"file-versions/{path}")["items"][0]["position"]
    assert place.ben.api("GET", f"objects/{path}?at={position}") == b"secret"
    place.close("Payroll")

    # `aws s3 rm --recursive` starts with the marker.
    place.ana.s3.delete_object(Bucket="office", Key=f"{place.key}/Payroll/")
    assert place.ben.api("GET", f"objects/{path}") is None
    place.ana.s3.delete_object(Bucket="office", Key=f"{place.key}/Payroll/salaries")
    assert place.ben.api("GET", f"objects/{path}?at={position}") is None
    assert b"salaries" not in (place.ben.api("GET", f"deleted/office?prefix={place.key}%2F") or b"")
    assert place.ana.api("GET", f"objects/{path}?at={position}") == b"secret"


def test_a_folder_moves_with_the_closed_files_in_it(place):
    place.mkdir("Old")
    place.save("Old/secret")
    place.close("Old/secret")

    with place.ben.smb("office").opened(f"{place.key}/Old", MAY_DELETE) as handle:
        place.ben.smb("office").rename(handle, f"{place.key}/New")
    assert agreed(place.ben.reads(f"{place.path}/New/secret")) is None
    assert agreed(place.ana.reads(f"{place.path}/New/secret")) == b"secret"


def test_moved_in_files_take_the_access_of_their_place_if_everyone_could_read_them(place):
    (place.local / "Plans").mkdir(0o755)
    for name, mode in ("open", 0o644), ("private", 0o640), ("not-staff", 0o604):
        (place.local / "Plans" / name).write_bytes(b"old")
        (place.local / "Plans" / name).chmod(mode)
    for path in (place.local / "Plans", *(place.local / "Plans").iterdir()):
        os.chown(path, OLD_OWNER, 100)

    assert agreed(place.ben.writes(f"{place.path}/Plans/new", b"new"))
    for name in ("private", "not-staff"):
        assert agreed(place.ben.reads(f"{place.path}/Plans/{name}")) is None
    assert place.ben.dav("PUT", f"/{place.path}/Plans/open", b"new").status < 300
    kept = (place.local / "Plans" / "open").stat()
    assert (kept.st_uid, stat.S_IMODE(kept.st_mode)) == (OLD_OWNER, 0o644)
    assert agreed(place.ben.writes(f"{place.path}/Plans/open", b"new"))


def test_the_owner_of_a_home_has_full_access_and_can_share_below_a_closed_folder(place):
    with mounted(place.node, bucket="home") as mount:
        folder = mount / "ana" / place.key
        folder.mkdir(0o755)
        (folder / "photo").write_bytes(b"photo")
        (folder / "diary").write_bytes(b"diary")
        (folder / "diary").chmod(0o600)
        os.chown(folder / "diary", OLD_OWNER, 100)
        os.chown(mount / "ana", OLD_OWNER, 100)
        (mount / "ana").chmod(0o700)
    ok(place.node, place.ana.session, "POST", "shares", {"path": f"home/ana/{place.key}/", "user": "kim"})

    assert agreed(place.ana.writes(f"home/ana/{place.key}/diary", b"mine"))
    assert agreed(place.ana.reads(f"home/ana/{place.key}/diary")) == b"mine"
    assert agreed(place.kim.reads(f"home/ana/{place.key}/photo")) == b"photo"
    assert agreed(place.kim.reads(f"home/ana/{place.key}/diary")) is None


def test_a_member_keeps_the_private_files_of_their_own_mount(place):
    with contextlib.ExitStack() as stack:
        own, other = (
            stack.enter_context(mounted(place.node, bucket="office", connection=remote(place.node, user.key))) / place.key
            for user in (place.ana, place.ben)
        )
        (own / "notes").write_bytes(b"notes")
        (own / "notes").chmod(0o600)

        with pytest.raises(PermissionError):
            (other / "notes").chmod(0o644)
        with pytest.raises(PermissionError):
            (other / "notes").unlink()
        (own / "notes").rename(own / "renamed")

    assert agreed(place.ana.reads(f"{place.path}/renamed")) == b"notes"
    assert agreed(place.ben.reads(f"{place.path}/renamed")) is None


def test_a_public_bucket_does_not_serve_a_closed_file(started):
    node = started[0]
    node.s3().create_bucket(Bucket="site")
    statement = '{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*"}'
    node.s3().put_bucket_policy(Bucket="site", Policy=f'{{"Version": "2012-10-17", "Statement": [{statement}]}}')
    with mounted(node, bucket="site") as mount:
        for name, mode in ("index.html", 0o644), (".env", 0o600):
            (mount / name).write_bytes(b"content")
            (mount / name).chmod(mode)

    assert fetch(f"{node.ready['endpoints']['s3']}/site/index.html").status == 200
    assert fetch(f"{node.ready['endpoints']['s3']}/site/.env").status == 403
