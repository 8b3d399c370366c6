"""Edge upgrades with rollback, and the appliance image under QEMU."""

import contextlib
import json
import os
import pathlib
import subprocess

import pytest
from lab import ip
from mirrors import Edge, apply, fetch, free_port, wait_rotation
from nodes import BINARY, wait_for
from upstreams import AptClient, AptRepository, SigningKey, Upstream, run


def nodes(member):
    return member.query("mirror", "status")["nodes"]


class Fleet:
    """Two edges; `b` requires OpenPGP signatures. A release is a script that runs the real executable, or fails."""

    def __init__(self, member, directory, stack):
        self.member, self.directory = member, directory
        self.key = SigningKey(directory / "key")
        upstream = stack.enter_context(Upstream(directory))
        upstream.write("readme", "hello")
        self.ports = {name: free_port() for name in "ab"}
        text = f"[project.demo]\nupstream = '{upstream.rsync_url}'\n"
        for name, port in self.ports.items():
            text += f"[node.{name}]\nhostname = '127.0.0.1'\nhttp_port = {port}\nrsync_port = 0\n"
        apply(member, text)
        self.edges = {}
        for name, options in (("a", ()), ("b", ("--upgrade-key", self.key.public))):
            (directory / f"{name}.token").write_text(member.run("mirror", "token", name).stdout)
            self.edges[name] = stack.enter_context(Edge(directory, name, "--accept-upgrades", *options))

    def release(self, version):
        """Logs each start, and fails once the file `VERSION.broken` exists."""
        path = self.directory / version
        return f'#!/bin/sh\n[ -e {path}.broken ] && exit 3\necho {version} >>"$4.starts"\nexec {BINARY} "$@"\n'

    def starts(self, name):
        log = self.directory / f"{name}.starts"
        return log.read_text().split() if log.exists() else []

    def start(self, script, *options, signed=None, soak="1s"):
        wait_rotation(self.member, "demo", "ab")
        file, signature = self.directory / "release", self.directory / "release.asc"
        file.write_text(script)
        signature.write_text(self.key.gpg("--armor", "--detach-sign", input=signed or script))
        self.member.run("mirror", "upgrade", "start", file, "--signature", signature, "--soak", soak, *options)

    def finish(self, state):
        done = self.member.run("mirror", "upgrade", "status", "--wait", "--json", check=False, limit=180)
        status = json.loads(done.stdout)
        assert (status["state"], done.returncode) == (state, int(state != "complete")), status
        for port in self.ports.values():
            assert fetch(f"http://127.0.0.1:{port}/demo/readme").text == "hello"
        return status["nodes"]

    def canary(self):
        return self.member.json("mirror", "upgrade", "status")["nodes"]["a"]

    def crash_canary(self):
        edge = self.edges["a"]
        edge.kill()
        run("flock", f"{edge.data}/lock", "true")
        edge.start()


