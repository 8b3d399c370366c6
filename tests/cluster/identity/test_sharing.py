"""Home folders in every protocol, shared folders and share links."""

import io
import json
import os
import subprocess
import zipfile
from urllib.parse import quote, urlencode, urlsplit

import pytest
from access import fetch, is_aborted, large_body
from accounts import call, ok, own_key, person, piped, policy, s3, s3_code, send
from conftest import made
from mounts import remote
from nodes import wait_for
from shares import Dav, Nfs, NfsError, mounted
from smb import Smb

BROWSER = {"accept": "text/html"}


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        cluster.settings = '[modules]\nenable = ["nfs", "smb", "webdav"]\n'
        yield cluster.found()


class Member:
    def __init__(self, node, name, *options):
        self.node, self.name, self.session = node, name, person(node, name, *(options or ["--role", "member"]))
        self.key = own_key(node, self.session)
        self.s3 = s3(node, self.key)

    def call(self, *request):
        return call(self.node, self.session, *request)

    def ok(self, *request):
        return ok(self.node, self.session, *request)

    def put(self, key, body=b"content"):
        self.s3.put_object(Bucket="home", Key=key, Body=body)

    def get(self, key, query=""):
        with send(self.node, self.session, "GET", f"objects/home/{quote(key)}{query}") as response:
            return response.read() if response.status == 200 else response.status

    def list(self, **options):
        pages = list(self.s3.get_paginator("list_objects_v2").paginate(Bucket="home", PaginationConfig={"PageSize": 1}, **options))
        names = [item["Prefix"] for page in pages for item in page.get("CommonPrefixes", [])]
        return sorted(names + [item["Key"] for page in pages for item in page.get("Contents", [])])

    def share(self, key, **options):
        return self.ok("POST", "shares", {"path": f"home/{key}", **options})

    def link(self, key, **options):
        return self.ok("POST", "shares/links", {"path": f"home/{key}", **options})

    def trash(self, prefix):
        return [item["key"] for item in self.ok("GET", f"deleted/home?prefix={quote(prefix, safe='')}")["items"]]


@pytest.fixture
def family(node):
    """Two members with a private file each. The first name is a prefix of the second."""
    name = f"u{os.urandom(3).hex()}"
    members = Member(node, name), Member(node, f"{name}x")
    for member in members:
        member.put(f"{member.name}/diary.txt", member.name.encode())
    return members


@pytest.mark.essential
def test_a_home_is_private_over_s3_and_the_api(family):
    ana, ben = family
    theirs = f"{ben.name}/diary.txt"
    assert ana.ok("GET", "folders") == {"home": {"bucket": "home", "prefix": f"{ana.name}/", "writable": True, "owner": None}, "shared": []}
    assert ana.list(Delimiter="/") == ana.list(Delimiter="/", Prefix=ana.name) == [f"{ana.name}/"]
    assert ana.list() == [f"{ana.name}/", f"{ana.name}/diary.txt"]
    assert s3_code(ana.s3.head_object, Bucket="home", Key=f"{ana.name}/missing") == "404"
    for request, arguments in [
        (ana.s3.get_object, {"Key": theirs}),
        (ana.s3.put_object, {"Key": theirs}),
        (ana.s3.put_object, {"Key": "top"}),
        (ana.s3.delete_object, {"Key": theirs}),
        (ana.s3.copy_object, {"Key": f"{ana.name}/copy", "CopySource": f"home/{theirs}"}),
        (ana.s3.list_objects_v2, {"Prefix": f"{ben.name}/"}),
        (ana.s3.list_objects_v2, {"Delimiter": "."}),
        (ana.s3.list_object_versions, {}),
        (ana.s3.list_multipart_uploads, {}),
        (ana.s3.put_object_acl, {"Key": f"{ana.name}/diary.txt", "ACL": "public-read"}),
        (ana.s3.put_object, {"Key": f"{ana.name}/public", "ACL": "public-read"}),
    ]:
        assert s3_code(request, Bucket="home", **arguments) == "AccessDenied", (request, arguments)
    assert s3_code(ana.s3.create_bucket, Bucket="another") == "AccessDenied"
    position = ben.ok("GET", f"meta/home/{theirs}")["position"]
    for path in [
        f"meta/home/{theirs}",
        f"objects/home/{theirs}?at={position}",
        f"objects/home?at={position}",
        f"history/home/{theirs}",
        "deleted/home",
        f"deleted/home?prefix={ana.name}",
        "zip?bucket=home&prefix=",
        "log?stream=bucket%2Fhome",
    ]:
        assert ana.call("GET", path).status == 403, path


