"""No restore, clone or copy gives a file a reader that it did not have."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest
from access import fetch
from accounts import s3_code
from botocore import UNSIGNED
from botocore.config import Config
from conftest import made
from shares import Dav, mounted
from storage import refused
from test_file_trash import command, delete, move, undelete, write
from test_sharing import family  # noqa: F401

PRIVATE_FILE = {"stead-posix": '- {"mode":384,"uid":1026}'}
PRIVATE_FOLDER = {"stead-posix": '- {"mode":448,"uid":1026}'}
LOCK = b'<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    for cluster in made():
        server = cluster.found("--enable", "webdav")
        server.run("backup", "target", "add", "nas", "dir", "--path", tmp_path_factory.mktemp("nas"), "--every", "off")
        yield server


class Site:
    """A bucket that can become public."""

    def __init__(self, node):
        self.node = node
        self.name = f"site-{os.urandom(3).hex()}"
        self.s3 = node.s3()
        self.s3.create_bucket(Bucket=self.name)

    def put(self, key, body=b"content", **options):
        return self.s3.put_object(Bucket=self.name, Key=key, Body=body, **options)

    def delete(self, key, **options):
        return self.s3.delete_object(Bucket=self.name, Key=key, **options)

    def set_versioning(self, status):
        self.s3.put_bucket_versioning(Bucket=self.name, VersioningConfiguration={"Status": status})

    def versions(self):
        return [item["VersionId"] for item in self.s3.list_object_versions(Bucket=self.name).get("Versions", [])]

    def delete_versions(self, key, *versions):
        """Deletes them in one request, and returns the error codes."""
        targets = [{"Key": key, "VersionId": version} for version in versions]
        return [error["Code"] for error in self.s3.delete_objects(Bucket=self.name, Delete={"Objects": targets}).get("Errors", [])]

    def read(self, key, **options):
        return self.s3.get_object(Bucket=self.name, Key=key, **options)["Body"].read()

    def anonymous(self):
        return boto3.client("s3", "us-east-1", endpoint_url=self.s3.meta.endpoint_url, config=Config(signature_version=UNSIGNED))

    def statement(self, effect, keys, **fields):
        return {"Effect": effect, "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.name}/{keys}", **fields}

    def publish(self, *statements):
        document = {"Version": "2012-10-17", "Statement": [self.statement("Allow", "*"), *statements]}
        self.s3.put_bucket_policy(Bucket=self.name, Policy=json.dumps(document))

    def is_public(self, key):
        return fetch(f"{self.s3.meta.endpoint_url}/{self.name}/{key}").status == 200

    def save(self):
        self.node.run("snapshot", "create", self.name, "saved")
        self.node.run("backup", "create", "--target", "nas")

    def restore(self, how):
        """Restores the whole bucket, and returns the command's notes."""
        words = {
            "undelete": ("undelete", f"{self.name}/"),
            "snapshot": ("snapshot", "restore", self.name, "saved"),
            "files": ("backup", "restore-files", "--target", "nas", f"{self.name}/", "--replace"),
            "bucket": ("backup", "restore", "--target", "nas", "--bucket", self.name),
        }
        return self.node.run(*words[how]).stderr


@pytest.fixture
def site(node):
    return Site(node)


@pytest.mark.parametrize("how", ["undelete", "snapshot", "files", "bucket"])
def test_a_file_that_was_never_public_returns_closed(node, site, how):
    for key in ("page", "passwords", "moved"):
        site.put(key, key.encode())
    site.save()
    site.delete("passwords")
    site.publish()
    site.delete("page")
    other = Site(node)
    site.s3.copy_object(Bucket=other.name, Key="moved", CopySource=f"{site.name}/moved")
    other.put("unrelated")
    site.delete("moved")
    # A later change of the policy that adds no reader closes nothing.
    site.publish(site.statement("Deny", "drafts/*"))

    notes = site.restore(how)
    assert f"{site.name}/moved, {site.name}/passwords;" in notes and "stead reopen" in notes
    assert [site.is_public(key) for key in ("page", "passwords", "moved")] == [True, False, False]

    assert node.json("reopen", f"{site.name}/passwords")["reopened"] == ["passwords"]
    assert site.is_public("passwords") and not site.is_public("moved")
    assert site.s3.head_object(Bucket=site.name, Key="passwords")["Metadata"] == {}