@pytest.fixture
def fleet(cluster, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Fleet(cluster.found("--enable", "mirror"), tmp_path, stack)


def test_a_failed_canary_rolls_back_and_halts_the_rollout(fleet):
    # The padding makes the download span several chunks.
    fleet.start(fleet.release("v1") + "#" * (2 << 20))
    fleet.finish("complete")
    for count, (script, timeout, reason) in enumerate(
        (
            ("#!/missing/interpreter\n", "60s", "cannot start"),
            ("#!/bin/sh\nexit 7\n", "60s", "exit status: 7"),
            ("#!/bin/sh\nsleep 600\n", "1s", "health checks"),
        ),
        start=2,
    ):
        fleet.start(script, "--health-timeout", timeout)
        result = fleet.finish("halted")
        assert reason in result["a"]["error"] and result["b"]["state"] == "pending"
        assert (fleet.starts("a"), fleet.starts("b")) == (["v1"] * count, ["v1"])

    def alerts():
        return [problem for problem in nodes(fleet.member)["a"]["problems"] if problem["code"] == 531]

    assert alerts()
    fleet.member.run("mirror", "upgrade", "cancel")
    assert not alerts()
    assert fleet.edges["a"].stop() == 0


def test_an_edge_with_a_key_rejects_a_wrong_signature(fleet):
    fleet.start(fleet.release("v1"), "--node", "b,a", signed="another file")
    assert "bad signature" in fleet.finish("halted")["b"]["error"]
    fleet.member.run("mirror", "upgrade", "start", fleet.directory / "release", "--node", "b")
    assert "requires --signature" in fleet.finish("halted")["b"]["error"]
    assert fleet.starts("a") == fleet.starts("b") == []


def test_crashes_during_and_after_the_test_roll_back(fleet):
    fleet.start(fleet.release("v1"), soak="1h")
    wait_for(lambda: fleet.canary()["state"] == "testing")
    second = fleet.member.run("mirror", "upgrade", "start", fleet.directory / "release", check=False)
    assert "another rollout is running" in second.stderr
    fleet.crash_canary()
    assert "interrupted" in fleet.finish("halted")["a"]["error"]

    fleet.start(fleet.release("v2"), "--node", "a")
    fleet.finish("complete")
    fleet.crash_canary()
    wait_for(lambda: fleet.starts("a") == ["v1", "v2", "v2"])
    (fleet.directory / "v2.broken").touch()
    fleet.crash_canary()
    wait_for(lambda: fleet.canary()["state"] == "failed")
    assert "exit status: 3" in fleet.finish("complete")["a"]["error"]


def test_invalid_image_inputs_change_nothing(cluster, tmp_path):
    member = cluster.found("--enable", "mirror")
    apply(member, "[project.demo]\nupstream = 'rsync://127.0.0.1/demo'\n[node.a]\nhostname = '127.0.0.1'")
    text, image = tmp_path / "text", tmp_path / "a.img"
    text.write_text("PRIVATE KEY")
    for arguments, reason in (
        (("b", "-o", image), "no node named"),
        (("a", "-o", text), "already exists"),
        (("a", "-o", image, "--ssh-key", text), "public keys"),
        (("a", "-o", image, "--binary", text), "x86-64"),
    ):
        done = member.run("mirror", "image", *arguments, check=False)
        assert done.returncode != 0 and reason in done.stderr, done
        assert os.listdir(tmp_path) == ["text"]


def test_bonded_ports_become_networkd_files(cluster, tmp_path, monkeypatch):
    member = cluster.found("--enable", "mirror")
    text = "[project.demo]\nupstream = 'rsync://127.0.0.1/demo'\n[node.a]\nhostname = '127.0.0.1'\n[node.a.network]\n"
    for keys, reason in (
        ("bond.mode = '802.3ad'", "1 to 16 ports"),
        ("bond.ports = ['eth0', 'eth0']", "listed twice"),
        ("bond.ports = ['eth*']", "interface name"),
        ("bond = { ports = 'eth0', mode = 'lacp' }", "802.3ad"),
        ("bond = { ports = 'eth0', mod = 'active-backup' }", 'did you mean "mode"'),
        ("bond.ports = 'eth0'\ninterface = 'eth1'", "cannot be combined"),
    ):
        assert reason in apply(member, text + keys, check=False).stderr
    apply(member, f"{text}addresses = '192.0.2.1/31'\nbond.ports = ['enp1s0f0', '02:00:5e:10:00:01']")

    # The first build tool saves the generated files, and ends the build.
    for tool in ("mmdebstrap", "fakeroot", "sfdisk", "mke2fs", "mformat"):
        script = f"#!/bin/sh\ncp -r {tmp_path}/stead-image-*/overlay/etc/systemd/network {tmp_path}\nexit 1\n"
        (tmp_path / tool).write_text(script)
        (tmp_path / tool).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    options = ("--binary", "/bin/true", "--cache", tmp_path, "--suite", "stable", "--sources", "/dev/null")
    member.run("mirror", "image", "a", "-o", tmp_path / "a.img", *options, check=False)
    files = {file.name: file.read_text().split() for file in (tmp_path / "network").iterdir()}
    assert {"Name=uplink", "Kind=bond", "Mode=802.3ad"} < set(files.pop("40-stead-bond.netdev"))
    assert files == {
        "40-stead-port0.network": ["[Match]", "Name=enp1s0f0", "[Network]", "Bond=uplink"],
        "40-stead-port1.network": ["[Match]", "PermanentMACAddress=02:00:5e:10:00:01", "[Network]", "Bond=uplink"],
        "50-stead.network": ["[Match]", "Name=uplink", "[Network]", "IPv6AcceptRA=no", "Address=192.0.2.1/31"],
    }


@contextlib.contextmanager
def machine(image, *options):
    """Emulates a machine on `tap0`, and cuts its power afterwards."""
    console = image.with_suffix(".console")
    command = ["qemu-system-x86_64", "-accel", "tcg", "-m", "1024", "-nodefaults", "-display", "none", *options]
    command += ["-serial", f"file:{console}", "-drive", f"file={image},format=raw,if=virtio,cache=unsafe"]
    command += ["-nic", "tap,ifname=tap0,script=no,downscript=no,model=virtio-net-pci", "-device", "virtio-rng-pci"]
    with subprocess.Popen(command) as qemu:
        try:
            yield
        finally:
            qemu.kill()
            print(console.read_text(errors="replace")[-6000:])


@pytest.mark.full
def test_the_image_boots_enrols_and_serves(cluster, tmp_path, request):
    ip("tuntap", "add", "tap0", "mode", "tap")
    ip("link", "set", "tap0", "up")
    ip("addr", "add", "192.0.2.0/31", "dev", "tap0")
    # The cluster is outside the /31, so the appliance needs its gateway.
    ip("addr", "add", "198.51.100.1/32", "dev", "lo")
    cluster.settings = '[mirror]\nlisten = "198.51.100.1:8080"\n'
    member, key = cluster.found("--enable", "mirror"), SigningKey(tmp_path / "key")
    upstream = Upstream(tmp_path, address="198.51.100.1")
    request.addfinalizer(upstream.close)
    AptRepository(upstream.root, key).publish()
    apply(
        member,
        f"[project.demo]\nupstream = '{upstream.rsync_url}'\n[node.ams]\nhostname = '192.0.2.1'\n"
        "network = { addresses = '192.0.2.1/31', gateway = '192.0.2.0' }",
    )

    image, identity, release = tmp_path / "ams.img", tmp_path / "id", tmp_path / "release"
    run("ssh-keygen", "-t", "ed25519", "-N", "", "-f", identity)
    # The build downloads packages, so it runs in the network that this test was started in.
    build = ["nsenter", f"--net=/proc/{os.getppid()}/ns/net", BINARY, "--data", member.data, "mirror", "image", "ams"]
    build += ["--output", image, "--cache", pathlib.Path(BINARY).parents[1] / "appliance"]
    subprocess.run([*build, "--ssh-key", f"{identity}.pub", "--upgrade-key", key.public], check=True, timeout=1800)
    request.addfinalizer(image.unlink)
    assert image.stat().st_mode & 0o777 == 0o600
    release.write_text('#!/bin/sh\nexec /usr/local/bin/stead "$@"\n')
    key.gpg("--detach-sign", release)
    apt = AptClient(tmp_path / "apt", "http://192.0.2.1/demo", key)

    def check_service(disk_gib):
        def is_ready():
            report = nodes(member)["ams"]["report"]
            return report and report["disk"]["total_bytes"] > (disk_gib - 5) << 30

        wait_for(is_ready, 900, "the appliance did not report its data partition")
        wait_rotation(member, "demo", ["ams"])
        apt.update()
        apt.download()
        assert "dists" in run("rsync", "rsync://192.0.2.1/demo/")

    os.truncate(image, 8 << 30)
    with machine(image):
        check_service(8)
        upgrade = ["mirror", "upgrade", "start", release, "--signature", f"{release}.sig", "--soak", "1s", "--wait"]
        member.run(*upgrade, limit=400)
        ssh = ["ssh", "-F", "none", "-i", identity, "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null"]
        state = "systemctl is-system-running --wait || systemctl --failed"
        assert run(*ssh, "-oConnectionAttempts=100", "root@192.0.2.1", state) == "running\n"
    os.truncate(image, 12 << 30)
    with machine(image, "-bios", "/usr/share/ovmf/OVMF.fd"):
        check_service(12)
        assert nodes(member)["ams"]["report"]["upgrade"]["state"] == "installed"
