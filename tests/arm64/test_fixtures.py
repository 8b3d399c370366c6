"""Every format fixture, which x86-64 wrote, opens on arm64."""

# ruff: noqa: F401, F811

from concurrent.futures import ThreadPoolExecutor

import pytest
from compatibility import FIXTURES
from conftest import cluster
from emulation import NATIVE
from kinds import KINDS, base, pinned, pinned_node
from kinds.buckets import Objects
from kinds.pinned_pool import POOL, POOL_KINDS
from kinds.services import Apps, MirrorFleet
from kinds.variants import VARIANTS
from pools import unmount
from test_backup_disks import (
    backup,
    disks,
    test_a_stored_backup_restores_into_a_pool_with_its_parity,
)
from test_compatibility import (
    test_a_backup_of_format_1_restores_whole,
    test_a_data_directory_of_format_1_opens_whole,
    test_a_raft_log_with_folder_preconditions_opens_whole,
    test_accounts_and_tenants_of_format_2_open_whole,
    test_an_app_of_format_3_remembers_its_deleted_volume,
    test_an_optional_ca_and_its_prepared_replacement_open_whole,
    test_closed_files_of_format_3_keep_their_readers,
    test_databases_volumes_and_journals_of_format_2_open_whole,
    test_ended_bindings_and_webhook_owners_of_format_2_open_whole,
    test_extents_and_redirects_of_format_2_open_whole,
    test_files_snapshots_and_stores_of_format_2_open_whole,
    test_repositories_holds_and_revisions_of_format_3_open_whole,
    test_streams_types_and_pods_of_format_2_open_whole,
    test_the_trash_holds_and_pins_of_format_3_open_whole,
    test_workloads_images_and_functions_of_format_2_open_whole,
    unpack,
    workload_cluster,
)
from test_compatibility_1d823f41 import ALL_KINDS, pool_cluster, restore_backup
from test_database_fixture import (
    test_the_rules_and_indexes_of_databases_of_format_3_open_whole,
)
from test_disk_migration import (
    old_node,
    paths,
    test_storage_blocks_of_1d823f41_becomes_a_pool,
)
from test_grants import (
    test_the_keys_of_1d823f41_are_bound_to_what_they_reach,
    test_the_recorded_grants_open,
)
from test_matrix import MODULES, SEPARATE_KINDS, SEPARATE_OPTIONS, TIMEOUT, start
from test_offsite import test_the_first_format_of_encrypted_backups_restores
from test_replicas import test_the_recorded_replicas_open
from test_roles_fixture import test_the_owner_of_a_target_and_a_sign_out_open

COVERED = """
accounts-2 backup-1 backup-1d823f41 bindings-2 cluster-1d823f41 cluster-2bb81c58 cluster-5e0e1292 compute-2 data-1 extents-2
files-2 information-2 journals-2 node-1d823f41 node-2bb81c58 pool-1d823f41 blocks-1d823f41 backup-parity-2
replicas-3 tls-2 keys-1d823f41 grants-3 names-3 volume-use-3 permissions-3 history-3 apps-3 databases-3 roles-3
"""
# The mirror module needs openat2, which QEMU 7.2 does not implement.
EMULATED_MODULES = [word.replace("mirror,", "") for word in MODULES]
EMULATED_KINDS = [kind for kind in KINDS if not kind.separate and kind is not MirrorFleet]


def test_no_fixture_is_left_out():
    archives = {path.name.removesuffix(".tar.xz") for path in FIXTURES.glob("*.tar.xz")}
    assert archives == set(COVERED.split()), "import the new fixture's test above"


@pytest.mark.parametrize("commit", ["2bb81c58", "1d823f41"])
def test_the_optional_stored_forms_of_an_x86_node_open_on_arm64(workload_cluster, tmp_path, commit):
    unpack(f"node-{commit}", workload_cluster.directory)
    options = [word.replace("mirror,", "").replace("smb,", "") for word in pinned_node.OPTIONS]
    with pinned.loaded(workload_cluster, tmp_path, size=1, classes=VARIANTS) as data:
        [node] = workload_cluster.nodes
        start(node, options=options)
        for kind in VARIANTS:
            if not kind.native_only:
                data.verify(node, "the move", only=[kind])
        node.run("scrub", limit=TIMEOUT)


@pytest.mark.parametrize("commit", ["5e0e1292", "2bb81c58", "1d823f41"])
def test_a_crashed_x86_cluster_opens_on_arm64(workload_cluster, tmp_path, monkeypatch, commit):
    """A shorter form of the test in test_compatibility.py, which would redeploy an amd64 image."""

    def start_mixed(emulated, *others):
        """Three emulated nodes are too slow to keep a quorum on two busy cores."""
        for node in others:
            node.binary = NATIVE
        start(emulated, *others, options=EMULATED_MODULES)

    monkeypatch.setattr(pinned, "start", start_mixed)
    # Concurrent checks stall the emulated node until its peers time out.
    monkeypatch.setattr(base, "ThreadPoolExecutor", lambda _: ThreadPoolExecutor(1))
    unpack(f"cluster-{commit}", workload_cluster.directory)
    with pinned.opened(workload_cluster, tmp_path) as data:
        writer, other, _ = workload_cluster.nodes
        workload_cluster.settle(writing=True)
        data.verify(writer, "the move", only=EMULATED_KINDS)
        data.write(writer, "the move", only=[*pinned.JOURNALED, Objects])
        data.verify(other, "a write", only=[*pinned.JOURNALED, Objects])
        writer.run("scrub", limit=TIMEOUT)
        writer.run("log", "verify")
        assert writer.stop() == 0
        start(writer, options=SEPARATE_OPTIONS)
        data.verify(writer, "the move", only=[kind for kind in SEPARATE_KINDS if kind is not Apps])
        assert all(name in writer.run("app", "ls").stdout for name in data.kinds[Apps].receipts)


def verify_one_by_one(node, data):
    """Concurrent checks would stall the emulated node."""
    for kind in EMULATED_KINDS + POOL_KINDS:
        data.verify(node, "the move", only=[kind])

    node.run("log", "verify", "--archive", "--replay", limit=TIMEOUT)


def test_an_x86_pool_opens_on_arm64_without_a_disk(pool_cluster, tmp_path):
    """The node must decode the parity shards that x86-64 computed."""
    unmount(POOL[0])

    with pinned.loaded(pool_cluster, tmp_path, size=1, classes=ALL_KINDS) as data:
        [node] = pool_cluster.nodes
        start(node, options=EMULATED_MODULES)
        node.run("store", "set", "nas", "dir", "--path", pool_cluster.directory / "store")
        verify_one_by_one(node, data)


def test_an_x86_backup_with_an_archived_log_restores_on_arm64(workload_cluster, tmp_path):
    unpack("backup-1d823f41", workload_cluster.directory)

    with pinned.loaded(workload_cluster, tmp_path, size=1, classes=ALL_KINDS) as data:
        node = restore_backup(workload_cluster)
        start(node, options=EMULATED_MODULES)
        verify_one_by_one(node, data)
