"""What file servers hold: large attributes, ACLs, any name, times and default owners, and their snapshots."""

import base64
import errno
import http.client
import os
import stat
import struct
import subprocess
import zlib
from urllib.parse import urlsplit

import pytest
from shares import Dav, Nfs, errno_of, export, keys, mounted, node, opaque  # noqa: F401
from storage import MIB, put, refused, verify

ACCESS, DEFAULT, WINDOWS = "system.posix_acl_access", "system.posix_acl_default", "security.NTACL"
OWNER, USER, OWNING_GROUP, GROUP, MASK, OTHER = 1, 2, 4, 8, 16, 32
LARGE = bytes(range(256)) * 256
NAME_TOO_LONG = 63


def acl(owner, group, other, mask=None, users=(), groups=()):
    """`users` and `groups` are pairs of an id and permissions."""
    entries = [(OWNER, owner, -1), *((USER, bits, uid) for uid, bits in users), (OWNING_GROUP, group, -1)]
    entries += [(GROUP, bits, gid) for gid, bits in groups] + [(MASK, mask, -1)] * (mask is not None) + [(OTHER, other, -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


SHARED = acl(7, 0, 0, mask=7, users=[(1001, 7), (1002, 0)], groups=[(1002, 7), (1003, 5)])


def xattrs(path):
    return {name: os.getxattr(path, name, follow_symlinks=False) for name in os.listxattr(path, follow_symlinks=False)}


def mode(path):
    return stat.S_IMODE(path.lstat().st_mode)


def describe(root):
    """Everything about a tree that a snapshot must restore. The last field groups the hard links."""
    found, first_names = {}, {}
    for path in sorted(root.rglob("*")):
        info, name = path.lstat(), str(path.relative_to(root))
        content = (zlib.crc32(path.read_bytes()), info.st_mtime_ns) if stat.S_ISREG(info.st_mode) else None
        fields = (info.st_mode, info.st_uid, info.st_gid, info.st_rdev, info.st_nlink, content, xattrs(path))
        found[name] = (*fields, first_names.setdefault(info.st_ino, name))
    return found


@pytest.mark.essential
def test_large_attributes_stay_out_of_s3_headers_and_survive_copies(node):  # noqa: F811
    s3, expected = node.s3(), {"user.large": LARGE, WINDOWS: b"\4\0opaque", ACCESS: SHARED}
    with mounted(node) as box:
        (box / "file").write_bytes(b"content")
        for name, value in expected.items():
            os.setxattr(box / "file", name, value)
        assert errno_of(os.setxattr, box / "file", "user.second", LARGE) == errno.ENOSPC
        capability = struct.pack("<5I", 0x02000000, 1, 0, 0, 0)
        for name in ["trusted.name", "security.capability"]:
            assert errno_of(os.setxattr, box / "file", name, capability) in (errno.EPERM, errno.EOPNOTSUPP)
    metadata = s3.head_object(Bucket="box", Key="file")["Metadata"]
    assert sorted(metadata) == ["mtime", "stead-posix"]
    s3.copy_object(Bucket="box", Key="copy", CopySource="box/file")
    # rclone sets a time in this way.
    s3.copy_object(Bucket="box", Key="file", CopySource="box/file", MetadataDirective="REPLACE", Metadata=metadata | {"mtime": "7"})
    s3.copy_object(Bucket="box", Key="bare", CopySource="box/file", MetadataDirective="REPLACE")
    s3.delete_object(Bucket="box", Key="copy")
    node.run("undelete", "box/copy")
    verify(node, {"file": b"content", "copy": b"content"})
    with mounted(node) as box:
        acls = {name: value for name, value in expected.items() if not name.startswith("user.")}
        assert [xattrs(box / name) for name in ["file", "copy", "bare"]] == [expected, expected, acls]
        assert (box / "file").stat().st_mtime == 7


@pytest.mark.shared_node
def test_rclone_copies_and_touches_files_with_large_attributes(node):  # noqa: F811
    settings = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": node.ready["endpoints"]["s3"]}
    settings |= {"ACCESS_KEY_ID": node.ready["access_key"], "SECRET_ACCESS_KEY": node.ready["secret_key"]}
    environment = {"PATH": os.environ["PATH"], "RCLONE_CONFIG": "/dev/null"}
    environment |= {f"RCLONE_CONFIG_S3_{name}": value for name, value in settings.items()}
    expected = {str(size): {"user.value": LARGE[:size]} for size in [700, 2500, len(LARGE)]}
    with mounted(node) as box:
        (box / "from").mkdir()
        for name, attributes in expected.items():
            (box / "from" / name).write_bytes(b"content")
            os.setxattr(box / "from" / name, "user.value", attributes["user.value"])
    touches = [["touch", "--timestamp", "2010-01-01T12:00:00", f"s3:box/to/{name}"] for name in expected]
    for command in [["copy", "s3:box/from", "s3:box/to"], *touches, ["check", "--download", "s3:box/from", "s3:box/to"]]:
        subprocess.run(["rclone", "--retries", "1", *command], env=environment, check=True)
    with mounted(node) as box:
        assert {path.name: xattrs(path) for path in (box / "to").iterdir()} == expected
        assert {path.stat().st_mtime for path in (box / "to").iterdir()} == {1_262_347_200}


@pytest.mark.shared_node
def test_s3_metadata_holds_only_user_attributes(node):  # noqa: F811
    pairs = [(b"trusted.x", b"no"), (b"user.kept", b"yes"), (b"security.NTACL", b"no"), (b"security.capability", b"no")]
    cbor = b"\xa4" + b"".join(bytes([0x60 + len(name)]) + name + bytes([0x40 + len(value)]) + value for name, value in pairs)
    node.s3().put_object(Bucket="box", Key="file", Metadata={"stead-xattrs": base64.b64encode(cbor).decode()})
    with mounted(node) as box:
        assert xattrs(box / "file") == {"user.kept": b"yes"}
        os.setxattr(box / "file", "user.small", b"visible")
        assert "stead-xattrs" in node.s3().head_object(Bucket="box", Key="file")["Metadata"]
        os.setxattr(box / "file", WINDOWS, b"secret")
    assert b"NTACL" not in Dav(node)("PROPFIND", "/box/file", Depth="0").body


@pytest.mark.shared_node
def test_the_mode_and_the_acl_follow_each_other(node):  # noqa: F811
    with mounted(node) as box:
        with open(box / "file", "wb", buffering=0) as file:
            os.setxattr(file.name, ACCESS, acl(6, 4, 0, mask=6, users=[(7, 7)]))
            assert mode(box / "file") == 0o660
            file.write(b"pending")
            os.fchmod(file.fileno(), 0o741)
            assert os.getxattr(file.name, ACCESS) == acl(7, 4, 1, mask=4, users=[(7, 7)])
        assert errno_of(os.setxattr, box / "file", ACCESS, acl(6, 4, 0, users=[(7, 7)])) == errno.EINVAL
        assert errno_of(os.setxattr, box / "file", DEFAULT, SHARED) == errno.EACCES
        os.setxattr(box / "file", ACCESS, acl(6, 4, 4))
    with mounted(node) as box:
        assert (mode(box / "file"), xattrs(box / "file")) == (0o644, {})


@pytest.mark.shared_node
def test_nfs_enforces_acls_and_every_protocol_inherits_them(node):  # noqa: F811
    owner, named, excluded, reader, other = (Nfs(node, uid=uid) for uid in range(1000, 1005))
    team = owner.mkdir(owner.mount(), "team")
    with mounted(node) as box:
        os.setxattr(box / "team", ACCESS, SHARED)
        os.setxattr(box / "team", DEFAULT, SHARED)
    file = named.create(named.mkdir(team, "nested"), "file", mode=0o664)
    owner.create(team, "own", mode=0o660)
    own = reader.lookup(team, "own")
    named.write(own, 0, b"shared", stable=2)
    assert reader.read(own) == b"shared" and reader.stat(file).mode == 0o660
    assert errno_of(reader.write, own, 0, b"x") == errno_of(reader.create, team, "new") == errno.EACCES
    for user in [excluded, other]:
        assert errno_of(user.read, own) == errno_of(user.list, team) == errno_of(user.lookup, team, "own") == errno.EACCES
    owner.set(own, mode=0o640)
    assert errno_of(named.write, own, 0, b"x") == errno.EACCES and named.read(own) == b"shared"
    assert Dav(node)("MKCOL", "/box/team/folder").status == Dav(node)("PUT", "/box/team/folder/upload", b"dav").status == 201
    upload = named.lookup(team, "folder/upload")
    assert named.read(upload) == b"dav" and errno_of(other.read, upload) == errno.EACCES
    with mounted(node) as box:
        assert xattrs(box / "team/nested") == xattrs(box / "team/folder") == {ACCESS: SHARED, DEFAULT: SHARED}
        assert mode(box / "team/folder/upload") == 0o660


def raw_dav(member, method, path, body=None, **headers):
    """Sends a path that is already percent-encoded."""
    dav = Dav(member)
    connection = http.client.HTTPConnection(urlsplit(dav.url).netloc)
    connection.request(method, path, body, {"Authorization": dav.authorization, **headers})
    response = connection.getresponse()
    return response.status, response.read()


@pytest.mark.essential
def test_names_are_any_bytes(node):  # noqa: F811
    nfs, latin = Nfs(node), b"caf\xe9"
    root, names = nfs.mount(), [latin, "café".encode(), "caf\U0010fee9".encode(), b"\xff" * 255]
    for name in names:
        nfs.write(nfs.create(root, name), 0, name, stable=2)
    assert errno_of(nfs.create, root, b"\xff" * 256) == NAME_TOO_LONG
    verify(node, {"caf\U0010fee9": latin, "café": "café".encode()})
    listing = nfs.call(16, opaque(root), struct.pack(">QQI", 0, 0, 8192)).rest
    assert len(keys(node)) == 4 and all(opaque(name) in listing for name in names)
    assert raw_dav(node, "GET", "/box/caf%E9") == (200, latin)
    assert raw_dav(node, "MKCOL", "/box/%FE")[0] == raw_dav(node, "COPY", "/box/caf%E9", Destination="/box/%FE/%80")[0] == 201
    assert b"/box/%FE/%80<" in raw_dav(node, "PROPFIND", "/box/%FE/", Depth="1")[1]
    assert nfs.read(nfs.call(3, opaque(nfs.mount(b"/box/\xfe")), opaque(b"\x80")).take_opaque()) == latin


def test_webdav_keeps_the_times_that_clients_set(node):  # noqa: F811
    dav, nfs = Dav(node), Nfs(node)

    def mtime(name):
        return divmod(nfs.stat(nfs.lookup(nfs.mount(), name)).mtime, 1 << 32)

    def patch(date, more=""):
        properties = f"<Z:Win32LastModifiedTime>{date}</Z:Win32LastModifiedTime>{more}"
        body = f'<propertyupdate xmlns="DAV:" xmlns:Z="urn:schemas-microsoft-com:"><set><prop>{properties}</prop></set></propertyupdate>'
        return dav("PROPPATCH", "/box/file", body).status

    node.s3().put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})
    assert dav("PUT", "/box/file", b"x", X_OC_Mtime="1000000000.25").headers["X-OC-MTime"] == "accepted"
    assert dav("PUT", "/box/file", b"y", X_OC_Mtime="soon").status == patch("soon") == 400
    assert patch("Sat, 02 Jan 2010 12:00:00 GMT", "<getetag>protected</getetag>") == 207
    assert mtime("file") == (1_000_000_000, 250_000_000)
    assert len(node.s3().list_object_versions(Bucket="box")["Versions"]) == 1
    assert patch("Fri, 01 Jan 2010 12:00:00 GMT") == 207 and mtime("file") == (1_262_347_200, 0)
    assert dav("LOCK", "/box/file", '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>').status == 200
    assert patch("Sat, 02 Jan 2010 12:00:00 GMT") == 423 and mtime("file") == (1_262_347_200, 0)