def test_a_home_is_private_over_the_file_protocols(node, family):
    ana, ben = family
    own, theirs = f"{ana.name}/diary.txt", f"{ben.name}/diary.txt"
    dav = Dav(node, ana.key["access_key"], ana.key["secret_key"])
    assert (dav.list("/"), dav.list("/home/"), dav("GET", f"/home/{own}").body) == (["home"], [ana.name], ana.name.encode())
    assert dav("PUT", f"/home/{ana.name}/dav", b"x").status == dav.move(f"/home/{ana.name}/dav", f"/home/{ana.name}/moved") == 201
    assert {dav("GET", f"/home/{theirs}").status, dav("PROPFIND", f"/home/{ben.name}/", Depth="1").status} <= {403, 404}
    assert dav.move(f"/home/{own}", f"/home/{ben.name}/gift") >= 400

    with mounted(node, bucket="home", connection=remote(node, ana.key)) as root:
        assert os.listdir(root) == [ana.name] and not (root / ben.name).exists()
        (root / ana.name / "mounted").write_bytes(b"x")
        with pytest.raises(PermissionError):
            (root / "top").write_bytes(b"x")

    node.run("smb", "add", "home")
    client = Smb(node, ana.key, share="home")
    wait_for(lambda: client.status() == "OK")
    assert ben.name.encode() not in client.run("ls").stdout
    assert client.put(f"{ana.name}/smb", b"x") == "OK" and client.get(own) == ana.name.encode()
    assert "OK" not in (client.status(f"get {theirs} -"), client.put("top", b"x"))

    node.run("export", "add", "home", "--allow", "127.0.0.0/8", "--key", ana.key["access_key"])
    nfs = Nfs(node)
    root = nfs.mount("/home")
    assert nfs.read(nfs.lookup(root, own)) == ana.name.encode()
    with pytest.raises(NfsError):
        nfs.lookup(root, theirs)
    assert ana.list(Prefix=f"{ana.name}/") == [f"{ana.name}/{name}" for name in ("", "diary.txt", "mounted", "moved", "smb")]


def test_homes_are_created_for_groups_and_tenants_and_never_inherited(node):
    node.run("group", "create", "late")
    first = Member(node, "cleo", "--group", "late")
    node.run("group", "set", "late", "--role", "member")
    wait_for(lambda: first.list() == ["cleo/"])
    first.put("cleo/diary.txt")
    node.run("user", "delete", "cleo")
    second = Member(node, "cleo")
    assert (second.list(), second.get("cleo/diary.txt")) == (["cleo+2/"], 403)

    node.run("tenant", "create", "acme")
    other, boss = Member(node, "acme/cleo"), Member(node, "acme/boss", "--role", "admin")
    assert other.list() == ["cleo/"]
    other.put("cleo/report", b"of acme")
    link = other.link("cleo/report")
    assert fetch(link["url"]).read() == b"of acme"
    assert [one["id"] for one in boss.ok("GET", "shares")["links"]] == [link["id"]]
    assert call(node, node.ready, "DELETE", f"shares/{link['id']}").status == 404
    assert other.call("POST", "shares", {"path": "home/cleo", "group": "late"}).status == 404


