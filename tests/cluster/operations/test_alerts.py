"""Alerts reach a webhook, a real ntfy server and a real SMTP server, once per cluster."""

import base64
import email
import http.server
import json
import pathlib
import re
import ssl
import subprocess
import sys
import threading
import time
import urllib.request

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult
from nodes import BINARY, wait_for
from servers import certificate, free_port, running

QUIET = '[alerts]\nmin_free_percent = 0\nignore = ["replication"]\nrecovery_seconds = 6\n'
FAST = QUIET + "delay_seconds = 2\n"
RECEIVER = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open(sys.argv[1], "ab") as log:
            log.write(self.rfile.read(int(self.headers["content-length"])))
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", 8080), Handler).serve_forever()
"""


class Webhook(http.server.ThreadingHTTPServer):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            status = self.server.status
            if status == 200:
                self.server.requests.append((self.path, self.headers, body))
            self.send_response(status)
            self.end_headers()

    def __init__(self, host="127.0.0.1"):
        super().__init__((host, 0), self.Handler)
        self.url, self.status, self.requests = f"http://{host}:{self.server_port}", 200, []

    def alerts(self, check):
        return [alert for _, _, body in self.requests for alert in body["alerts"] if alert["check"] == check]

    def expect(self, check, *statuses, limit=120):
        """Waits until the check's complete history is `statuses`, and returns its last alert."""
        wait_for(lambda: len(self.alerts(check)) >= len(statuses), limit, f"no {statuses} for {check}")
        assert tuple(alert["status"] for alert in self.alerts(check)) == statuses
        return self.alerts(check)[-1]


@pytest.fixture
def hook():
    with Webhook() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def fetch(url):
    with urllib.request.urlopen(url, timeout=60) as response:
        return response.read().decode()


def by_id(cluster):
    """The sender comes first."""
    return sorted(cluster.nodes, key=lambda node: node.status()["node"])


def wait_recorded(nodes, check):
    def recorded(node):
        entry = json.loads(pathlib.Path(node.data, "alerts.json").read_text())["ledger"].get(check)
        return entry and entry["delivered"]

    wait_for(lambda: all(map(recorded, nodes)))


def test_killing_the_sender_and_the_leader_alerts_once_each(cluster, hook):
    cluster.settings = QUIET
    sender, *others = by_id(cluster.of(3))
    sender.run("alert", "add", "ops", "--webhook", hook.url)
    secret = pathlib.Path(sender.data, "root.json")
    secret.chmod(0o644)
    name = hook.expect("keys", "firing")["nodes"]
    wait_recorded(others, "keys")

    sender.kill()
    assert hook.expect("nodes", "firing", limit=30)["nodes"] == name
    hook.expect("keys", "firing")  # Silence is not recovery.
    secret.chmod(0o600)
    sender.start()
    hook.expect("nodes", "firing", "resolved")
    hook.expect("keys", "firing", "resolved")
    for check in ("nodes", "keys"):
        wait_recorded(cluster.nodes, check)

    cluster.leader().kill()
    hook.expect("nodes", "firing", "resolved", "firing", limit=30)


def test_a_receiver_on_one_machine_is_reached_through_its_node(hosts, tmp_path):
    hosts.settings = FAST
    sender, other, owner = by_id(hosts.of(3))
    (tmp_path / "receiver.py").write_text(RECEIVER)
    log = tmp_path / "received"

    def stops():
        losses = sender.json("cluster", "can-lose")["losses"]
        return {loss["ids"][0]: [role["name"] for role in loss["stops"]] for loss in losses if loss["stops"]}

    assert "alerts" not in [role["name"] for role in sender.json("cluster", "can-lose")["roles"]]
    with subprocess.Popen([*owner.prefix, sys.executable, tmp_path / "receiver.py", log]) as receiver:
        try:
            owner.run("alert", "add", "ops", "--webhook", "http://localhost:8080")
            wait_for(lambda: stops() == {owner.status()["node"]: ["alerts to ops"]})
            (role,) = (role for role in sender.json("cluster", "can-lose")["roles"] if role["name"] == "alerts")
            assert len(role["standby"]) == 2

            sender.run("alert", "test")
            other.kill()
            wait_for(lambda: '"check":"nodes"' in log.read_text(), 30)
        finally:
            receiver.terminate()
    assert sender.run("alert", "test", check=False).returncode


