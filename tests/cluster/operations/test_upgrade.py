"""Rolling upgrades from signed packages: trust, order, availability and rollback.

Most packages hold a script that runs the tested binary, or fails in a chosen way. The systemd test uses the binary itself.
"""

import contextlib
import io
import itertools
import json
import os
import platform
import shlex
import shutil
import signal
import subprocess
import tarfile
import threading
import urllib.request
from pathlib import Path

import pytest
from accounts import PASSWORD, person
from botocore.exceptions import BotoCoreError, ClientError
from browser import run_flow
from containers import Machine, packages, run
from nodes import BINARY, wait_for
from upstreams import SigningKey

ARCHITECTURE, FOREIGN = ("amd64", "arm64") if platform.machine() == "x86_64" else ("arm64", "amd64")
UPGRADE = ("cluster", "upgrade")


class Publisher:
    """Builds and signs small packages."""

    def __init__(self, directory):
        self.directory, self.key, self.numbers = directory, SigningKey(directory / "key"), itertools.count()
        self.build = json.loads(run(BINARY, "version", "--json").stdout)

    def trust(self, *members):
        for node in members:
            Path(node.data, "upgrade-keys").mkdir(exist_ok=True)
            shutil.copy(self.key.public, Path(node.data, "upgrade-keys/release.asc"))

    def package(self, up=":", version=None, architecture=ARCHITECTURE, deb=False, script=None, runs_as=None, compression="gz", **build):
        """`up` is shell code that runs before the node starts. `runs_as` and `build` change the output of `stead version`."""
        number, version = next(self.numbers), version or self.build["version"]
        described = shlex.quote(json.dumps({**self.build, "version": runs_as or version, "commit": f"release{number}", **build}))
        script = script or f'#!/bin/sh\ncase " $* " in *" version "*) echo {described}; exit;; " up "*) {up};; esac\nexec {BINARY} "$@"\n'
        file = self.directory / f"{number}.{'deb' if deb else f'tar.{compression}'}"
        if deb:
            root = self.directory / str(number)
            control = f"Package: stead\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: x\nDescription: x\n"
            for path, text in {"usr/bin/stead": script, "DEBIAN/control": control}.items():
                (root / path).parent.mkdir(parents=True)
                (root / path).write_text(text)
            run("dpkg-deb", "-Zxz", "--build", root, file)
        else:
            with tarfile.open(file, f"w:{compression}") as archive:
                for path in ("../../escaped", f"stead-{version}-linux-{architecture}/bin/stead"):
                    entry = tarfile.TarInfo(path)
                    entry.size = len(script)
                    archive.addfile(entry, io.BytesIO(script.encode()))
        self.key.gpg("--detach-sign", file)
        return file


@pytest.fixture
def publisher(tmp_path):
    return Publisher(tmp_path)


@pytest.fixture
def single(cluster, publisher):
    publisher.trust(cluster.found())
    return cluster.nodes[0]


def upgrade(node, *arguments, soak="1s", check=True):
    return node.run(*UPGRADE, "--soak", soak, *arguments, check=check, limit=300)


def refused(node, *arguments):
    done = upgrade(node, *arguments, check=False)
    assert done.returncode == 1, done
    return done.stderr


def status(node):
    """Empty while the node restarts."""
    return json.loads(node.run(*UPGRADE, "--status", "--json", check=False).stdout or "{}")


def wait_state(node, state):
    return wait_for(lambda: (now := status(node)) and now["upgrade"]["state"] == state and now, 180, f"not {state}")


def executables(node):
    return [file for file in Path(node.data, "releases").iterdir() if len(file.name) == 64]


def children(node):
    return Path(f"/proc/{node.process.pid}/task/{node.process.pid}/children").read_text().split()


def findings(node):
    return node.run("doctor", check=False).stdout


@contextlib.contextmanager
def write_load(members):
    """Writes through any node, and then reads every acknowledged object from every node."""
    clients, written, lost_rounds, done = [node.s3() for node in members], [], [], threading.Event()
    clients[0].create_bucket(Bucket="load")

    def write(key):
        for client in clients * 3:
            try:
                return client.put_object(Bucket="load", Key=key, Body=key.encode() * 100)
            except (BotoCoreError, ClientError):
                done.wait(0.5)
        return None

    def work():
        while not done.wait(0.1):
            key = f"key-{len(written)}"
            (written if write(key) else lost_rounds).append(key)
            clients.append(clients.pop(0))

    writer = threading.Thread(target=work)
    writer.start()
    try:
        yield
    finally:
        done.set()
        writer.join()
    assert len(written) > 10 and not lost_rounds
    print(f"{len(written)} writes were acknowledged")
    for client, key in itertools.product([node.s3() for node in members], written):
        assert client.get_object(Bucket="load", Key=key)["Body"].read() == key.encode() * 100


