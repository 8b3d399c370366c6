"""Shares, links and quotas follow their folder through renames and restores."""

import json
import os

import pytest
from access import fetch
from accounts import piped, s3_code
from conftest import made
from mounts import remote
from nodes import wait_for
from shares import mounted
from test_sharing import family  # noqa: F401

# ruff: noqa: F811


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found()


def move(member, source, target):
    return member.call("POST", "move", {"bucket": "home", "from": source, "to": target}).status


def used(member):
    return {quota["prefix"]: quota["used_bytes"] for quota in member.ok("GET", "quotas").get("folders", [])}


def is_refused(member, key, size):
    return s3_code(member.s3.put_object, Bucket="home", Key=key, Body=bytes(size)) == "QuotaExceeded"


def test_shares_and_links_return_only_with_their_own_folder(node, family, tmp_path):
    ana, ben = family
    keys = {name: f"{ana.name}/{name}/file" for name in ("trash", "backup", "snapshot", "revoked", "reused")}
    shares, links = {}, {}
    for name, key in keys.items():
        ana.put(key)
        shares[name] = ana.share(f"{ana.name}/{name}", user=ben.name)
        links[name] = ana.link(key)
    node.run("snapshot", "create", "home", "before")
    node.run("backup", "target", "add", "nas", "dir", "--path", tmp_path, "--every", "off")
    node.run("backup", "create", "--target", "nas")
    for key in keys.values():
        ana.ok("DELETE", f"objects/home/{key}")

    def suspended():
        return sum(map(len, ana.ok("GET", "shares?deleted=true").values()))

    def is_shared(name):
        return ben.get(keys[name]) == b"content" and fetch(links[name]["url"]).status == 200

    wait_for(lambda: suspended() == 10, 60)
    assert shares["revoked"]["id"] in node.run("share", "list", "--deleted").stdout
    for grants in (shares, links):
        ana.ok("DELETE", f"shares/{grants['revoked']['id']}")
    ana.put(keys["reused"])
    ana.ok("POST", "undelete", {"bucket": "home", "key": keys["trash"]})
    wait_for(lambda: is_shared("trash"), 10)
    node.run("backup", "restore-files", "--target", "nas", f"home/{ana.name}/backup/")
    wait_for(lambda: is_shared("backup"), 10)
    node.run("snapshot", "restore", "home", "before")
    wait_for(lambda: is_shared("snapshot") and not suspended(), 10)
    for name in ("revoked", "reused"):
        assert (ben.get(keys[name]), fetch(links[name]["url"]).status) == (403, 404)


def test_a_folder_that_is_replaced_at_once_loses_its_share(family):
    ana, ben = family
    emptied, replaced = f"{ana.name}/emptied/", f"{ana.name}/replaced/"
    for folder, key in ((emptied, f"{emptied}old"), (replaced, replaced)):
        ana.put(key, b"")
        ana.share(folder, user=ben.name)
        ana.s3.delete_object(Bucket="home", Key=key)
        ana.put(f"{folder}new")
    wait_for(lambda: ben.get(f"{replaced}new") == 403, 10)
    assert ben.get(f"{emptied}new") == b"content"


def test_a_link_to_a_deleted_folder_is_unavailable_at_once(family):
    ana, _ = family
    folder = f"{ana.name}/empty/"
    ana.put(folder, b"")
    url = ana.link(folder)["url"]
    assert (fetch(url).status, fetch(f"{url}/missing/").status) == (200, 404)
    ana.s3.delete_object(Bucket="home", Key=folder)
    assert fetch(url).status == 404


@pytest.mark.parametrize("files", [3, 70])
def test_a_quota_follows_its_folder_and_limits_moves(node, family, files):
    ana, ben = family
    home = f"{ana.name}/"
    for number in range(files):
        ana.put(f"{home}old/{number}", b"x")
        ana.put(f"{home}more/{number}", b"x")
    node.run("quota", "set", f"home/{home}old", "--size", f"{files}B")
    assert move(ana, f"{home}old/", f"{home}new/") == 200
    assert (used(ana), used(ben)) == ({f"{home}new/": files}, {})
    assert is_refused(ana, f"{home}new/extra", 1)
    assert move(ana, f"{home}more/", f"{home}new/more/") == 507
    node.run("quota", "set", f"home/{home}new", "--size", f"{2 * files}B")
    assert move(ana, f"{home}more/", f"{home}new/more/") == 200
    ana.ok("DELETE", f"objects/home/{home}new/more/0")
    assert used(ana) == {f"{home}new/": 2 * files - 1}
    assert ana.call("PUT", "quotas/home/folders", {"prefix": f"{home}new/", "limits": {}}).status == 403
    assert "no folder" in node.run("quota", "set", f"home/{home}typo", "--size", "1MB", check=False).stderr


def test_each_home_has_the_default_quota_or_its_own(node, family):
    ana, ben = family
    definition = f'[bucket.home.quotas]\n"*" = {{ bytes = "1MiB" }}\n"{ben.name}/" = {{ bytes = "3MiB" }}\n'
    piped(node, definition, "apply", "-")
    assert not json.loads(piped(node, definition, "apply", "-", "--json").stdout)["changes"]
    assert is_refused(ana, f"{ana.name}/large", 2 << 20)
    ben.put(f"{ben.name}/large", bytes(2 << 20))
    assert used(ana) == {f"{ana.name}/": len(ana.name)}
    assert f"home/{ana.name}/ (default)" in node.run("quota", "list").stdout
    assert b'stead_quotas_max_used_ratio{kind="folder"} 0.66' in fetch(node.ready["endpoints"]["api"] + "/metrics").read()
    ben.share(ben.name, user=ana.name)
    with mounted(node, bucket="home", connection=remote(node, ana.key)) as root:
        assert [os.statvfs(path).f_blocks * 4096 for path in (root, root / ben.name)] == [1 << 20, 3 << 20]
    node.run("quota", "remove", "home/*")
    ana.put(f"{ana.name}/large", bytes(2 << 20))
