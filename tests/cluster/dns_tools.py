"""dig, python-zeroconf and dnsmasq, for tests of the `dns` module."""

import contextlib
import json
import re
import subprocess
from pathlib import Path
from types import SimpleNamespace

from lab import NET
from nodes import wait_for

FIRST, CLIENT = f"{NET}.1", f"{NET}.254"
# No node may use the name servers of the machine that runs the tests.
UPSTREAM = f'[dns]\nupstreams = ["{CLIENT}:5300"]\n'


def dig(server, *words):
    """The status is None without a reply. dig ignores a reply from another address than the one that it asked."""
    command = ["dig", "-r", f"@{server}", "+tries=1", "+time=5", *words]
    text = subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def section(name):
        found = re.search(rf";; {name} SECTION:\n(.*?)\n\n", text, re.DOTALL)
        return [line.split(None, 4) for line in found[1].splitlines()] if found else []

    header = re.search(r"status: (\w+).*\n;; flags: ([a-z ]*);", text)
    status, flags = (header[1], header[2].split()) if header else (None, [])
    answers = section("ANSWER")
    data = sorted(record[4] for record in answers)
    return SimpleNamespace(text=text, status=status, flags=flags, answers=answers, data=data, authority=section("AUTHORITY"))


def wait_for_answer(server, name, *expected):
    def matches():
        print(server, name, found := dig(server, name).data)
        return found == list(expected)

    wait_for(matches, otherwise=f"{server} does not answer {name} with {expected}")


def wait_for_mdns(expected, client=CLIENT):
    command = ["/usr/bin/python3", "-B", Path(__file__).with_name("mdns_client.py"), client, *expected]

    def matches():
        found = json.loads(subprocess.check_output(command))
        print(found)
        return found == expected

    wait_for(matches, otherwise=f"mDNS does not answer {expected}")


@contextlib.contextmanager
def mdns_cache(name):
    """Resolves a name once. Yields a function that returns the addresses in the client's cache."""
    command = ["/usr/bin/python3", "-B", Path(__file__).with_name("mdns_client.py"), CLIENT, "--watch", name]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def cached():
            print(file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())[name]

        yield cached


def address(node):
    return f"{NET}.{node.host.number}"


def add(cluster, name, *options, listen="0.0.0.0:7300", node=None):
    """Adds a node that listens on all addresses. `node` is one from `cluster.new()` whose host is prepared."""
    node = node or cluster.new()
    node.listen, options = listen, ["--name", name, "--enable", "dns", *options]
    cluster.nodes.append(node)
    if len(cluster.nodes) == 1:
        return node.start(*options)
    node.start("--join", cluster.nodes[0].ticket(), *options, wait=False)
    cluster.nodes[0].run("approve", node.wait_code())
    return node.wait_ready()


@contextlib.contextmanager
def dnsmasq(listen, port, *options, prefix=()):
    isolated = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--bind-interfaces"]
    command = [*prefix, "dnsmasq", *isolated, f"--listen-address={listen}", f"--port={port}", *options]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert "started" in (line := process.stderr.readline()), line + process.stderr.read()
            yield
        finally:
            process.kill()