@pytest.mark.parametrize("versioning", ["Enabled", "Suspended"])
def test_removing_a_delete_marker_adds_no_reader(site, versioning):
    site.set_versioning("Enabled")
    versions = {key: site.put(key)["VersionId"] for key in ("page", "passwords", "purged")}
    site.set_versioning(versioning)
    markers = {key: site.delete(key)["VersionId"] for key in ("passwords", "purged")}
    site.publish()
    markers["page"] = site.delete("page")["VersionId"]

    for key in ("page", "passwords"):
        site.delete(key, VersionId=markers[key])
        assert site.s3.get_object(Bucket=site.name, Key=key)["Body"].read() == b"content"
    assert site.is_public("page") and not site.is_public("passwords")

    both = [{"Key": "purged", "VersionId": ids["purged"]} for ids in (markers, versions)]
    site.s3.delete_objects(Bucket=site.name, Delete={"Objects": both})
    assert "Versions" not in site.s3.list_object_versions(Bucket=site.name, Prefix="purged")


def test_a_cover_replaces_the_null_version_only_if_the_request_names_it(site):
    site.put("file", b"null")
    site.set_versioning("Enabled")
    middle = site.put("file", b"middle")["VersionId"]
    newest = site.put("file", b"newest", Metadata=PRIVATE_FILE)["VersionId"]
    site.set_versioning("Suspended")
    site.publish()

    assert site.delete_versions("file", newest) == ["InvalidBucketState"]
    assert site.versions() == [newest, middle, "null"]
    assert site.read("file", VersionId="null") == b"null"

    assert site.delete_versions("file", newest, "null") == []
    assert site.read("file") == b"middle" and not site.is_public("file")


def test_an_administrator_uncovers_a_version_under_the_present_policy(site):
    site.set_versioning("Enabled")
    first, second = (site.put("file", body)["VersionId"] for body in (b"first", b"second"))
    site.publish()

    site.delete("file", VersionId=second)
    assert site.versions() == [first] and site.is_public("file")


def test_pruning_old_versions_keeps_a_cover(site):
    site.set_versioning("Enabled")
    site.publish()
    old = site.put("file")["VersionId"]
    site.delete("file", VersionId=site.put("file", Metadata=PRIVATE_FILE)["VersionId"])

    site.delete("file", VersionId=old)
    assert not site.is_public("file")
    assert len(site.versions()) == 1


def test_a_cover_needs_no_right_to_write_and_gets_no_retention(site):
    site.set_versioning("Enabled")
    first, second = (site.put("file", body)["VersionId"] for body in (b"first", b"second"))
    site.publish(site.statement("Allow", "*", Action="s3:DeleteObjectVersion"))
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    site.s3.put_object_lock_configuration(Bucket=site.name, ObjectLockConfiguration=lock)

    site.anonymous().delete_object(Bucket=site.name, Key="file", VersionId=second)
    assert site.read("file") == b"first" and not site.is_public("file")

    site.delete("file", VersionId=site.versions()[0])
    assert site.versions() == [first]


def test_a_refused_deletion_does_not_count_as_done(site):
    site.set_versioning("Enabled")
    first, second = (site.put("file", body)["VersionId"] for body in (b"first", b"second"))
    site.publish(site.statement("Allow", "*", Action="s3:DeleteObjectVersion"))

    targets = [{"Key": "file", "VersionId": second}, {"Key": "file", "VersionId": first, "ETag": '"other"'}]
    done = site.anonymous().delete_objects(Bucket=site.name, Delete={"Objects": targets})
    assert [error["VersionId"] for error in done["Errors"]] == [first]
    assert site.read("file") == b"first" and not site.is_public("file")


