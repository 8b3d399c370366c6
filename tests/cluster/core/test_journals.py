"""Writes that are only in journals survive operator procedures, and reports tell the truth about them."""

import contextlib
import shutil
import subprocess
from pathlib import Path

import pytest
from accounts import call, ok
from databases import Refused, request
from nbd import connect, content
from nodes import BINARY, wait_for
from storage import refused, wait_check
from test_full import fill, on_disks

NBD = ("--enable", "nbd")
WRITES = 10
PAGE = 4096


def marker(number):
    return f"write-{number:03}"


class Database:
    def __init__(self, node, tenant=None):
        self.key, self.name, self.force = node.ready, "database db", ["db", "recover", "db", "--force"]
        if tenant:
            node.run("tenant", "create", tenant)
            self.key = node.json("key", "create", "app", "--tenant", tenant)
            self.name += f" of tenant {tenant}"
            self.force += ["--tenant", tenant]
        ok(node, self.key, "POST", "databases/db", {})
        request(node, "db", "create table t (v)", key=self.key)

    def write(self, node, number):
        request(node, "db", f"insert into t values ('{marker(number)}')", key=self.key)

    def read(self, node):
        return [value for (value,) in request(node, "db", "select v from t", key=self.key)["results"][0]["rows"]]


class Volume:
    """Stays attached, so that its writes stay in the journal."""

    name, force = "volume disk", ("volume", "detach", "disk", "--force")

    def __init__(self, node, stack):
        node.run("volume", "create", "disk", "--size", "1M")
        self.client = stack.enter_context(connect(node, "disk"))

    def write(self, _node, number):
        self.client.write(number * PAGE, marker(number).encode().ljust(PAGE))

    def read(self, node):
        return content(node, "disk").rstrip(b"\0").decode().split()


@pytest.fixture
def create():
    """Creates one resource of each kind that has a journal, and writes to it."""
    with contextlib.ExitStack() as stack:
        yield lambda node: write([Database(node), Database(node, "acme"), Volume(node, stack)], node, range(WRITES))


def write(resources, node, numbers):
    for resource in resources:
        for number in numbers:
            resource.write(node, number)
    return resources


def verify(resources, node, count=WRITES):
    for resource in resources:
        assert resource.read(node) == [marker(number) for number in range(count)], resource.name


def add(cluster, *options):
    return cluster.add(*NBD, "--name", f"n{len(cluster.nodes)}", *options)


def loss(node, name):
    return next(one for one in node.json("cluster", "can-lose")["losses"] if one["name"] == name)


def flip_bits(node):
    """Damages the fourth write in every journal."""
    needle = marker(3).encode()
    segments = [path for path in Path(node.data).glob("**/journal/*/*/*.v1") if needle in path.read_bytes()]
    assert len(segments) == 3
    for path in segments:
        with open(path, "r+b") as file:
            file.seek(file.read().index(needle))
            file.write(b"v")


@pytest.mark.essential
def test_damage_is_reported_and_only_force_discards_writes(cluster, create):
    node = add(cluster)
    resources = create(node)
    node.kill()
    node.run("scrub")
    flip_bits(node)
    assert refused(node, "doctor").count("the journal of ") == len(resources)
    stopped = refused(node, "scrub")
    node.start(*NBD)
    wait_check(node, "volumes", "7 of 10 writes")
    report = refused(node, "scrub")
    for resource in resources:
        assert f"the journal of {resource.name}:" in report and f"the journal of {resource.name}:" in stopped
        assert " ".join(resource.force) in node.run("doctor", check=False).stdout
        with pytest.raises((Refused, OSError)):
            resource.read(node)
        node.run(*resource.force)
    verify(resources, node, 3)
    node.run("scrub")
    for key, tenant in [(resources[1].key, "main"), (node.json("key", "create", "reader", "--read-only"), "acme")]:
        assert call(node, key, "POST", "databases/db/recover", {"tenant": tenant}).status == 403


@pytest.mark.essential
def test_a_running_node_repairs_damaged_and_deleted_journals(cluster, create):
    node = add(cluster)
    resources = create(node)
    flip_bits(node)
    assert len(node.json("scrub")["restored"]) == 3
    write(resources, node, [WRITES])
    for directory in ["journal", "tenants/acme/journal"]:
        shutil.rmtree(Path(node.data, directory))
    write(resources, node, [WRITES + 1])
    node.kill()
    verify(resources, node.start(*NBD), WRITES + 2)


