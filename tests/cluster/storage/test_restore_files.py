"""Restores bring back permissions and missing parent folders, and notice lost blocks."""

import os
import shutil

import pytest
from resources import answer
from shares import keys, mounted, node  # noqa: F401
from storage import MIB, put, refused
from test_file_attributes import ACCESS, SHARED, WINDOWS, describe, mode, xattrs
from test_health import delete_packs
from test_sharing import Member

RESTORE = ("backup", "restore-files", "--target", "nas")


def fill_and_back_up(server, directory):
    with mounted(server) as box:
        for folder in ("top", "top/private", "top/private/deep"):
            (box / folder).mkdir(0o700)
            (box / folder / "file").write_bytes(b"content")
        os.setxattr(box / "top/private", WINDOWS, b"private")
        os.link(box / "top/file", box / "top/link")
    directory.mkdir()
    server.run("backup", "target", "add", "nas", "dir", "--path", directory, "--every", "off")
    server.run("backup", "create", "--target", "nas")


def test_only_a_path_without_a_slash_gets_the_advice_to_add_one(node, tmp_path):  # noqa: F811
    fill_and_back_up(node, tmp_path / "nas")
    assert "with a slash" in refused(node, *RESTORE, "box/top")
    assert "check the path" in refused(node, *RESTORE, "box/absent/")


def test_replace_restores_attributes(node, tmp_path):  # noqa: F811
    fill_and_back_up(node, tmp_path / "nas")
    with mounted(node) as box:
        saved = (mode(box), describe(box))
        box.chmod(0o777)
        (box / "top/file").chmod(0o777)
        os.removexattr(box / "top/private", WINDOWS)
        os.setxattr(box / "top/private/file", ACCESS, SHARED)
    assert "[y/N]" in answer(node, "n", *RESTORE, "box", "--replace")[1]
    changed = ["/", "top/file", "top/link", "top/private/", "top/private/file"]
    for options, restored in [((), 0), (("--replace", "--dry-run"), 0), (("--replace",), 5)]:
        report = node.json(*RESTORE, "box", *options)
        assert (report["changed_keys"], report["restored"]) == (changed, restored)
    # The ACL had closed this file.
    assert node.json("reopen", "box/")["reopened"] == ["top/private/file"]
    assert "0 missing, 0 changed" in node.run(*RESTORE, "box").stdout
    with mounted(node) as box:
        assert (mode(box), describe(box)) == saved


@pytest.mark.parametrize(("command", "versioned"), [(RESTORE, False), (("undelete",), False), (("undelete",), True)])
def test_only_missing_parents_return(node, tmp_path, command, versioned):  # noqa: F811
    if versioned:
        node.s3().put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})
    fill_and_back_up(node, tmp_path / "nas")
    with mounted(node) as box:
        shutil.rmtree(box / "top/private")
        (box / "top").chmod(0o750)
    refused(node, *command, "box/top/private/absent")
    assert "top/private/" not in keys(node)
    node.run(*command, "box/top/private/deep/file")
    with mounted(node) as box:
        assert os.listdir(box / "top/private") == ["deep"]
        assert [mode(box / name) for name in ("top", "top/private", "top/private/deep")] == [0o750, 0o700, 0o700]
        assert xattrs(box / "top/private") == {WINDOWS: b"private"}


def test_a_recipient_cannot_restore_a_folder_above_the_share(node):  # noqa: F811
    ana = Member(node, "ana")
    ben = Member(node, "ben")
    request = {"bucket": "home", "key": "ana/private/shared/file"}
    ana.s3.put_object(Bucket="home", Key="ana/private/", Metadata={"mode": "700"})
    ana.put(request["key"])
    ana.share("ana/private/shared/", user="ben", writable=True)
    node.run("rm", "-r", "home/ana/private/")
    assert ben.call("POST", "undelete", request).status == 403
    ana.ok("POST", "undelete", request)
    assert ana.list(Prefix="ana/private/") == ["ana/private/", request["key"]]


def test_restores_from_history_report_lost_blocks(node):  # noqa: F811
    put(node, {"file": os.urandom(3 * MIB)})
    node.run("snapshot", "create", "box", "before")
    node.run("rm", "box/file")
    node.stop()
    delete_packs(node)
    node.start()
    assert "unreadable" in refused(node, "undelete", "box/file")
    put(node, {"intact": b"content"})
    node.run("rm", "box/intact")
    assert "restored 1, but 1 failed" in node.run("undelete", "box/", check=False).stderr
    assert "unreadable" in node.run("snapshot", "restore", "box", "before").stderr


@pytest.mark.parametrize("guard", ["block", "ownership"])
def test_restores_drop_an_acl_that_the_bucket_refuses(node, guard):  # noqa: F811
    s3 = node.s3()
    s3.create_bucket(Bucket="site", ObjectOwnership="ObjectWriter")
    s3.put_object(Bucket="site", Key="page", Body=b"content", ACL="public-read")
    node.run("snapshot", "create", "site", "public")
    node.run("rm", "site/page")
    if guard == "block":
        s3.put_public_access_block(Bucket="site", PublicAccessBlockConfiguration={"BlockPublicAcls": True})
    else:
        s3.put_bucket_ownership_controls(Bucket="site", OwnershipControls={"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]})
    node.run("undelete", "site/page")
    assert "AllUsers" not in str(s3.get_object_acl(Bucket="site", Key="page")["Grants"])
    assert node.json("snapshot", "restore", "site", "public")["changed"] == 0
