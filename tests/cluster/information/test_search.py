"""Document search without a model: access, changes, erasure and faults. test_ask.py uses models."""

import json
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from accounts import call, ok, person, piped, policy, s3
from nodes import wait_for
from searching import found, index_bytes, indexed, search, settle, skipped
from test_drive import Member

SSE = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}


@pytest.fixture
def node(cluster):
    return cluster.found()


def allow(principal, action, resource, effect="Allow"):
    return {"Effect": effect, "Principal": principal, "Action": action, "Resource": f"arn:aws:s3:::{resource}"}


def set_policy(node, bucket, *statements):
    node.s3().put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


@pytest.mark.essential
def test_users_find_only_what_they_may_read_now(node):
    ana, ben = Member(node, "ana"), Member(node, "ben")
    ana.put("car.txt", b"The car insurance renews in March.")
    ana.put("Trip/cover.html", b"<p>Travel <b>insurance</b> for the family</p>")
    # Ben's files rank higher, and outnumber any shortlist.
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda number: ben.put(f"{number}.md", f"insurance insurance {number}".encode()), range(120)))
    node.run("index", "add", "home", "--wait")
    assert sorted(found(node, "insurance", ana.key)) == ["home/ana/Trip/cover.html", "home/ana/car.txt"]
    assert found(node, "When does the travel cover renew?", ben.key) == []

    ana.share("Trip/", ben)
    assert found(node, "travel renews", ben.key) == ["home/ana/Trip/cover.html"]
    set_policy(node, "home", allow("*", "s3:GetObject", "home/ana/Trip/*", "Deny"))
    assert found(node, "travel", ben.key) == found(node, "travel", ana.key) == []
    ana.delete("car.txt")
    assert found(node, "insurance", ana.key) == []
    assert call(node, ana.key, "GET", "indexes").status == 403
    assert call(node, None, "GET", "search?q=insurance").status in (401, 403)


@pytest.mark.essential
def test_names_and_folders_are_found_under_the_same_rights(node):
    ana, ben = Member(node, "ana"), Member(node, "ben")
    ana.put("Tax return 2023.txt", b"Wages and interest")
    ana.put("letter.txt", b"Please return the tax form. The tax is due on its return.")
    ana.put("Qz81xw holiday/Beach.mp4", b"film")
    node.run("index", "add", "home", "--wait")
    assert found(node, "tax returns", ana.key) == ["home/ana/Tax return 2023.txt", "home/ana/letter.txt"]
    assert found(node, '"tax return" wages', ana.key) == ["home/ana/Tax return 2023.txt"]
    assert "exact phrase" in search(node, '"tax office" form', ana.key)["warnings"][0]
    (hit,) = search(node, "holiday beach", ana.key)["hits"]
    assert (hit["key"], hit["text"], hit["has_name"]) == ("ana/Qz81xw holiday/Beach.mp4", "", True)
    assert found(node, "tax beach", ben.key) == []
    assert ana.move("Qz81xw holiday/", "Summer/").status == 200
    assert found(node, "holiday", ana.key) == []
    assert wait_for(lambda: found(node, "summer", ana.key)) == ["home/ana/Summer/Beach.mp4"]
    wait_for(lambda: b"z81xw" not in index_bytes(node), otherwise="an old name stays in the index")


def test_a_public_object_is_found_only_if_it_is_listed(node):
    indexed(node, "links", {"7f3a9c.txt": "unlisted minutes", "granted.txt": "granted minutes"})
    piped(node, policy(("Allow", "s3:GetObject", "arn:aws:s3:::links/granted.txt")), "role", "create", "granted", "-")
    reader, stranger = person(node, "rita", "--role", "granted"), node.json("key", "create", "stranger")
    set_policy(node, "links", allow("*", "s3:GetObject", "links/7f3a9c.txt"))
    assert s3(node, stranger).get_object(Bucket="links", Key="7f3a9c.txt")["ContentLength"] > 0
    assert found(node, "minutes", stranger) == []
    assert found(node, "minutes", reader) == ["links/granted.txt"]
    set_policy(node, "links", allow("*", "s3:GetObject", "links/7f3a9c.txt"), allow("*", "s3:ListBucket", "links"))
    assert found(node, "minutes", stranger) == ["links/7f3a9c.txt"]


