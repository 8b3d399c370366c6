"""The users of a share have one mount, on which each request acts as its own user and address."""

import struct
from urllib.parse import urlsplit

import pytest
import smb2
from nodes import wait_for
from shares import keys
from smb import descendants, user
from smb2 import MAY_DELETE, MAY_WRITE, OPEN_OR_CREATE, Connection, SmbError
from test_smb import content, sessions, set_policy, share

DENIED = "0xc0000022"


@pytest.fixture
def node(cluster):
    return share(cluster)


def connect(node, login, **options):
    return Connection(urlsplit(node.ready["endpoints"]["smb"]).port, login, **options)


def put(client, path, data):
    with client.opened(path, MAY_WRITE, OPEN_OR_CREATE) as handle:
        client.write(handle, 0, data)


def get(client, path):
    with client.opened(path) as handle:
        return client.read(handle)


def test_caches_show_no_other_home(node):
    logins = [user(node, name, "member") for name in ("ana", "ben")]
    node.run("smb", "add", "home")
    ana, ben = (connect(node, login, share="home") for login in logins)
    put(ana, "ana/diary", b"private")
    with ana.opened("ana/diary") as handle:
        for _ in range(5):
            assert ana.list() == ["ana"] and ben.list() == ["ben"]
            assert get(ana, "ana/diary") == b"private"
            for path in ("ana", "ana/diary"):
                with pytest.raises(SmbError, match="0xc000003[4a]"):
                    ben.open(path)
            assert ana.read(handle) == b"private"
    assert sum(" mount " in line for line in descendants(node).values() if line.startswith("/run")) == 1


def test_each_address_has_its_own_access(node):
    login = user(node, "ana")
    inside = connect(node, login)
    outside = connect(node, login, source="127.0.0.2")
    put(inside, "file", b"text")
    assert get(outside, "file") == b"text"
    set_policy(node, "Deny", "s3:GetObject", "box/*", Condition={"IpAddress": {"aws:SourceIp": "127.0.0.2/32"}})
    assert get(inside, "file") == b"text"
    with pytest.raises(SmbError, match=DENIED):
        get(outside, "file")


def test_two_users_on_one_connection_keep_their_roles(node):
    reader = user(node, "ben", "reader")
    client = connect(node, user(node, "ana"))
    ana = client.session, client.tree
    client.session = client.tree = 0
    challenge = client.authenticate(b"NTLMSSP\0\1\0\0\0" + smb2.NTLM_FLAGS + bytes(16))
    client.authenticate(smb2.ntlm_response(challenge, *reader))
    path = smb2.wide_path("//127.0.0.1/box")
    client.request(smb2.TREE_CONNECT, struct.pack("<H2xHH", 9, 72, len(path)) + path)
    ben = client.session, client.tree
    for name in ("one", "two"):
        client.session, client.tree = ana
        put(client, name, b"ana")
        client.session, client.tree = ben
        with pytest.raises(SmbError, match=DENIED):
            put(client, name, b"ben")
        assert get(client, name) == b"ana"


def test_a_deleted_file_lasts_until_its_reader_closes_it(node):
    ana = connect(node, user(node, "ana"))
    ben = connect(node, user(node, "ben", "reader"))
    put(ana, "file", b"text")
    with ben.opened("file") as reading:
        with ana.opened("file", MAY_DELETE) as handle:
            ana.delete(handle)
        ana.stream.close()
        wait_for(lambda: sessions(node) == [("ben", "box")])
        assert ben.read(reading) == b"text"
    wait_for(lambda: keys(node) == [])


def test_writes_and_revocation_affect_only_their_user(node):
    ana, ben = (connect(node, user(node, name)) for name in ("ana", "ben"))
    ana.write(ana.open("file", MAY_WRITE, OPEN_OR_CREATE), 0, b"ana")
    with ben.opened("file", MAY_WRITE) as handle:
        ben.write(handle, 3, b"ben")
        assert content(node, "file").startswith(b"ana")
        node.run("user", "set", "ana", "--disable")
        wait_for(lambda: sessions(node) == [("ben", "box")])
        ben.write(handle, 6, b"!")
    assert content(node, "file") == b"anaben!"


def test_s3_changes_are_visible_at_once(node):
    ana = connect(node, user(node, "ana"))
    s3 = node.s3()
    for size in range(1, 10):
        s3.put_object(Bucket="box", Key="folder/file", Body=bytes(size))
        assert get(ana, "folder/file") == bytes(size) and ana.list() == ["folder"]
        s3.delete_object(Bucket="box", Key="folder/file")
        assert ana.list() == []
        with pytest.raises(SmbError):
            ana.open("folder/file")
