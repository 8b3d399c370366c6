"""`stead apply`: validation, pruning, and the settings of buckets."""

import json
from pathlib import Path

import pytest
from accounts import call, ok, person, piped
from conftest import made
from information import add_schema
from resources import answer, apply, database, dump, names, trash, values


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        node = cluster.found()
        apply(node, '[volume.disk]\nsize = "2MiB"\n[bucket.kept]\nversioning = "enabled"')
        yield node


@pytest.mark.parametrize(
    "text, message",
    [
        ("[db.shop", "line 4"),
        ("[database.shop]", "unknown kind"),
        ("[db]\nshop = 1", "must be a table"),
        ('[db."no spaces"]', "db/no spaces"),
        ('[db.shop]\nhistroy = "1d"', "histroy"),
        ("[db.shop]\nhistory = “1d”", "quot"),
        ('[db.shop]\nowner = "nobody"', "user/nobody"),
        ('[volume.disk]\nsize = "1MiB"', "shrink"),
        ('[volume.new]\nsize = "1MiB"\nsnapshots = { cron = "61 * * * *", keep = 1 }', "cron"),
        ('[bucket.kept]\nversioning = "off"', "suspended"),
        ('[bucket.kept]\nstore = "nas"', "store/nas"),
        ("[bucket.kept]\nquota = { object = 1 }", "object"),
        ('[bucket.kept]\npolicy = "{}"', "policy"),
        ('[secret.mail]\nvalue = { env = "UNSET_VARIABLE" }', "UNSET_VARIABLE"),
        ("[settings.gc]\nretention_days = -1", "retention_days"),
        ("[stream.orders]", "its own command"),
        pytest.param("a = " + "[" * 100_000, "TOML", id="nesting"),
        pytest.param("#" * 800_000, "768", id="size"),
    ],
)
def test_a_bad_file_changes_nothing(node, text, message):
    before = dump(node)
    done = piped(node, f"[settings.trash]\nkeep_days = 9\n[group.first]\n{text}", "apply", "-", check=False)
    assert done.returncode and message in done.stderr, done.stderr
    assert dump(node) == before


def test_only_prune_deletes_and_only_into_the_trash(cluster, tmp_path):
    node, text = cluster.found(), '\ufeff[db.blog]\r\nhistory = "48h"\r\n'
    database(node, "shop", "row")
    node.run("user", "create", "ana")
    (file := tmp_path / "cluster.toml").write_text(text)
    code, shown = answer(node, "n", "apply", file, "--prune")
    assert code and "delete db/shop" in shown and '+ history = "2d"' in shown
    assert apply(node, text, "--dry-run") == apply(node, text) == {"db/blog": "create"}
    assert apply(node, text) == apply(node, "[db.blog]") == {}
    assert "empty" in piped(node, "", "apply", "-", "--prune", check=False).stderr
    assert apply(node, text, "--prune") == {"db/shop": "delete"}
    assert names(node) == {"db/blog", "user/ana"} and trash(node) == ["db/shop"]
    shown = piped(node, "[db.shop]\n[settings.trash]\nkeep_days = 0", "apply", "-", "--dry-run").stdout
    assert "stead trash restore db/shop" in shown and "+ keep_days = 0" in shown and "destroyed" in shown
    node.run("trash", "restore", "db/shop")
    assert values(node, "shop") == ["row"]
    node.run("config", "set", "trash.keep_days", "0")
    assert "needs the trash" in piped(node, text, "apply", "-", "--prune", check=False).stderr


def test_every_setting_of_a_bucket_reaches_another_cluster(cluster, tmp_path):
    node = cluster.found("--enable", "nfs")
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*"}
    retention = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 7}}
    settings = {
        "bucket_policy": {"Policy": json.dumps({"Version": "2012-10-17", "Statement": [statement]}, sort_keys=True, separators=",:")},
        "bucket_ownership_controls": {"OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerPreferred"}]}},
        "public_access_block": {"PublicAccessBlockConfiguration": {"BlockPublicAcls": True}},
        "bucket_encryption": {"ServerSideEncryptionConfiguration": {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}},
        "object_lock_configuration": {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled", "Rule": retention}},
        "bucket_lifecycle_configuration": {"LifecycleConfiguration": {"Rules": [rule]}},
        "bucket_cors": {"CORSConfiguration": {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}},
        "bucket_website": {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "index.html"}}},
        "bucket_tagging": {"Tagging": {"TagSet": [{"Key": "team", "Value": "a b"}]}},
    }

    def read(s3):
        return [getattr(s3, f"get_{name}")(Bucket="box") | {"ResponseMetadata": None} for name in settings]

    (s3 := node.s3()).create_bucket(Bucket="box", ObjectLockEnabledForBucket=True)
    for name, arguments in settings.items():
        getattr(s3, f"put_{name}")(Bucket="box", **arguments)
    add_schema(node, "rows", "type Row struct {\n  done Bool\n}\n")
    for command in [
        f"store add nas dir --path {tmp_path}",
        "bucket set box --copies 2",
        "bucket set box --store nas",
        "bucket set box --schema rows:Row",
        "quota set box --objects 5",
        "index add box --encrypted",
        "snapshot schedule box --every 1d --keep 3",
        "export add box --allow 127.0.0.0/8",
    ]:
        node.run(*command.split())
    text = node.run("dump").stdout
    assert len(dump(node)["bucket"]["box"]) == 17 and apply(node, text, "--prune") == {}
    cluster.nodes.append(other := cluster.new().start())
    apply(other, text)
    assert other.run("dump").stdout == text and read(other.s3()) == read(s3)


def test_a_variable_does_not_depend_on_other_secrets(node):
    for name in ("db-pass", "db.pass"):
        piped(node, name, "secret", "set", name)
    before = dump(node)["secret"]
    node.run("secret", "delete", "db-pass")
    assert before["db-pass"] != before["db.pass"] == dump(node)["secret"]["db.pass"]


def test_a_tenant_declares_only_its_own_resources(node):
    node.run("tenant", "create", "acme")
    admin, before = person(node, "acme/ana", "--role", "admin"), dump(node)
    for document in ['[volume.new]\nsize = "1MiB"', "[settings.gc]", "[tenant.new]", "[bucket.box]\ncopies = 1"]:
        assert "STEAD-" in json.dumps(call(node, admin, "POST", "apply", {"document": document}).json)
    assert apply(node, '[db.shop]\nowner = "ana"', "--tenant", "acme") == {"db/shop": "create"}
    assert {one["resource"] for one in ok(node, admin, "GET", "resources")} == {"db/shop", "user/ana"}
    for path in ("dump?tenant=main", "dump?secrets=true", "usage?tenant=main", "trash?tenant=main", "resource-history/volume/disk?tenant=main"):
        assert call(node, admin, "GET", path).status == 403, path
    assert dump(node) == before


def test_the_example_in_the_manual(cluster, monkeypatch):
    page = (Path(__file__).parents[3] / "docs/reference/setup.md").read_text()
    node, text = cluster.found(), page.split("```toml")[1].split("```")[0]
    monkeypatch.setenv("MAIL_PASSWORD", "password")
    assert len(apply(node, text)) == 7 and apply(node, text, "--prune") == {}