def test_three_nodes_stay_available_through_a_failed_and_a_good_upgrade(three, publisher):
    publisher.trust(*three.nodes)
    first = three.nodes[0]
    first.wait_can_lose(1)
    with write_load(three.nodes):
        first.wait_can_lose(1)
        error = refused(first, publisher.package("exit 3"))
        assert "STEAD-0913" in error and "rolled back" in error and "exit status: 3" in error
        assert sorted(node["state"] for node in status(first)["nodes"]) == ["failed", "idle", "idle"]
        wait_for(lambda: all("rolled back" in findings(node) for node in three.nodes))
        wait_for(lambda: not any(map(executables, three.nodes)))

        first.wait_can_lose(1)
        leader, trace = three.leader(), publisher.directory / "trace"
        last = leader.status()["node"]
        files = [publisher.package(f'echo "$3" >> {trace}', deb=True), publisher.package(architecture=FOREIGN)]
        result = json.loads(upgrade(leader, *files, f"{files[0]}.sig", "--json").stdout)
    assert result["upgrade"]["state"] == "complete" and result["upgrade"]["upgraded"][-1] == last
    assert sorted(trace.read_text().split()) == [node.data for node in three.nodes]
    assert result["packages"] == [] and "rolled back" not in findings(first)
    assert all(node.json("version")["commit"] == "release1" for node in three.nodes)
    metrics = f"{first.ready['endpoints']['api']}/metrics"
    wait_for(lambda: "stead_upgrade_nodes_upgraded 3" in urllib.request.urlopen(metrics).read().decode())


def test_an_offline_node_pauses_the_upgrade_and_a_witness_takes_part(cluster, publisher):
    first, second = cluster.found(), cluster.add()
    witness = cluster.add("--witness")
    cluster.settle()
    publisher.trust(first, second)
    package = publisher.package()
    assert "no signing key is trusted" in refused(first, package, "--allow-downtime")

    # The node that receives the upload accepts it, but the witness verifies for itself.
    (publisher.directory / "other").mkdir()
    Publisher(publisher.directory / "other").trust(witness)
    assert "unknown key" in refused(first, package, "--allow-downtime")
    assert not any(map(children, cluster.nodes))

    publisher.trust(witness)
    upgrade(first, package, "--allow-downtime", "--no-wait")
    witness.kill()
    assert "still running" in refused(first, package)
    wait_for(lambda: "is offline" in (status(first)["waiting"] or ""))
    assert not any(map(children, (first, second)))
    witness.start()
    assert len(wait_state(first, "complete")["upgrade"]["upgraded"]) == 3


def test_bad_packages_change_nothing(single, publisher):
    def check(expected, *files):
        assert expected in refused(single, *files, "--allow-downtime")

    unsigned, tampered, text = publisher.package(), publisher.package(), publisher.directory / "notes"
    os.remove(f"{unsigned}.sig")
    tampered.write_bytes(tampered.read_bytes() + b"\0")
    text.write_text("not a package")
    (publisher.directory / "other").mkdir()
    check("is not signed", unsigned)
    check("bad signature", tampered)
    check("unknown key", Publisher(publisher.directory / "other").package())
    check("neither a .deb nor", text)
    check("is older than", publisher.package(version="0.0.9"))
    check(f"needs a package for {ARCHITECTURE}", publisher.package(architecture=FOREIGN))
    check("one package for each architecture", publisher.package(), publisher.package(deb=True))
    os.truncate(text, 2**30 + 1)
    check("at most 1 GiB", text)
    assert "--allow-downtime" in refused(single, publisher.package())
    assert (status(single)["upgrade"], status(single)["packages"]) == (None, [])

    check("does not run", publisher.package(script="#!/missing/interpreter\n"))
    check("is older than", publisher.package(managed_upgrades=False))
    check("is labelled 9.0.0, but its executable is 8.0.0", publisher.package(version="9.0.0", runs_as="8.0.0"))
    assert not children(single) and not executables(single)
    assert not list(Path(single.data).parent.rglob("escaped"))
    assert single.json(*UPGRADE, "--cancel")["upgrade"]["state"] == "cancelled"
    assert "stopped" not in findings(single)