def test_a_custom_role_named_member_keeps_its_meaning(cluster, tmp_path):
    node, file = cluster.found(), tmp_path / "policy.json"
    file.write_text(policy(("Allow", "s3:CreateBucket", "*")))
    node.run("role", "create", "member", file)
    ana = Member(node, "ana")
    ana.s3.create_bucket(Bucket="own")
    assert ana.ok("GET", "folders")["home"] is None
    assert s3_code(node.s3().head_bucket, Bucket="home") == "404"


def test_a_member_reads_versions_and_undoes_deletions(family):
    ana, _ = family
    key = f"{ana.name}/diary.txt"
    ana.put(key, b"second")
    first = ana.ok("GET", f"meta/home/{key}")["versions"]["items"][1]["position"]
    assert ana.get(key, f"?at={first}") == ana.name.encode()
    ana.ok("DELETE", f"objects/home/{key}")
    assert ana.trash(f"{ana.name}/") == [key]
    ana.ok("POST", "undelete", {"bucket": "home", "key": key})
    assert ana.get(key) == b"second"


@pytest.mark.essential
def test_a_share_grants_one_folder_until_it_is_removed(node, family):
    ana, ben = family
    folder = f"{ana.name}/trip*/"
    for name in ("photo", "regret"):
        ana.put(folder + name)
    ana.put(f"{ana.name}/trip2/photo")
    regret = ana.ok("GET", quote(f"meta/home/{folder}regret"))["position"]
    ana.ok("DELETE", quote(f"objects/home/{folder}regret"))

    share = ana.share(folder[:-1], user=ben.name)
    assert ben.ok("GET", "folders")["shared"] == [{"bucket": "home", "prefix": folder, "writable": False, "owner": ana.name}]
    assert ben.list(Prefix=f"{ana.name}/", Delimiter="/") == [folder]
    assert (ben.get(f"{folder}photo"), ben.get(f"{ana.name}/trip2/photo"), ben.get(f"{ana.name}/diary.txt")) == (b"content", 403, 403)
    assert len(ben.ok("GET", quote(f"meta/home/{folder}photo"))["versions"]["items"]) == 1
    assert s3_code(ben.s3.put_object, Bucket="home", Key=f"{folder}new") == "AccessDenied"

    assert ana.share(folder, user=ben.name, writable=True)["id"] == share["id"]
    ben.put(f"{folder}new")
    ben.ok("DELETE", quote(f"objects/home/{folder}photo"))
    assert ben.trash(folder) == [f"{folder}photo"] and ben.get(f"{folder}regret", f"?at={regret}") == 403
    assert ben.call("POST", "undelete", {"bucket": "home", "key": f"{folder}regret"}).status == 403
    ben.ok("POST", "undelete", {"bucket": "home", "key": f"{folder}photo"})
    assert ben.call("POST", "shares/links", {"path": f"home/{folder}"}).status == 403

    node.run("user", "set", ana.name, "--disable")
    assert ben.get(f"{folder}photo") == 403
    node.run("user", "set", ana.name, "--enable")
    ana.put(f"{folder}large", large_body())
    download = send(node, ben.key, "GET", quote(f"objects/home/{folder}large"))
    node.run("share", "remove", share["id"])
    assert is_aborted(download) and ben.get(f"{folder}new") == 403


def test_a_group_share_follows_membership(node, family):
    ana, ben = family
    group, key = f"{ana.name}-group", f"{ana.name}/diary.txt"
    node.run("group", "create", group)
    share = ana.share(ana.name, group=group)
    assert ben.get(key) == 403 and ben.ok("GET", "shares")["shares"] == []
    node.run("user", "set", ben.name, "--group", group)
    assert ben.get(key) == ana.name.encode()
    assert ben.call("DELETE", f"shares/{share['id']}").status == 404
    node.run("group", "delete", group)
    node.run("group", "create", group)
    node.run("user", "set", ben.name, "--group", group)
    assert ben.get(key) == 403


