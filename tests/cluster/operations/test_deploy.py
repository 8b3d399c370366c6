"""Runs the commands of docs/how-to/first-three.md on three systemd hosts, and checks the privileges of nodes that join."""

import contextlib
import json
import os
import re
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import boto3
import pytest
from containers import REPOSITORY, Machine, packages
from lab import NET
from nodes import wait_for
from servers import running

# The guide's MinIO server and webhook receiver run on the lab's bridge.
OUTSIDE = f"{NET}.254"
MINIO_KEY = ("MINIO_USER", "MINIO_PASSWORD")
# The lab's host name for each prompt in the guide.
HOSTS = {"attic": "node1", "cellar": "node2", "shed": "node3"}
JOIN_UNIT = "/etc/systemd/system/stead-join.service"
PHOTO = os.urandom(200_000)


def client(url, key, **options):
    return boto3.client(
        "s3", "us-east-1", endpoint_url=url, aws_access_key_id=key[0], aws_secret_access_key=key[1], **options
    )


@pytest.fixture
def minio(lab, tmp_path):
    env = {"MINIO_ROOT_USER": MINIO_KEY[0], "MINIO_ROOT_PASSWORD": MINIO_KEY[1], "MINIO_BROWSER": "off"}
    command = ["minio", "server", "--quiet", "--address", ":9000", "--certs-dir", tmp_path, tmp_path / "data"]
    with running(command, 9000, MINIO_UPDATE="off", **env):
        yield client(f"http://{OUTSIDE}:9000", MINIO_KEY)


@pytest.fixture
def messages(lab):
    received = []

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self):
            received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer((OUTSIDE, 8080), Webhook) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield received
        server.shutdown()


@pytest.fixture
def machines(lab):
    with packages("--only", "deb") as out, contextlib.ExitStack() as stack:
        yield {f"node{number}": stack.enter_context(Machine(lab, out)).boot() for number in (1, 2, 3)}


def follow_guide(machines):
    """Runs each command on the host in its prompt. A command with output shown is repeated until it prints that."""
    guide = (REPOSITORY / "docs/how-to/first-three.md").read_text().replace("10.0.0.", f"{NET}.")
    exports, code = dict.fromkeys(machines, ""), ""
    for host, command, shown in re.findall(r"^(all|attic|cellar|shed)# (.+)\n((?:(?!\w+# |```).*\n)*)", guide, re.MULTILINE):
        expected = re.sub("|".join(HOSTS), lambda found: HOSTS[found[0]], shown)
        for name in machines if host == "all" else [HOSTS[host]]:
            if command.startswith("export "):
                exports[name] += f"{command}\n"
            printed = run_until(machines[name], exports[name] + command.replace("CODE", code), expected)
            if found := re.search(r"stead approve (\w{6})", printed):
                code = found[1]


def run_until(machine, script, shown):
    def attempt():
        printed = machine.shell(script)
        print(f"# {script}\n{printed}")
        parts = (" ".join(part.split()) for part in shown.split("..."))
        return [printed] if all(part in " ".join(printed.split()) for part in parts) else None

    return wait_for(attempt, 120, f"{script} does not print {shown}")[0]


def user(machine):
    return machine.shell("ps -o user= -p $(systemctl show -P MainPID stead)").strip()


def is_open(address, port):
    with socket.socket() as probe:
        probe.settimeout(5)
        return probe.connect_ex((address, port)) == 0


def wait_until_prepared(machine):
    try:
        wait_for(lambda: machine.execute("test", "-e", JOIN_UNIT, check=False).returncode, 60, "the unit of the join remains")
    finally:
        print(machine.shell("journalctl --unit stead-join; systemctl list-jobs"))
    machine.wait_active("stead")