def test_a_deleted_file_from_a_backup_stays_closed_when_its_marker_is_removed(site):
    site.set_versioning("Enabled")
    versions = [site.put("passwords")["VersionId"], site.delete("passwords")["VersionId"]]
    site.save()
    assert site.delete_versions("passwords", *versions) == []
    site.publish()

    site.restore("bucket")
    (marker,) = site.s3.list_object_versions(Bucket=site.name)["DeleteMarkers"]
    site.delete("passwords", VersionId=marker["VersionId"])
    assert site.read("passwords") == b"content" and not site.is_public("passwords")


def test_reopening_keeps_a_mapped_or_changed_owner(node, site, family):  # noqa: F811
    user = family[0].name
    uid = node.json("user", "show", user)["uid"]
    for key, old in [("mapped", 1026), ("changed", 1027)]:
        site.put(key, Metadata={"stead-posix": "- " + json.dumps({"mode": 0o644, "uid": old})})
        site.delete(key)
    site.publish()
    site.restore("undelete")

    node.run("owners", "map", site.name, "--user", f"1026={user}")
    with mounted(node, bucket=site.name) as root:
        os.chown(root / "changed", uid, -1)
    assert node.json("reopen", f"{site.name}/")["reopened"] == ["changed", "mapped"]

    with mounted(node, bucket=site.name) as root:
        assert {(path.stat().st_uid, path.stat().st_mode & 0o777) for path in root.iterdir()} == {(uid, 0o644)}


def test_a_restore_leaves_a_locked_file_and_says_so(node, site):
    for key in ("free", "locked"):
        site.put(key, b"old")
    site.save()
    for key in ("free", "locked"):
        site.put(key, b"new")
    assert Dav(node)("LOCK", f"/{site.name}/locked", LOCK).status == 200

    assert "partial, and must be repeated" in refused(node, "snapshot", "restore", site.name, "saved")
    message = refused(node, "backup", "restore-files", "--target", "nas", f"{site.name}/", "--replace")
    assert f"1 key could not be restored: {site.name}/locked is in use" in message
    assert (site.read("free"), site.read("locked")) == (b"old", b"new")


def test_a_backup_puts_no_file_beside_a_folder_of_its_name(node, family):  # noqa: F811
    owner = family[0]
    key = f"{owner.name}/notes"
    owner.put(key)
    node.run("backup", "create", "--target", "nas")
    delete(owner, key)
    owner.put(f"{key}/today")

    assert "both a file and a folder" in refused(node, "backup", "restore-files", "--target", "nas", f"home/{owner.name}/")
    assert s3_code(owner.s3.head_object, Bucket="home", Key=key) == "404"


@pytest.mark.parametrize("how", ["snapshot", "files"])
def test_a_file_or_folder_that_was_closed_since_stays_closed(node, site, how):
    site.publish()
    for key in ("file", "folder/", "folder/file"):
        site.put(key, b"")
    site.save()
    site.put("file", b"", Metadata=PRIVATE_FILE)
    site.put("folder/", b"", Metadata=PRIVATE_FOLDER)

    site.restore(how)
    assert not site.is_public("file") and not site.is_public("folder/file")

    assert node.json("reopen", f"{site.name}/")["reopened"] == ["file", "folder/"]
    assert site.is_public("file") and site.is_public("folder/file")


@pytest.mark.parametrize("how", ["undelete", "snapshot", "files"])
def test_a_reopened_file_has_its_setuid_bit_and_its_hard_links(node, site, how):
    with mounted(node, bucket=site.name) as root:
        (root / "tool").write_bytes(b"program")
        (root / "tool").chmod(0o4755)
        os.link(root / "tool", root / "link")
        site.save()
        for name in ("tool", "link"):
            (root / name).unlink()
    site.publish()

    site.restore(how)
    assert not site.is_public("tool") and not site.is_public("link")

    assert node.json("reopen", f"{site.name}/")["reopened"] == ["link", "tool"]
    with mounted(node, bucket=site.name) as root:
        assert [(path.stat().st_mode & 0o7777, path.stat().st_nlink) for path in root.iterdir()] == [(0o4755, 2)] * 2


