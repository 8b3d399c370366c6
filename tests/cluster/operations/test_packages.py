"""The Debian package and the tarball under systemd, and the OCI image under runc."""

import json
import re
import shutil
import socket
from pathlib import Path
from types import SimpleNamespace

import boto3
import pytest
from containers import XTASK, Container, Machine, packages, run
from nodes import BINARY, PATIENCE, wait_for
from smb import Smb


@pytest.fixture(scope="module")
def built():
    with packages() as out:
        run("sha256sum", "--check", next(out.glob("SHA256SUMS-*")), cwd=out)
        yield out


@pytest.fixture
def machine(lab, built):
    with Machine(lab, built) as host:
        yield host.boot()


def store_object(address, key):
    s3 = boto3.client(
        "s3",
        endpoint_url=f"http://{address}:7300",
        aws_access_key_id=key["access_key"],
        aws_secret_access_key=key["secret_key"],
        region_name="us-east-1",
    )
    s3.create_bucket(Bucket="files")
    s3.put_object(Bucket="files", Key="note", Body=b"hello")
    assert s3.get_object(Bucket="files", Key="note")["Body"].read() == b"hello"


def assert_no_secrets(log, key):
    assert "Stead is up" in log
    assert key["secret_key"] not in log and "/signin#" not in log


def test_debian_package_from_install_to_purge(machine):
    machine.shell("dpkg -i stead_*.deb")
    files = machine.shell("dpkg -L stead")
    for name in ("man1/stead.1.gz", "man1/stead-service-install.1.gz", "completions/stead", "_stead", "stead.fish"):
        assert f"{name}\n" in files
    unit = "/lib/systemd/system/stead.service"
    assert machine.shell(f"systemd-analyze verify --man=no {unit} 2>&1") == ""
    machine.shell(f"systemd-analyze security --offline=true --threshold=25 {unit}")
    assert machine.shell("stead service install --dry-run") == machine.shell(f"cat {unit}")
    assert not (machine.root / "var/lib/stead").exists()

    assert json.loads(machine.shell("systemctl enable --now stead; stead status --json"))["running"]
    machine.shell(f"stead service install --listen {machine.address}:7300")
    key = json.loads((machine.root / "var/lib/stead/root.json").read_text())
    store_object(machine.address, key)
    assert "sudo" in machine.error("setpriv --reuid nobody --reset-env stead status")

    pid = machine.shell("systemctl show -P MainPID stead")
    machine.shell("dpkg -i stead_*.deb")
    wait_for(lambda: machine.shell("systemctl show -P MainPID stead") != pid)
    machine.wait_active("stead")
    assert machine.shell("stead cat files/note") == "hello"
    assert_no_secrets(machine.journal(), key)

    machine.shell("dpkg --purge stead")
    machine.error("systemctl is-active stead")
    assert (machine.root / "var/lib/stead/root.json").exists()
    machine.shell("dpkg -i stead_*.deb; stead service uninstall; dpkg --purge stead")
    assert not list((machine.root / "etc/systemd").rglob("stead*"))


def test_tarball_service_with_its_own_directories(machine):
    machine.shell("tar -xf stead-*.tar.gz --strip-components=1; test -s share/man/man1/stead.1.gz")
    unit = machine.root / "etc/systemd/system/stead.service"
    for options, cause in (
        ("--data /etc", "not empty"),
        ("--data /home/data", "sandbox"),
        ("--data relative", "absolute"),
        ("--writable /srv/%h", "cannot be used"),
        ("--name $'a\\nUser=root'", "control character"),
        ("--join stead1-x", "ticket"),
    ):
        assert cause in machine.error(f"bin/stead service install {options}")
    assert not unit.exists() and "stead" not in machine.shell("cat /etc/passwd")

    # The host does not have this address.
    error = machine.error("bin/stead service install --data '/srv/my data' --listen 10.77.0.99:7300")
    assert "STEAD-0440" in error and "10.77.0.99" in error and not unit.exists()
    data, name = machine.root / "srv/my data", 'a "%h" ${PATH} \\'
    (data / "stead.toml").write_text('[storage]\nblocks = ["/mnt/disk"]\n')
    machine.shell("stead service install --data '/srv/my data' --no-start")
    machine.shell(f"stead service install --listen {machine.address}:7300 --tls off --writable /mnt/disk --name '{name}'")
    assert machine.shell("systemd-analyze verify --man=no stead.service 2>&1") == ""
    assert (data / "name").read_text().strip() == name
    assert "/mnt/disk" in machine.shell("stead disk status")
    store_object(machine.address, json.loads((data / "root.json").read_text()))

    working = unit.read_text()
    assert "undone" in machine.error("stead service install --enable unknown")
    assert unit.read_text() == working
    machine.wait_active("stead")

    machine.shell("stead stop")
    assert "systemctl start" in machine.error("stead up")
    assert machine.shell("stead cat files/note") == "hello"
    assert machine.shell("find '/srv/my data' /mnt/disk ! -user stead ! -name stead.toml") == ""
    assert "systemctl start" in machine.error("stead bucket create more")
    machine.kill()
    assert json.loads(machine.boot().shell("stead status --json"))["running"]
    machine.shell("stead service uninstall")
    assert not unit.exists() and (data / "root.json").exists()

    unit.write_text("[Service]\nType=notify\nExecStart=/usr/local/bin/stead up --data /srv/own\n")
    assert "not written by Stead" in machine.error("stead service install")
    machine.shell("systemctl daemon-reload; systemctl start stead")
    assert_no_secrets(machine.journal(), json.loads((machine.root / "srv/own/root.json").read_text()))