def test_guide(minio, messages, machines):
    minio.create_bucket(Bucket="photos")
    minio.put_object(Bucket="photos", Key="cat.jpg", Body=PHOTO, Metadata={"camera": "phone"})
    follow_guide(machines)
    assert messages, "`stead alert test` delivered nothing"
    first = machines["node1"]

    def assert_serves(machine):
        s3 = client(f"https://{machine.address}:7300", MINIO_KEY, verify=str(first.root / "root/stead-ca.pem"))
        photo = s3.get_object(Bucket="photos", Key="cat.jpg")
        assert photo["Body"].read() == PHOTO and photo["Metadata"] == {"camera": "phone"}

    secret = json.loads((first.root / "var/lib/stead/root.json").read_text())["secret_key"]
    for machine in machines.values():
        wait_until_prepared(machine)
        assert user(machine) == "root"
        assert_serves(machine)
        journal = machine.journal()
        assert "Stead is up" in journal and secret not in journal and MINIO_KEY[1] not in journal

    # Losing the leader is the slowest case, because an election precedes the alert.
    nodes = json.loads(first.shell("stead cluster status --json"))["nodes"]
    (leader,) = (node["name"] for node in nodes if node["leader"])

    def notices():
        alerts = (alert for message in messages for alert in message["alerts"])
        return [alert["status"] for alert in alerts if alert["check"] == "nodes" and leader in alert["nodes"]]

    assert not notices()
    machines[leader].kill()
    wait_for(notices, 30, "no alert within 30 seconds")
    for name in machines.keys() - {leader}:
        assert_serves(machines[name])
    assert_serves(machines[leader].boot())
    wait_for(lambda: "resolved" in notices(), 180, "no recovery notice")
    assert notices() == ["firing", "resolved"]


def test_a_node_gets_only_the_privileges_that_the_cluster_needs(machines):
    first, second, witness = machines.values()
    first.shell("dpkg -i stead_*.deb; stead service install --listen :7300 --enable webdav")

    def join(machine, options=""):
        printed = machine.shell(f"dpkg -i stead_*.deb; stead service install --join {first.address} {options} 2>&1")
        # The update must wait for the approval, even if the node restarts before it.
        machine.shell("systemctl stop stead; systemctl start --no-block stead")
        status = wait_for(lambda: re.search(r"stead approve \w{6}", machine.shell("systemctl show -P StatusText stead")))
        first.shell(status[0])
        wait_until_prepared(machine)
        return printed

    def problems(machine):
        warnings = json.loads(machine.execute("stead", "status", "--json", check=False).stdout)["warnings"]
        return [(warning["what"], warning["next"]) for warning in warnings if warning["what"].startswith("this node cannot run")]

    def enable(module, lacks):
        first.shell(f"stead config set modules.enable '[\"{module}\"]'")
        expected = (f"this node cannot run {module}, because it lacks {lacks}", "run `sudo stead service update` on this node")
        wait_for(lambda: problems(second) == [expected])
        assert json.loads(second.shell("stead service update --json"))["restarted"]
        assert not problems(second) and not problems(witness)

    assert "restarts as root" in join(second) and "as root" not in join(witness, "--witness")
    assert [user(machine) for machine in machines.values()] == ["stead"] * 3
    for port in (443, 7307):
        wait_for(lambda port=port: is_open(second.address, port), 20, f"port {port} is closed")

    # The node controls its root key, so a missing key must not schedule another update as root.
    second.shell("mv /var/lib/stead/root.json /root/")
    assert "as root" not in second.shell(f"stead service install --no-start --join {first.address} 2>&1")
    assert second.execute("test", "-e", JOIN_UNIT, check=False).returncode
    second.shell("mv /root/root.json /var/lib/stead/")

    enable("functions", "the permission to compile code")
    assert user(second) == "stead" and second.shell("systemctl show -P MemoryDenyWriteExecute stead").strip() == "no"

    enable("smb", "root privileges")
    assert not json.loads(witness.shell("stead service update --json"))["restarted"]
    assert [user(machine) for machine in machines.values()] == ["stead", "root", "stead"]
    assert "--join" in second.shell("systemctl cat stead")
    assert not json.loads(second.shell("stead service update --json"))["restarted"]
