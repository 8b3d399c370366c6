"""Samba's functional tests against the `smb` module."""

import re
import subprocess

import pytest
from smb import SETTINGS, Smb, user

SUITES = """
connect read rw.rw1 rw.rw2 mkdir create.multi create.delete create.open create.brlocked create.mkdir-dup create.aclfile
create.acldir create.dir-alloc-size dir.find dir.fixed dir.many dir.sorted rename.simple rename.no_sharing rename.msword
rename.rename_dir_openfile rename.share_delete_and_delete_access streams timestamps.time_t_0 timestamps.time_t_1968
timestamps.time_t_4294967295 timestamps.time_t_10000000000 timestamps.freeze-thaw timestamps.test_close_not_attrib fileid
setinfo dosmode sharemode.sharemode-access delete-on-close-perms lock.lock lock.rw-shared lock.rw-exclusive lock.auto-unlock
lock.contend lock.overlap lock.stacking lock.truncate lock.unlock acls.CREATOR acls.GENERIC acls.OWNER acls.INHERITANCE
acls.DYNAMIC lease.upgrade lease.v2_epoch1 durable-open.reopen2 durable-v2-open.reopen2 notify.file ioctl.copy_chunk_simple
ioctl.copy_chunk_append ioctl.sparse_file_flag ioctl.sparse_qar ioctl.sparse_punch ioctl.sparse_hole_dealloc
ioctl.sparse_qar_multi
""".split()  # noqa: SIM905


@pytest.mark.parametrize("name", ["lock-lease", "lock-oplock"])
def test_a_locked_durable_handle_reconnects_without_posix_locking(cluster, tmp_path, name):
    cluster.settings = SETTINGS
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    node.run("config", "set", "smb.posix_locking", "false")
    node.run("smb", "add", "box")
    client = Smb(node, user(node, "ana"))
    command = ["smbtorture", *client.arguments, f"smb2.durable-open.{name}"]
    assert f"success: {name}" in subprocess.check_output(command, env=client.environment, cwd=tmp_path, text=True, timeout=120)


def test_at_least_81_of_88_tests_pass(cluster, tmp_path):
    cluster.settings = SETTINGS
    node = cluster.found()
    login, results = user(node, "alice"), []
    for number, suite in enumerate(SUITES):
        # A failed suite leaves files behind.
        node.s3().create_bucket(Bucket=(bucket := f"box{number}"))
        node.run("smb", "add", bucket)
        client = Smb(node, login, bucket)
        command = ["timeout", "900", "smbtorture", *client.arguments, f"smb2.{suite}"]
        done = subprocess.run(command, capture_output=True, env=client.environment, cwd=tmp_path, check=False)
        found = re.findall(r"^(success|failure|error|skip): ([^\[\n]+)(?:\[\n(.*))?", done.stdout.decode(errors="replace"), re.MULTILINE)
        results += [(suite, *result) for result in found or [("error", "", "no result")]]
        node.run("smb", "remove", bucket)
        print(suite, *(result[0] for result in found), flush=True)
    others = [result for result in results if result[1] != "success"]
    print(*others, f"{len(results) - len(others)} of {len(results)}", sep="\n")
    assert len(results) - len(others) >= 81
