"""Measures the file protocols against nfs-ganesha and rclone, in a private network. Prints the figures as JSON."""

import io
import json
import os
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import lab
from nodes import Cluster, Node, wait_for
from servers import running
from shares import export, libnfs, mounted

MIB = 1 << 20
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


def nfs(node: Node, work: Path) -> dict[str, list[float]]:
    """MiB/s of libnfs, which commits at the end of a copy."""
    served, source, copy = work / "ganesha", work / "source", work / "copy"
    served.mkdir()
    (work / "ganesha.conf").write_text(GANESHA.format(served))
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    Path("/run/rpcbind").mkdir()
    server = ["ganesha.nfsd", "-F", "-f", work / "ganesha.conf", "-L", work / "ganesha.log", "-p", work / "ganesha.pid"]
    figures: dict[str, list[float]] = {name: [] for name in ["write", "read", "peer write", "peer read"]}
    with running(["rpcbind", "-f"], 111), running(server, 12050):
        for name in "abc":
            source.write_bytes(os.urandom(1024 * MIB))
            url = f"nfs://127.0.0.1{served}/{name}?version=3&nfsport=12049&mountport=12050"
            figures["write"].append(1024 / timed(libnfs, node, "nfs-cp", source, f"/box/{name}"))
            figures["peer write"].append(1024 / timed(run, "nfs-cp", source, url))
            for figure, *command in [("read", libnfs, node, "nfs-cp", f"/box/{name}"), ("peer read", run, "nfs-cp", url)]:
                figures[figure].append(1024 / timed(*command, copy))
                run("cmp", source, copy)
                copy.unlink()
    return figures


def untar(node: Node, box: Path, work: Path) -> dict[str, list[float]]:
    """Files per second. Both mounts make each file durable when it is closed."""
    archive, other = work / "files.tar", work / "rclone"
    with tarfile.open(archive, "w") as tar:
        for number in range(10_000):
            info = tarfile.TarInfo(f"tree/{number // 100}/{number}")
            info.size = 4096
            tar.addfile(info, io.BytesIO(os.urandom(info.size)))
    own = 10_000 / timed(run, "tar", "-xf", archive, "-C", box)
    node.s3().create_bucket(Bucket="peer")
    other.mkdir()
    environment = {"AWS_ACCESS_KEY_ID": node.ready["access_key"], "AWS_SECRET_ACCESS_KEY": node.ready["secret_key"]}
    environment["AWS_CA_BUNDLE"] = ""
    remote = f":s3,provider=Other,env_auth=true,endpoint='{node.ready['endpoints']['s3']}':peer"
    with subprocess.Popen(["rclone", "--config", "", "mount", remote, other], env=os.environ | environment) as rclone:
        try:
            wait_for(other.is_mount)
            return {"untar": [own], "peer untar": [10_000 / timed(run, "tar", "-xf", archive, "-C", other)]}
        finally:
            rclone.terminate()


def process_figure(node: Node, file: str, name: str) -> int:
    lines = Path(f"/proc/{node.process.pid}/{file}").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(name))


def large_file(node: Node, box: Path, gib: int) -> dict[str, list[float]]:
    """The node's peak memory while it writes a file, and the bytes that one small overwrite then costs."""
    block = os.urandom(MIB - 8)
    Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")
    with open(box / "large", "wb", buffering=0) as file:
        file.writelines(number.to_bytes(8, "big") + block for number in range(gib * 1024))
    memory = process_figure(node, "status", "VmHWM") / 1024
    written = []
    with open(box / "large", "r+b", buffering=0) as file:
        for number in range(5):
            before = process_figure(node, "io", "write_bytes")
            os.pwrite(file.fileno(), os.urandom(4096), (number * 2 + 1) * gib * 100 * MIB)
            os.fsync(file.fileno())
            written.append((process_figure(node, "io", "write_bytes") - before) / MIB)
    return {"memory": [memory], "overwrite": written}


def main(work: Path, gib: int) -> None:
    assert lab.leave() is None
    cluster = Cluster(work)
    try:
        node = export(cluster)
        with mounted(node) as box:
            figures = large_file(node, box, gib) | untar(node, box, work)
            run("rm", "-r", box / "tree/0")
            figures["rename"] = [timed(os.rename, box / "tree", box / "renamed")]
        print(json.dumps(figures | nfs(node, work)))
    finally:
        cluster.end()


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