def test_a_release_that_hangs_or_is_interrupted_rolls_back(single, publisher):
    error = refused(single, publisher.package("exec sleep 600"), "--allow-downtime", "--health-timeout", "2s")
    assert "did not pass its health checks within 3 s" in error

    for interrupt in (single.kill, lambda: single.run("stop")):
        upgrade(single, publisher.package(), "--allow-downtime", "--no-wait", soak="1h")
        wait_for(lambda: [node["state"] for node in status(single).get("nodes", [])] == ["testing"])
        child = Path(f"/proc/{children(single)[0]}/cmdline")
        interrupt()
        assert single.process.wait(60) in (0, -signal.SIGKILL)
        wait_for(lambda child=child: not child.exists() or not child.read_bytes())
        single.start()
        assert "the test was interrupted" in wait_state(single, "halted")["upgrade"]["error"]
        assert not children(single) and single.json("version")["commit"] == publisher.build["commit"]


def test_a_release_that_stays_unhealthy_rolls_back(cluster, publisher):
    first = cluster.of(3).nodes[0]
    publisher.trust(*cluster.nodes)
    first.wait_can_lose(1)
    # Without a network, the node starts but never reaches a quorum.
    isolated = publisher.package(f"""exec unshare --net sh -c 'ip link set lo up; exec "$@"' sh {BINARY} "$@" """)
    assert "did not pass its health checks" in refused(first, isolated, "--health-timeout", "15s")
    first.wait_can_lose(1)


def test_a_release_lasts_until_another_is_installed(single, publisher):
    for number in range(3):
        package = publisher.package()
        upgrade(single, package, "--allow-downtime")
        assert single.json("version")["commit"] == f"release{number}"
    wait_for(lambda: len(executables(single)) == 2)
    child = children(single)
    upgrade(single, package, "--allow-downtime")
    assert children(single) == child
    assert "another node is using" in single.run("up", check=False).stderr

    assert single.stop() == 0
    single.start().run("restart")
    assert len(children(single)) == 1 and single.json("version")["commit"] == "release2"
    assert single.stop() == 0

    other = publisher.directory / "stead"
    subprocess.run(["cp", "--reflink=auto", BINARY, other], check=True)
    os.truncate(other, other.stat().st_size + 1)
    single.binary = other
    single.start()
    assert not children(single) and not executables(single)
    assert single.json("version")["commit"] == publisher.build["commit"]
    other.unlink()


def test_the_console_uploads_a_package_and_follows_the_upgrade(single, publisher):
    person(single, "boss", "--role", "admin")
    files = {"broken": str(publisher.package("exit 3")), "good": str(publisher.package())}
    run_flow("upgrade", origin=single.ready["endpoints"]["web"], password=PASSWORD, **files)
    assert single.json("version")["commit"] == "release1"


def test_the_real_package_under_the_sandboxed_unit(lab, publisher, monkeypatch):
    monkeypatch.setenv("GNUPGHOME", str(publisher.key.home))
    broken = publisher.package("exit 3")
    with packages("--only", "deb", "--sign", "archive@example.org") as built:
        run("gpgconf", "--kill", "gpg-agent")
        for file in (broken, f"{broken}.sig"):
            shutil.copy(file, built)
        shutil.copy(publisher.key.public, built / "release.asc")
        with Machine(lab, built) as machine:
            machine.boot().shell("dpkg -i stead_*.deb; systemctl enable --now stead; stead bucket create kept")
            machine.shell("install -D -m 644 release.asc /etc/stead/upgrade-keys/release.asc")
            command, show = "stead cluster upgrade --allow-downtime --soak 1s", "systemctl show -P MainPID -P ActiveState stead"
            before = machine.shell(show)
            assert "rolled back" in machine.error(f"{command} {broken.name}")
            machine.shell(f"{command} stead_*.deb")
            assert machine.shell(show) == before

            # The restart returns only after the launcher has forwarded the node's readiness.
            assert "kept" in machine.shell("systemctl restart stead; stead ls")
            assert machine.shell("pgrep -af /var/lib/stead/releases/[0-9a-f]")
            assert "the node was upgraded to" in machine.execute("stead", "version").stderr
            assert json.loads(machine.shell("stead version --json"))["node_release"]["version"]
            assert machine.shell("systemctl stop stead; systemctl show -P Result stead") == "success\n"


def test_advice_that_appears_during_the_trial_does_not_roll_it_back(single, publisher):
    single.s3().create_bucket(Bucket="box")
    upgrade(single, publisher.package(), "--allow-downtime", "--no-wait", soak="15s")
    wait_for(lambda: any(node["state"] == "testing" for node in status(single).get("nodes", [])), 120)
    single.run("bucket", "set", "box", "--copies", "2")
    assert "fewer copies" in findings(single)
    wait_state(single, "complete")