@pytest.mark.parametrize("how", ["snapshot", "files"])
def test_a_root_that_was_closed_since_can_be_reopened(node, site, how):
    site.publish()
    site.put("file")
    with mounted(node, bucket=site.name) as root:
        root.chmod(0o2755)
        site.save()
        root.chmod(0o700)

    site.restore(how)
    assert not site.is_public("file")

    assert node.json("reopen", f"{site.name}/")["reopened"] == [""]
    assert site.is_public("file")
    with mounted(node, bucket=site.name) as root:
        assert root.stat().st_mode & 0o7777 == 0o2755


def test_a_file_of_a_closed_folder_does_not_return_into_an_open_one(node, site):
    site.publish()
    site.put("folder/", b"", Metadata=PRIVATE_FOLDER)
    site.put("folder/old")
    node.run("rm", "-r", f"{site.name}/folder/")
    site.put("folder/new")
    assert site.is_public("folder/new")

    assert node.json("undelete", f"{site.name}/folder/old")["closed"] == [f"{site.name}/folder/old"]
    assert not site.is_public("folder/old")


@pytest.mark.parametrize("how", ["clone", "backup"])
def test_a_copy_of_a_bucket_gets_its_denials_and_no_grants(node, site, how):
    site.put("page", ACL="public-read")
    outside = {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}
    site.publish(site.statement("Deny", "secret/*", Condition=outside))
    site.s3.put_public_access_block(Bucket=site.name, PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
    site.save()

    original = site.name
    site.name += "-copy"
    if how == "clone":
        node.run("snapshot", "clone", original, "saved", site.name)
    else:
        node.run("backup", "restore", "--target", "nas", "--bucket", original, "--into", site.name)

    policy = json.loads(site.s3.get_bucket_policy(Bucket=site.name)["Policy"])
    assert policy["Statement"] == [site.statement("Deny", "secret/*", Condition=outside)]
    assert site.s3.get_public_access_block(Bucket=site.name)["PublicAccessBlockConfiguration"]["BlockPublicPolicy"]
    assert not site.is_public("page")
    assert site.s3.head_object(Bucket=site.name, Key="page")["Metadata"] == {}


def test_only_the_owner_reopens_a_version_from_before_a_share(family):  # noqa: F811
    owner, recipient = family
    key = f"{owner.name}/shared/plan"
    draft = owner.ok("PUT", f"objects/home/{key}", b"draft")["position"]
    public = owner.ok("PUT", f"objects/home/{key}", b"public")["position"]
    owner.share(f"{owner.name}/shared/", user=recipient.name, writable=True)
    link = owner.link(key)["url"]
    write(owner, key, b"latest")

    def restore(position):
        return owner.ok("POST", "copy", {"source_bucket": "home", "source_key": key, "source_at": str(position), "bucket": "home", "key": key})

    assert "closed" not in restore(owner.ok("GET", f"meta/home/{key}")["position"])
    assert restore(draft)["closed"]
    assert (owner.get(key), recipient.get(key), fetch(link).status) == (b"draft", 403, 404)
    assert recipient.call("POST", "reopen", {"bucket": "home", "path": key}).status == 403
    assert recipient.ok("POST", "reopen", {"bucket": "home", "path": f"{owner.name}/shared/"})["reopened"] == []

    assert restore(public)["closed"]
    assert command(owner, "reopen", f"home/{key}")["reopened"] == [key]
    assert recipient.get(key) == b"public"


def test_a_move_into_a_closed_folder_takes_the_history_along(family):  # noqa: F811
    owner, recipient = family
    folder = f"{owner.name}/shared/"
    owner.s3.put_object(Bucket="home", Key=f"{folder}closed/", Metadata=PRIVATE_FOLDER)
    owner.share(folder, user=recipient.name, writable=True)
    at = write(owner, f"{folder}payslip")
    move(owner, f"{folder}payslip", f"{folder}closed/payslip")

    assert recipient.get(f"{folder}payslip", at) == 403
    assert undelete(recipient, f"{folder}payslip") in (403, 404)
    assert undelete(owner, f"{folder}payslip") == 200
    assert recipient.get(f"{folder}payslip") == 403


def multipart_copy(s3, bucket, source, key):
    upload = {"Bucket": bucket, "Key": key, "UploadId": s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]}
    part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=f"{bucket}/{source}")["CopyPartResult"]
    assert [item["PartNumber"] for item in s3.list_parts(**upload)["Parts"]] == [1]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})


