"""A shorter retention waits for the trash period, and `apply` names what it discards."""

import json

from accounts import piped
from databases import now, sql
from resources import apply, database, names, trash, values


def test_successive_shortenings_keep_the_data_on_every_member(three):
    node, other = three.nodes[:2]
    apply(node, "[bucket.box]\n[bucket.later]\n[db.old]\n[db.later]")
    node.s3().put_object(Bucket="box", Key="photo", Body=b"only copy")
    node.s3().delete_object(Bucket="box", Key="photo")
    node.run("db", "delete", "old")
    entries = node.json("trash", "list")["items"]
    node.run("config", "set", "trash.keep_days", "0")
    node.run("config", "set", "gc.retention_days", "0")
    node.run("db", "delete", "later")
    node.run("bucket", "delete", "later")
    other.stop()
    other.start()
    three.leader()
    for member in three.nodes:
        member.run("gc", "--grace", "0s")
    assert other.json("trash", "list")["items"] == entries
    assert "gc.retention_days falls from 30 to 0" in other.run("doctor", "--json", check=False).stdout
    other.run("undelete", "box/photo")
    assert other.run("cat", "box/photo").stdout == "only copy"
    node.run("gc", "--free-now")
    assert not trash(node)


def test_apply_names_a_shorter_history_and_reverting_loses_nothing(cluster):
    node = cluster.found()
    node.run("config", "set", "trash.keep_days", "90")
    database(node, "shop", "first")
    before = now()
    sql(node, "shop", "update t set v = 'second'")
    assert values(node, "shop", "--at", before) == ["first"]
    text = '[db.shop]\nhistory = "0s"'
    shown = piped(node, text, "apply", "-", "--prune", "--dry-run").stdout
    assert "- keep_days = 90" in shown and "permanently discards db/shop" in shown
    [loss] = json.loads(piped(node, text, "apply", "-", "--prune", "--json").stdout)["losses"]
    assert loss["resource"] == "db/shop" and loss["after"]
    node.run("db", "set", "shop", "--history", "1d")
    assert values(node, "shop", "--at", before) == ["first"]


def test_a_dump_prunes_another_tenant_only_if_that_is_named(cluster):
    node = cluster.found()
    node.run("tenant", "create", "acme")
    node.run("db", "create", "ours")
    apply(node, "[db.theirs]", "--tenant", "acme")
    text = node.run("dump", "--tenant", "acme").stdout
    assert "dump of tenant acme" in piped(node, text, "apply", "-", "--prune", check=False).stderr
    assert "db/ours" in names(node)
    assert apply(node, text) == {"db/theirs": "create"}
    assert apply(node, text, "--prune", "--tenant", "main") == {"db/ours": "delete"}