@pytest.mark.essential
def test_the_last_resort_start_keeps_journals(cluster, create):
    old = add(cluster)
    resources = create(old)
    old.kill()
    new = cluster.new()
    Path(new.data).mkdir(0o700)
    kept = ["log", "blocks", "journal", "tenants", "secret.key", "keyring", "root.json"]
    subprocess.run(["cp", "-a", *kept, new.data], cwd=old.data, check=True)
    cluster.nodes.append(new.start(*NBD))
    verify(resources, new)


@pytest.mark.essential
def test_join_drain_and_remove_without_a_pause(cluster, create):
    old = add(cluster)
    resources = create(old)
    new = add(cluster)
    old.run("node", "drain", "n0")
    new.run("node", "remove", "n0")
    old.kill()
    verify(resources, new)


@pytest.fixture
def small_disk(cluster):
    found = cluster.found
    cluster.found = lambda: found(*NBD, "--name", "n0")
    yield from on_disks(cluster, 1)


def test_a_full_node_is_not_drained_or_removed_before_its_journals_have_moved(small_disk, create):
    (old,) = small_disk.nodes
    resources = create(old)
    # Leaves less than the reserve, but enough for the log. Releasing the ballast would make room for a checkpoint.
    filler = fill(old)
    # The node would create a missing ballast again.
    Path(old.data, "ballast").write_bytes(b"")
    size = filler.stat().st_size + shutil.disk_usage(old.data).free - (12 << 20)
    subprocess.run(["truncate", f"--size={size}", filler], check=True)
    subprocess.run(["fallocate", f"--length={size}", filler], check=True)
    new = add(small_disk)
    with subprocess.Popen([BINARY, "--data", new.data, "node", "drain", "n0"], stderr=subprocess.PIPE, text=True) as drain:
        try:
            assert any("stead volume detach" in line for line in drain.stderr)
            assert not loss(new, "n0")["data_stays"]
            assert "volume/disk: the writes since its last checkpoint" in refused(new, "node", "remove", "n0")
            new.run("volume", "detach", "disk")
            assert drain.wait(60) == 0
        finally:
            drain.kill()
    new.run("node", "remove", "n0")
    old.kill()
    verify(resources, new)


@pytest.mark.parametrize("size", [3, 5])
def test_a_growing_cluster_survives_as_soon_as_can_lose_says_so(cluster, create, size):
    resources = create(add(cluster))
    while len(cluster.nodes) < size:
        last = add(cluster)
    last.wait_can_lose(size // 2)
    write(resources, cluster.nodes[0], [WRITES])
    for node in cluster.nodes[: size // 2]:
        node.kill()
    cluster.leader()
    verify(resources, last, WRITES + 1)


def test_two_sites_with_a_witness_survive_the_loss_of_the_writers_site(cluster, create):
    for site in ["home", "home", "office", "office", "third"]:
        cluster.settings = f'[node]\nsite = "{site}"\n'
        add(cluster, *["--witness"] * (site == "third"))
    cluster.settle()
    first, second, survivor, _, witness = cluster.nodes
    resources = create(first)
    wait_for(lambda: all(loss(witness, site)["service_goes_on"] for site in ["home", "office"]))
    first.kill()
    second.kill()
    cluster.leader()
    verify(resources, survivor)


def test_a_witness_stores_no_writes(cluster, create):
    node, early = add(cluster), add(cluster, "--witness")
    for resource in create(node):
        node.run(*resource.force)
    late = add(cluster, "--witness")
    wait_for(lambda: early.head() == late.head() == node.head())
    for member in [late, early, node]:
        member.stop()
        found = any(marker(3).encode() in path.read_bytes() for path in Path(member.data).rglob("*") if path.is_file())
        assert found == (member is node)


def test_forced_recovery_names_the_journals_that_may_lose_writes(cluster, create):
    first, _, _ = (add(cluster) for _ in range(3))
    cluster.settle()
    resources = create(first)
    for node in cluster.nodes[1:]:
        node.kill()
    first.stop()
    report = first.run("cluster", "recover", "--i-have-lost-quorum").stdout
    first.start(*NBD)
    for resource in resources:
        assert f"the last writes of {resource.name}" in report
        first.run(*resource.force)
    verify(resources, first)