def test_files_without_an_owner_follow_the_defaults_of_their_bucket(node, tmp_path):  # noqa: F811
    put(node, {"folder/file": b"x", "folder/pinned": b"x"})
    owner, other = Nfs(node), Nfs(node, uid=1001)
    folder = owner.lookup(owner.mount(), "folder")
    file, pinned = owner.lookup(folder, "file"), owner.lookup(folder, "pinned")

    def permissions(handle):
        attributes = owner.stat(handle)
        return attributes.uid, attributes.gid, attributes.mode

    assert "from 0000 to 0777" in refused(node, "file-defaults", "set", "box", "--file-mode", "4755")
    assert "does not exist" in refused(node, "file-defaults", "set", "absent", "--uid", "1")
    node.run("file-defaults", "set", "box", "--uid", "1000", "--gid", "100")
    listed = node.json("file-defaults", "set", "box", "--file-mode", "640", "--directory-mode", "2775")
    assert listed == {"buckets": {"box": {"uid": 1000, "gid": 100, "file_mode": "0640", "directory_mode": "2775"}}}
    assert (permissions(file), permissions(folder)) == ((1000, 100, 0o640), (1000, 100, 0o2775))
    assert errno_of(other.read, file) == errno.EACCES
    owner.write(file, 0, b"y", stable=2)
    owner.rename(folder, "file", folder, "renamed")
    owner.set(pinned, mode=0o600)
    (tmp_path / "dump.toml").write_text(node.run("dump").stdout)
    node.run("file-defaults", "remove", "box")
    assert (permissions(file), permissions(pinned)) == ((65534, 65534, 0o666), (1000, 100, 0o600))
    node.run("apply", tmp_path / "dump.toml")
    assert node.json("file-defaults", "list") == listed


