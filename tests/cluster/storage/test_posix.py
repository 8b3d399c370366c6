"""POSIX behaviour of a mount, and with --full pjdfstest, fsx and the kernel's NFS client."""

import errno
import mmap
import os
import re
import subprocess
from urllib.parse import urlsplit

import pytest
from guest import run_guest
from shares import errno_of, export, keys, mounted, node  # noqa: F401
from storage import put, refused, verify

PJDFSTEST = """
[features]
posix_fallocate = {}
rename_ctime = {}
utime_now = {}
utimensat = {}
[settings]
naptime = 0.01
[dummy_auth]
entries = [["nobody", "nogroup"], ["daemon", "daemon"], ["bin", "bin"]]
"""


def redirected(member, box):
    """A directory that was renamed while it was large."""
    put(member, {f"old/filler/{number}": b"" for number in range(65)})
    return (box / "old").rename(box / "new")


def test_memory_maps_and_directory_times(node):  # noqa: F811
    put(node, {"dir/file": bytes(5000)})
    with mounted(node) as box:
        with open(box / "dir/file", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            mapped[4090:4100] = b"0123456789"
            mapped.flush()
            verify(node, {"dir/file": bytes(4090) + b"0123456789" + bytes(900)})
        os.utime(box / "dir", (1000, 1000))
        (box / "dir/file").chmod(0o600)
        assert (box / "dir").stat().st_mtime == 1000
        (box / "dir").rename(box / "away")
        (box / "away").rename(box / "dir")
        assert (box / "dir").stat().st_mtime == 1000
        assert "already a FUSE mount" in refused(node, "mount", "box", box)
        (box / "dir/new").touch()
        assert (box / "dir").stat().st_mtime > 1000
        assert errno_of((box / "dir").rmdir) == errno.ENOTEMPTY
        assert errno_of((box / ("n" * 256)).touch) == errno.ENAMETOOLONG


@pytest.mark.full
def test_pjdfstest(node, tmp_path):  # noqa: F811
    (tmp_path / "pjdfstest.toml").write_text(PJDFSTEST)
    with mounted(node, "--allow-other") as box:
        done = subprocess.run(["pjdfstest", "-c", tmp_path / "pjdfstest.toml", "-p", redirected(node, box)], capture_output=True, text=True, check=False)
    # A directory's link count is always 1, as on Btrfs.
    failed = set(re.findall(r"^(\S+) +FAILED", done.stdout, re.MULTILINE))
    assert failed == {"rename::updates_link_parent"} and "381 passed" in done.stdout, done.stdout


@pytest.mark.full
def test_fsx(node, tmp_path):  # noqa: F811
    with mounted(node) as box:
        subprocess.run(["fsx", "-N", "5000", "-S", "1", "-P", tmp_path, redirected(node, box) / "file"], check=True)


@pytest.mark.full
def test_the_kernel_nfs_client(cluster, tmp_path):
    member = export(cluster, 1, "--no-root-squash")
    put(member, {"s3/file": b"from S3\n"})
    port = urlsplit(member.ready["endpoints"]["nfs"]).port
    mount = f"mount -t nfs -o addr=10.0.2.2,vers=3,proto=tcp,nolock,port={port},mountport={port} 10.0.2.2:/box /mnt"
    script = f"""
        {mount}; cd /mnt
        cp s3/file copy; echo more >>copy; ln copy hard; ln -s copy soft; mkfifo pipe; chown 5:6 copy
        head -c 20000000 /dev/urandom >/tmp/large; cp /tmp/large large
        mkdir many; for n in $(seq 300); do : >many/$n; done; mv many moved
        exec 3<copy; rm copy hard; cat <&3 >result; exec 3<&-
        fsx -N 1000 -S 1 -P /tmp fsx
        cd /; umount /mnt; {mount}; cd /mnt
        cmp large /tmp/large; test $(ls moved | wc -l) = 300; test $(readlink soft) = copy; test -p pipe
        rm -r moved large soft pipe fsx; df /mnt
    """
    run_guest(tmp_path, script, ["nfsv3"], ["fsx"])
    verify(member, {"result": b"from S3\nmore\n"})
    assert keys(member) == ["result", "s3/file"]
