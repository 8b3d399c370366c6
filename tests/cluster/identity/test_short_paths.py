"""Recipients and link visitors do not learn the names of the folders above a share."""

import base64
import io
import os
import zipfile
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from access import fetch
from accounts import s3_code, send
from botocore.exceptions import ClientError
from conftest import made
from mounts import remote
from nodes import wait_for
from shares import Dav, Nfs, mounted
from smb import Smb
from test_sharing import Member

SECRET = "Divorce"
LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'


def signable(url):
    """The signer needs the slashes of a query in their encoded form."""
    path, mark, query = url.partition("?")
    return path + mark + query.replace("/", "%2F")


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        cluster.settings = '[modules]\nenable = ["nfs", "smb", "webdav"]\n'
        yield cluster.found()


@pytest.fixture
def shared(node):
    """Ben has shared a folder two levels below his home with Kim. He also has a private folder of the same name."""
    tag = os.urandom(3).hex()
    ben, kim = Member(node, f"ben{tag}"), Member(node, f"kim{tag}")
    real = f"{ben.name}/{SECRET}/Lawyer/Photos/"
    for key in (f"{real}a.txt", f"{real}old/b.txt", f"{ben.name}/{SECRET}/letter.txt", f"{ben.name}/Photos/own.txt"):
        ben.put(key, b"seaside")

    share = ben.share(real, user=kim.name, writable=True)
    name = f"Photos-{share['id'][:6]}"
    return SimpleNamespace(ben=ben, kim=kim, home=f"{ben.name}/", real=real, name=name, short=f"{ben.name}/{name}/")


