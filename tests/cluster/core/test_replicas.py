"""The data directory and its copies in the pool are replicas of equal rank.

The rule: nothing acknowledged is lost while one intact copy existed, and no wrong byte is served.
"""

import datetime
import json
import os
import random
import re
import shutil
import subprocess
import zlib
from pathlib import Path

import nbd
import pytest
from databases import request, sql
from kinds import pinned_replicas
from nodes import wait_for
from pools import Disks, new_node, unmounted, wait_protected
from storage import MIB, check, refused, verify

UP = ("up", "--listen", "127.0.0.1:0")
SEEDS = [int(seed) for seed in os.environ.get("STEAD_SEEDS", "1 2 3 4").split()]
ROUNDS = 6
PAGE = 4096


@pytest.fixture
def disks(cluster):
    with Disks(cluster.directory) as disks:
        yield disks
        cluster.end()


class Site:
    """A node with a pool, and everything that it has acknowledged."""

    def __init__(self, cluster, disks, count, parity=1, seed=0, mib=1024):
        self.rng = random.Random(seed)
        self.disks = disks
        self.node = new_node(cluster, disks)
        self.data = Path(self.node.data)
        self.pool = [disks.new(f"disk{number}", mib) for number in range(count)]
        self.parity = parity
        self.objects = {}
        self.rows = []
        self.volume = bytearray(MIB)

        (self.data / "stead.toml").write_text("[storage]\nsegment_mib = 1\n")
        self.start().s3().create_bucket(Bucket="box")
        self.key = self.node.ready
        self.node.run("disk", "add", *self.pool, "--parity", str(parity))
        self.node.run("db", "create", "app")
        sql(self.node, "app", "create table t(v text)")
        self.node.run("volume", "create", "disk", "--size", "1MiB")

    def start(self):
        self.connection = None
        return self.node.start("--enable", "nbd")

    def write(self):
        s3 = self.node.s3()
        for size in (10, 70_000, MIB + 1):
            name = str(len(self.objects))
            body = self.rng.randbytes(size)
            encryption = {"ServerSideEncryption": "AES256"} if self.rng.random() < 0.5 else {}
            s3.put_object(Bucket="box", Key=name, Body=body, **encryption)
            self.objects[name] = body

        # The connection stays open, because closing it would turn the volume's journal into blocks.
        self.connection = self.connection or self.disks.enter_context(nbd.connect(self.node, "disk"))
        for _ in range(5):
            row = f"row {len(self.rows)}."
            assert "error" not in request(self.node, "app", f"insert into t values ('{row}')")
            self.rows.append([row])

            offset = self.rng.randrange(MIB // PAGE) * PAGE
            self.volume[offset : offset + PAGE] = page = self.rng.randbytes(PAGE)
            self.connection.write(offset, page)
        self.connection.call("flush", 0)

    def seal_a_segment(self, scratch):
        scratch.mkdir()
        for number in range(1000):
            (scratch / str(number)).touch()

        # The long keys fill a segment.
        self.node.run("cp", "-r", scratch, f"box/{'x' * 900}/", limit=300)
        wait_for(lambda: any(self.data.glob("log/main/*.zst")), 120, "no segment was sealed")

    def verify(self):
        assert self.node.ready["secret_key"] == self.key["secret_key"]
        verify(self.node, self.objects)
        assert sql(self.node, "app", "select v from t order by rowid") == self.rows
        assert nbd.content(self.node, "disk") == self.volume

    def recover(self, disk, *options):
        """Replaces the system disk of the stopped node, and returns the result of the recovery."""
        self.disks.swap(self.data)
        return self.node.json("disk", "recover", disk, *options)

    def holders(self):
        disks = self.node.json("disk", "status")["disks"]
        return [Path(disk["path"]) for disk in disks if disk["role"] == "pool" and disk["has_log"]]


def files(disk):
    return sorted(path for path in disk.rglob("*") if path.is_file() and path.name not in ("ballast", "lock"))


def image(disk):
    return {path: path.read_bytes() for path in files(disk)}


def put_back(disk, earlier):
    """Rolls a whole disk back."""
    for path in files(disk):
        path.unlink()
    for path, content in earlier.items():
        overwrite(path, content)


def overwrite(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch(0o600)
    path.write_bytes(content)


def flip(path, marker=None, rng=None):
    """Flips a bit of `marker`, or anywhere before the file's padding."""
    content = bytearray(path.read_bytes())
    used = len(content.rstrip(b"\0"))
    if used:
        content[content.index(marker) if marker else (rng or random.Random(0)).randrange(used)] ^= 1
        path.write_bytes(content)


def one(root, pattern, marker=b""):
    [path] = (path for path in root.glob(pattern) if marker in path.read_bytes())
    return path


def name_in_replica(disk, path):
    """A copy's directory has another number after each start."""
    parts = path.relative_to(disk).parts
    return parts[3:] if parts[:2] == ("stead-disk", "data") else parts


def harm(rng, disk, path, images):
    """Damages, deletes or rolls back one file, and returns a description."""
    name = name_in_replica(disk, path)
    earlier = [old for files in images for other, old in files.items() if name_in_replica(disk, other) == name]
    fault = rng.choice(["flip", "truncate", "delete"] + ["roll back"] * 2 * bool(earlier))
    if fault == "flip":
        flip(path, rng=rng)
    elif fault == "truncate":
        os.truncate(path, rng.randrange(len(path.read_bytes().rstrip(b"\0")) + 1))
    elif fault == "delete":
        path.unlink()
    else:
        overwrite(path, rng.choice(earlier))
    return f"{fault} {path}"


def harm_disks(site, victims, images):
    """Any file may fail on as many disks as the parity."""
    rng = site.rng
    for disk in victims:
        if images.get(disk) and rng.random() < 0.2:
            put_back(disk, rng.choice(images[disk]))
            print("roll back", disk)
            continue

        # A changed setting cannot be told from the operator's edit. One of the two registers must name the disks.
        spared = {"stead.toml", *rng.choice([("pool.json", "disk.json"), ("pool.spare.json", "disk.spare.json")])}
        candidates = [path for path in files(disk) if path.name not in spared]
        for path in rng.sample(candidates, rng.randint(1, len(candidates) // 2 + 1)):
            print(harm(rng, disk, path, images.get(disk, [])))


def harm_replicas(site, holders, images):
    """Every replica may have damaged files, if each file is intact in one of them."""
    rng = site.rng
    roots = {site.data: site.data} | {disk: next((disk / "stead-disk" / "data").iterdir()) for disk in holders}
    copy = roots[holders[0]]
    names = [path.relative_to(copy) for path in files(copy) if path.name != "stead.toml"]
    for name in rng.sample(names, len(names) // 2):
        # After a kill, the copies can have a file that is only being written or removed.
        disks = [disk for disk, root in roots.items() if (root / name).exists()]
        for disk in rng.sample(disks, len(disks) - 1):
            print(harm(rng, disk, roots[disk] / name, images.get(disk, [])))


def run_when_ready(node, *command):
    """A node finds a damaged index only when it reads it, and refuses some commands until it has rebuilt it."""

    def attempt():
        done = node.run(*command, check=False)
        assert done.returncode == 0 or "STEAD-0034" in done.stderr, (command, done.stdout, done.stderr)
        return done.returncode == 0

    wait_for(attempt)


def change_disks(site, round):
    old = site.rng.choice(site.pool)
    new = site.disks.new(f"new{round}")
    print("replace", old)
    run_when_ready(site.node, "disk", "replace", old, new)
    site.pool[site.pool.index(old)] = new


@pytest.mark.parametrize("seed", SEEDS)
def test_any_file_on_any_disk_may_be_damaged_deleted_or_rolled_back(cluster, disks, tmp_path, seed):
    site = Site(cluster, disks, count=3, parity=1 + seed % 2, seed=seed)
    rng, node = site.rng, site.node
    images = {}
    for round in range(ROUNDS):
        site.write()
        if round == 1:
            site.seal_a_segment(tmp_path / "names")

        node.pause()
        for disk in [site.data, *site.pool]:
            images[disk] = [*images.get(disk, [])[-1:], image(disk)]
        node.go_on()

        site.write()
        holders = site.holders()
        is_killed = rng.random() < 0.6
        node.kill() if is_killed else node.stop()
        story = rng.choice(["disks", "disks", "replicas", "recovery"])
        print(f"round {round}: {story}, killed: {is_killed}")

        if story == "replicas":
            harm_replicas(site, holders, images)
        elif story == "disks":
            harm_disks(site, rng.sample([site.data] * 2 + site.pool, site.parity), images)
        else:
            harm_disks(site, rng.sample(site.pool, site.parity - 1), images)
            site.recover(rng.choice(site.pool))
            # The new system disk has no past.
            del images[site.data]

        site.start()
        if rng.random() < 0.4:
            change_disks(site, round)
        site.verify()

        # The first scrub reports what it repairs.
        node.run("scrub", check=False)
        run_when_ready(node, "scrub")
        wait_protected(node, site.parity)

    node.kill()
    site.recover(site.pool[0])
    site.start()
    site.verify()
    node.run("log", "verify")


def test_a_start_repairs_the_data_directory_and_warns(cluster, disks):
    site = Site(cluster, disks, count=1)
    site.write()
    site.node.kill()
    flip(site.data / "secret.key")
    flip(one(site.data, "journal/databases/*/*.v1", b"row 2."), b"row 2.")
    for name in ("format", "pool.json"):
        (site.data / name).unlink()
    os.truncate(site.data / "stead.toml", 0)
    shutil.rmtree(site.data / "raft")

    site.start()
    site.verify()
    assert "segment_mib" in (site.data / "stead.toml").read_text()
    assert check(site.node, "replicas").startswith("warn: a start restored")
    site.node.run("scrub")
    assert check(site.node, "replicas") == ""

    site.node.kill()
    site.recover(site.pool[0])
    site.start()
    site.verify()


def test_a_rebuild_of_the_views_gets_a_sealed_segment_from_the_pool(cluster, disks, tmp_path):
    site = Site(cluster, disks, count=1)
    site.write()
    site.seal_a_segment(tmp_path / "names")
    site.node.stop()
    flip(min(site.data.glob("log/main/*.zst")))
    shutil.rmtree(site.data / "state")

    site.start()
    site.verify()
    site.node.run("log", "verify")


def test_a_scrub_repairs_the_open_files_of_each_replica(cluster, disks):
    site = Site(cluster, disks, count=1)
    site.write()
    copy = next((site.pool[0] / "stead-disk" / "data").iterdir())
    damaged = [site.data / "node.key", copy / "secret.key", min(copy.glob("raft/*.wal")), min(site.data.glob("raft/*.wal"))]
    for path in damaged[:3]:
        flip(path)

    report = site.node.run("scrub").stdout
    assert [path for path in damaged if str(path) in report] == damaged[:3]

    site.write()
    site.node.kill()
    assert site.recover(site.pool[0])["doubt"] is None
    site.start()
    site.verify()


def test_a_start_waits_for_the_disk_with_the_only_intact_copy(cluster, disks):
    site = Site(cluster, disks, count=1)
    site.write()
    site.node.stop()
    flip(site.data / "log" / "main" / f"{1:020}.jsonl")

    with unmounted(site.node, site.pool[0]):
        before = image(site.data)
        assert f"its copy on {site.pool[0]} is not mounted" in refused(site.node, *UP)
        assert image(site.data) == before
    site.start()
    site.verify()


def test_an_outdated_copy_still_repairs_after_a_start_without_it(cluster, disks):
    site = Site(cluster, disks, count=1)
    site.node.stop()
    note = site.data / "name"
    note.write_text("attic\n")
    site.start().stop()

    with unmounted(site.node, site.pool[0]):
        site.start().stop()
        note.unlink()
        site.start().stop()
    site.start()
    assert note.read_text() == "attic\n"


def test_a_rollback_of_the_system_disk_is_undone_with_its_settings(cluster, disks):
    site = Site(cluster, disks, count=1)
    site.write()
    site.node.kill()
    earlier = image(site.data)
    journals = set(site.data.glob("journal/*/*/*.v1"))

    settings = site.data / "stead.toml"
    settings.write_text("[storage]\nsegment_mib = 2\n")
    site.start()
    site.write()
    site.node.kill()
    put_back(site.data, earlier)

    site.node.run("disk", "claim")
    assert "segment_mib = 2" in settings.read_text()
    assert not [path for path in journals if path.exists()]
    site.start()
    site.verify()


def test_a_restored_open_segment_loses_no_lines(cluster, disks):
    site = Site(cluster, disks, count=1)
    site.write()
    site.node.stop()
    site.start()
    segment = one(site.data, "log/main/*.jsonl")
    segment.unlink()
    assert f"fixed {segment}" in site.node.run("scrub", check=False).stdout

    site.write()
    site.node.stop()
    site.start()
    site.verify()
    site.node.run("log", "verify")


def test_a_key_that_is_damaged_everywhere_stops_the_start(cluster, disks):
    site = Site(cluster, disks, count=1)
    site.node.stop()
    key = site.data / "secret.key"
    intact = key.read_bytes()
    flip(key)
    one(site.pool[0], "stead-disk/data/*/secret.key").unlink()
    assert "secret.key is damaged" in refused(site.node, *UP)

    key.write_bytes(intact)
    site.start()
    site.verify()


def test_a_lower_parity_repairs_before_it_drops_the_copy(cluster, disks):
    site = Site(cluster, disks, count=1)
    site.write()
    flip(site.data / "secret.key")
    site.node.run("disk", "add", site.pool[0], "--parity", "0")
    assert not list(site.pool[0].glob("stead-disk/data/*"))

    site.node.stop()
    site.start()
    site.verify()


def test_a_full_disk_keeps_its_copy(cluster, disks):
    site = Site(cluster, disks, count=1, mib=200)
    site.write()
    site.node.stop()
    with pytest.raises(OSError, match="No space"), open(site.pool[0] / "recording", "wb", buffering=0) as recording:
        while True:
            recording.write(bytes(MIB))

    site.start()
    assert site.holders() == []
    site.node.kill()
    disks.swap(site.data)
    assert "the node stopped updating it" in refused(site.node, "disk", "recover", site.pool[0])
    site.node.run("disk", "recover", "--force", site.pool[0])
    site.start()
    site.verify()


def test_a_recovery_names_its_last_event_and_its_damage(cluster, disks):
    site = Site(cluster, disks, count=1)
    before = datetime.datetime.now(datetime.UTC)
    site.write()
    site.node.kill()
    recovered = site.recover(site.pool[0])
    assert before < datetime.datetime.fromisoformat(recovered["last_event"]) < datetime.datetime.now(datetime.UTC)

    site.start()
    site.write()
    # Any replaced file brings the manifest up to date.
    site.node.run("scrub")
    site.node.kill()
    max(site.pool[0].glob("stead-disk/data/*/journal/volumes/*/*.v1"), key=lambda path: path.stat().st_size).unlink()
    disks.swap(site.data)
    refusal = refused(site.node, "disk", "recover", site.pool[0])
    assert ".v1 is damaged or missing" in refusal and "its last event is from 20" in refusal

    site.node.run("disk", "recover", "--force", site.pool[0])
    site.start()
    verify(site.node, site.objects)
    with pytest.raises(OSError, match="handshake"):
        nbd.content(site.node, "disk")


def test_a_recovery_finds_a_disk_that_was_added_while_the_named_one_was_offline(cluster, disks):
    site = Site(cluster, disks, count=1)
    [first] = site.pool
    with unmounted(site.node, first):
        wait_for(lambda: site.holders() == [])
        site.node.run("disk", "add", disks.new("second"), check=False)
        site.write()
        site.node.kill()

    assert Path(site.recover(first)["from"]).name == "second"
    site.start()
    site.verify()


@pytest.mark.parametrize("choice", ["return", "discard"])
def test_a_disk_that_returns_with_later_writes_is_kept(cluster, disks, choice):
    site = Site(cluster, disks, count=2, parity=2)
    node = site.node
    good, loose = site.pool
    with unmounted(node, loose):
        wait_for(lambda: site.holders() == [good])
        site.write()
        node.kill()

    with unmounted(node, good):
        disks.swap(site.data)
        assert f"not mounted: {good}" in refused(node, "disk", "recover", loose)
        node.run("disk", "recover", "--force", loose)
        site.start()
    before = image(good)

    def problem():
        return next(disk.get("problem") for disk in node.json("disk", "status")["disks"] if disk["path"] == str(good))

    wait_for(lambda: "the last recovery or claim missed" in problem())
    assert "--force" in refused(node, "disk", "add", good)
    assert "--force" in refused(node, "disk", "remove", good, "--parity", "1")
    node.run("gc", "--grace", "0s", check=False)
    assert image(good) == before

    if choice == "discard":
        node.run("disk", "add", "--force", good)
        wait_protected(node, 2)
        assert json.loads((good / "stead-disk" / "disk.json").read_text())["register"]["takeovers"]
        return

    node.stop()
    disks.swap(site.data)
    assert "an earlier recovery continued without this disk" in refused(node, "disk", "recover", good)
    other_history = image(loose)
    node.run("disk", "recover", "--force", good)
    site.start()
    site.verify()
    assert image(loose) == other_history


def test_a_system_disk_that_returns_with_later_writes_can_continue(cluster, disks):
    site = Site(cluster, disks, count=1)
    [disk] = site.pool
    with unmounted(site.node, disk):
        wait_for(lambda: site.holders() == [])
        site.write()
        site.node.stop()

    other = new_node(cluster, disks)
    assert other.start("--from-disk", disk).stop() == 0
    other_history = image(disk)

    assert "may have missed writes" in refused(site.node, *UP)
    site.node.run("disk", "claim")
    site.start()
    site.verify()
    assert image(disk) == other_history

    site.node.run("disk", "add", "--force", disk)
    wait_protected(site.node)


def test_accepting_a_damaged_key_never_discards_the_right_one(cluster, disks):
    site = Site(cluster, disks, count=1)
    node = site.node
    site.write()
    node.stop()
    key = site.data / "secret.key"
    intact = key.read_text()
    key.write_text(intact[::-1].strip() + "\n")
    with unmounted(node, site.pool[0]):
        node.run("disk", "claim")

    site.start()
    node.run("disk", "add", "--force", site.pool[0])
    assert "secret.key.other-1" in check(node, "other keys")
    node.stop()

    (site.data / "secret.key.other-1").rename(key)
    site.start()
    site.verify()
    assert key.read_text() == intact

    # The node has found the key to be right, and protects it again.
    wait_for(lambda: "file" in json.loads((site.data / "pool.manifest-1.json").read_text())["files"]["secret.key"])


def test_a_bare_mount_point_on_the_root_file_system_is_refused(cluster, disks):
    site = Site(cluster, disks, count=1)
    bare = disks.directory / "bare"
    bare.mkdir()
    if bare.stat().st_dev != Path("/").stat().st_dev:
        pytest.skip("the temporary directory is not on the root file system")

    assert "root file system" in refused(site.node, "disk", "replace", site.pool[0], bare)
    assert not list(bare.iterdir())


@pytest.mark.parametrize("lost", ["key", "system disk"])
def test_the_recorded_replicas_open(cluster, disks, lost):
    node = new_node(cluster, disks)
    data = Path(node.data)
    disk = disks.new("disk")
    for name, target in (("1", data), ("disk", disk)):
        subprocess.run(["tar", "-xf", pinned_replicas.ARCHIVE, "-C", target, "--strip-components=1", name], check=True)

    # The register has the disk's path and the inode of the data directory.
    for path in [*data.glob("pool.json"), *data.glob("*.spare.json"), *disk.glob("stead-disk/*.json")]:
        fields = path.read_text().rpartition(',\n  "checksum"')[0].replace(str(pinned_replicas.RECORDED / "disk"), str(disk))
        fields = re.sub(r'"inode": \d+', f'"inode": {data.stat().st_ino}', fields)
        path.write_text(f'{fields},\n  "checksum": "{zlib.crc32(fields.encode()):08x}"\n}}\n')

    if lost == "key":
        flip(data / "secret.key")
    else:
        disks.swap(data)
    pinned_replicas.verify(node.start("--from-disk", disk))
