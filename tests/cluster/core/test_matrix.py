"""Every kind of data survives every operator procedure. The package `kinds` defines the kinds."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from compute import SETTINGS, build_probe, compute_cluster
from conftest import made
from kinds import KINDS, NO_DATA, Dataset
from kinds.buckets import ErasureCoded, ExternalStore
from kinds.data_models import Redis, Sql, TenantSql, Trash, Volumes
from kinds.services import FencingTokens
from nodes import wait_for
from pools import Disks, mount, wait_protected
from storage import MIB
from test_journals import loss
from test_wrong_clocks import DAY, IN_1970, YEAR, set_offset

MODULES = ("--enable", "functions,mirror,nbd,netboot,nfs,oidc,postgres,redis,registry,rest,solid,timeseries,webdav")
SEPARATE_KINDS = [kind for kind in KINDS if kind.separate]
SEPARATE_OPTIONS = ("--tls", "auto", "--enable", "apps,ci,media,registry,vpn")
TIMEOUT = 180


@pytest.fixture(scope="module")
def component(tmp_path_factory):
    return Path(build_probe(tmp_path_factory.mktemp("probe"))).read_bytes()


@pytest.fixture
def cluster():
    yield from compute_cluster([], settings='[tls]\nmode = "off"\n')


@pytest.fixture
def peer():
    for cluster in made():
        yield cluster.found()


@pytest.fixture
def data(tmp_path, peer, component):
    return Dataset(tmp_path, peer, component)


def name(node):
    return f"n{node.number}"


def start(*nodes, options=MODULES):
    for node in nodes:
        node.start(*options, "--name", name(node), wait=False)
    for node in nodes:
        node.wait_ready(TIMEOUT)


def join(cluster, options=MODULES, approval=()):
    # `add` asks the first node for a ticket.
    cluster.nodes.sort(key=lambda node: node not in cluster.running())
    return cluster.add(*options, "--name", f"n{cluster.made + 1}", approval=approval)


def populate(cluster, data, size=1):
    """Starts a cluster with one generation of every kind, and returns its nodes."""
    first = join(cluster, SEPARATE_OPTIONS)
    data.write(first, "setup", only=SEPARATE_KINDS)
    assert first.stop() == 0
    start(first)
    while len(cluster.nodes) < size:
        join(cluster)
    cluster.settle()
    data.create(first)
    if size >= 3:
        data.kinds[ErasureCoded].encode(first)
    data.write(first, "setup")
    return list(cluster.nodes)


def lose(cluster, node, observer):
    """Kills a node as soon as `can-lose` calls that safe."""

    def is_safe():
        forecast = loss(observer, name(node))
        return forecast["data_stays"] and forecast["service_goes_on"]

    wait_for(is_safe, TIMEOUT, f"can-lose never allowed the loss of {name(node)}")
    node.kill()
    cluster.leader()


def retire(cluster, node, successor):
    successor.run("node", "drain", name(node), limit=TIMEOUT)
    successor.run("node", "remove", name(node))
    node.kill()
    cluster.leader()


def kill(*nodes):
    for node in nodes:
        node.kill()


def free_now(data, node):
    """The trash must survive ordinary GC, but `--free-now` empties it."""
    node.run("gc", "--grace", "0s", limit=TIMEOUT)
    data.kinds[Trash].restore(node)
    node.run("gc", "--free-now", limit=TIMEOUT)


def rotate_keys(*nodes):
    def has_new_credential(node):
        root = json.loads(Path(node.data, "root.json").read_text())
        return root["secret_key"] != node.ready["secret_key"] and root

    nodes[0].run("key", "rotate")
    for node in nodes:
        node.ready |= wait_for(lambda node=node: has_new_credential(node))


def restart(cluster, data, node):
    assert node.stop() == 0
    start(node)
    return node


def crash(cluster, data, node):
    node.kill()
    start(node)
    return node


def collect_garbage(cluster, data, node):
    free_now(data, node)
    data.check(node, "GC")
    node.kill()
    start(node, options=())
    free_now(data, node)
    # Cached machine code would hide the loss of a function's component.
    shutil.rmtree(Path(node.data, "functions"))
    return restart(cluster, data, node)


def rebuild_views(cluster, data, node):
    assert node.json("view", "rebuild")["different"] == []
    data.check(node, "view rebuild")
    node.kill()
    shutil.rmtree(Path(node.data, "state"))
    start(node)
    return node


def rotate_keys_and_fail_over(cluster, data, first, second, third):
    rotate_keys(first, second, third)
    data.check(first, "key rotation")
    lose(cluster, first, second)
    return second


def wrong_clocks(cluster, data, node):
    for offset in (IN_1970, 10 * YEAR, 90 * DAY):
        node.kill()
        set_offset(node, offset)
        start(node)
        for command in ("gc", "series expire timeseries", "attachment sweep"):
            node.run(*command.split())
    node.prefix = []
    return restart(cluster, data, node)


def restore(cluster, data, *source):
    """Destroys the cluster and its external store, and restores a backup."""
    # The restored node must not repeat these tokens.
    for _ in range(10):
        data.write(cluster.nodes[0], "the backup", only=[FencingTokens])
    for node in cluster.nodes:
        node.kill()
        shutil.rmtree(node.data)
    shutil.rmtree(data.kinds[ExternalStore].directory)
    cluster.nodes.append(node := cluster.new())
    node.run("backup", "restore", *source, limit=TIMEOUT)
    start(node)
    data.write(node, "the restore", only=[FencingTokens])
    return node


def restore_from_target(cluster, data, node):
    """Uses a recovery kit that predates a key rotation."""
    kit = data.directory / "kit.txt"
    kit.write_text(node.run("backup", "kit", "remote").stdout)
    rotate_keys(node)
    data.write(node, "key rotation")
    node.run("backup", "create", "--target", "remote", limit=TIMEOUT)
    return restore(cluster, data, "--kit", kit)


def local_restore(cluster, data, _writer, other, _third):
    other.run("backup", "create", data.directory / "backup", limit=TIMEOUT)
    return restore(cluster, data, data.directory / "backup")


def offsite_restore(cluster, data, node):
    (target := data.directory / "target").mkdir()
    node.run("backup", "target", "add", "remote", "dir", "--path", target, "--every", "off")
    return restore_from_target(cluster, data, node)


def friend_restore(cluster, data, node):
    invitation = data.peer.run("friend", "invite", "guest", "--quota", "1GB").stdout.strip()
    node.run("friend", "accept", invitation, "--name", "remote", "--every", "off")
    return restore_from_target(cluster, data, node)


def grow_and_lose_the_first(cluster, data, first):
    _, third = join(cluster), join(cluster)
    data.kinds[ErasureCoded].encode(first)
    lose(cluster, first, third)
    return third


def replace_a_node(cluster, data, first, second, third):
    lose(cluster, third, second)
    new = join(cluster, approval=("--instead-of", name(third)))
    lose(cluster, first, new)
    return new


def kill_all(cluster, data, writer, *others):
    """Runs GC first, which must keep the parity and replicas that the writer's absence requires."""
    free_now(data, writer)
    data.write(writer, "GC", only=[Volumes, Sql, TenantSql, Redis])
    kill(writer, *others)
    start(*others)
    return others[0]


