"""Edges and HTTP requests for mirror tests."""

import contextlib
import http.client
import os
import pathlib
import re
import socket
import subprocess
import urllib.parse

from nodes import BINARY, Node, wait_for

MANUAL = pathlib.Path(__file__).parents[2] / "docs/reference/mirrors.md"
RESERVATIONS = []


def examples(language):
    """The manual's code blocks in one language."""
    return re.findall(rf"```{language}\n(.*?)```", MANUAL.read_text(), re.DOTALL)


def shell(node, script):
    """Runs `stead` commands on a node, in the directory that contains its data directory."""
    script = f'stead() {{ "$STEAD_BIN" "$@"; }}\n{script}'
    environment = os.environ | {"STEAD_DATA": node.data}
    subprocess.run(["sh", "-ec", script], cwd=os.path.dirname(node.data), env=environment, check=True, timeout=180)


def fetch(url, method="GET", headers=None, body=None):
    """Sends one request and follows no redirect. The response has an additional `text`."""
    parts = urllib.parse.urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=60)) as connection:
        connection.request(method, parts.path, body, headers or {})
        response = connection.getresponse()
        response.text = response.read().decode(errors="replace")
        return response


def endpoint(node):
    return node.ready["endpoints"]["mirror"]


def free_port():
    """A port below the range that the kernel assigns. An abstract socket reserves it among all test processes."""
    for port in range(24000, 28000):
        reservation = socket.socket(socket.AF_UNIX)
        try:
            reservation.bind(f"\0stead-test-port-{port}")
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            reservation.close()
        else:
            RESERVATIONS.append(reservation)
            return port
    raise AssertionError("no port is free")


def apply(node, text, *options, check=True):
    file = pathlib.Path(node.data).with_name("fleet.toml")
    file.write_text(text)
    return node.run("mirror", "apply", file, *options, check=check)


def wait_rotation(member, project, expected):
    """Waits until exactly these nodes are in rotation, and returns the status of all nodes."""

    def reached():
        nodes = member.query("mirror", "status")["nodes"]
        actual = {name for name, node in nodes.items() if node["projects"].get(project, {}).get("in_rotation")}
        return actual == set(expected) and nodes

    return wait_for(reached, 120, f"the rotation of {project} did not become {expected}")


class Edge(Node):
    """`stead mirror edge` with the token in `DIRECTORY/NAME.token`. Use it as a context manager."""

    def __init__(self, directory, name, *options, prefix=()):
        super().__init__(directory / name, name)
        self.command = [*prefix, BINARY, "mirror", "edge", "--data", self.data, "--token-file", f"{self.data}.token"]
        self.command += options

    def start(self):
        with open(f"{self.data}.log", "ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)
        return self

    __enter__ = start

    def __exit__(self, *_):
        self.end()
        print(self.log())
