"""A release directory, through install.sh, apt, rpm and skopeo. STEAD_SITE names an existing one. Requires root."""

import json
import re
import signal
import subprocess

import pytest
from containers import Machine, run
from lab import NET
from nodes import wait_for
from releases import flip_byte, release_command, released, serving
from upstreams import SigningKey


@pytest.fixture(scope="module")
def site():
    with released("--no-images") as directory:
        yield directory


@pytest.fixture
def channel(site):
    return json.loads((site / "stable.json").read_text())


@pytest.fixture
def server(lab, site):
    with serving(site, f"{NET}.254") as running:
        yield running


@pytest.fixture
def machine(lab, server, tmp_path):
    with Machine(lab, tmp_path) as host:
        host.boot().shell(f"curl -fsSO {server.url}/install.sh")
        yield host


def package(channel, kind):
    return next(one["path"] for one in channel["packages"] if (one["format"], one["architecture"]) == (kind, "amd64"))


def test_the_script_refuses_a_changed_byte_and_then_installs(machine, server, channel):
    checksums = f"{channel['version']}/SHA256SUMS"
    for path in ("stable.json", "stable.json.sig", checksums, package(channel, "deb")):
        server.changes = {f"/{path}": flip_byte}
        assert "Stead was not installed" in machine.error(f"sh install.sh {server.url}"), path
    server.changes = {}
    error = machine.error(f"sh install.sh {server.url}/missing")
    assert "cannot download" in error and "TMPDIR" not in error
    machine.shell("mkdir small; mount -t tmpfs -o size=1m tmpfs small")
    assert "set TMPDIR" in machine.error(f"TMPDIR=/root/small sh install.sh {server.url}")
    assert "as root" in machine.error(f"cp install.sh /tmp; setpriv --reuid nobody sh /tmp/install.sh {server.url}")
    assert "no --dry-run" in machine.error(f"sh install.sh {server.url} --dry-run")
    assert "Usage" in machine.shell(f"sh install.sh {server.url} --help")
    machine.shell("test ! -e /usr/bin/stead; test ! -e /etc/stead")

    link = re.search(r"http\S+/signin#\S+", machine.shell(f"cat install.sh | sh -s {server.url}/moved/"))[0]
    assert link.startswith(f"https://{machine.address}") and link not in machine.journal()
    assert machine.shell("stead bucket create notes >&2; stead cp install.sh notes/a >&2; stead cat notes/a") == machine.shell("cat install.sh")
    found = json.loads(machine.shell("stead cluster upgrade --check --json"))
    assert (found["version"], found["is_newer"]) == (channel["version"], False)
    unit = machine.shell("systemctl disable --now stead; systemctl cat stead")
    assert "service exists" in machine.error(f"sh install.sh {server.url} --name other")
    assert machine.shell("systemctl cat stead") == unit


def test_the_script_runs_once_at_a_time_and_brings_back_a_removed_package(machine, server):
    install = f"sh install.sh {server.url}"
    outputs = machine.shell(f"for name in one two; do {install} --name $name --data /srv/stead 2>&1 & done; wait")
    assert outputs.count("/signin#") == 1 and "nothing was changed" in outputs
    unit = machine.shell("stead bucket create notes >&2; stead cp install.sh notes/a >&2; systemctl cat stead")

    for removal in ("remove", "purge"):
        machine.shell(f"apt-get {removal} --yes stead")
        assert "--no-service" in machine.error(install)
        machine.shell(f"{install} --no-service; systemctl enable --now stead; stead cat notes/a | cmp - install.sh")
        assert machine.shell("systemctl cat stead") == unit


def test_the_script_names_the_cause_of_a_failure_and_an_older_command(machine, server):
    machine.shell("mount -t tmpfs -o ro tmpfs /usr/share/doc")
    assert "Read-only file system" in machine.error(f"sh install.sh {server.url}")
    machine.shell("umount /usr/share/doc; ln -s /usr/bin/true /usr/local/bin/stead")
    assert "runs /usr/local/bin/stead instead" in machine.shell(f"sh install.sh {server.url} 2>&1")


@pytest.mark.parametrize("account", ["useradd --system --no-user-group --gid users stead", "groupadd stead"])
def test_the_package_completes_an_existing_account(machine, server, account):
    machine.shell(f"{account}; sh install.sh {server.url}; stead bucket create notes")


