"""What SMB clients see of reserved characters, resource forks, and the snapshots of home folders."""

import re

import pytest
from accounts import ok, own_key, person, s3
from prerequisites import require_fuse
from shares import keys, mounted
from smb import SETTINGS, Smb, port_of, user
from smb2 import Connection

# macOS sends this in place of a colon.
COLON = "\uf022"


@pytest.fixture
def node(cluster):
    require_fuse()
    cluster.settings = SETTINGS
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    node.run("smb", "add", "box")
    return node


def upload(node, *names):
    for name in names:
        node.s3().put_object(Bucket="box", Key=name, Body=name.encode())


def test_reserved_characters_are_translated(node):
    login = user(node, "ana")
    ana = Smb(node, login)
    upload(node, "at 12:30/a:b")
    folder = f"at 12{COLON}30"
    assert Connection(port_of(node), login).list(folder) == [f"a{COLON}b"]
    assert ana.get(f"{folder}/A{COLON}B") == b"at 12:30/a:b"
    assert ana.put(f"c{COLON}d", b"new") == "OK"
    assert ana.status(f'rename "{folder}/a{COLON}b" e{COLON}f; rmdir "{folder}"') == "OK"
    assert keys(node) == ["c:d", "e:f"]


def test_names_that_are_stored_untranslated_stay_reachable(node):
    login = user(node, "ana")
    ana = Smb(node, login)
    stored = sorted([f"old{COLON}", f"twin{COLON}", "twin:", f"mixed:{COLON}"])
    upload(node, *stored)
    names = Connection(port_of(node), login).list()
    assert sorted(ana.get(name).decode() for name in names) == stored
    assert ana.put(f"old{COLON}", b"edited") == "OK"
    assert keys(node) == stored


def test_a_resource_fork_is_as_private_as_its_file(node):
    ana = Smb(node, user(node, "ana"))
    ben = Smb(node, user(node, "ben"))
    assert ana.put("file", b"data") == ana.put("file:AFP_Resource", b"fork") == "OK"
    assert ben.get("file:AFP_Resource") == b"fork"
    with mounted(node) as box:
        (box / "file").chmod(0o600)
    for script in ("get file:AFP_Resource -", "get ._file -", "rename ._file copy", "hardlink ._file copy"):
        assert ben.status(script) != "OK", script
    assert ana.get("file:AFP_Resource") == b"fork"


def test_a_stray_resource_fork_does_not_keep_its_folder(node):
    ana = Smb(node, user(node, "ana"))
    upload(node, "folder/._gone", "folder/file")
    assert ana.status("rmdir folder") == "DIRECTORY_NOT_EMPTY"
    assert keys(node) == ["folder/._gone", "folder/file"]
    assert ana.status("deltree folder") == "OK"
    assert keys(node) == []


def test_members_have_previous_versions_of_only_their_folders(node):
    sessions = {name: person(node, name, "--role", "member") for name in ("ben", "kim")}
    logins = {name: own_key(node, session) for name, session in sessions.items()}
    writer = s3(node, logins["ben"])

    def put(*names):
        for name in names:
            writer.put_object(Bucket="home", Key=f"ben/{name}", Body=b"first")

    def post(path, body):
        ok(node, sessions["ben"], "POST", path, body)

    put("diary", "shared/earlier", "shown/photo")
    post("shares", {"path": "home/ben/shared", "user": "kim", "writable": True})
    post("shares", {"path": "home/ben/shown", "user": "kim"})
    # A large folder is moved by a redirect, and a small one key by key.
    put("shared/deleted", "shared/payslip", "shared/small/0", *(f"shared/large/{number}" for number in range(70)))
    node.run("snapshot", "create", "home", "first")
    node.run("smb", "add", "home")
    ben = Smb(node, logins["ben"], "home")
    kim = Smb(node, logins["kim"], "home")
    version = re.search(r"^@GMT-\S+", ben.run("allinfo ben/diary").stdout.decode(), re.MULTILINE)[0]

    def names(client, folder):
        return sorted(re.findall(r"^  (\w+) ", client.run(f"ls {version}/{folder}*").stdout.decode(), re.MULTILINE))

    everything = ["deleted", "earlier", "large", "payslip", "small"]
    assert names(kim, "ben/shared/") == everything
    assert ben.put("ben/diary", b"second") == ben.put("ben/shared/earlier", b"second") == "OK"
    assert ben.status("del ben/shared/deleted") == "OK"
    for name in ("payslip", "small", "large"):
        assert ben.status(f"rename ben/shared/{name} ben/{name}") == "OK"

    assert names(ben, "") == ["ben"]
    assert names(ben, "ben/shared/") == everything
    assert names(kim, "ben/") == ["shared"]
    assert names(kim, "ben/shared/") == ["deleted", "earlier"]
    assert ben.get(f"{version}/ben/diary") == kim.get(f"{version}/ben/shared/earlier") == b"first"
    # Samba finds a previous version only below a folder that exists now.
    assert kim.status("mkdir ben/shared/small; mkdir ben/shared/large") == "OK"
    for name in ("diary", "shown/photo", "shared/payslip", "shared/small/0", "shared/large/0"):
        assert ben.get(f"{version}/ben/{name}") == b"first"
        assert kim.status(f"get {version}/ben/{name} -") != "OK", name
