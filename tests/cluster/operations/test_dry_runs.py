"""A destructive command's dry run changes nothing, and names exactly what the command makes unreadable."""

import json
import os
import re
import subprocess

import pytest
from accounts import call, own_key, person, piped
from databases import now, sql
from nodes import BINARY, wait_for
from resources import answer, database, dump, trash
from storage import put
from test_wrong_clocks import DAY, restart

# These run in order, first as a dry run. Each must make something unreadable.
EXECUTED = [
    "trash purge secret/binned1",
    "gc --free-now --bucket past1",
    "snapshot delete album monday",
    "rm album/letter",
    "gc --retention 0s --grace 0s",
    "db delete shop",
    "bucket delete vacant",
    "volume snapshot delete drive@friday",
    "volume delete scratch",
    "secret set replaced",
    "secret delete mail",
    "subscription delete billing",
    "stream retention meter --max-events 1 --free-now",
    "stream delete parcels",
    "key revoke {key}",
    "user offboard carla",
    "user delete ben",
    "group delete family",
    "role delete viewer",
    "oidc remove wiki",
    "tenant delete acme --with-data",
]
# Each runs on its own node without a trash period, so that the next collection discards the history.
SHORTENING = [
    "db set ledger --history 0s",
    "bucket set past1 --history 0s",
    "bucket set past1 --history-size 1KiB",
    "config set gc.retention_days 0",
    "config apply {settings}",
    "config edit",
    "config rollback 1",
    "gc --free-now",
]
# These reset the history period to its default, which takes effect after the trash period.
RESETTING = ["config unset gc.retention_days", "apply {definitions} --prune"]
# test_dry_run_descriptions.py executes the next two tables.
DESCRIBED = {
    "volumes": ["volume resize drive --size 512K --shrink"],
    "series": ["series retention shop --keep 1h --free-now"],
    "services": [
        "sso remove doomed",
        "vpn remove doomed --user ana",
        "model delete doomed",
        "key rotate",
        "store remove doomed --force",
    ],
    "kits": ["backup replace-kit"],
    "backups": [
        "backup prune {directory}/plain --keep 1",
        "backup revoke-kit nas --kit {directory}/new",
        "backup target remove nas",
    ],
    "friends": ["friend remove ben --force"],
    "images": ["image gc --untagged", "image rm blog:1"],
    "functions": ["fn rm doomed"],
    "apps": ["app down blog", "job rm encode", "app down wiki --volumes"],
    "machines": ["vm rm web", "vm rm mail --disk"],
}
LOST_JOURNAL = ["db recover shop --force", "volume detach drive --force"]
# Only the dry runs of these are checked here.
NOT_EXECUTED = {
    "test_removal.py compares their losses": ["node remove {node} --force", "leave --force"],
    "its data is already unreadable; test_tenants.py executes it": ["key rotate --abandon-lost-keys"],
    "it starts services, and destroys no data": ["backup promote"],
    "it needs a machine that has booted from the network": ["approve 7QXKMA --disk serial"],
}
DRY_ONLY = [line for lines in NOT_EXECUTED.values() for line in lines]


def confirmed_commands(*words):
    """The commands that take --yes."""
    text = subprocess.check_output([BINARY, *words, "-h"] if words else [BINARY, "help", "--all"], text=True)
    if re.search(r"^ +(-y, )?--yes", text, re.MULTILINE):
        yield " ".join(words)
    for section in re.findall(r"^(?:\w+ c|C)ommands:\n((?:.+\n)+)", text, re.MULTILINE):
        for name in re.findall(r"^  (?!help\b)([\w-]+)", section, re.MULTILINE):
            yield from confirmed_commands(*words, name)


