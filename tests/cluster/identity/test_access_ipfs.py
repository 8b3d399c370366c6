"""IPFS publishing obeys Block Public Access and explicit Deny as soon as they are acknowledged."""

import pytest
from access import BUCKET, SECRET_TAG, fetch, is_aborted, large_body, owner_of_bucket
from nodes import wait_for


@pytest.fixture
def owner(cluster):
    cluster.settings = '[ipfs]\nbitswap = true\nbitswap_listen = ["/ip4/127.0.0.1/tcp/0"]\n'
    return owner_of_bucket(cluster.found())


def get(node, path):
    return fetch(f"{node.ready['endpoints']['ipfs']}/{path}")


def publish(owner):
    publication = owner.json("ipfs/publish", {"bucket": BUCKET})
    return f"ipfs/{publication['cid']}", f"ipns/{publication['ipns']}"


def test_each_block_public_access_setting_suspends_publishing(owner):
    _, cid = owner.put("a", b"a")
    root, name = publish(owner)
    for setting in ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"):
        owner.block_public_access(setting)
        for path in (f"ipfs/{cid}", f"{root}/", f"{root}?format=car", f"{name}/", f"routing/v1/providers/{cid}"):
            assert get(owner.node, path).status == 404, (setting, path)
        refused = owner.node.run("ipfs", "publish", f"{BUCKET}/more", check=False)
        assert refused.returncode == 1 and "Block Public Access" in refused.stderr
        assert "suspended" in owner.node.run("ipfs", "ls").stdout
        owner.s3.delete_public_access_block(Bucket=BUCKET)
        wait_for(lambda: get(owner.node, f"{name}/a").read() == b"a")


def test_deny_removes_objects_from_old_roots_pins_and_every_node(cluster, owner, tmp_path):
    other = cluster.add()
    owner.put("open", b"open")
    _, cid = owner.put("secret/a", b"hidden")
    root, name = publish(owner)
    car = str(tmp_path / "a.car")
    owner.node.run("ipfs", "export", cid, car)
    owner.node.run("ipfs", "import", car, f"{BUCKET}/secret/pinned")
    wait_for(lambda: get(other, f"ipfs/{cid}").status == 200)
    other.stop()

    owner.set_policy("/secret/*")
    assert get(owner.node, f"ipfs/{cid}").status == 404
    owner.put("secret/b", b"hidden too")
    owner.put("last", b"last")
    other.start().run("ls", BUCKET)
    for node in (other, owner.node):
        for path in (f"ipfs/{cid}", f"{root}/secret/a", f"{root}/secret/"):
            assert get(node, path).status == 404, path
        wait_for(lambda node=node: get(node, f"{name}/last").status == 200)
        archive = get(node, f"{name}?format=tar").read()
        assert b"open" in archive and b"secret" not in archive
    exported = owner.call("ipfs/export", bucket=BUCKET).read()
    assert b"open" in exported and b"hidden" not in exported


def test_conditions_that_depend_on_the_request_always_deny(owner):
    _, cid = owner.put("a", b"a")
    publish(owner)
    for rule, status in [
        ({"Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}}, 404),
        ({"Action": "s3:DeleteObject"}, 200),
        ({"Condition": {"Bool": {"aws:SecureTransport": "false"}}}, 404),
        ({"Principal": {"AWS": "root"}}, 200),
        ({"resource": "", "Action": "s3:ListBucket"}, 404),
        ({"Condition": SECRET_TAG}, 200),
    ]:
        owner.set_policy(**rule)
        if status == 200:
            publish(owner)  # Waits for the index; only restrictions are immediate.
        assert get(owner.node, f"ipfs/{cid}").status == status, rule
    owner.tag_secret("a")
    assert get(owner.node, f"ipfs/{cid}").status == 404


def test_deny_stops_bitswap_and_running_downloads(cluster, owner):
    _, allowed = owner.put("open", b"open")
    _, denied = owner.put("secret/a", b"hidden")
    owner.put("secret/large", large_body())
    root, _ = publish(owner)
    peer = cluster.new()
    cluster.nodes.append(peer)
    peer.start().run("bucket", "create", "pins")
    downloads = [get(owner.node, f"{root}/secret/large{query}") for query in ("", "?format=tar", "?format=car")]

    owner.set_policy("/secret/*")
    source = ["--from", owner.node.ready["endpoints"]["bitswap"]]
    assert "STEAD-0307" in peer.run("ipfs", "pin", denied, "pins/a", *source, check=False).stderr
    peer.run("ipfs", "pin", allowed, "pins/b", *source)
    assert [is_aborted(download) for download in downloads] == [True] * 3


def test_buckets_report_effective_public_access(owner):
    def public():
        bucket = owner.json("buckets")["items"][0]
        return bucket["public_s3"], bucket["public_ipfs"]

    assert public() == (False, False)
    owner.set_policy(Effect="Allow")
    publish(owner)
    assert public() == (True, True)
    owner.block_public_access()
    assert public() == (False, False)
    owner.s3.put_bucket_acl(Bucket=BUCKET, ACL="public-read")
    assert public() == (True, False)