def test_s3_uses_the_short_path(shared):
    kim, short, real = shared.kim, shared.short, shared.real
    assert kim.list(Prefix=shared.home, Delimiter="/") == [short]
    assert kim.list(Prefix=shared.home) == kim.list(Prefix=short) == [f"{short}a.txt", f"{short}old/b.txt"]
    assert kim.list(Prefix=real, Delimiter="/") == [f"{real}a.txt", f"{real}old/"]
    assert kim.list(Prefix=f"{shared.home}{SECRET}/") == []
    for guess in ("D", "X", "Photos/"):
        assert s3_code(kim.s3.list_objects_v2, Bucket="home", Prefix=shared.home + guess) == "AccessDenied"

    kim.put(f"{short}put")
    kim.s3.copy_object(Bucket="home", Key=f"{short}copy", CopySource=f"home/{short}put")
    upload = kim.s3.create_multipart_upload(Bucket="home", Key=f"{short}parts")
    target = {"Bucket": "home", "Key": upload["Key"], "UploadId": upload["UploadId"]}
    part = kim.s3.upload_part(**target, PartNumber=1, Body=b"part")
    done = kim.s3.complete_multipart_upload(**target, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    deleted = kim.s3.delete_objects(Bucket="home", Delete={"Objects": [{"Key": f"{short}put"}]})
    kim.s3.delete_object(Bucket="home", Key=f"{short}a.txt")
    assert (done["Key"], deleted["Deleted"][0]["Key"]) == (f"{short}parts", f"{short}put")
    assert shared.ben.list(Prefix=real) == [f"{real}copy", f"{real}old/b.txt", f"{real}parts"]

    for request in (kim.s3.get_object, kim.s3.get_object_acl):
        with pytest.raises(ClientError) as error:
            request(Bucket="home", Key=f"{short}missing")
        assert SECRET not in str(error.value.response)


def test_the_api_uses_the_short_path(node, shared):
    kim, short = shared.kim, shared.short

    def ask(method, url, *body):
        response = kim.ok(method, signable(url), *body)
        assert SECRET not in str(response), url
        return response

    assert ask("GET", "folders")["shared"][0]["prefix"] == short
    assert ask("GET", "shares")["shares"][0]["path"] == f"home/{short}"
    for prefix in (shared.home, short):
        first = ask("GET", f"objects/home?prefix={prefix}&limit=1")
        second = ask("GET", f"objects/home?prefix={prefix}&limit=1&cursor={first['next']}")
        assert [page["items"][0]["key"] for page in (first, second)] == [f"{short}a.txt", f"{short}old/b.txt"]
        assert SECRET.encode() not in base64.urlsafe_b64decode(first["next"] + "==")
    assert kim.ok("GET", signable(f"objects/home?prefix={shared.real}"))["items"][0]["key"] == f"{shared.real}a.txt"

    shared.ben.ok("POST", "move", {"bucket": "home", "from": f"{shared.home}{SECRET}/letter.txt", "to": f"{shared.real}letter.txt"})
    ask("GET", f"meta/home/{short}letter.txt")
    ask("GET", f"file-versions/home/{short}letter.txt")
    ask("POST", "move", {"bucket": "home", "from": f"{short}letter.txt", "to": f"{short}note.txt"})
    ask("POST", "transfer", {"bucket": "home", "from": short, "to_bucket": "home", "to": f"{kim.name}/copy/"})
    ask("DELETE", f"objects/home/{short}a.txt")
    assert f"{short}a.txt" in kim.trash(short)
    ask("POST", "undelete", {"bucket": "home", "key": f"{short}a.txt"})
    assert fetch(ask("POST", "presign", {"bucket": "home", "key": f"{short}a.txt"})["url"]).read() == b"seaside"
    assert kim.get(f"{kim.name}/copy/note.txt") == b"seaside"

    # The content of a file is never translated.
    content = f'{{"key": "{shared.real}a.txt"}}'.encode()
    kim.s3.put_object(Bucket="home", Key=f"{short}old/b.txt", Body=content, ContentType="application/json")
    assert kim.get(f"{short}old/b.txt") == content

    with send(node, kim.session, "GET", f"objects/home/{short}missing") as response:
        assert response.status == 404 and SECRET.encode() not in response.read()
    for base, name in (("", f"{short}old/b.txt"), (short, "old/b.txt")):
        with send(node, kim.session, "GET", signable(f"zip?bucket=home&prefix={short}old/&base={base}")) as response:
            assert zipfile.ZipFile(io.BytesIO(response.read())).namelist() == [name]


def test_search_neither_shows_nor_matches_the_hidden_names(node, shared):
    node.run("index", "add", "home", "--wait")

    def found(query, user=shared.kim):
        return sorted(hit["key"] for hit in user.ok("GET", signable(f"search?{query}"))["hits"])

    both = [f"{shared.short}a.txt", f"{shared.short}old/b.txt"]
    assert found("q=seaside") == found("q=photos") == found(f"q=seaside&in=home/{shared.short}") == both
    assert found("q=divorce") == found(f"q=seaside&in=home/{shared.home}D") == []
    assert len(found("q=divorce", shared.ben)) == 3


def test_webdav_nfs_and_mounts_use_the_short_path(node, shared):
    kim, short, real = shared.kim, shared.short, shared.real
    dav = Dav(node, kim.key["access_key"], kim.key["secret_key"])
    owner = Dav(node, shared.ben.key["access_key"], shared.ben.key["secret_key"])
    assert (dav.list(f"/home/{shared.home}"), dav.list(f"/home/{short}")) == ([shared.name], ["a.txt", "old"])
    assert dav("PUT", f"/home/{short}new", b"x").status == dav.move(f"/home/{short}new", f"/home/{short}old/moved") == 201
    assert dav("GET", f"/home/{real}old/moved").body == b"x"

    assert owner("LOCK", f"/home/{real}old/moved", LOCK).status == 200
    assert dav("PUT", f"/home/{short}old/moved", b"y").status == 423
    lock = dav("LOCK", f"/home/{short}a.txt", LOCK)
    assert lock.status == 200 and SECRET.encode() not in lock.body
    assert owner("PUT", f"/home/{real}a.txt", b"y").status == 423
    assert dav("UNLOCK", f"/home/{short}a.txt", Lock_Token=lock.headers["lock-token"]).status == 204

    with mounted(node, bucket="home", connection=remote(node, kim.key)) as root:
        assert os.listdir(root / shared.home) == [shared.name]
        (root / short / "mounted").write_bytes(b"m")
        assert (root / real / "mounted").read_bytes() == b"m"

    node.run("export", "add", "home", "--allow", "127.0.0.0/8", "--key", kim.key["access_key"])
    nfs = Nfs(node)
    root = nfs.mount("/home")
    assert nfs.list(nfs.lookup(root, shared.home)) == [shared.name]
    assert nfs.read(nfs.lookup(root, f"{short}mounted")) == b"m"


def test_the_owner_and_the_recipient_work_over_smb_at_the_same_time(node, shared):
    node.run("smb", "add", "home")
    kim, ben = Smb(node, shared.kim.key, share="home"), Smb(node, shared.ben.key, share="home")
    wait_for(lambda: kim.status() == "OK")

    listing = kim.run(f"recurse; ls {shared.home}*").stdout
    assert shared.name.encode() in listing and b"b.txt" in listing and SECRET.encode() not in listing
    assert kim.get(f"{shared.real}a.txt") == b"seaside"

    def work(client, folder, tag):
        steps = (f"mkdir {folder}old/{tag}{n}; rename {folder}old/{tag}{n} {folder}{tag}{n}; ls {folder}*" for n in range(15))
        return client.status("; ".join(steps))

    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(work, (kim, ben), (shared.short, shared.real), "kb")) == ["OK", "OK"]
    assert kim.put(f"{shared.short}b3/file", b"x") == "OK" and ben.get(f"{shared.real}b3/file") == b"x"


def test_a_link_does_not_name_the_folders_above_it(shared):
    url = shared.ben.link(shared.real)["url"]
    for path in ("/", "/old/", "/?list", "/?dates", "/missing", "/a.txt"):
        for headers in ({}, {"accept": "text/html"}):
            response = fetch(url + path, headers=headers)
            assert SECRET not in f"{response.headers} {response.read()}", path
