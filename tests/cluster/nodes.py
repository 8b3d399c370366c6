"""Nodes as real processes on loopback, which tests join, kill, stop and start again.

STEAD_BIN names the binary, and STEAD_TEST_TIMEOUT overrides the default timeout in seconds.
Every node has a directory of its own below one that is removed behind the test.
"""

import contextlib
import http.client
import json
import os
import queue
import re
import signal
import socket
import subprocess
import sys
import threading
import time

import boto3
from botocore.config import Config

BINARY = os.environ["STEAD_BIN"]

# Only bounds: on a busy machine everything takes its time.
PATIENCE = int(os.environ.get("STEAD_TEST_TIMEOUT", "60"))

# The commands that `Node.query` accepts. With --json, each prints the response of its route.
QUERY_ROUTES = {
    ("clock",): "/api/v1/clock",
    ("doctor",): "/api/v1/doctor",
    ("mirror", "status"): "/api/v1/mirror/status",
    ("node", "list"): "/api/v1/cluster",
    ("status",): "/api/v1/status",
    ("subscription", "list"): "/api/v1/subscriptions",
}


class Node:
    """One process, or the directory of one that does not run."""

    def __init__(self, data, number):
        self.data = str(data)
        self.number = number
        self.binary = BINARY
        self.prefix = []
        # `None` leaves it to the node.
        self.listen = "127.0.0.1:0"
        # Whether a node beyond loopback gets `--tls off`, unless the test configures TLS. Most tests use plain HTTP.
        self.plaintext = True
        self.process = None
        self.ready = None
        self.code = None
        self._lines = None

    # -- life

    def start(self, *more, wait=True, command="up"):
        """Starts the process; with `wait`, returns when it is ready."""
        log = open(f"{self.data}.log", "ab")
        listen = ["--listen", self.listen] if self.listen else []
        line = [*self.prefix, self.binary, command, "--data", self.data, *listen, *self._tls_options(more), "--json", *more]
        self.process = subprocess.Popen(line, stdout=subprocess.PIPE, stderr=log, text=True)
        log.close()
        self._lines = queue.Queue()
        threading.Thread(target=self._read, args=(self.process.stdout, self._lines), daemon=True).start()
        if wait:
            self.wait_ready()
        return self

    def uses_tls(self):
        """Whether the node's next start uses TLS by default."""
        return os.path.exists(f"{self.data}/tls.json")

    def _tls_options(self, options):
        settings = ""
        with contextlib.suppress(OSError), open(f"{self.data}/stead.toml", errors="replace") as file:
            settings = file.read()

        addresses = [self.listen] if self.listen else []
        addresses += re.findall(r"""^listen = ["'](.*?)["']""", settings, re.MULTILINE)
        is_reachable = not all(address.startswith(("127.", "localhost", "[::1]")) for address in addresses)
        is_configured = "[tls]" in settings or self.uses_tls() or any(str(option).startswith("--tls") for option in options)
        return ["--tls", "off"] if self.plaintext and is_reachable and not is_configured else []

    @staticmethod
    def _read(stream, lines):
        for line in stream:
            lines.put(line)
        lines.put(None)

    def _line(self, limit):
        line = self._lines.get(timeout=limit)
        assert line is not None, f"node {self.number} ended: {self.panic() or self.log()[-3000:]}"
        return json.loads(line)

    def wait_code(self, limit=PATIENCE):
        """The code of a node that waits to be let in."""
        said = self._line(limit)
        assert said.get("waiting") is True, said
        self.code = said["code"]
        assert len(self.code) == 6
        return self.code

    def wait_ready(self, limit=PATIENCE):
        said = self._line(limit)
        assert said.get("ready") is True, said
        self.ready = said
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def pause(self):
        """Returns once every thread has stopped. The signal alone is asynchronous."""
        self.process.send_signal(signal.SIGSTOP)
        if self.process.returncode is None:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def go_on(self):
        self.process.send_signal(signal.SIGCONT)

    def stop(self, limit=PATIENCE):
        """Ends it as an operator does; returns its exit code."""
        self.process.terminate()
        return self.process.wait(timeout=limit)

    def end(self):
        if self.process and self.process.poll() is None:
            self.go_on()
            self.process.kill()
            self.process.wait()

    def log(self):
        with open(f"{self.data}.log", "rb") as log:
            return log.read().decode(errors="replace")

    def panic(self):
        """The first panic in the log, or "". The backtraces of later ones would push it out of `log`."""
        with contextlib.suppress(FileNotFoundError), open(f"{self.data}.log", errors="replace") as log:
            return "".join(log.read().partition("panicked at ")[1:])[:3000]
        return ""

    # -- asking

    def run(self, *command, check=True, limit=PATIENCE):
        done = subprocess.run(
            [self.binary, "--data", self.data, *command], capture_output=True, text=True, timeout=limit
        )
        if check:
            assert done.returncode == 0, (command, done.stdout, done.stderr)
        return done

    def output(self, *command):
        """The bytes that a command prints."""
        return subprocess.check_output([self.binary, "--data", self.data, *command], timeout=PATIENCE)

    def json(self, *command):
        return json.loads(self.run(*command, "--json").stdout)

    def query(self, *command, check=True):
        """Like `json`, but asks the control socket, which is much cheaper than starting the program.

        If the request fails, the command runs instead: it reads a stopped node's directory, or reports the error.
        """
        body = self._get_from_socket(QUERY_ROUTES[command])
        if body is None:
            body = self.run(*command, "--json", check=check).stdout
        return json.loads(body)

    def _get_from_socket(self, path):
        """Returns the body of a successful response, or None."""
        with contextlib.closing(http.client.HTTPConnection("stead")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(PATIENCE)
            try:
                connection.sock.connect(f"{self.data}/stead.sock")
                connection.request("GET", path)
                response = connection.getresponse()
                body = response.read()
            except TimeoutError:
                # The command would wait for a frozen node just as long.
                raise
            except (OSError, http.client.HTTPException):
                return None
        return body if response.status == 200 else None

    def ticket(self):
        return self.run("ticket").stdout.strip()

    def status(self):
        """The node's status. Use `json("status")` for `resources`, which only the command adds."""
        return self.query("status")

    def health_checks(self):
        """The checks of `stead doctor`, including failed ones."""
        return self.query("doctor", check=False)["checks"]

    def s3(self, timeout=40, access_key=None, secret_key=None):
        return boto3.client(
            "s3",
            endpoint_url=self.ready["endpoints"]["s3"],
            aws_access_key_id=access_key or self.ready["access_key"],
            aws_secret_access_key=secret_key or self.ready["secret_key"],
            region_name="us-east-1",
            config=Config(
                retries={"total_max_attempts": 1},
                s3={"addressing_style": "path"},
                read_timeout=timeout,
                connect_timeout=5,
            ),
        )

    def metrics(self):
        """All metrics, including those that an anonymous client does not get."""
        return self._get_from_socket("/metrics").decode()

    def mesh(self, metric):
        """A `stead_mesh_` metric of the ways to other nodes, by their keys."""
        lines = self.metrics().splitlines()
        found = {}
        for line in lines:
            if line.startswith(f"stead_mesh_{metric}{{"):
                labels, value = line.rsplit(" ", 1)
                found[labels.split('node="')[1].split('"')[0]] = float(value)
        return found

    def blocks(self):
        """How many blocks are on this node."""
        return self.status()["blocks"]["blocks"]

    def wait_can_lose(self, count):
        """Waits until so many nodes may be lost: not before copies are known to be where they belong."""
        wait_for(lambda: self.status()["can_lose"] == count, 90, f"not {count}")

    def head(self):
        """Where every log ends here: tenant, position and CID."""
        return log_heads(self.status())


def log_heads(status):
    return tuple(sorted((log["tenant"], log["position"], log.get("head")) for log in status["logs"]))


class Cluster:
    """Nodes that are one cluster."""

    def __init__(self, directory, lab=None):
        self.directory = directory
        self.lab = lab
        self.nodes = []
        self.made = 0
        # What every node's stead.toml says.
        self.settings = ""

    def new(self):
        """A node that does not run yet, on a host of its own where there is a lab."""
        self.made += 1
        data = self.directory / str(self.made)
        if self.settings:
            data.mkdir(mode=0o700)
            (data / "stead.toml").write_text(self.settings)
        return self.lab.host().node(data, self.made) if self.lab else Node(data, self.made)

    def found(self, *more):
        self.nodes.append(self.new().start(*more))
        return self.nodes[0]

    def add(self, *more, approve_at=None, approval=()):
        """One more node, let in by a member; where there is none yet, it founds the cluster."""
        if not self.nodes:
            return self.found(*more)
        member = approve_at or self.nodes[0]
        node = self.new()
        node.plaintext = not self.nodes[0].uses_tls()
        node.start("--join", self.nodes[0].ticket(), *more, wait=False)
        self.nodes.append(node)
        member.run("approve", node.wait_code(), *approval)
        return node.wait_ready()

    def of(self, count):
        while len(self.nodes) < count:
            self.add()
        self.settle()
        return self

    def running(self):
        return [node for node in self.nodes if node.process and node.process.poll() is None]

    def settle(self, voters=None, limit=PATIENCE, writing=False):
        """Waits until every running node is a member that is up to date, and so many vote.

        While clients are `writing`, the logs may never be seen at one position. Each node must then reach the highest
        position that any node had at the start.
        """
        running = self.running()
        start = [head for node in running for head in node.head()] if writing else []
        if voters is None:
            most = min(len(self.nodes), 5)
            voters = most if most % 2 else most - 1

        def settled():
            heads = set()
            for node in running:
                status = node.status()
                heads.add(log_heads(status))
                up = [one for one in status["nodes"] if one["state"] == "up"]
                if len(up) < len(running) or len(status["voters"]) != voters or not status.get("leader"):
                    return False
            reached = [{tenant: position for tenant, position, _ in logs} for logs in heads]
            caught_up = all(logs.get(tenant, 0) >= position for logs in reached for tenant, position, _ in start)
            return caught_up if writing else len(heads) == 1

        wait_for(settled, limit, "the cluster has not settled")

    def leader(self, limit=PATIENCE):
        """The node that leads, as a running one knows it."""
        running = self.running()

        def find():
            name = running[0].status().get("leader")
            for node in running:
                if name and node.status()["node"] == name:
                    return node
            return None

        return wait_for(find, limit, "nobody leads")

    def end(self):
        for node in self.nodes:
            node.end()
            # pytest shows this only for a failed test.
            with contextlib.suppress(FileNotFoundError):
                print(f"{node.data}.log:\n{node.log()[-3000:]}", file=sys.stderr)


def start_all(nodes, limit=PATIENCE):
    """Starts nodes together; returns when all are ready."""
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready(limit)


def backoff():
    """Yields growing poll intervals. Some polls start a process, so fast polling wastes CPU."""
    delay = 0.1
    while True:
        yield delay
        delay = min(delay * 1.3, 1)


def wait_for(what, limit=PATIENCE, otherwise="it did not come"):
    """Waits until `what()` is true; answers it."""
    until = time.monotonic() + limit
    for delay in backoff():
        found = what()
        if found:
            return found
        assert time.monotonic() < until, otherwise
        time.sleep(delay)