@pytest.mark.parametrize("data", ["/var/lib/stead", "/srv/stead"])
def test_a_service_that_lost_its_data_creates_no_cluster(machine, data):
    def start_without_data():
        machine.shell(f"systemctl stop stead; rm -r {data}")
        machine.error("systemctl start stead")
        # A unit that waits for its restart would be in the state `auto-restart`.
        assert machine.shell("systemctl show -P SubState stead; systemctl show -P ExecMainStatus stead").split() == ["failed", "2"]
        assert not list((machine.root / data[1:]).glob("*"))

    def has_bucket():
        machine.wait_active("stead")
        return "kept" in machine.shell("stead ls")

    machine.shell("dpkg -i stead_*.deb; mkdir -p /mnt/stead/a; mount -t tmpfs -o size=400m tmpfs /mnt/stead/a")
    machine.shell(f"stead service install --data {data}; stead bucket create kept; stead backup create /root/backup")
    start_without_data()
    assert "STEAD-0019" in machine.journal()
    error = machine.error("stead service install")
    assert all(step in error for step in ("--from-disk", "--join", "backup restore", "service uninstall"))

    # Only root can read the backup, and the service's user must get the restored files and the pool.
    machine.shell("stead backup restore /root/backup --disk /mnt/stead/a; systemctl start stead")
    assert has_bucket()
    assert machine.shell(f"find {data} /mnt/stead/a/stead-disk ! -user stead") == ""

    start_without_data()
    machine.shell("stead service install --from-disk /mnt/stead/a")
    assert has_bucket()

    # The unit of an earlier release has no record, and no place to write one.
    machine.shell("stead service install; rm -r /var/lib/stead-service")
    machine.shell("sed -i '/STEAD_CLUSTER_RECORD/d; /^StateDirectory=stead-service/d; s/ stead-service$//' /etc/systemd/system/stead.service")
    machine.shell("systemctl daemon-reload; systemctl restart stead")
    assert has_bucket()
    start_without_data()
    machine.shell("stead service install --no-start")
    machine.error("systemctl start stead")

    machine.shell(f"stead service uninstall; stead service install --data {data}")
    assert not has_bucket()


def test_a_member_that_lost_its_data_only_joins_or_is_restored(cluster):
    member, node = cluster.found(), cluster.new()
    cluster.nodes.append(node)
    node.prefix = ["env", f"STEAD_CLUSTER_RECORD={cluster.directory}/record"]
    member.run("approve", node.start("--join", member.ticket(), wait=False).wait_code())
    assert node.wait_ready().stop() == 0
    member.run("bucket", "create", "kept")
    member.run("backup", "create", cluster.directory / "backup")

    shutil.rmtree(node.data)
    assert node.start(wait=False).process.wait(PATIENCE) == 2
    assert "STEAD-0019" in node.log() and not Path(node.data).exists()

    # An unapproved join leaves a key, which neither allows a new cluster nor blocks a restore.
    node.start("--join", member.ticket(), wait=False).wait_code()
    node.stop()
    key = Path(node.data, "node.key").read_text()
    assert node.start(wait=False).process.wait(PATIENCE) == 2
    node.run("backup", "restore", cluster.directory / "backup")
    assert "kept" in node.start().run("ls").stdout
    assert Path(node.data, "node.key").read_text() != key


