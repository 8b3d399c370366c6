"""Samba's own client, a plain Samba server, and a view of the processes that the `smb` module runs."""

import contextlib
import os
import re
import socket
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

from nodes import PATIENCE, wait_for
from prerequisites import require_fuse

SETTINGS = '[modules]\nenable = ["smb"]\n'


class Smb:
    """One user's view of a share. `login` is a user name and its password, or an access key."""

    def __init__(self, node, login, share="box", host=None, options=()):
        require_fuse()
        address = urlsplit(node.ready["endpoints"]["smb"])
        user, password = (login["access_key"], login["secret_key"]) if isinstance(login, dict) else login
        self.host = host or address.hostname
        self.arguments = [f"//{self.host}/{share}", "-s", "/dev/null", "-p", str(address.port), "-U", user, *options]
        self.environment = {**os.environ, "PASSWD": password}

    def run(self, script, data=b""):
        command = ["smbclient", *self.arguments, "-c", script]
        return subprocess.run(command, input=data, capture_output=True, env=self.environment, timeout=PATIENCE, check=False)

    def status(self, script="ls", data=b""):
        """The first error, such as ACCESS_DENIED, or OK."""
        done = self.run(script, data)
        found = re.search(rb"NT_STATUS_(\w+)", done.stdout + done.stderr)
        assert found or done.returncode == 0, done
        return found[1].decode() if found else "OK"

    def put(self, name, data):
        return self.status(f'put - "{name}"', data)

    def get(self, name):
        done = self.run(f'get "{name}" -')
        assert done.returncode == 0, done
        return done.stdout

    @contextlib.contextmanager
    def session(self):
        """Yields a function that runs one command on an open connection. It returns "" once smbclient has exited."""
        command = ["stdbuf", "-i0", "-oL", "smbclient", *self.arguments]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(command, **pipes, bufsize=0, env=self.environment) as process:

            def run(line):
                output = b""
                with contextlib.suppress(BrokenPipeError):
                    process.stdin.write(f"{line}\npwd\n".encode())
                    while (text := process.stdout.readline()) and b"Current directory is" not in text:
                        output += text
                return output.decode()

            try:
                assert "blocks available" in (listing := run("ls")), listing
                yield run
            finally:
                process.kill()


def user(node, name, role="writer"):
    node.run("user", "create", name, "--role", role)
    return name, node.json("smb", "password", name)["password"]


def port_of(node):
    return urlsplit(node.ready["endpoints"]["smb"]).port


@contextlib.contextmanager
def plain_samba():
    """Shares a local directory as `box`. Yields the port, the logins of two system users, and the directory."""
    require_fuse()
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]

    def is_listening():
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    # The users must be able to reach the directory, and Samba's sockets need a short path.
    with tempfile.TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as state:
        os.chmod(state, 0o755)
        root = Path(state, "box")
        root.mkdir()
        root.chmod(0o777)
        config = Path(state, "smb.conf")
        config.write_text(f"""
            [global]
            server role = standalone
            interfaces = 127.0.0.1
            bind interfaces only = yes
            smb ports = {port}
            load printers = no
            disable spoolss = yes
            private dir = {state}
            lock directory = {state}
            state directory = {state}
            cache directory = {state}
            pid directory = {state}
            ncalrpc dir = {state}/rpc
            log file = {state}/log
            [box]
            path = {root}
            read only = no
            create mask = 0666
            directory mask = 0777
            vfs objects = fruit streams_xattr acl_xattr
        """)
        logins = [(name, os.urandom(12).hex()) for name in ("daemon", "bin")]
        for name, password in logins:
            subprocess.run(["smbpasswd", "-c", config, "-sa", name], input=f"{password}\n" * 2, text=True, capture_output=True, check=True)
        # smbd exits when its input closes, and then signals its process group.
        command = ["smbd", "--foreground", "--no-process-group", "-s", config]
        with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True):
            wait_for(is_listening)
            yield port, logins, root


def descendants(node):
    """The command lines of the processes below a node, by process id."""
    rows = [line.split(None, 2) for line in subprocess.check_output(["ps", "-eww", "-o", "pid=,ppid=,args="], text=True).splitlines()]
    found, parents = {}, {node.process.pid}
    while children := {int(pid): command for pid, parent, command in rows if int(parent) in parents}:
        found, parents = found | children, set(children)
    return found


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1][0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False
