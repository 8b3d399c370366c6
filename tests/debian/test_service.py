"""The package runs an app on Debian 12 and 13, through an upgrade, a reboot and a power cut. Requires root."""

import json
import os
import shlex
import subprocess
import tempfile
from pathlib import Path

import pytest
from machine import BOOT_TIMEOUT, Machine

COMPOSE = """
services:
  notes:
    image: notes:10
    user: "1000"
    stop_grace_period: 1m
    ports: ["8080:8080"]
    volumes: [notes:/notes]
    command: [sh, -c, "trap 'echo stop >>/notes/log; exit' TERM; echo start >>/notes/log; httpd -f -p 8080 -h /notes & wait"]
volumes:
  notes: {x-stead: {size: 32M}}
"""
IMAGE = """
mkdir -p image/bin image/notes; chmod 777 image/notes; cp /bin/busybox image/bin
for applet in httpd sh stat sync; do ln -s busybox image/bin/$applet; done
stead image build notes:1 --from scratch --copy image:/
for n in $(seq 2 10); do mkdir $n; echo $n >$n/layer; stead image build notes:$n --from notes:$((n - 1)) --copy $n:/layers; done
"""
INSTALL = "stead service install --json --enable apps,registry"
LOG = "busybox timeout 60 busybox wget -qO- 127.0.0.1:8080/log"


def in_app(script):
    return f"stead app exec demo notes -- sh -c {shlex.quote(script)}"


@pytest.fixture(scope="module")
def package():
    with tempfile.TemporaryDirectory() as out:
        subprocess.run([os.environ["STEAD_XTASK"], "package", "--binary", os.environ["STEAD_BIN"], "--fast", "--out", out], check=True)
        yield next(Path(out).glob("*.deb"))


@pytest.mark.parametrize(("suite", "data"), [("bookworm", "/srv/stead"), ("trixie", "/var/lib/stead")], ids=["debian12", "debian13"])
def test_an_app_keeps_its_data(package, suite, data):
    with tempfile.TemporaryDirectory() as directory, Machine(directory, suite, package) as machine:
        machine.boot().shell(f"dpkg --install stead.deb; stead service install --data {data}; stead bucket create kept")
        assert json.loads(machine.shell(f"{INSTALL} --dry-run"))["missing_packages"]
        installed = json.loads(machine.shell(INSTALL))
        assert (installed["user"], installed["data"], installed["missing_packages"]) == ("root", data, [])
        machine.shell(f"stead ls kept; {IMAGE} echo {shlex.quote(COMPOSE)} >compose.yaml; stead app up --name demo")
        assert machine.wait_for(LOG).split() == ["start"]

        # Neither an upgrade nor a repeated installation restarts the app.
        pid = machine.shell("systemctl show -P MainPID stead")
        machine.shell("dpkg --install stead.deb")
        machine.wait_for(f"test $(systemctl show -P MainPID stead) != {pid}; systemctl is-active stead")
        machine.shell(f"{INSTALL},functions")
        assert machine.wait_for(in_app("stat -c %u /notes/log")) == "1000"
        assert machine.shell(LOG).split() == ["start"]

        machine.shell("systemctl stop stead")
        assert "/compute/" not in machine.shell("cat /proc/mounts")
        machine.shell("systemctl start stead")
        assert machine.wait_for(LOG).split() == ["start", "stop", "start"]

        machine.attempt(in_app("echo unsynced >/notes/log") + "; reboot")
        machine.process.wait(BOOT_TIMEOUT)
        assert [line for line in machine.console().splitlines() if "I/O error" in line or "Waiting for process" in line] == []
        assert machine.boot().wait_for(LOG).split() == ["unsynced", "stop", "start"]

        machine.shell(in_app("echo synced >/notes/log; sync /notes/log"))
        machine.cut_power()
        assert machine.boot().wait_for(LOG).split() == ["synced", "start"]
        machine.shell("stead scrub")