def fill(folder):
    folder.mkdir()
    os.setxattr(folder, DEFAULT, SHARED)
    (folder / "program").write_bytes(b"setuid")
    os.chown(folder / "program", 5, 6)
    (folder / "program").chmod(0o6750)
    (folder / os.fsdecode(b"caf\xe9")).touch()
    os.setxattr(folder / os.fsdecode(b"caf\xe9"), "user.large", LARGE)
    os.mkfifo(folder / "pipe")
    os.mknod(folder / "device", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    with open(folder / "sparse", "wb") as file:
        file.seek(3 * MIB)
        file.write(b"end")
    (folder / "created").touch()
    os.link(folder / "created", folder.parent / "a link")
    for name in ["hard", "harder"]:
        os.link(folder / "program", folder / name)


def test_a_snapshot_restores_everything_into_a_clone_and_after_a_rename(node):  # noqa: F811
    with mounted(node) as box:
        fill(box / "folder")
        for number in range(300):
            os.close(os.open(box / f"folder/{number}", os.O_CREAT, 0o4700))
        (box / "twin").write_bytes(b"same")
        subprocess.run(["cp", "-p", box / "twin", box / "twin 2"], check=True)
    with mounted(node) as box:
        expected = describe(box)
        assert mode(box / "folder/299") == 0o4700 and expected["folder/program"][-1] == "folder/hard"
        node.run("snapshot", "create", "box", "before")
        (box / "folder").rename(box / "renamed")
        (box / "twin 2").unlink()
        os.link(box / "twin", box / "twin 2")
    node.run("snapshot", "clone", "box", "before", "clone")
    node.run("snapshot", "restore", "box", "before")
    for bucket in ["clone", "box"]:
        with mounted(node, bucket=bucket) as box:
            assert describe(box) == expected, bucket
            with open(box / "folder/sparse", "rb") as sparse:
                assert os.lseek(sparse.fileno(), 0, os.SEEK_DATA) == 3 * MIB
            (box / "folder/hard").write_bytes(b"changed")
            assert (box / "folder/program").read_bytes() == b"changed"
    changed = [change["key"] for change in node.json("snapshot", "diff", "box", "before")["changes"]]
    assert changed == ["folder/hard", "folder/harder", "folder/program"]


def test_a_snapshot_restores_the_attributes_of_the_root(node):  # noqa: F811
    with mounted(node) as box:
        os.setxattr(box, ACCESS, SHARED)
        box.chmod(0o2770)
        node.run("snapshot", "create", "box", "before")
        os.removexattr(box, ACCESS)
        box.chmod(0o777)
    node.run("snapshot", "clone", "box", "before", "clone")
    node.run("snapshot", "restore", "box", "before")
    for bucket in ["clone", "box"]:
        with mounted(node, bucket=bucket) as box:
            assert (mode(box), xattrs(box)) == (0o2770, {ACCESS: SHARED}), bucket


def test_a_restore_into_an_existing_bucket_links_the_files_that_it_adds(node, tmp_path):  # noqa: F811
    with mounted(node) as box:
        (box / "kept").write_bytes(b"same")
        for name in ["copied", "lost", "lost too"]:
            os.link(box / "kept", box / name)
        node.run("backup", "create", tmp_path / "backup")
        for name in ["copied", "lost", "lost too"]:
            (box / name).unlink()
        (box / "copied").write_bytes(b"same")
    node.run("backup", "restore", tmp_path / "backup", "--bucket", "box")
    with mounted(node) as box:
        (box / "lost").write_bytes(b"changed")
        contents = {path.name: path.read_bytes() for path in box.iterdir()}
        assert contents == {"kept": b"same", "copied": b"same", "lost": b"changed", "lost too": b"changed"}
        assert not (box / "kept").samefile(box / "copied")


def test_attributes_that_exceed_one_append_are_cloned_and_backed_up(cluster, tmp_path):
    member, expected = export(cluster), {"user.first": LARGE, "user.second": LARGE[:60_000]}
    with mounted(member) as box:
        (box / "0").touch()
        for name, value in expected.items():
            os.setxattr(box / "0", name, value)
    s3 = member.s3()
    for number in range(1, 110):
        s3.copy_object(Bucket="box", Key=str(number), CopySource="box/0")
    member.run("snapshot", "create", "box", "all")
    member.run("backup", "create", tmp_path / "backup")
    member.run("snapshot", "clone", "box", "all", "clone")
    member.run("backup", "restore", tmp_path / "backup", "--only", "bucket/box", "--as", "restored")
    for bucket in ["clone", "restored"]:
        with mounted(member, bucket=bucket) as box:
            assert len(keys(member, bucket)) == 110 and xattrs(box / "99") == expected
