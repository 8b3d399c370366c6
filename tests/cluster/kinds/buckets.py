"""Objects, files and other data that is stored in buckets."""

import json
from datetime import UTC, datetime, timedelta

from access import fetch
from accounts import command, s3_code
from information import add_schema
from nodes import wait_for
from searching import found
from shares import Dav, Nfs
from storage import MIB, s3_error
from test_solid import PUBLIC
from test_webdav import LOCK

from .base import Kind, blob, contains, equal


class Bucket(Kind):
    def create(self, node):
        self.s3(node).create_bucket(Bucket=self.name)

    def put(self, node, key, body, **options):
        return self.s3(node).put_object(Bucket=self.name, Key=key, Body=body, **options)

    def get(self, node, key, **options):
        return self.s3(node).get_object(Bucket=self.name, Key=key, **options)["Body"].read()

    def delete(self, node, key):
        self.s3(node).delete_object(Bucket=self.name, Key=key)


class Objects(Bucket):
    modules = ("s3",)

    def write(self, node, tag, **options):
        self.put(node, f"{tag}.small", tag, **options)
        self.put(node, tag, blob(tag), **options)

    def verify(self, node, tag):
        equal(self.get(node, f"{tag}.small"), tag.encode())
        equal(self.get(node, tag), blob(tag))


class EncryptedObjects(Objects):
    modules = ("s3",)

    def write(self, node, tag):
        super().write(node, tag, ServerSideEncryption="AES256")


class TenantObjects(EncryptedObjects):
    modules, in_tenant = ("s3", "tenants"), True


class ExternalStore(Objects):
    modules = ("stores",)

    def create(self, node):
        super().create(node)
        node.run("store", "add", "nas", "dir", "--path", self.directory, "--encrypt")
        node.run("bucket", "set", self.name, "--store", "nas")


class ErasureCoded(Bucket):
    """The bucket is replicated until a procedure has three storage nodes and calls `encode`."""

    modules = ("s3",)

    def encode(self, node):
        node.run("bucket", "set", self.name, "--erasure", "2+1")

    def write(self, node, tag):
        self.put(node, tag, blob(tag, 2 * MIB))

    def verify(self, node, tag):
        equal(self.get(node, tag), blob(tag, 2 * MIB))


class LockedVersions(Bucket):
    """Noncurrent versions under object lock, behind a delete marker."""

    modules = ("s3",)

    def create(self, node):
        self.s3(node).create_bucket(Bucket=self.name, ObjectLockEnabledForBucket=True)

    def write(self, node, tag):
        until = datetime.now(UTC) + timedelta(days=1)
        version = self.put(node, "key", blob(tag), ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)
        self.delete(node, "key")
        return version["VersionId"]

    def verify(self, node, tag):
        version = self.receipts[tag]
        equal(s3_code(self.s3(node).delete_object, Bucket=self.name, Key="key", VersionId=version), "AccessDenied")
        equal(self.get(node, "key", VersionId=version), blob(tag))


