"""Sequential SMB throughput of the `smb` module, and of Samba on the local disk. Needs root."""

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
Rates = dict[str, list[float]]
# The port, user name and password of a server whose share is called `bench`.
Server = tuple[int, str, str]


def smbclient(server: Server, script: str) -> subprocess.CompletedProcess[str]:
    port, user, password = server
    command = ["smbclient", "//127.0.0.1/bench", "-s", "/dev/null", "-p", str(port), "-U", user, "-c", script]
    return subprocess.run(command, env={**os.environ, "PASSWD": password}, capture_output=True, text=True, check=False)


@contextlib.contextmanager
def stead(binary: str, directory: Path) -> Iterator[Server]:
    base = [binary, "--data", str(directory / "node"), "--json"]
    with subprocess.Popen([*base, "up", "--listen", "127.0.0.1:0", "--enable", "smb"], stdout=subprocess.PIPE) as node:
        try:
            assert node.stdout
            ready = json.loads(node.stdout.readline())
            for words in (["bucket", "create", "bench"], ["smb", "add", "bench"]):
                subprocess.run([*base, *words], stdout=subprocess.DEVNULL, check=True)
            yield urlsplit(ready["endpoints"]["smb"]).port or 445, ready["access_key"], ready["secret_key"]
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


def throughput(server: Server, source: Path, mib: int, files: Path | None = None) -> Rates:
    """The module's close is durable, so the time of a write to the local disk includes an fsync in `files`."""
    deadline = time.monotonic() + START_SECONDS
    while (done := smbclient(server, "ls")).returncode:
        if time.monotonic() > deadline:
            raise RuntimeError(f"the SMB server did not start: {done.stdout}{done.stderr}")
        time.sleep(0.2)
    rates: Rates = {"write": [], "read": []}
    for number in range(ROUNDS):
        # New content, because Stead stores equal blocks once.
        with source.open("wb") as file:
            file.writelines(os.urandom(MIB) for _ in range(mib))
        os.sync()
        for name, script in (("write", f'put "{source}" {number}'), ("read", f"get {number} /dev/null")):
            started = time.monotonic()
            smbclient(server, script).check_returncode()
            if files and name == "write":
                with (files / str(number)).open("rb") as written:
                    os.fsync(written.fileno())
            rates[name].append(mib / (time.monotonic() - started))
    return rates


def measure(binary: str, directory: Path, mib: int) -> dict[str, Rates]:
    """Returns the `write` and `read` rates in MiB/s of `stead` and of `samba`, for files below `directory`."""
    with tempfile.TemporaryDirectory(dir=directory) as name:
        scratch = Path(name).resolve()
        source = scratch / "source"
        with stead(binary, scratch) as server:
            own = throughput(server, source, mib)
        with samba(scratch) as server:
            return {"stead": own, "samba": throughput(server, source, mib, scratch / "files")}