def test_bad_requests_share_nothing(node, family):
    ana, ben = family
    home, file = f"home/{ana.name}", f"home/{ana.name}/diary.txt"
    for route, body, status in [
        ("shares", {"path": "home", "user": ben.name}, 403),
        ("shares", {"path": f"home/{ben.name}", "user": ben.name}, 403),
        ("shares", {"path": file, "user": ben.name}, 400),
        ("shares", {"path": f"{home}/missing/", "user": ben.name}, 404),
        ("shares", {"path": home, "user": "nobody"}, 404),
        ("shares", {"path": home, "user": ana.name}, 400),
        ("shares", {"path": home}, 400),
        ("shares/links", {"path": f"{home}/{'x' * 2000}"}, 400),
        ("shares/links", {"path": file, "expires_s": 0}, 400),
        ("shares/links", {"path": file, "expires_s": 2**63}, 400),
        ("shares/links", {"path": file, "password": "short"}, 400),
    ]:
        assert ana.call("POST", route, body).status == status, body
    assert call(node, own_key(node, ana.session, read_only=True), "POST", "shares/links", {"path": file}).status == 403
    assert ana.ok("GET", "shares") == {"shares": [], "links": []}


@pytest.mark.essential
def test_a_link_outlives_its_session_and_ends_when_revoked(node, family):
    ana, ben = family
    ana.put(f"{ana.name}/large", large_body())
    link, brief = ana.link(f"{ana.name}/large"), ana.link(f"{ana.name}/diary.txt", expires_s=1)
    assert ben.call("DELETE", f"shares/{link['id']}").status == 404
    ana.ok("DELETE", f"account/credentials/{ana.session['access_key']}")
    part = fetch(link["url"], headers={"range": "bytes=1-4"})
    assert (part.status, part.read()) == (206, large_body()[1:5])
    assert fetch(link["url"], headers={"range": "bytes=1-4", "if-range": '"another"'}).status == 412
    assert fetch(f"{link['url']}/x").status == 404
    wait_for(lambda: fetch(brief["url"]).status == 404)
    token = link["url"].rsplit("/", 1)[1]
    assert token not in f"{node.json('share', 'list')} {node.log()} {node.json('audit')}"

    node.run("user", "set", ana.name, "--remove-role", "member")
    assert fetch(link["url"]).status == 404
    node.run("user", "set", ana.name, "--role", "member")
    download = fetch(link["url"])
    ok(node, ana.key, "DELETE", f"shares/{link['id']}")
    assert is_aborted(download) and fetch(link["url"]).status == 404


def test_a_folder_link_has_a_password_and_stays_in_its_folder(node, family):
    ana, _ = family
    ana.s3.put_object(Bucket="home", Key=f'{ana.name}/trip/<b>"a.html', Body=b"<script>", ContentType="text/html")
    made = piped(node, "a long password", "share", "link", f"home/{ana.name}/trip", "--password-stdin", "--json")
    url = json.loads(made.stdout)["url"]
    assert fetch(url).status == fetch(f"{url}/x", headers={"cookie": "stead-link=00"}).status == 401

    def unlock(password):
        return fetch(url, "POST", urlencode({"password": password}))

    unlocked = unlock("a long password")
    assert (unlocked.status, unlocked.getheader("location")) == (303, urlsplit(url).path)
    cookie = {"cookie": unlocked.getheader("set-cookie").split(";")[0]}
    page = fetch(url, headers=cookie | BROWSER).read().decode()
    assert "&lt;b&gt;&quot;a.html" in page and "diary" not in page
    download = fetch(url + "/" + quote('<b>"a.html') + "?download", headers=cookie | BROWSER)
    assert (download.read(), download.getheader("content-type")) == (b"<script>", "application/octet-stream")
    assert "sandbox" in download.getheader("content-security-policy")
    archive = subprocess.check_output(["curl", "-sSL", "-b", "", "--data-urlencode", "password=a long password", url])
    assert zipfile.ZipFile(io.BytesIO(archive)).namelist() == ["trip/_b__a.html"]
    assert ana.call("GET", f"zip?bucket=home&prefix={ana.name}%2F&base=other").status == 400
    assert {fetch(f"{url}/{path}", headers=cookie).status for path in ("../diary.txt", "%2e%2e%2fdiary.txt")} == {404}
    assert [unlock("a wrong password").status for _ in range(11)] == [401] * 10 + [429]
    node.run("access", "unblock")