class ExpiringObjects(Objects):
    modules = ("s3",)

    def create(self, node):
        super().create(node)
        rules = [{"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 7}}]
        self.s3(node).put_bucket_lifecycle_configuration(Bucket=self.name, LifecycleConfiguration={"Rules": rules})

    def verify(self, node, tag):
        super().verify(node, tag)
        equal(self.s3(node).get_bucket_lifecycle_configuration(Bucket=self.name)["Rules"][0]["Expiration"], {"Days": 7})


class OpenUploads(Bucket):
    """Parts are unreadable until an upload completes, so each write completes the uploads of earlier generations."""

    modules = ("s3",)

    def write(self, node, tag):
        s3 = self.s3(node)
        for earlier, upload in self.receipts.items():
            if upload:
                parts = [{"PartNumber": 1, "ETag": part["ETag"]} for part in s3.list_parts(**upload)["Parts"]]
                s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
                self.receipts[earlier] = None
        upload = {"Bucket": self.name, "Key": tag}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        s3.upload_part(**upload, PartNumber=1, Body=blob(tag))
        return upload

    def verify(self, node, tag):
        if upload := self.receipts[tag]:
            equal([part["Size"] for part in self.s3(node).list_parts(**upload)["Parts"]], [len(blob(tag))])
        else:
            equal(self.get(node, tag), blob(tag))


class ImportedObjects(Bucket):
    modules = ("import",)

    def create(self, node):
        super().create(self.dataset.peer)

    def write(self, node, tag):
        source = self.dataset.peer.ready
        self.put(self.dataset.peer, tag, blob(tag))
        credentials = {"AWS_ACCESS_KEY_ID": source["access_key"], "AWS_SECRET_ACCESS_KEY": source["secret_key"]}
        url = f"{source['endpoints']['s3']}/{self.name}"
        report = json.loads(command("--data", node.data, "--json", "import", "s3", url, **credentials).stdout)
        assert report["skipped"] >= len(self.receipts), f"earlier imports were repeated: {report}"

    def verify(self, node, tag):
        equal(self.get(node, tag), blob(tag))


class WebDavFiles(Bucket):
    """Files that were edited in place, and then locked."""

    modules = ("files", "webdav")

    def write(self, node, tag):
        dav, path = Dav(node), f"/{self.name}/{tag}"
        equal(dav("PUT", path, blob(tag)).status, 201)
        equal(dav("PUT", path, b"new", Content_Range="bytes 0-2/*").status, 204)
        equal(dav("LOCK", path, LOCK.replace(b"exclusive", b"shared"), Timeout="Second-86400").status, 200)

    def verify(self, node, tag):
        dav, path = Dav(node), f"/{self.name}/{tag}"
        equal(dav("GET", path).body, b"new" + blob(tag)[3:])
        contains(dav("PROPFIND", path, Depth="0").body, b"activelock")


class NfsFiles(Bucket):
    """Renamed files, which are read through their original handles."""

    modules = ("files", "nfs")

    def create(self, node):
        super().create(node)
        node.run("export", "add", self.name, "--allow", "127.0.0.0/8")

    def write(self, node, tag):
        nfs = Nfs(node)
        root = nfs.mount(f"/{self.name}")
        handle = nfs.create(root, f"{tag}.new", mode=0o640)
        equal(nfs.write(handle, 0, blob(tag)), nfs.commit(handle))
        nfs.rename(root, f"{tag}.new", root, tag)
        return handle

    def verify(self, node, tag):
        nfs = Nfs(node)
        equal(nfs.read(self.receipts[tag]), blob(tag))
        equal(nfs.stat(nfs.lookup(nfs.mount(f"/{self.name}"), tag)).mode, 0o640)


class RedirectedFolders(Kind):
    """A large folder that was renamed, with a file that is stored as extents."""

    modules = ("files",)

    def write(self, node, tag):
        s3 = self.s3(node)
        s3.create_bucket(Bucket=tag)
        node.run("export", "add", tag, "--allow", "127.0.0.0/8")
        for number in range(65):
            s3.put_object(Bucket=tag, Key=f"old/{number}", Body=b"" if number else blob(tag))
        nfs = Nfs(node)
        root = nfs.mount(f"/{tag}")
        handle = nfs.lookup(root, "old/0")
        nfs.rename(root, "old", root, "new")
        equal(nfs.write(handle, 100, b"patch"), nfs.commit(handle))
        return handle

    def verify(self, node, tag):
        s3, expected = self.s3(node), blob(tag)[:100] + b"patch" + blob(tag)[105:]
        equal(Nfs(node).read(self.receipts[tag]), expected)
        equal(s3.get_object(Bucket=tag, Key="new/0")["Body"].read(), expected)
        equal(s3.list_objects_v2(Bucket=tag, Prefix="new/")["KeyCount"], 65)


class SmbShares(Kind):
    """Definitions work while the module is off, so the matrix needs no Samba."""

    modules = ("smb",)

    def write(self, node, tag):
        command("--data", node.data, "apply", "-", stdin=f'[bucket.{tag}.smb]\nname = "Share {tag}"\n')

    def verify(self, node, tag):
        contains(node.run("dump").stdout, f"Share {tag}")


class BucketSnapshots(Bucket):
    modules = ("snapshots",)

    def write(self, node, tag):
        self.put(node, tag, blob(tag))
        node.run("snapshot", "create", self.name, tag)
        self.delete(node, tag)

    def verify(self, node, tag):
        equal(Dav(node)("GET", f"/{self.name}/.snapshots/{tag}/{tag}").body, blob(tag))


class Quotas(Kind):
    modules = ("quotas",)

    def write(self, node, tag):
        self.s3(node).create_bucket(Bucket=tag)
        node.run("quota", "set", tag, "--objects", "1")
        self.s3(node).put_object(Bucket=tag, Key="first", Body=tag)

    def verify(self, node, tag):
        contains(s3_code(self.s3(node).put_object, Bucket=tag, Key="second", Body=tag), "Quota")


class SearchIndexes(Kind):
    modules = ("search",)

    def write(self, node, tag):
        self.s3(node).create_bucket(Bucket=f"{tag}-indexed")
        self.s3(node).put_object(Bucket=f"{tag}-indexed", Key="page.html", Body=f"<p>{tag}</p>")
        self.api(node, "PUT", f"indexes/{tag}-indexed", {})

    def verify(self, node, tag):
        wait_for(lambda: found(node, tag, **{"in": f"{tag}-indexed"}) == [f"{tag}-indexed/page.html"])


class Schemas(Kind):
    modules = ("types",)

    def write(self, node, tag):
        self.s3(node).create_bucket(Bucket=tag)
        add_schema(node, tag, f"type Row struct {{\n  {tag} Bool\n}}\n")
        node.run("bucket", "set", tag, "--schema", f"{tag}:Row")

    def verify(self, node, tag):
        _, message = s3_error(self.s3(node).put_object, Bucket=tag, Key="invalid", Body=json.dumps({tag: 1}))
        contains(message, f"field {tag}: expected Bool")


class IpfsPublications(Bucket):
    modules = ("ipfs", "ipfs-publish")

    def write(self, node, tag):
        self.put(node, f"{tag}/file", blob(tag))
        return self.api(node, "POST", "ipfs/publish", {"bucket": self.name, "prefix": f"{tag}/"})["ipns"]

    def verify(self, node, tag):
        # Each node builds the directory in the background.
        def built_root():
            roots = {one["prefix"]: one.get("cid") for one in self.api(node, "GET", "ipfs")["published"]}
            return roots[f"{tag}/"]

        root = wait_for(built_root, otherwise="the publication was not built")
        for path in (f"ipfs/{root}", f"ipns/{self.receipts[tag]}"):
            equal(fetch(f"{node.ready['endpoints']['ipfs']}/{path}/file").read(), blob(tag))


class IpfsPins(Bucket):
    """DAGs that only a pin references."""

    modules = ("ipfs-publish",)

    def create(self, node):
        super().create(node)
        super().create(self.dataset.peer)

    def write(self, node, tag):
        cid = self.put(self.dataset.peer, tag, blob(tag))["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]
        archive = self.file("dag.car", self.dataset.peer.output("ipfs", "export", f"{self.name}/{tag}", "-"))
        node.run("ipfs", "import", archive, f"{self.name}/{tag}")
        self.delete(node, tag)
        return cid

    def verify(self, node, tag):
        assert blob(tag) in node.output("ipfs", "export", self.receipts[tag], "-"), "the archive lacks the content"


class Pods(Kind):
    modules = ("solid",)

    def write(self, node, tag):
        self.s3(node).create_bucket(Bucket=tag)
        for key, body in [(".acl", PUBLIC), ("note", tag)]:
            self.s3(node).put_object(Bucket=tag, Key=key, Body=body)
        node.run("pod", "create", tag, "--owner", "https://id.example.org/owner#me")

    def verify(self, node, tag):
        equal(fetch(f"{node.ready['endpoints']['solid']}/{tag}/note").read(), tag.encode())
