"""Measures the `smb` module, and Samba on the local disk. Needs root."""

import argparse
import contextlib
import json
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

MIB = 1 << 20
START_SECONDS = 60
ROUNDS = 3
FILES_PER_FOLDER = 100
USERS = 20
Figures = dict[str, list[float]]
# The port, user name and password of a server whose share is called `bench`.
Server = tuple[int, str, str]


def client_command(server: Server) -> list[str]:
    port, user, _ = server
    return ["smbclient", "//127.0.0.1/bench", "-s", "/dev/null", "-p", str(port), "-U", user]


def client_environment(server: Server) -> dict[str, str]:
    _, _, password = server
    return {**os.environ, "PASSWD": password}


def smbclient(server: Server, script: str) -> None:
    command = [*client_command(server), "-c", script]
    done = subprocess.run(command, env=client_environment(server), capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    # `mput` exits with 0 even if a file fails.
    if done.returncode or "NT_STATUS_" in output:
        raise RuntimeError(f"smbclient failed: {output[:1000]}")


def wait_until_ready(server: Server) -> None:
    deadline = time.monotonic() + START_SECONDS
    while True:
        try:
            return smbclient(server, "ls")
        except RuntimeError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.2)


@contextlib.contextmanager
def stead(cli: list[str]) -> Iterator[tuple[Server, int]]:
    """Yields the server and the node's process id."""
    with subprocess.Popen([*cli, "up", "--listen", "127.0.0.1:0", "--enable", "smb"], stdout=subprocess.PIPE) as node:
        try:
            assert node.stdout
            ready = json.loads(node.stdout.readline())
            for words in (["bucket", "create", "bench"], ["smb", "add", "bench"]):
                subprocess.run([*cli, *words], stdout=subprocess.DEVNULL, check=True)
            port = urlsplit(ready["endpoints"]["smb"]).port or 445
            yield (port, ready["access_key"], ready["secret_key"]), node.pid
        finally:
            node.terminate()


@contextlib.contextmanager
def samba(directory: Path) -> Iterator[Server]:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    (files := directory / "files").mkdir()
    # Samba's sockets need a short path.
    with tempfile.TemporaryDirectory() as state:
        places = ["private dir", "lock directory", "state directory", "cache directory", "pid directory"]
        options = [
            "[global]",
            *(f"{place} = {state}" for place in places),
            f"ncalrpc dir = {state}/rpc\nlog file = {state}/log\nsmb ports = {port}",
            "interfaces = 127.0.0.1\nbind interfaces only = yes\nload printers = no\nserver role = standalone",
            f"[bench]\npath = {files}\nread only = no\nvfs objects = fruit streams_xattr acl_xattr\n",
        ]
        (config := Path(state, "smb.conf")).write_text("\n".join(options))
        password = os.urandom(12).hex()
        add_user = ["smbpasswd", "-c", str(config), "-sa", "root"]
        subprocess.run(add_user, input=f"{password}\n" * 2, text=True, capture_output=True, check=True)
        # smbd exits when its input closes, and then signals its process group.
        command = ["smbd", "--foreground", "--no-process-group", "-s", str(config)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True):
            yield port, "root", password


def throughput(server: Server, source: Path, mib: int, files: Path | None = None) -> Figures:
    """The module's close is durable, so the time of a write to the local disk includes an fsync in `files`."""
    wait_until_ready(server)
    rates: Figures = {"write": [], "read": []}
    for number in range(ROUNDS):
        # New content, because Stead stores equal blocks once.
        with source.open("wb") as file:
            file.writelines(os.urandom(MIB) for _ in range(mib))
        os.sync()
        for name, script in (("write", f'put "{source}" {number}'), ("read", f"get {number} /dev/null")):
            started = time.monotonic()
            smbclient(server, script)
            if files and name == "write":
                with (files / str(number)).open("rb") as written:
                    os.fsync(written.fileno())
            rates[name].append(mib / (time.monotonic() - started))
    return rates