def test_shares_and_links_follow_a_renamed_folder(node, family):
    ana, ben = family
    ana.put(f"{ana.name}/old/inner/file")
    ana.share(f"{ana.name}/old/inner", user=ben.name)
    link = ana.link(f"{ana.name}/old/inner/file")
    dav = Dav(node, ana.key["access_key"], ana.key["secret_key"])
    assert dav.move(f"/home/{ana.name}/old", f"/home/{ana.name}/new") == 201
    ana.put(f"{ana.name}/old/inner/file", b"private")
    assert (ben.get(f"{ana.name}/new/inner/file"), ben.get(f"{ana.name}/old/inner/file")) == (b"content", 403)
    assert fetch(link["url"]).read() == b"content"


def test_shares_and_links_end_when_their_folder_enters_another_home(node, family):
    _, ben = family
    boss = Member(node, f"{ben.name}-boss", "--role", "admin", "--role", "member")
    boss.put(f"{boss.name}/cook/soups/leek")
    boss.share(f"{boss.name}/cook", user=ben.name, writable=True)
    link = boss.link(f"{boss.name}/cook/soups")
    ben.ok("POST", "move", {"bucket": "home", "from": f"{boss.name}/cook/soups/", "to": f"{ben.name}/soups/"})
    assert fetch(link["url"]).status == 404
    assert link["id"] not in node.run("share", "list").stdout

    link = boss.link(f"{ben.name}/soups")
    listed = ben.ok("GET", "shares")
    assert [share["received"] for share in listed["shares"]] == [True]
    assert [(one["id"], one["url"]) for one in listed["links"]] == [(link["id"], None)]
    ben.ok("DELETE", f"shares/{link['id']}")
    assert fetch(link["url"]).status == 404


def test_a_new_folder_does_not_inherit_the_shares_of_a_deleted_one(node, family):
    ana, ben = family
    for name in ("replaced", "deleted", "kept"):
        ana.put(f"{ana.name}/{name}/file")
        ana.share(f"{ana.name}/{name}", user=ben.name)
        ana.link(f"{ana.name}/{name}/file")
    for name in ("replaced", "deleted"):
        ana.ok("DELETE", f"objects/home/{ana.name}/{name}/file")
    ana.put(f"{ana.name}/private/file")
    ana.ok("POST", "move", {"bucket": "home", "from": f"{ana.name}/private/", "to": f"{ana.name}/replaced/"})
    assert ben.get(f"{ana.name}/replaced/file") == 403

    def shared():
        return [item["path"].split("/", 2)[2] for items in ana.ok("GET", "shares").values() for item in items]

    wait_for(lambda: sorted(shared()) == ["kept/", "kept/file"], 120)
    assert any("share.ended" in line and f"home/{ana.name}/deleted/" in line for line in node.run("audit").stdout.splitlines())


def test_offboarding_ends_shares_and_links(node, family):
    ana, ben = family
    ana.share(ana.name, user=ben.name)
    link = ana.link(ana.name)
    node.run("user", "offboard", ana.name)
    node.run("user", "set", ana.name, "--enable")
    assert (fetch(link["url"]).status, ben.get(f"{ana.name}/diary.txt")) == (404, 403)