@pytest.mark.parametrize("crash", [True, pytest.param(False, marks=pytest.mark.full)])
def test_quorum_loss_alerts_once_across_restarts(cluster, hook, crash):
    cluster.settings = FAST
    *others, survivor = by_id(cluster.of(3))
    others[0].run("alert", "add", "ops", "--webhook", hook.url)
    for node in cluster.nodes if crash else others:
        node.kill()
    if crash:
        survivor.start()
    assert hook.expect("consensus", "firing")["severity"] == "critical"
    wait_recorded([survivor], "consensus")
    survivor.kill()
    survivor.start().run("alert", "test")
    assert "critical: consensus" in survivor.run("alert", "list").stdout
    time.sleep(12)  # Time for a duplicate.
    others[0].start()
    hook.expect("consensus", "firing", "resolved")


@pytest.mark.essential
def test_an_alert_counts_objects_but_does_not_name_them(cluster, hook):
    cluster.settings = FAST
    node = cluster.found()
    node.run("alert", "add", "ops", "--webhook", hook.url)
    node.s3().create_bucket(Bucket="home")
    node.s3().put_object(Bucket="home", Key="diagnosis.pdf", Body=bytes(200_000))
    node.stop()
    for pack in pathlib.Path(node.data, "blocks").glob("*.pack"):
        pack.unlink()
    assert "diagnosis.pdf" in node.start().run("doctor", check=False).stdout
    assert "1 object" in json.dumps(hook.expect("blocks", "firing"))
    assert "diagnosis" not in json.dumps([body for _, _, body in hook.requests])


def test_checks_alert_after_the_receiver_comes_back(cluster, hook, tmp_path):
    # No disk here has SMART, so a script stands in for smartctl.
    passed = {"smart_status": {"passed": True}}
    disks = {
        "good": passed,
        "failed": {"smart_status": {"passed": False}},
        "ata": {**passed, "ata_smart_attributes": {"table": [{"id": 197, "raw": {"value": 8}}]}},
        "nvme": {**passed, "nvme_smart_health_information_log": {"media_errors": 0, "percentage_used": 95}},
        "denied": {"smartctl": {"exit_status": 2, "messages": [{"string": "Permission denied"}]}},
    }
    scan = {"devices": [{"name": name, "type": "sat"} for name in disks]}
    for name, report in {**disks, "--scan-open": scan}.items():
        (tmp_path / name).write_text(json.dumps(report))
    command = json.dumps(["sh", "-c", 'for last; do :; done; cat "$0/$last"', str(tmp_path)])
    cluster.settings = FAST.replace("percent = 0", "percent = 100") + f"[smart]\ncommand = {command}\n"
    node = cluster.found()
    node.run("config", "set", "smart.enabled", "true")
    node.run("backup", "create", str(tmp_path / "backup"))
    record = pathlib.Path(node.data, "backup.json")
    record.write_text(re.sub(r'"\d{4}-', '"2020-', record.read_text()))

    hook.status = 503
    node.run("alert", "add", "ops", "--webhook", hook.url)
    assert "503" in node.run("alert", "test", check=False).stderr
    wait_for(lambda: "cannot notify ops" in node.run("status").stdout)
    hook.status = 200
    assert "192 h old" in hook.expect("backup", "firing")["message"]
    assert "free" in hook.expect("capacity", "firing")["message"]
    assert hook.expect("smart failed", "firing")["severity"] == "critical"
    assert hook.expect("smart ata", "firing")["message"] == "pending sectors: 8"
    assert hook.expect("smart nvme", "firing")["message"] == "percent of endurance used: 95"
    assert "Permission denied" in hook.expect("smart denied", "firing")["message"]
    assert not hook.alerts("smart good")
    node.run("backup", "create", str(tmp_path / "backup"))
    hook.expect("backup", "firing", "resolved")


def test_credentials_are_sealed_and_bad_receivers_are_rejected(cluster, hook):
    node = cluster.found()
    assert "STEAD-0421" in node.run("alert", "test", check=False).stderr
    mail = ["--from", "a@example.org", "--to", "b@example.org"]
    for bad in (
        ["a b", "--webhook", hook.url],
        ["a", "--webhook", "ftp://u:hunter2@127.0.0.1"],
        ["a", "--webhook", "http://u:hunter2/@127.0.0.1"],
        ["a", "--ntfy", hook.url],
        ["a", "--smtp", "smtp://u:hunter2@127.0.0.1?tls=off", *mail],
        ["a", "--smtp", "smtp://127.0.0.1", *mail, "--to", "b@example.org\r\nBcc: c@example.org"],
    ):
        done = node.run("alert", "add", *bad, check=False)
        assert done.returncode == 1 and "hunter2" not in done.stderr, bad
    assert node.json("alert", "list")["receivers"] == []

    url = hook.url.replace("//", "//user:hunter2%2F@") + "/hunter2?token=hunter2"
    add = [BINARY, "--data", node.data, "alert", "add", "ops", "--webhook", "-"]
    subprocess.run(add, input=f"\ufeff{url}\r\n".encode(), check=True)
    node.run("alert", "test", "ops")
    path, headers, _ = hook.requests[0]
    assert path == "/hunter2?token=hunter2"
    assert base64.b64decode(headers["authorization"].split()[1]) == b"user:hunter2/"
    assert node.json("alert", "list")["receivers"][0]["server"] == hook.url
    assert not [file for file in cluster.directory.rglob("*") if file.is_file() and b"hunter2" in file.read_bytes()]
    node.run("alert", "remove", "ops")
    assert node.json("alert", "list")["receivers"] == []


