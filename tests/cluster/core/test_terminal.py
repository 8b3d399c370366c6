"""Names never reach a terminal as control sequences. Commands run on a real pseudo-terminal."""

import contextlib
import os
import pty
import subprocess

from access import BUCKET, owner_of_bucket
from nodes import BINARY

CONTROLS = ["\x1b]0;title", "\x07", "\x9b", "\x7f", "\u202e", "\rover"]
NAME = "name" + "".join(CONTROLS)


def on_terminal(data, *command, stop_at=None):
    """Returns everything that a command writes to its terminal."""
    reader, terminal = pty.openpty()
    line = [BINARY, "--data", data, *command]
    process = subprocess.Popen(line, stdout=terminal, stderr=terminal, env={**os.environ, "TERM": "xterm"})
    os.close(terminal)
    output = b""
    # Linux reports the end of a terminal's output as an error.
    with contextlib.suppress(OSError), open(reader, "rb", buffering=0) as stream:
        while chunk := stream.read(4096):
            output += chunk
            if stop_at and stop_at in output:
                process.terminate()
    process.wait()
    return output.decode()


def assert_escaped(output):
    assert "name" in output and not [control for control in CONTROLS if control in output], repr(output)


def test_commands_escape_names_and_keep_data(cluster, tmp_path):
    node = cluster.found()
    key = f"{NAME}/file"
    owner_of_bucket(node).put(key, NAME.encode())
    path = f"{BUCKET}/{key}"
    # A file in place of the directory makes the recursive download fail.
    (tmp_path / NAME).touch()
    for command in [
        ["ls", "-r", BUCKET],
        ["history", path],
        ["why", path],
        ["ipfs", "publish", f"{BUCKET}/{NAME}"],
        ["ipfs", "ls"],
        ["log"],
        ["cat", f"{path}-missing"],
        ["cp", "-r", f"{BUCKET}/", str(tmp_path)],
        ["status", NAME],
    ]:
        assert_escaped(on_terminal(node.data, *command))
        assert_escaped(on_terminal(node.data, *command, "--json"))
    assert node.json("ls", "-r", BUCKET)["objects"][0]["key"] == key
    assert on_terminal(node.data, "cat", path) == NAME
    assert "\x9b" in node.run("log", "--json").stdout, "piped log lines must keep their hash"


def test_server_logs_escape_fields(cluster):
    node = cluster.new()
    node.data += NAME
    cluster.nodes.append(node)
    assert_escaped(on_terminal(node.data, "up", "--listen", "127.0.0.1:0", stop_at=b"Stead is up"))
    assert_escaped(node.start().log())