@pytest.mark.essential
def test_the_index_follows_changes_and_erases_deleted_text(node):
    client = node.s3()
    status = indexed(node, "docs", {"a/one.txt": "alpha qz81xw", "a/two.md": "# beta", "cat.mp4": "alpha"})
    assert (status["indexed"], status["skipped"], status["other"]) == (2, 0, 1)
    client.put_object(Bucket="docs", Key="a/two.md", Body="gamma")
    assert found(node, "beta") == []
    node.run("mv", "docs/a/", "docs/b/")
    client.copy_object(Bucket="docs", Key="copy.txt", CopySource="docs/b/one.txt")
    settle(node)
    assert found(node, "gamma") == ["docs/b/two.md"]
    assert sorted(found(node, "alpha")) == ["docs/b/one.txt", "docs/copy.txt"]
    assert found(node, "alpha", **{"in": "docs/b/"}) == ["docs/b/one.txt"]

    assert b"z81xw" in index_bytes(node)
    node.run("rm", "docs/b/one.txt", "docs/copy.txt")
    wait_for(lambda: b"z81xw" not in index_bytes(node), otherwise="deleted text stays in the index")
    node.run("undelete", "docs/copy.txt")
    settle(node)
    assert "docs/copy.txt\n    alpha qz81xw\n" == node.run("find", "alpha").stdout
    node.run("index", "remove", "docs")
    assert found(node, "alpha") == []
    wait_for(lambda: not Path(node.data, "search").exists(), otherwise="the index stays")


def test_a_hit_names_the_current_version(node):
    client = node.s3()
    indexed(node, "docs", {})
    client.put_bucket_versioning(Bucket="docs", VersioningConfiguration={"Status": "Enabled"})
    old, new = (client.put_object(Bucket="docs", Key="rent.txt", Body=f"rent is {sum}")["VersionId"] for sum in (700, 800))
    settle(node)
    assert [(hit["version"], hit["text"]) for hit in search(node, "rent")["hits"]] == [(new, "rent is 800")]
    client.delete_object(Bucket="docs", Key="rent.txt", VersionId=new)
    settle(node)
    assert [(hit["version"], hit["text"]) for hit in search(node, "rent")["hits"]] == [(old, "rent is 700")]
    client.delete_object(Bucket="docs", Key="rent.txt")
    assert found(node, "rent") == []


def test_a_deleted_bucket_leaves_nothing_for_its_successor(node):
    indexed(node, "other", {"a.txt": "kept"})
    indexed(node, "docs", {"a.txt": "qz81xw"})
    node.run("rm", "docs/a.txt")
    node.s3().delete_bucket(Bucket="docs")
    node.run("trash", "restore", "bucket/docs")
    node.run("undelete", "docs/")
    assert settle(node)["docs"]["indexed"] == 1
    node.run("rm", "docs/a.txt")
    node.s3().delete_bucket(Bucket="docs")
    node.run("trash", "purge", "bucket/docs")
    node.s3().create_bucket(Bucket="docs")
    node.s3().put_object(Bucket="docs", Key="a.txt", Body="qz81xw")
    assert list(settle(node)) == ["other"] and found(node, "qz81xw") == []
    wait_for(lambda: b"z81xw" not in index_bytes(node))


def test_queries_are_plain_text_in_any_script(node):
    files = {
        "de.txt": "Die Kündigung für das Büro".encode("cp1252"),
        "ja.txt": "東京都の賃貸契約は三月に終了します。".encode("utf-16"),
        "hi.txt": "किराया अनुबंध मार्च में समाप्त होगा",
        "ids.csv": b"\xef\xbb\xbfid;due\r\nINV-2026-17;NEAR term\r\n",
        "parts.txt": "INV 17 of 2026",
        "e\x1b[2J.txt": "escape \x1b]0;title\x07 sequence",
    }
    indexed(node, "docs", files)
    for query, key in [("kundigung", "de.txt"), ("賃貸契約", "ja.txt"), ("अनुबंध", "hi.txt"), ("NEAR(term*", "ids.csv")]:
        assert found(node, query) == [f"docs/{key}"], query
    assert found(node, "INV-2026-17") == ["docs/ids.csv", "docs/parts.txt"]
    assert found(node, '"17 of 2026"') == ["docs/parts.txt"]
    assert "\x1b" not in node.run("find", "escape").stdout
    for words, message in [(["*"], "no words"), (["x" * 2001], "2000 bytes"), (["a", "--limit", "101"], "1 to 100")]:
        assert message in node.run("find", *words, check=False).stderr


