"""SMB's open files and WebDAV's locks exclude each other, also between nodes."""

from urllib.parse import urlsplit

import pytest
import smb2
from accounts import s3_code
from nodes import wait_for
from prerequisites import require_fuse
from shares import Dav
from smb import user

LOCK = b'<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
ACCESS_DENIED = "0xc0000022"
KEY = "folder/Année #1 (50%).odt"
PATH = f"/box/{KEY}"


def test_one_editor_at_a_time(cluster):
    require_fuse()
    cluster.settings += '[modules]\nenable = ["smb", "webdav"]\n'
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    node.s3().put_object(Bucket="box", Key=KEY, Body=b"first")
    login = user(node, "ana")
    node.run("smb", "add", "box")
    second = cluster.add()
    dav = Dav(second, node.ready["access_key"], node.ready["secret_key"])
    wait_for(lambda: dav("GET", PATH).status == 200)
    ana = smb2.Connection(urlsplit(node.ready["endpoints"]["smb"]).port, login)

    with ana.opened(KEY, smb2.MAY_WRITE):
        refused = [("PUT", PATH, b"lost"), ("LOCK", PATH, LOCK), ("DELETE", PATH), ("DELETE", "/box/folder/")]
        assert [dav(*request).status for request in refused] == [423] * 4
        assert dav.move(PATH, "/box/moved") == 423
        assert s3_code(second.s3().delete_object, Bucket="box", Key=KEY) == "OperationAborted"
        assert dav("PUT", "/box/folder/other", b"other").status == 201
    with ana.opened(KEY, sharing=smb2.SHARE_READ):
        assert dav("PUT", PATH, b"lost").status == 423
    with ana.opened(KEY, sharing=smb2.SHARE_READ_WRITE):
        assert dav("DELETE", PATH).status == 423
    with ana.opened(KEY):
        assert dav("PUT", PATH, b"second").status == 204

    token = dav("LOCK", PATH, LOCK).headers["Lock-Token"]
    for member in (node, second):
        assert s3_code(member.s3().put_object, Bucket="box", Key=KEY, Body=b"lost") == "OperationAborted"
    with pytest.raises(smb2.SmbError, match=ACCESS_DENIED):
        ana.open(KEY, smb2.MAY_WRITE)
    for source, target in [(KEY, "moved"), ("folder", "moved"), ("folder/other", KEY)]:
        with pytest.raises(smb2.SmbError, match=ACCESS_DENIED), ana.opened(source, smb2.MAY_DELETE) as handle:
            ana.rename(handle, target, replace=True)
    with ana.opened(KEY, sharing=smb2.SHARE_READ) as handle:
        assert ana.read(handle) == b"second"
        assert dav("PUT", PATH, b"third", If=f"({token})").status == 204
    assert dav("UNLOCK", PATH, Lock_Token=token).status == 204
    with ana.opened(KEY, smb2.MAY_WRITE) as handle:
        ana.write(handle, 0, b"T")
    assert dav("GET", PATH).body == b"Third"

    assert dav("LOCK", "/box/folder/", LOCK).status == 200
    with pytest.raises(smb2.SmbError, match=ACCESS_DENIED):
        ana.open("folder/new", disposition=smb2.CREATE_NEW, options=smb2.DIRECTORY)