def test_the_service_gets_only_the_privileges_that_its_modules_need(machine):
    def install(options):
        return json.loads(machine.shell(f"stead service install --json {options}"))["user"]

    machine.shell("dpkg -i stead_*.deb")
    assert install("--data /srv/stead --enable functions") == "stead"
    assert machine.shell("systemctl show -P MemoryDenyWriteExecute stead").strip() == "no"
    machine.shell("stead bucket create kept")
    assert "--no-start" in machine.error("stead service install --enable ingress --no-start")

    # The host does not have this address.
    assert "undone" in machine.error("stead service install --enable ingress --listen 10.77.0.99:7300")
    machine.wait_active("stead")
    assert machine.shell("find /srv/stead ! -user stead; systemctl show -P User stead").strip() == "stead"

    assert [install("--enable ingress"), install("--enable ingress"), install("")] == ["root"] * 3
    machine.shell("stead ls kept")


def test_the_service_shares_a_bucket_over_smb_as_documented(machine):
    machine.shell("dpkg -i stead_*.deb; stead service install --listen 0.0.0.0:7300 --enable smb")
    machine.shell("stead bucket create photos; stead smb add photos; stead user create alice --role writer")
    password = json.loads(machine.shell("stead smb password alice --json"))["password"]
    server = SimpleNamespace(ready={"endpoints": {"smb": f"smb://{machine.address}:445"}})
    alice = Smb(server, ("alice", password), "photos")
    wait_for(lambda: alice.put("note", b"hello") == "OK")
    assert machine.shell("stead cat photos/note") == "hello"

    machine.kill()
    machine.boot()
    wait_for(lambda: alice.status() == "OK")
    assert alice.get("note") == b"hello" and password not in machine.journal()
    # The unit leaves other processes running when it stops, so the node must end its own.
    machine.shell("systemctl stop stead")
    wait_for(lambda: not re.search("smbd|wsdd| mount ", machine.shell("ps -eww -o args=")))


def test_image_serves_s3_without_root(lab, built):
    (archive,) = built.glob("*.oci.tar")
    with Container(lab) as container:
        image = f"{container.directory}/image:stead"
        run("skopeo", "copy", f"oci-archive:{archive}", f"oci:{image}")
        assert "localhost/stead:" in run("skopeo", "list-tags", f"docker-archive:{archive}").stdout
        run("umoci", "unpack", "--image", image, container.bundle)
        # Keep the data in the image's directory, as a named volume would, instead of umoci's empty tmpfs.
        config = json.loads((container.bundle / "config.json").read_text())
        config["mounts"] = [mount for mount in config["mounts"] if mount["destination"] != "/var/lib/stead"]
        (container.bundle / "config.json").write_text(json.dumps(config))
        container.start()
        wait_for(lambda: "Stead is up" in container.log.read_text() or container.process.poll() is not None)
        key = json.loads(container.execute("stead", "key", "create", "root", "--json").stdout)
        store_object(container.address, key)
        assert container.kill("TERM") == 0
        root = container.root / "var/lib/stead/root.json"
        assert root.stat().st_uid == 65532
        assert (container.root / "var/lib/stead-service/has-cluster").exists()
        assert_no_secrets(container.log.read_text(), json.loads(root.read_text()))


def test_readiness_follows_approval(cluster):
    member, node = cluster.found(), cluster.new()
    cluster.nodes.append(node)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(cluster.directory / "notify"))
        manager.settimeout(60)
        node.prefix = ["env", f"NOTIFY_SOCKET={manager.getsockname()}", "STEAD_HIDE_SECRETS=1"]
        code = node.start("--join", member.ticket(), wait=False).wait_code()
        assert manager.recv(1024).decode() == f"STATUS=Waiting for approval: stead approve {code}\n"
        member.run("approve", code)
        assert b"READY=1" in manager.recv(1024)
        assert not {"secret_key", "console_link"} & node.wait_ready().ready.keys()
        assert node.stop() == 0
        assert b"STOPPING=1" in manager.recv(1024)


def test_invalid_options_build_nothing(tmp_path):
    for options, cause in (
        (["--binary", BINARY, "--only", "rpm"], "unknown format"),
        (["--target", "wasm32-wasip2"], "supported targets"),
        (["--binary", "/bin/true"], "is not stead"),
    ):
        assert cause in run(XTASK, "package", "--out", tmp_path, *options, check=False).stderr
    assert not list(tmp_path.iterdir())


@pytest.mark.full
def test_packages_are_reproducible(built):
    with packages() as again:
        run("diff", "--recursive", built, again)
