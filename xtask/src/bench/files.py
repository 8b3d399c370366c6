"""Measures the file protocols against nfs-ganesha, rclone, SeaweedFS and Samba, in a private network. Prints the figures as JSON."""

import contextlib
import io
import json
import os
import random
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import files_smb
import lab
from nodes import BINARY, Cluster, Node, wait_for
from servers import running
from shares import export, libnfs, mounted
from usage import memory_mib, proc_field

MIB = 1 << 20
TREE_FILES = 10_000
Figures = dict[str, list[float]]
GANESHA = """
NFS_CORE_PARAM {{ Protocols = 3; NFS_Port = 12049; MNT_Port = 12050; Enable_NLM = false; Enable_RQUOTA = false; }}
NFSV4 {{ Graceless = true; }}
EXPORT {{ Export_Id = 1; Path = {0}; Pseudo = /box; Access_Type = RW; Squash = None; FSAL {{ Name = VFS; }} }}
"""


def timed(work: Callable[..., object], *arguments: object) -> float:
    os.sync()
    start = time.monotonic()
    work(*arguments)
    return time.monotonic() - start


def run(*command: object) -> None:
    subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL)


def nfs(node: Node, work: Path) -> Figures:
    """MiB/s of libnfs, which commits at the end of a copy."""
    served, source, copy = work / "ganesha", work / "source", work / "copy"
    served.mkdir()
    (work / "ganesha.conf").write_text(GANESHA.format(served))
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    Path("/run/rpcbind").mkdir()
    server = ["ganesha.nfsd", "-F", "-f", work / "ganesha.conf", "-L", work / "ganesha.log", "-p", work / "ganesha.pid"]
    figures: Figures = {name: [] for name in ["write", "read", "peer write", "peer read"]}
    with running(["rpcbind", "-f"], 111), running(server, 12050):
        for name in "abc":
            source.write_bytes(os.urandom(1024 * MIB))
            url = f"nfs://127.0.0.1{served}/{name}?version=3&nfsport=12049&mountport=12050"
            figures["write"].append(1024 / timed(libnfs, node, "nfs-cp", source, f"/box/{name}"))
            figures["peer write"].append(1024 / timed(run, "nfs-cp", source, url))
            for figure, *command in [("read", libnfs, node, "nfs-cp", f"/box/{name}"), ("peer read", run, "nfs-cp", url)]:
                # The first copy warms up the memory that the second is written to, which is slow in a virtual machine.
                for _ in range(2):
                    seconds = timed(*command, copy)
                    run("cmp", source, copy)
                    copy.unlink()
                figures[figure].append(1024 / seconds)
    return figures


def make_archive(archive: Path, count: int) -> None:
    with tarfile.open(archive, "w") as tar:
        for number in range(count):
            info = tarfile.TarInfo(f"tree/{number // 100}/{number}")
            info.size = 4096
            tar.addfile(info, io.BytesIO(os.urandom(info.size)))


def untar(node: Node, box: Path, archive: Path, count: int) -> Figures:
    """Files per second. Both mounts make each file durable when it is closed."""
    own, other = count / timed(run, "tar", "-xf", archive, "-C", box), archive.with_name("rclone")
    node.s3().create_bucket(Bucket="peer")
    other.mkdir()
    environment = {"AWS_ACCESS_KEY_ID": node.ready["access_key"], "AWS_SECRET_ACCESS_KEY": node.ready["secret_key"]}
    environment["AWS_CA_BUNDLE"] = ""
    remote = f":s3,provider=Other,env_auth=true,endpoint='{node.ready['endpoints']['s3']}':peer"
    with subprocess.Popen(["rclone", "--config", "", "mount", remote, other], env=os.environ | environment) as rclone:
        try:
            wait_for(other.is_mount)
            return {"untar": [own], "peer untar": [count / timed(run, "tar", "-xf", archive, "-C", other)]}
        finally:
            rclone.terminate()