@pytest.mark.essential
def test_ntfy(cluster):
    port = free_port()
    topic = f"http://127.0.0.1:{port}/stead"
    cluster.settings = FAST
    with running(["ntfy", "serve", "--listen-http", f"127.0.0.1:{port}"], port):
        node = cluster.found()
        node.run("alert", "add", "phone", "--ntfy", topic)
        pathlib.Path(node.data, "root.json").chmod(0o644)
        message = json.loads(wait_for(lambda: fetch(f"{topic}/json?poll=1&priority=5")).splitlines()[0])
    assert message["title"].startswith("Stead critical: keys")
    assert "chmod 600" in message["message"]


@pytest.mark.parametrize("mode", ["starttls", "smtps", "plain"])
def test_smtp(cluster, tmp_path, monkeypatch, mode):
    received = []

    class Inbox:
        async def handle_DATA(self, _server, _session, envelope):
            received.append(envelope)
            return "250 OK"

    def authenticate(*arguments):
        return AuthResult(success=tuple(arguments[-1]) == (b"user", b"p@ss"), handled=False)

    public, private = certificate(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(public, private)
    monkeypatch.setenv("SSL_CERT_FILE", str(public))
    good, bad, options = {
        "starttls": ("smtp://user:p%40ss@{}", "smtp://user:wrong@{}", {"tls_context": tls, "auth_required": True}),
        "smtps": ("smtps://user:p%40ss@{}", "smtps://user:wrong@{}", {"ssl_context": tls, "auth_require_tls": False}),
        "plain": ("smtp://{}?tls=off", "smtp://{}", {}),
    }[mode]
    server = Controller(Inbox(), "127.0.0.1", free_port(), ready_timeout=60, authenticator=authenticate, **options)
    server.start()
    try:
        node = cluster.found()
        addresses = ["--from", "stead@example.org", "--to", "a@example.org", "--to", "b@example.org"]
        for url, code in ((bad, 1), (good, 0)):
            node.run("alert", "add", "mail", "--smtp", url.format(f"127.0.0.1:{server.port}"), *addresses)
            done = node.run("alert", "test", check=False)
            assert done.returncode == code, done.stderr
    finally:
        server.stop()
    assert received[0].rcpt_tos == ["a@example.org", "b@example.org"]
    assert email.message_from_bytes(received[0].content)["subject"] == "Stead test alert"


def test_rules_and_dashboard_are_valid_and_use_existing_metrics(cluster, tmp_path):
    node = cluster.found()
    s3 = node.s3()
    s3.create_bucket(Bucket="data")
    s3.put_object(Bucket="data", Key="a", Body=b"a")
    s3.get_object(Bucket="data", Key="a")["Body"].read()
    node.run("doctor")
    rules, dashboard = (node.run("alert", name).stdout for name in ("rules", "dashboard"))
    named = set(re.findall(r"stead_\w+", rules + dashboard))
    exported = set(re.findall(r"^stead_\w+", fetch(node.ready["endpoints"]["api"] + "/metrics"), re.MULTILINE))
    assert len(named) > 10 and not named - exported

    queries = [target["expr"] for panel in json.loads(dashboard)["panels"] for target in panel["targets"]]
    panels = [{"record": f"q{n}", "expr": query.replace("$__rate_interval", "5m")} for n, query in enumerate(queries)]
    series = [
        {"series": f'stead_health_check{{job="stead",instance="{name}",check="{check}"}}', "values": f"{level}+0x30"}
        for name in "ab"
        for check, level in (("consensus", 2), ("disk", 0))
    ]
    firing = [{"labels": '{alertname="SteadQuorumLost"}', "value": 1}]
    query = {"expr": "count by (alertname) (ALERTS)", "eval_time": "20m", "exp_samples": firing}
    case = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    (tmp_path / "rules.yml").write_text(rules)
    (tmp_path / "panels.yml").write_text(json.dumps({"groups": [{"name": "panels", "rules": panels}]}))
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [case]}))
    subprocess.run(["promtool", "check", "rules", "rules.yml", "panels.yml"], cwd=tmp_path, check=True)
    subprocess.run(["promtool", "test", "rules", "test.yml"], cwd=tmp_path, check=True)