def test_every_destructive_command_is_listed():
    # The question of `backup restore` is whether the restore is a drill.
    # test_restore_files.py checks the dry run of `backup restore-files`, and test_file_trash.py that of `erase`.
    lines = [*EXECUTED, *SHORTENING, *RESETTING, *LOST_JOURNAL, *DRY_ONLY, "backup restore", "backup restore-files", "erase"]
    # It destroys nothing, and test_ai_setup.py checks its dry run.
    lines.append("ai setup")
    # test_apps_sources.py checks these.
    lines += ["app install", "app up"]
    # test_apps_auto_update.py checks this one.
    lines.append("app update")
    # test_apps_safety.py checks this one.
    lines.append("app rollback")
    # test_retention.py and test_dry_run_descriptions.py check these.
    lines += ["snapshot schedule", "volume snapshot schedule", "friend set", "volume snapshot restore", "vm restore"]
    lines += [f"backup target set {storage}" for storage in ("ceph", "dir", "s3", "webdav")]
    # test_log_archive.py checks these.
    lines += ["log archive", "log checkpoint"]
    lines += [line for group in DESCRIBED.values() for line in group]
    commands = set(confirmed_commands())
    assert "volume snapshot delete" in commands
    assert not {command for command in commands if not any(f"{line} ".startswith(f"{command} ") for line in lines)}