def test_a_backup_is_restored_on_a_machine_without_a_service(machine, server):
    machine.shell(f"sh install.sh {server.url} --no-service; test ! -e /var/lib/stead")
    machine.shell("""export STEAD_DATA=/root/old; stead up --listen 127.0.0.1:0 >/dev/null 2>&1 &
        until stead bucket create notes; do sleep 1; done; stead cp install.sh notes/a; stead backup create /root/backup; stead stop""")
    machine.shell("stead backup restore /root/backup --data /var/lib/stead --yes")
    assert "chown" in machine.error("stead service install")
    machine.shell("chown -R stead: /var/lib/stead; stead service install; stead cat notes/a | cmp - install.sh")


@pytest.mark.parametrize(("kind", "program"), [("rpm", "/usr/bin/stead"), ("tar", "/usr/local/bin/stead")])
def test_the_script_installs_the_other_formats(machine, server, channel, kind, program):
    """The machine is Debian without apt and dnf. Its rpm knows no other package, so it cannot check dependencies."""
    machine.shell("rm -f /usr/bin/apt-get /usr/bin/dnf")
    if kind == "rpm":
        machine.shell("""ln -s true /usr/bin/dnf; mv /usr/bin/rpm /usr/bin/real-rpm
            printf '#!/bin/sh\\nexec real-rpm --nodeps "$@"\\n' >/usr/bin/rpm; chmod +x /usr/bin/rpm""")
    done = machine.execute("sh", "install.sh", server.url)
    assert "/signin#" in done.stdout and "the command 'stead' runs" not in done.stderr
    assert f"/{package(channel, kind)}" in server.requests
    assert program in machine.shell("systemctl show -P ExecStart stead")
    machine.shell(f"{program} bucket create notes")
    if kind == "rpm":
        machine.shell("rpm --verify stead; rpm --erase stead; test -e /var/lib/stead/root.json; test ! -e /usr/bin/stead")
        machine.error("systemctl is-active stead")


def test_apt_trusts_only_the_signed_repository(machine, server):
    key = "/etc/stead/upgrade-keys/release.asc"
    machine.shell(f"""ln -sf mawk /usr/bin/awk
        curl -fsS --create-dirs -o {key} {server.url}/release.asc; chmod -R a+rX /etc/stead
        echo 'deb [signed-by={key}] {server.url} stable main' >/etc/apt/sources.list""")
    server.changes = {"/dists/stable/InRelease": lambda text: text.replace(b"Label: Stead", b"Label: Other")}
    assert "not signed" in machine.error("apt-get update")
    server.changes = {}
    machine.shell("apt-get update; apt-get install --yes stead; test -s /usr/share/doc/stead/THIRD-PARTY-NOTICES.txt")


def test_the_checksums_cover_the_image_and_the_dependencies(site, channel):
    directory = site / channel["version"]
    checked = run("sha256sum", "--check", "SHA256SUMS", cwd=directory).stdout
    (image,), (sbom,) = directory.glob("*.oci.tar"), directory.glob("*.cdx.json")
    assert all(name in checked for name in (image.name, sbom.name, "NOTICES", ".deb", ".rpm", ".tar.xz"))
    for architecture in {one["architecture"] for one in channel["packages"]}:
        config = run("skopeo", "--override-arch", architecture, "inspect", "--config", f"oci-archive:{image}").stdout
        assert json.loads(config)["architecture"] == architecture
    components = {one["name"]: one for one in json.loads(sbom.read_text())["components"]}
    assert {"tokio", "ring", "netwatch"} <= components.keys() and not {"proptest", "stead-node"} & components.keys()
    assert all(one["licenses"] for one in components.values())
    notices = (directory / "THIRD-PARTY-NOTICES.txt").read_text()
    assert all(f"{name} v{one['version']}: " in notices for name, one in components.items())


@pytest.mark.full
def test_an_interrupted_release_resumes_and_a_finished_one_stays(tmp_path):
    key, out = SigningKey(tmp_path / "key"), tmp_path / "site"
    command = release_command(key, out, "--no-images")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as first:
        # The pattern leaves out `.unfinished`, where the tarball is written first.
        tarball = wait_for(lambda: next(out.glob("[!.]*/*.tar.xz"), None), 600)
        # Otherwise, the first run could finish while the second is still starting.
        first.send_signal(signal.SIGSTOP)
        try:
            assert "another release" in run(*command, check=False).stderr
        finally:
            first.kill()
    assert not (out / "stable.json").exists()
    assert f"kept      {tarball.name}" in run(*command, timeout=900).stdout
    assert "building" not in run(*command).stdout and not (out / ".unfinished").exists()

    tarball.write_bytes(flip_byte(tarball.read_bytes()))
    assert "is damaged" in run(*command, check=False).stderr
    tarball.with_name("inputs.json").write_text("other binaries")
    assert "raise the version" in run(*command, check=False).stderr
    run("gpgconf", "--homedir", key.home, "--kill", "gpg-agent")