@pytest.mark.parametrize("how", ["copy", "multipart"])
def test_a_move_is_recognized_whatever_lies_between_its_steps(family, how):  # noqa: F811
    owner, recipient = family
    folder = f"{owner.name}/shared/"
    write(owner, f"{folder}readme")
    owner.share(folder, user=recipient.name, writable=True)
    for name in ("payslip", "list"):
        write(owner, folder + name)
    if how == "copy":
        owner.s3.copy_object(Bucket="home", Key=f"{owner.name}/payslip", CopySource=f"home/{folder}payslip")
    else:
        multipart_copy(owner.s3, "home", f"{folder}payslip", f"{owner.name}/payslip")
    # Another user's copy does not make a deletion a move.
    recipient.s3.copy_object(Bucket="home", Key=f"{recipient.name}/list", CopySource=f"home/{folder}list")
    for _ in range(70):
        write(owner, f"{folder}readme")
    for name in ("payslip", "list"):
        delete(owner, folder + name)

    assert recipient.trash(folder) == [f"{folder}list"]
    assert command(owner, "undelete", f"home/{folder}") == {"restored": 2, "closed": [f"home/{folder}payslip"]}


@pytest.mark.parametrize("how", ["mv", "webdav", "multipart"])
def test_a_copy_keeps_the_restrictions_of_files_and_folders(node, site, how):
    site.publish()
    site.put("from/file", Metadata=PRIVATE_FILE)
    site.put("from/folder/", b"", Metadata=PRIVATE_FOLDER)
    site.put("from/folder/file")
    site.put("from/open")

    if how == "mv":
        node.run("mv", "--keep-source", f"{site.name}/from/", f"{site.name}/to/")
    elif how == "webdav":
        assert Dav(node).move(f"/{site.name}/from/", f"/{site.name}/to/", "COPY") == 201
    else:
        site.s3.copy_object(Bucket=site.name, Key="to/folder/", CopySource=f"{site.name}/from/folder/")
        for name in ("file", "folder/file", "open"):
            multipart_copy(site.s3, site.name, f"from/{name}", f"to/{name}")

    for name, is_public in [("file", False), ("folder/file", False), ("open", True)]:
        assert site.s3.get_object(Bucket=site.name, Key=f"to/{name}")["Body"].read() == b"content"
        assert site.is_public(f"to/{name}") == is_public, name


def test_parallel_part_copies_keep_every_restriction(site):
    site.publish()
    site.put("private", Metadata=PRIVATE_FILE)
    for number in range(2, 7):
        site.put(f"open{number}")

    def copy(upload, number):
        source = "private" if number == 1 else f"open{number}"
        return site.s3.upload_part_copy(**upload, PartNumber=number, CopySource=f"{site.name}/{source}")["CopyPartResult"]["ETag"]

    for attempt in range(15):
        upload = {"Bucket": site.name, "Key": f"copy{attempt}"}
        upload["UploadId"] = site.s3.create_multipart_upload(**upload)["UploadId"]
        with ThreadPoolExecutor(6) as pool:
            copies = [pool.submit(copy, upload, number) for number in range(1, 7)]
        etags = [done.result() for done in copies]

        site.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etags[0]}]})
        assert not site.is_public(upload["Key"])