def test_encrypted_objects_need_consent(node):
    client = node.s3()
    client.create_bucket(Bucket="vault")
    client.put_bucket_encryption(Bucket="vault", ServerSideEncryptionConfiguration=SSE)
    client.put_object(Bucket="vault", Key="pin.txt", Body="qz81xw")
    assert "--encrypted" in node.run("index", "add", "vault", check=False).stderr
    indexed(node, "docs", {"plain.txt": "plain"})
    client.put_object(Bucket="docs", Key="sealed.txt", Body="qz81xw", ServerSideEncryption="AES256")
    settle(node)
    assert "--encrypted" in skipped(node, "docs")["sealed.txt"] and b"z81xw" not in index_bytes(node)

    node.run("index", "add", "vault", "--encrypted", "--wait")
    assert found(node, "qz81xw") == ["vault/pin.txt"]
    assert "encrypted = true" in node.run("dump").stdout
    node.run("index", "add", "docs", "--encrypted")
    node.run("index", "remove", "vault")
    settle(node)
    assert found(node, "qz81xw") == ["docs/sealed.txt"]
    node.run("index", "add", "docs", "--no-encrypted")
    assert found(node, "qz81xw") == []
    wait_for(lambda: b"z81xw" not in index_bytes(node))


def test_a_tenant_has_its_own_index(node):
    indexed(node, "docs", {"a.txt": "budget of main"})
    node.run("tenant", "create", "acme")
    admin = person(node, "acme/ada", "--role", "admin")
    ok(node, admin, "PUT", "buckets/docs")
    ok(node, admin, "PUT", "objects/docs/b.txt", b"budget of acme")
    assert call(node, admin, "PUT", "indexes/docs", {}).status == 409
    assert call(node, admin, "PUT", "indexes/docs", {"encrypted": True, "model": "any"}).status == 400
    ok(node, admin, "PUT", "indexes/docs", {"encrypted": True})
    assert wait_for(lambda: found(node, "budget", admin)) == ["docs/b.txt"]
    assert found(node, "budget") == ["docs/a.txt"]
    node.run("tenant", "delete", "acme", "--with-data")
    wait_for(lambda: not Path(node.data, "tenants/acme").exists())


def test_crashes_and_a_damaged_index_lose_no_document(node):
    client, count = node.s3(), 300
    client.create_bucket(Bucket="docs")

    def put(number):
        client.put_object(Bucket="docs", Key=f"{number}.{'html' if number % 3 else 'txt'}", Body=f"word{number} " * 300)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(put, range(count)))
    node.run("index", "add", "docs")
    for _ in range(3):
        node.kill()
        node.start()
        node.run("index", "list")
    assert settle(node)["docs"]["indexed"] == count
    node.stop()
    database = Path(node.data, "search/index.sqlite")
    with database.open("r+b") as file:
        file.seek(8192)
        file.write(os.urandom(database.stat().st_size - 8192))
    node.start()
    wait_for(lambda: node.run("index", "list", "--wait", check=False).returncode == 0)
    assert settle(node)["docs"]["indexed"] == count
    assert all(len(found(node, f"word{number}")) == 1 for number in range(0, count, 7))


def test_a_node_catches_up_after_an_outage(three):
    first, _, last = three.nodes
    indexed(first, "docs", {"old.txt": "qz81xw", "large.txt": "filler " * 200_000 + "needle"})
    settle(last)
    assert found(last, "needle") == ["docs/large.txt"]
    last.kill()
    wait_for(lambda: first.run("rm", "docs/old.txt", check=False).returncode == 0)
    first.s3().put_object(Bucket="docs", Key="new.txt", Body="fresh")
    last.start()
    three.settle()
    settle(last)
    assert found(last, "fresh qz81xw") == ["docs/new.txt"]
    wait_for(lambda: b"z81xw" not in index_bytes(last))


def test_indexing_pauses_on_a_full_disk_and_still_erases(cluster):
    disk = cluster.directory / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=600m", "disk", disk], check=True)
    try:
        node = cluster.new()
        node.data = str(disk / "data")
        Path(node.data).mkdir(mode=0o700)
        Path(node.data, "stead.toml").write_text("storage.reserve_mib = 32\n")
        cluster.nodes.append(node.start())
        indexed(node, "docs", {"old.txt": "qz81xw"})
        # This leaves space for uploads, but not for indexing.
        subprocess.run(["fallocate", "-l", str(shutil.disk_usage(disk).free - (56 << 20)), disk / "filler"], check=True)

        def is_paused():
            node.s3().put_object(Bucket="docs", Key="new.txt", Body=f"fresh {os.urandom(4).hex()}")
            return "nearly full" in " ".join(node.json("index", "list")["problems"])

        wait_for(is_paused)
        assert "nearly full" in node.run("doctor", check=False).stdout
        assert search(node, "fresh")["warnings"] == ["some documents are not indexed yet"]
        node.run("rm", "docs/old.txt")
        wait_for(lambda: b"z81xw" not in index_bytes(node))
        (disk / "filler").unlink()
        settle(node)
        assert found(node, "fresh") == ["docs/new.txt"]
    finally:
        node.end()
        subprocess.run(["umount", "--lazy", disk], check=True)