class Fixture:
    """A node, and a function that reads each (resource, part) of it."""

    def __init__(self, node, directory):
        self.node = node
        self.readers = {}
        self.values = {"directory": directory, "settings": directory / "settings", "definitions": directory / "definitions"}
        self.values["settings"].write_text("[gc]\nretention_days = 0\n")
        self.values["definitions"].write_text("[bucket.past1]\n[bucket.past2]\n[bucket.steady]\n[db.ledger]\n")

    def run(self, line, stdin="changed", check=True):
        return piped(self.node, stdin, *line.format(**self.values).split(), check=check)

    def shows(self, line, expected):
        done = self.run(line, check=False)
        return done.returncode == 0 and expected in done.stdout

    def expect(self, resource, line, expected="", part="data"):
        self.readers[resource, part] = lambda: self.shows(line, expected)

    def readable(self, among):
        return {key for key, read in self.readers.items() if key in among and read()}

    def definitions(self):
        return dump(self.node), sorted(trash(self.node))

    def add_buckets(self):
        for name in ("past1", "past2", "steady"):
            self.run(f"bucket create {name}")
            if name != "steady":
                old = os.urandom(100_000).hex()
                put(self.node, {"file": old}, name)
                self.expect(f"bucket/{name}", f"cat --at {now()} {name}/file", old, "history")
            put(self.node, {"file": "current"}, name)
            self.expect(f"bucket/{name}", f"cat {name}/file", "current")

    def add_database(self):
        database(self.node, "ledger", "original")
        self.expect("db/ledger", "db sql ledger select(v)from(t)", "original")
        self.expect("db/ledger", f"db sql ledger select(v)from(t) --at {now()}", "original", "history")
        sql(self.node, "ledger", "insert into t values ('later')")
        # Only a checkpoint moves the old state out of the journal.
        self.run("db recover ledger")

    def read_from_trash(self, name):
        if not self.shows(f"trash restore secret/{name}", name):
            return False
        is_intact = self.shows(f"secret get {name}", "original")
        self.run(f"secret delete {name}")
        return is_intact

    def read_volume(self, name):
        image = self.values["directory"] / "image"
        image.unlink(missing_ok=True)
        return self.shows(f"volume export {name} {image}", "") and image.stat().st_size == 1 << 20

    def add_data(self):
        for name in ("binned1", "binned2"):
            self.run(f"secret set {name}", "original")
            self.run(f"secret delete {name}")
            self.readers[f"secret/{name}", "trash"] = lambda name=name: self.read_from_trash(name)
        for name in ("mail", "replaced"):
            self.run(f"secret set {name}", "original")
            self.expect(f"secret/{name}", f"secret get {name}", "original")
        database(self.node, "shop", "original")
        self.expect("db/shop", "db sql shop select(v)from(t)", "original")
        self.run("bucket create album")
        letter = os.urandom(100_000).hex()
        put(self.node, {"letter": letter}, "album")
        self.expect("album/letter", "cat album/letter", letter)
        self.expect("bucket/album", f"cat --at {now()} album/letter", letter, "history")
        self.run("volume create drive --size 1M")
        self.run("volume create scratch --size 1M")
        self.run("volume snapshot create drive@friday")
        self.readers["volume/scratch", "data"] = lambda: self.read_volume("scratch")
        self.readers["snapshot/friday", "data"] = lambda: self.read_volume("drive@friday")
        for resource, create, read, expected in [
            ("bucket/vacant", "bucket create vacant", "ls vacant", ""),
            ("snapshot/monday", "snapshot create album monday", "snapshot diff album monday", ""),
            ("subscription/billing", "subscription create billing orders", "subscription list", "billing"),
            ("stream/parcels", "stream append parcels Sent", "stream read parcels", "Sent"),
            ("stream/meter", "stream append meter Installed", "stream read meter", "Installed"),
        ]:
            self.run(create)
            self.expect(resource, read, expected)
        self.run("stream append meter Read")

    def add_accounts(self):
        node = self.node
        for name in ("ben", "carla"):
            session = own_key(node, person(node, name, "--role", "reader"))
            self.readers[f"user/{name}", "data"] = lambda key=session: call(node, key, "GET", "buckets").status == 200
        key = node.json("key", "create", "script")
        self.values["key"] = key["access_key"]
        self.readers[f"key/{key['access_key']}", "data"] = lambda: call(node, key, "GET", "buckets").status == 200
        policy = {"Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}
        self.run("role create viewer -", json.dumps(policy))
        self.run("group create family")
        self.run("oidc add wiki --redirect-uri https://wiki.example.org/callback")
        for kind, name in [("role", "viewer"), ("group", "family"), ("oidc", "wiki")]:
            self.expect(f"{kind}/{name}", f"{kind} list", name)
        self.run("tenant create acme")
        self.run("secret set theirs --tenant acme", "original")
        self.expect("tenant/acme", "secret get theirs --tenant acme", "original")

    def named_in(self, preview):
        if "losses" in preview:
            # Deleting a section of the settings only resets it.
            changes = [change for change in preview.get("changes", []) if not change.get("resource", "").startswith("settings/")]
            deleted = {(change["resource"], "data") for change in changes if change.get("action") == "delete"}
            return deleted | {(loss["resource"], loss["part"]) for loss in preview["losses"]}
        words = re.findall(r"\w+", json.dumps(preview))
        return {(resource, part) for resource, part in self.readers if part == "data" and resource.split("/")[1] in words}

    def compare(self, line, before, settle=None):
        """Checks a command against its dry run, and returns what is still readable. `settle` triggers delayed losses."""
        definitions = self.definitions()
        preview = json.loads(self.run(f"{line} --dry-run --json").stdout)
        assert self.definitions() == definitions, line
        assert self.readable(before) == before, line
        named = self.named_in(preview)
        done = self.run(f"{line} --json")
        if "losses" in preview:
            assert self.named_in(json.loads(done.stdout)) == named, line
        if settle:
            settle()
        after = self.readable(before)
        assert named and named == before - after, line
        return after


def test_dry_runs_name_what_becomes_unreadable(cluster, tmp_path):
    fixture = Fixture(cluster.found("--enable", "oidc"), tmp_path)
    fixture.values["node"] = fixture.node.json("node", "list")["nodes"][0]["id"]
    fixture.run("config set gc.retention_days 60")
    fixture.add_buckets()
    fixture.add_database()
    fixture.add_data()
    fixture.add_accounts()
    definitions = fixture.definitions()
    for line in DRY_ONLY:
        done = fixture.run(f"{line} --dry-run --yes", check=False)
        # These ask the node, which may refuse: it is the only member, and has no machine to install.
        may_fail = line.startswith(("node remove", "leave", "approve"))
        assert re.search("nothing was changed|would change", done.stdout) or (may_fail and done.returncode == 1), done
        assert fixture.definitions() == definitions, line
    readable = fixture.readable(fixture.readers)
    assert readable == set(fixture.readers)
    for line in EXECUTED:
        readable = fixture.compare(line, readable)


@pytest.mark.parametrize("line", SHORTENING)
def test_a_shorter_history_names_its_resources(cluster, tmp_path, monkeypatch, line):
    cluster.settings = "[trash]\nkeep_days = 0\n"
    fixture = Fixture(cluster.found(), tmp_path)
    monkeypatch.setenv("VISUAL", f"cp {fixture.values['settings']}")
    fixture.run("config set gc.retention_days 0")
    fixture.run("config set gc.retention_days 60")
    fixture.add_buckets()
    fixture.add_database()

    def collect():
        if "--history-size" in line:
            # A background task enforces the budget.
            wait_for(lambda: not fixture.readers["bucket/past1", "history"]())
        fixture.run("gc --grace 0s")

    fixture.compare(line, set(fixture.readers), collect)


def test_pruning_names_the_omitted_resources(cluster, tmp_path):
    fixture = Fixture(cluster.found(), tmp_path)
    fixture.add_database()
    database(fixture.node, "shop", "original")
    fixture.expect("db/shop", "db sql shop select(v)from(t)", "original")
    fixture.compare("apply {definitions} --prune", set(fixture.readers))


@pytest.mark.parametrize("line", RESETTING)
def test_the_named_history_survives_exactly_for_the_trash_period(cluster, tmp_path, line):
    fixture = Fixture(cluster.found(), tmp_path)
    fixture.run("config set gc.retention_days 60")
    fixture.add_buckets()
    fixture.add_database()
    everything = set(fixture.readers)

    def collect_on(day):
        restart(fixture.node, day * DAY)
        fixture.run("clock confirm")
        fixture.run("gc --grace 0s")

    def pass_the_trash_period():
        collect_on(46)
        assert fixture.readable(everything) == everything
        collect_on(48)

    # The history is now older than the default of 30 days. The trash period ends on day 47.
    collect_on(40)
    fixture.compare(line, everything, pass_the_trash_period)


def test_people_and_scripts_see_the_selected_entries(cluster):
    node = cluster.found()
    for _ in range(2):
        node.run("db", "create", "shop")
        node.run("db", "delete", "shop")
    oldest = str(node.json("trash", "list")["items"][0]["id"])
    assert len(node.json("trash", "purge", "db/shop", "--id", oldest, "--dry-run")["losses"]) == 1
    code, shown = answer(node, "n", "trash", "purge")
    assert code and shown.count("db/shop") == 2
    assert node.run("trash", "purge").stderr.count("db/shop") == 2
    assert node.run("trash", "purge", "db/shop", "--dry-run", check=False).returncode == 1


def test_an_assessment_needs_the_right_to_make_the_change(cluster):
    node = cluster.found()
    for line in ("bucket create box", "db create old", "db delete old", "tenant create acme"):
        node.run(*line.split())
    writer = person(node, "ben", "--role", "writer")
    outsider = person(node, "acme/ann", "--role", "admin")
    for proposal in [
        {"change": "collect", "retention_secs": 0},
        {"change": "remove_node", "node": "any"},
        {"change": "define", "kind": "settings", "name": "gc", "values": {"retention_days": 0}},
    ]:
        assert [call(node, key, "POST", "losses", proposal).status for key in (writer, outsider)] == [403, 403]
    assert call(node, writer, "POST", "losses", {"change": "purge"}).status == 403
    assert call(node, outsider, "POST", "losses", {"change": "purge"}).json == {"losses": []}


def test_a_plain_collection_names_the_deleted_bucket_that_it_expires(cluster):
    cluster.settings = "[gc]\nretention_days = 0\n"
    node = cluster.found()
    for line in ("bucket create box", "bucket delete box", "db create old", "db delete old"):
        node.run(*line.split())
    assert [loss["resource"] for loss in node.json("gc", "--dry-run")["losses"]] == ["bucket/box"]
    node.run("gc")
    assert trash(node) == ["db/old"]