def drain_and_remove(cluster, data, first, second, third):
    retire(cluster, first, second)
    data.check(second, "the first removal")
    retire(cluster, second, third)
    return third


def move_to_a_new_machine(cluster, data, old):
    retire(cluster, old, new := join(cluster))
    return new


def fail_over_with_a_witness(cluster, data, first):
    second, _ = join(cluster), join(cluster, ("--witness",))
    lose(cluster, first, second)
    data.check(second, "the loss of the first node")
    start(first)
    lose(cluster, second, first)
    return first


def forced_recovery(cluster, data, survivor):
    """The survivor made all writes and has a replica of every block, so it must lose nothing."""
    others = join(cluster), join(cluster)
    survivor.wait_can_lose(1)
    data.write(survivor, "growing")
    kill(*others, survivor)
    report = survivor.run("cluster", "recover", "--i-have-lost-quorum", "--json").stdout
    start(survivor)
    # A journal that the report omits stays unavailable, which fails its kind.
    for kind, resource, tenant in re.findall(r"the last writes of (volume|database) (\w+)(?: of tenant (\w+))?", report):
        command = ("volume", "detach") if kind == "volume" else ("db", "recover")
        survivor.run(*command, resource, "--force", *(["--tenant", tenant] if tenant else []))
    return survivor


def last_resort_start(cluster, data, old):
    old.kill()
    cluster.nodes.append(new := cluster.new())
    kept = ["log", "blocks", "journal", "tenants", "secret.key", "keyring", "root.json", "stead.toml"]
    present = [file for file in kept if Path(old.data, file).exists()]
    subprocess.run(["cp", "-a", *present, new.data], cwd=old.data, check=True)
    start(new)
    return new


