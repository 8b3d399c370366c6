"""Samba's own client, and a view of the processes that the `smb` module runs."""

import contextlib
import os
import re
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

from nodes import PATIENCE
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