@contextlib.contextmanager
def weed_mounted(weed: str, directory: Path) -> Iterator[Path]:
    """A mount with an empty cache."""
    directory.mkdir()
    command = [weed, "mount", "-filer=127.0.0.1:8888", f"-dir={directory}", f"-cacheDir={directory}.cache"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait_for(directory.is_mount)
            yield directory
        finally:
            subprocess.run(["umount", "--lazy", directory], check=False)
            process.kill()


@contextlib.contextmanager
def weed_server(weed: str, work: Path) -> Iterator[None]:
    (work / "weed").mkdir()
    options = f"-ip=127.0.0.1 -ip.bind=127.0.0.1 -filer -master.telemetry=false -master.volumeSizeLimitMB=2048 -dir={work / 'weed'}"
    with running(["sh", "-c", f'exec "$0" server {options} >"$1" 2>&1', weed, work / "weed.log"], 18888):
        # SeaweedFS allocates its first volume at the first write.
        with weed_mounted(weed, work / "weed-first") as first:
            (first / "first").write_bytes(os.urandom(MIB))
        yield


def copy_durably(root: Path, *command: object) -> None:
    """SeaweedFS leaves its data in the page cache, so the time of both includes a global sync."""
    run(*command, root)
    run("sync", root)
    os.sync()


def read_back(root: Path, count: int) -> None:
    size = subprocess.check_output(["sh", "-c", 'tar -c -C "$0" tree | wc -c', root])
    assert int(size) > count * 4096


def log_lines(node: Node) -> list[bytes]:
    segments = sorted(Path(node.data, "log/main").iterdir())
    return subprocess.check_output(["zstd", "-dcf", *segments]).splitlines(keepends=True)


def sealed_bytes(log: bytes) -> int:
    """The size in a sealed segment, which has zstd frames of 1 MiB at level 3."""
    frames = (log[start : start + MIB] for start in range(0, len(log), MIB))
    return sum(len(subprocess.check_output(["zstd", "-3c"], input=frame)) for frame in frames)


def trees(node: Node, weed: str, archive: Path, count: int) -> Figures:
    """Files per second through a write-back mount and `weed mount`, and the log bytes for each file that rsync copies."""
    work = archive.parent
    run("tar", "-xf", archive, "-C", work)
    figures: Figures = {}
    copies: dict[str, list[object]] = {"batched untar": ["tar", "-xf", archive, "-C"], "rsync": ["rsync", "-a", work / "tree"]}
    with weed_server(weed, work):
        for name, command in copies.items():
            before = len(log_lines(node))
            for prefix in ["", "peer "]:
                with weed_mounted(weed, work / f"weed {name}") if prefix else mounted(node, "--write-back") as root:
                    (root / name).mkdir()
                    figures[prefix + name] = [count / timed(copy_durably, root / name, *command)]
                with weed_mounted(weed, work / f"weed read {name}") if prefix else mounted(node, "--write-back") as root:
                    figures.setdefault(prefix + "read back", []).append(count / timed(read_back, root / name, count))
                    run("diff", "-r", work / "tree", root / name / "tree")
            log = b"".join(log_lines(node)[before:])
            figures |= {f"{name} log": [len(log) / count], f"{name} sealed log": [sealed_bytes(log) / count]}
    return figures


def small_writes(node: Node, box: Path) -> Figures:
    """The KiB of blocks and log that a random 4 KiB write and fsync keeps, in a file of 64 MiB."""

    def used() -> int:
        return int(subprocess.check_output(["du", "-scB1", f"{node.data}/blocks", f"{node.data}/log"]).split()[-2])

    count, rng = 500, random.Random(1)
    (box / "random").write_bytes(os.urandom(64 * MIB))
    before = used()
    with open(box / "random", "r+b", buffering=0) as file:
        for _ in range(count):
            os.pwrite(file.fileno(), os.urandom(4096), rng.randrange(64 * MIB // 4096) * 4096)
            os.fsync(file.fileno())
    return {"small write": [(used() - before) / count / 1024]}


def large_folder(work: Path, count: int) -> Figures:
    """The milliseconds of a rename, and the peak memory of a new node that stores, renames and lists the files."""
    work.mkdir()
    cluster = Cluster(work)
    try:
        node = export(cluster)
        with mounted(node, "--write-back") as box:
            for number in range(count):
                if number % 1000 == 0:
                    (box / f"0/{number // 1000}").mkdir(parents=True)
                (box / f"0/{number // 1000}/{number}").write_text(str(number))
            run("sync", box)
        with mounted(node) as box:
            renames = [1000 * timed(os.rename, box / str(number), box / str(number + 1)) for number in range(5)]
            assert sum(len(files) for _, _, files in os.walk(box / "5")) == count
        return {"rename": renames, "folder memory": [memory_mib(node.process.pid, "VmHWM")]}
    finally:
        cluster.end()


def smb(work: Path) -> Figures:
    work.mkdir()
    return files_smb.measure(BINARY, work)


def large_file(node: Node, box: Path, gib: int) -> Figures:
    """The node's peak memory while it writes a file, and the bytes that one small overwrite then costs."""
    block = os.urandom(MIB - 8)
    Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")
    with open(box / "large", "wb", buffering=0) as file:
        file.writelines(number.to_bytes(8, "big") + block for number in range(gib * 1024))
    memory = memory_mib(node.process.pid, "VmHWM")
    written = []
    with open(box / "large", "r+b", buffering=0) as file:
        for number in range(5):
            before = proc_field(node.process.pid, "io", "write_bytes")
            os.pwrite(file.fileno(), os.urandom(4096), (number * 2 + 1) * gib * 100 * MIB)
            os.fsync(file.fileno())
            written.append((proc_field(node.process.pid, "io", "write_bytes") - before) / MIB)
    return {"memory": [memory], "overwrite": written}


def main(work: Path, gib: int, files: int, weed: str) -> None:
    assert lab.leave() is None
    archive, count = work / "files.tar", min(files, TREE_FILES)
    make_archive(archive, count)
    figures, cluster = smb(work / "smb") | large_folder(work / "folder", files), Cluster(work)
    try:
        node = export(cluster)
        with mounted(node) as box:
            figures |= large_file(node, box, gib) | small_writes(node, box) | untar(node, box, archive, count)
        print(json.dumps(figures | trees(node, weed, archive, count) | nfs(node, work)))
    finally:
        cluster.end()


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]), sys.argv[4])
