"""install.sh on clean Debian 12 and 13, and then the tutorial's steps as commands. STEAD_SITE names an existing release. Requires root."""

import json
import re
import sys
import tempfile
from pathlib import Path

import pytest
from machine import Machine

sys.path.append(str(Path(__file__).parents[1] / "cluster"))

from releases import flip_byte, released, serving

TUTORIAL = """
mkdir -p /mnt/stead/backup
stead setup --admin ana --name stead.local --tls auto --services apps --backup-dir /mnt/stead/backup --kit kit.txt
stead user create ben --role member
"""
RESTORE = """
stead cp install.sh home/ben/Holiday/photo; stead backup create --target default; stead rm --yes home/ben/Holiday/photo
stead backup restore-files home/ben/Holiday/; stead cat home/ben/Holiday/photo | cmp - install.sh
"""


@pytest.fixture(scope="module")
def site():
    with released("--no-images") as directory:
        yield directory


@pytest.mark.parametrize("suite", ["bookworm", "trixie"], ids=["debian12", "debian13"])
def test_a_clean_system_becomes_a_home_server(site, suite):
    with tempfile.TemporaryDirectory() as directory, Machine(directory, suite) as machine, serving(site) as server:
        port, install = server.server_port, f"sh install.sh {server.url} --enable apps"
        machine.boot().shell(f"wget -q {server.url}/install.sh", port)
        server.changes = {"/stable.json": flip_byte}
        assert "valid signature" in machine.attempt(install, port).stderr
        server.changes = {}
        assert re.search(r"http\S+/signin#", machine.shell(install, port))
        machine.shell(TUTORIAL)
        machine.wait_for("stead ls home")
        machine.shell(RESTORE)
        assert not json.loads(machine.shell("stead cluster upgrade --check --json", port))["is_newer"]
        machine.shell("sync")
        machine.cut_power()
        machine.boot().wait_for("stead cat home/ben/Holiday/photo | cmp - install.sh")
