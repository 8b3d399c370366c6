"""Prints the longest time, in seconds, from the download of install.sh to a stored file. The argument is a release."""

import os
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))
# The tests' modules require this, although only the installed program runs.
os.environ.setdefault("STEAD_BIN", "/usr/bin/stead")

import lab
from containers import Machine
from releases import serving

ROUNDS = 3


def measure(network: lab.Lab, url: str) -> float:
    with tempfile.TemporaryDirectory() as empty, Machine(network, Path(empty)) as machine:
        machine.boot()
        start = time.monotonic()
        machine.shell(f"curl -fsSO {url}/install.sh; sh install.sh {url}; stead bucket create notes; stead cp install.sh notes/file")
        seconds = time.monotonic() - start
        machine.shell("stead cat notes/file | cmp - install.sh")
        return seconds


if problem := lab.leave():
    sys.exit(problem)
hosts = lab.Lab()
try:
    with serving(sys.argv[1], f"{lab.NET}.254") as server:
        print(max(measure(hosts, server.url) for _ in range(ROUNDS)))
finally:
    hosts.end()