def small_files(server: Server, source: Path, count: int) -> list[float]:
    """Files of 4 KiB per second. Samba on the local disk syncs only once, after the copy."""
    for index in range(count):
        folder = source / str(index // FILES_PER_FOLDER)
        folder.mkdir(parents=True, exist_ok=True)
        (folder / f"file-{index}.txt").write_bytes(os.urandom(4096))
    os.sync()
    started = time.monotonic()
    smbclient(server, f'lcd "{source}"; mkdir tree; cd tree; recurse; prompt; mput *')
    os.sync()
    return [count / (time.monotonic() - started)]


def log_bytes(cli: list[str]) -> int:
    """The size of all events before compression."""
    return len(subprocess.check_output([*cli, "log", "--from", "1"]))


def memory_mib(node: int) -> float:
    """The proportional set size of a node and of the mounts below it, without Samba's processes."""
    total_kib = 0
    remaining = [Path(f"/proc/{node}")]
    while remaining:
        process = remaining.pop()
        children = subprocess.run(["pgrep", "-P", process.name], capture_output=True, text=True, check=False)
        remaining.extend(Path("/proc", child) for child in children.stdout.split())
        # Short-lived processes may have exited.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (process / "exe").samefile(f"/proc/{node}/exe"):
                fields = (process / "smaps_rollup").read_text().split()
                total_kib += int(fields[fields.index("Pss:") + 1])
    if not total_kib:
        raise RuntimeError("the node has exited")
    return total_kib / 1024


def memory_with_users(cli: list[str], port: int, node: int, source: Path) -> float:
    """The memory while all users are connected, after each has written and read a file."""
    with contextlib.ExitStack() as sessions:
        for number in range(USERS):
            user = f"user{number}"
            subprocess.check_output([*cli, "user", "create", user, "--role", "writer"])
            login = json.loads(subprocess.check_output([*cli, "smb", "password", user]))
            server = (port, user, login["password"])
            wait_until_ready(server)
            # This client stays connected until its input closes.
            idle = subprocess.Popen(
                client_command(server), env=client_environment(server), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL
            )
            sessions.enter_context(idle)
            source.write_bytes(os.urandom(4 * MIB))
            smbclient(server, f'put "{source}" {user}; get {user} /dev/null')
        listed = json.loads(subprocess.check_output([*cli, "smb", "sessions"]))["sessions"]
        if len({session["user"] for session in listed}) < USERS:
            raise RuntimeError(f"not all users are connected: {listed}")
        return memory_mib(node)


def measure(binary: str, directory: Path, mib: int = 1024, count: int = 5000) -> Figures:
    """Measures both servers, with their files below `directory`."""
    with tempfile.TemporaryDirectory(dir=directory) as name:
        scratch = Path(name).resolve()
        source = scratch / "source"
        cli = [binary, "--data", str(scratch / "node"), "--json"]
        with stead(cli) as (server, node):
            own = throughput(server, source, mib)
            before = log_bytes(cli)
            own["copy"] = small_files(server, scratch / "tree", count)
            own["log"] = [(log_bytes(cli) - before) / count]
            own["memory"] = [memory_with_users(cli, server[0], node, source)]
        with samba(scratch) as server:
            peer = throughput(server, source, mib, scratch / "files")
            peer["copy"] = small_files(server, scratch / "tree", count)
    figures = {f"smb {row}": values for row, values in own.items()}
    return figures | {f"peer smb {row}": values for row, values in peer.items()}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the stead executable")
    parser.add_argument("directory", type=Path, help="an existing directory on the disk to measure")
    parser.add_argument("--mib", type=int, default=1024, help="the size of the large file")
    parser.add_argument("--files", type=int, default=5000, help="the number of small files")
    arguments = parser.parse_args()
    print(json.dumps(measure(arguments.binary, arguments.directory, arguments.mib, arguments.files)))