def full_disk(cluster, data, node):
    def refuses_writes():
        return "writes are refused" in node.run("doctor", check=False).stdout

    # Waits for background work, since search indexing pauses on a full disk.
    data.verify(node, "setup")
    # Leaves less than the reserve of 30 MiB, as the node's own writes would.
    filler = Path(node.data, "filler")
    with open(filler, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(node.data).free - 25 * MIB)
    wait_for(refuses_writes)
    assert "Objects" in dict(data.try_write(node, "filling the disk"))
    data.verify(node, "filling the disk")
    crash(cluster, data, node)
    data.verify(node, "a crash with a full disk")
    filler.unlink()
    wait_for(lambda: not refuses_writes())
    return node


def lose_each_disk(cluster, data, node):
    disks = data.enter_context(Disks(data.directory))
    pool = disks.several(3)
    node.run("disk", "add", *pool, limit=TIMEOUT)
    data.check(node, "adding disks")
    for disk in pool:
        node.kill()
        disks.swap(disk)
        start(node)
        data.check(node, f"the loss of {disk.name}")
        node.run("disk", "replace", disk, disk, limit=TIMEOUT)
        wait_protected(node)
    # The system disk is last, so that the node recovers from disks that were all rebuilt.
    data.write(node, "replacing the pool")
    node.kill()
    shutil.rmtree(node.data)
    start(node, options=(*MODULES, "--from-disk", pool[0]))
    wait_protected(node)
    return node


def run(procedure, size, cluster, data):
    """A procedure gets the nodes of a populated cluster, and returns a node that must serve all data afterwards."""
    with data:
        node = procedure(cluster, data, *populate(cluster, data, size))
        data.check(node, procedure.__name__)
        data.verify(node, "the last write")
        node.run("log", "verify")
        node.kill()
        start(node, options=SEPARATE_OPTIONS)
        data.verify(node, procedure.__name__, only=SEPARATE_KINDS)


@pytest.mark.essential
def test_every_module_has_a_kind_or_stores_no_data(cluster):
    modules = {module["name"] for module in cluster.found().json("module", "list")["items"]}
    covered = {module for kind in KINDS for module in kind.modules}
    assert not modules - covered - NO_DATA.keys(), "add a kind for these modules, or a reason to kinds.NO_DATA"
    assert not (covered | NO_DATA.keys()) - modules, "these modules no longer exist"
    assert not covered & NO_DATA.keys(), "these modules have a kind, so remove them from kinds.NO_DATA"


PROCEDURES = [
    (restart, 1),
    (collect_garbage, 1),
    (rebuild_views, 1),
    (rotate_keys_and_fail_over, 3),
    (wrong_clocks, 1),
    (local_restore, 3),
    (offsite_restore, 1),
    (friend_restore, 1),
    (grow_and_lose_the_first, 1),
    (replace_a_node, 3),
    (kill_all, 3),
    (drain_and_remove, 3),
    (move_to_a_new_machine, 1),
    (fail_over_with_a_witness, 1),
    (forced_recovery, 1),
    (last_resort_start, 1),
]


@pytest.mark.parametrize("procedure, size", [pytest.param(crash, 1, marks=pytest.mark.essential), *PROCEDURES])
def test_every_kind_survives(cluster, data, procedure, size):
    run(procedure, size, cluster, data)


@pytest.fixture
def small_disk(cluster):
    """Mounts 300 MiB on the directory of the cluster's nodes."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=300m,mode=700", "tmpfs", cluster.directory], check=True)
    yield cluster
    cluster.end()
    panics = [node.panic() for node in cluster.nodes]
    subprocess.run(["umount", "--lazy", cluster.directory], check=True)
    assert not any(panics), panics


def test_every_kind_survives_a_full_disk(small_disk, data):
    run(full_disk, 1, small_disk, data)


def test_every_kind_survives_the_loss_of_each_disk(small_disk, data):
    # A node that is short of space discards history.
    mount("-o", "remount,size=1g", small_disk.directory)
    run(lose_each_disk, 1, small_disk, data)


@pytest.mark.parametrize("procedure", [move_to_a_new_machine, last_resort_start])
def test_a_new_node_starts_with_the_shared_settings(cluster, procedure):
    """Covers the settings that a node reads only at startup."""
    cluster.settings = SETTINGS
    old = join(cluster, ("--tls", "auto"))
    old.run("config", "set", "tls.mode", "off")
    assert procedure(cluster, None, old).ready["endpoints"]["s3"].startswith("http:")
