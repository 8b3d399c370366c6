"""The guided set-up by options, on a terminal and in Chromium; the cluster name; printed addresses; restarts."""

import contextlib
import json
import os
import pty
import re
import select
import socket
import subprocess
import threading
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from accounts import PASSWORD, call, ok, own_key, person
from browser import run_flow
from lab import NET
from nodes import BINARY, PATIENCE, wait_for
from prerequisites import without_programs
from test_alerts import Webhook
from test_tls import cluster_ca, port, serial


@pytest.fixture
def webhook():
    server = Webhook()
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield server
    server.shutdown()


@pytest.fixture
def disk(tmp_path):
    (tmp_path / "Disk").mkdir()
    return tmp_path / "Disk"


@contextlib.contextmanager
def started_for_people(node, *options):
    """Runs `stead up` without --json, and yields its first screen."""
    line = [*node.prefix, BINARY, "up", "--data", node.data, *options]
    output = Path(f"{node.data}.out")
    with open(output, "w") as out, open(f"{node.data}.log", "w") as log:
        node.process = subprocess.Popen(line, stdout=out, stderr=log)
    try:
        wait_for(lambda: "Press Ctrl-C" in output.read_text())
        yield output.read_text()
    finally:
        node.end()


def curl(*arguments, prefix=()):
    line = [*prefix, "curl", "-sS", "--noproxy", "*", "--max-time", "30", *map(str, arguments)]
    return subprocess.run(line, capture_output=True, text=True, check=True).stdout


def state(node):
    return node.json("setup", "--status"), node.json("config", "show"), node.json("user", "list")


def test_options_set_up_everything_and_can_be_repeated(cluster, webhook, disk, tmp_path):
    node = cluster.found()
    assert node.json("setup")["complete"] is False
    node.run("module", "enable", "nfs")
    options = ["setup", "--admin", "ana", "--name", "home.test", "--tls", "auto", "--services", "files"]
    options += ["--backup-dir", disk, "--backup-every", "6h", "--alert-webhook", f"{webhook.url}/hook"]
    before = state(node)
    assert len(node.json(*options, "--dry-run")["changes"]) == 7 and state(node) == before

    kit, web = tmp_path / "kit.txt", port(node, "web")
    done = node.json(*options, "--kit", kit)
    assert done["complete"] and done["restarted"] and not done["restart_required"]
    assert node.wait_ready().ready["endpoints"]["web"] == f"https://127.0.0.1:{web}"
    assert sorted(grant["role"] for grant in node.json("user", "show", "ana")["roles"]) == ["admin", "member"]
    wait_for(lambda: {"nfs", "webdav"} <= {one["name"] for one in node.json("module", "list")["items"] if one["running"]})
    # The backup is on the node's disk, and the paths in that alert also contain "test".
    notices = [(path, body) for path, _, body in webhook.requests if not body["alerts"]]
    assert [path for path, body in notices if "test" in json.dumps(body).lower()] == ["/hook"]
    assert kit.stat().st_mode & 0o777 == 0o600

    # The invitation was created before the restart.
    accept = json.dumps({"token": done["invitation"].split("#invite=")[1], "password": PASSWORD})
    url = f"{done['console_urls'][0]}/api/v1/signin/invitation"
    assert json.loads(curl("--cacert", cluster_ca(node), "--json", accept, url))["user"] == "ana"

    again = node.json(*options)
    assert again["changes"] == ["Update the backup target default", "Set and test the alert receiver default"]
    assert again["invitation"] is None and not again["restarted"] and again["recovery_kit"] == kit.read_text()
    assert '"every_secs": 21600' in json.dumps(node.json("backup", "target", "list"))


def test_bad_input_changes_nothing(cluster, disk, tmp_path):
    node = cluster.found()
    (tmp_path / "taken").write_text("another kit")
    before = state(node)
    good = {"--admin": "ana", "--name": "home.local", "--tls": "auto", "--services": "files", "--backup-dir": disk}
    for bad, message in [
        ({"--admin": "Ana/../x"}, "invalid user name"),
        ({"--admin": "root"}, "reserved"),
        ({"--name": "https://home"}, "must be a host name"),
        ({"--tls": "acme"}, "public cluster name"),
        ({"--services": "files,games"}, "unknown service games"),
        ({"--backup-dir": tmp_path / "missing"}, "not the absolute path of a directory"),
        ({"--backup-dir": node.data}, node.data),
        ({"--backup-every": "0s"}, "intervals"),
        ({"--kit": tmp_path / "taken"}, "already exists"),
        ({"--alert-ntfy": "ftp://127.0.0.1/topic"}, "invalid URL"),
    ]:
        done = node.run("setup", *(word for pair in (good | bad).items() for word in pair), check=False)
        assert done.returncode and message in done.stderr, (bad, done.stderr)
    assert "--listen" in node.run("setup", "--admin", "ana", "--all-networks", check=False).stderr
    assert state(node) == before and not list(disk.iterdir())

    operator = own_key(node, person(node, "olga", "--role", "operator"))
    assert call(node, operator, "POST", "setup", {"administrator": "olga"}).status == 403


def test_missing_packages_and_undelivered_alerts_are_reported(cluster, webhook):
    node = cluster.new()
    node.prefix = without_programs("smbd")
    cluster.nodes.append(node.start())
    webhook.status = 500
    package, alert = node.json("setup", "--services", "files", "--alert-webhook", webhook.url)["warnings"]
    assert "`sudo apt install samba`" in package and "500" in alert
    (warning,) = (warning for warning in node.json("status")["warnings"] if "cannot run smb" in warning["what"])
    assert "`sudo apt install samba`" in warning["next"]


def optional_modules(node):
    return {module["name"] for module in node.json("module", "list")["items"] if module["optional"] and module["running"]}


def test_nodes_that_join_run_the_services_of_the_first(cluster):
    first = cluster.new()
    os.makedirs(first.data, mode=0o700, exist_ok=True)
    Path(first.data, "stead.toml").write_text('[nfs]\nallow = ["127.0.0.1/32"]\n')
    cluster.nodes.append(first.start("--enable", "webdav,redis,bitswap,nfs,s3"))
    assert first.run("approve", "ABCDEF", check=False).returncode and first.json("config", "show")["revision"] == 0

    # Bitswap belongs to one machine, and the other nodes would lack the allow list of NFS.
    second = cluster.add("--enable", "rest")
    assert optional_modules(second) == {"webdav", "redis", "rest"}

    # Neither a later node's flag nor a later flag of the first node spreads, and a disabled module does not return.
    second.run("module", "disable", "redis")
    first.end()
    first.start("--enable", "webdav,redis,oidc")
    third = cluster.add()
    wait_for(lambda: optional_modules(third) == {"webdav"} and optional_modules(second) == {"webdav", "rest"})
    assert optional_modules(first) == {"webdav", "redis", "oidc"}
    assert optional_modules(cluster.add("--witness")) == set()


def test_the_set_up_shares_a_service_that_only_one_node_runs(cluster):
    first = cluster.found()
    second = cluster.add("--enable", "dns")
    assert not any(service["enabled"] for service in second.json("setup", "--status")["services"])

    assert "Turn on names" in second.json("setup", "--services", "names")["changes"]
    wait_for(lambda: optional_modules(first) == {"dns"})
    assert second.json("setup", "--services", "names")["changes"] == []


def test_nodes_that_join_listen_on_all_networks_like_the_first(hosts):
    first, second = hosts.new(), hosts.new()
    hosts.nodes += [first, second]
    for node in hosts.nodes:
        node.listen = None
    first.start("--listen", ":7300")
    second.start("--join", f"{NET}.{first.host.number}", wait=False)
    first.run("approve", second.wait_code())
    second.wait_ready()

    socket.create_connection((f"{NET}.{second.host.number}", 7302), 5).close()
    assert [node.json("config", "show")["waiting"] for node in hosts.nodes] == [[], []]

    # Without the flag, the first node's mesh follows the shared address, as its services do.
    first.stop()
    first.start()
    [mesh] = [setting for setting in first.json("config", "show")["settings"] if setting["name"] == "mesh.listen"]
    assert mesh["value"] == "0.0.0.0:7305"
    hosts.settle()


def test_an_approval_with_a_wrong_code_shares_no_options(cluster):
    first = cluster.found("--enable", "webdav")
    second = cluster.new().start("--join", first.ticket(), wait=False)
    cluster.nodes.append(second)
    code = second.wait_code()

    assert first.run("approve", "WRONG1", check=False).returncode == 1
    assert first.json("config", "show")["revision"] == 0

    first.run("approve", f"{code[:3]}-{code[3:]}".lower())
    assert optional_modules(second.wait_ready()) == {"webdav"}


def converse(node, *exchanges):
    """Answers each prompt of `stead setup` on a pseudo-terminal. Returns the exit code and the final output."""
    terminal, child = pty.openpty()
    process = subprocess.Popen([BINARY, "--data", node.data, "setup"], stdin=child, stdout=child, stderr=child)
    os.close(child)

    def read(until=None):
        text = ""
        # Linux reports the end of a terminal's output as an error.
        with contextlib.suppress(OSError):
            while not (until and until in text) and select.select([terminal], [], [], PATIENCE)[0]:
                text += os.read(terminal, 4096).decode(errors="replace")
        assert not until or until in text, (until, text)
        return text

    try:
        for prompt, answer in exchanges:
            read(prompt)
            os.write(terminal, answer.encode() + (b"" if answer == "\x04" else b"\n"))
        output = read()
        return process.wait(PATIENCE), output
    finally:
        process.kill()
        os.close(terminal)


def test_a_terminal_is_asked_for_each_step(cluster, disk, tmp_path):
    node = cluster.found()
    services = [(f"Turn on {one['title'].lower()}?", "") for one in node.json("setup")["services"]]
    answers = [("user name:", "Not Valid"), ("invalid user name", "ana"), ("[stead.local]", ""), ("TLS (auto", "off"), *services]
    answers += [("Back up to", "dir"), ("Directory", str(disk)), ("every", ""), ("recovery kit", str(tmp_path / "kit"))]
    answers += [("Send alerts by", "")]
    assert converse(node, ("user name:", "\x04"))[0] == 1
    assert converse(node, *answers, ("Continue?", "n"))[0] == 1
    assert node.json("setup")["administrators"] == [] and not (tmp_path / "kit").exists()

    code, output = converse(node, *answers, ("Continue?", "y"))
    assert code == 0 and "/signin?next=/setup#invite=" in output and (tmp_path / "kit").read_text()
    code, output = converse(node, ("[ana]", ""), ("[stead.local]", ""), ("TLS (off", ""), *services, ("Send alerts by", ""))
    assert code == 0 and "Nothing to change" in output and str(disk) in output


def test_a_rename_needs_no_restart(cluster):
    node = cluster.found("--tls", "auto", "--enable", "oidc", "--web-listen", "0.0.0.0:0")
    other, ca = cluster.add(), cluster_ca(node)
    node.run("user", "create", "ben")
    node.run("bucket", "create", "photos")

    def get(host, gateway, path):
        return curl("--cacert", ca, "--connect-to", "::127.0.0.1:", f"https://{host}:{port(node, gateway)}{path}")

    for name in ("first.test", "second.test"):
        assert not node.json("setup", "--name", name)["restarted"]
        for member in (node, other):
            for host in (name, f"app.{name}", f"photos.s3.{name}"):
                wait_for(lambda member=member, host=host: serial(member, ca, host))
        console = f"https://{name}:{port(node, 'web')}"
        assert json.loads(get(name, "web", "/oidc/.well-known/openid-configuration"))["issuer"] == f"{console}/oidc"
        assert f"{console}/signin#invite=" in node.run("user", "invite", "ben").stdout
        assert name not in node.run("console").stdout
        assert "NoSuchBucket" in get(f"missing.s3.{name}", "s3", "/")
        assert "AccessDenied" in get(f"photos.s3.{name}", "s3", "/missing/key")
    assert not serial(node, ca, "first.test")


def test_another_machine_opens_every_printed_address(hosts, lab):
    node, client = hosts.new(), lab.host()
    with started_for_people(node) as screen:
        assert "stead setup --all-networks" in screen and "/signin?next=/setup#" in screen
        assert node.json("setup", "--all-networks", "--admin", "ana")["restarted"]
        node.run("module", "enable", "webdav,nfs,registry,postgres,solid")
        node.run("bucket", "create", "photos")
        screens = Path(f"{node.data}.out").read_text().split("Stead is up.")
        assert len(screens) == 3 and "--all-networks" not in screens[2] and "next=/setup" not in screens[2]
        commands = [["console"], ["module", "list"], ["status"], ["setup"], ["user", "invite", "ana"]]
        texts = [screens[2], *(node.run(*command).stdout for command in commands)]
        texts += [curl("--unix-socket", f"{node.data}/stead.sock", f"http://node/api/v1/{path}") for path in ("files", "exports")]
        found = [re.findall(r"\w+://([\w.]+):(\d+)", text) for text in texts]
        assert all(found), texts
        addresses = {address for some in found for address in some}
        assert {host for host, _ in addresses} == {f"{NET}.1"} and len(addresses) >= 9, texts
        for host, number in addresses:
            client.inside("bash", "-c", f"exec 3<>/dev/tcp/{host}/{number}")
        link = urlsplit(node.run("console").stdout.strip())
        token = json.dumps({"token": link.fragment})
        assert curl("--cacert", cluster_ca(node), "--json", token, f"https://{link.netloc}/session", prefix=client.prefix) == "{}"


def test_a_restart_keeps_the_process_and_does_not_join_again(cluster, tmp_path):
    first = cluster.found()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        # This socket stands in for systemd.
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(PATIENCE)
        node = cluster.new()
        node.prefix = ["env", f"NOTIFY_SOCKET={tmp_path}/notify"]
        cluster.nodes.append(node.start("--join", first.ticket(), "--name", "attic", wait=False))
        first.run("approve", node.wait_code())
        endpoints = node.wait_ready().ready["endpoints"]
        while b"READY=1" not in manager.recv(4096):
            pass

        assert call(node, first.ready, "POST", "node/restart").status == 202
        assert node.wait_ready().ready["endpoints"] == endpoints and node.process.poll() is None
        assert [manager.recv(4096).split() for _ in range(2)] == [[b"STATUS=Restarting"], [b"READY=1", b"STATUS=Running"]]
        assert Path(f"/proc/{node.process.pid}/comm").read_text() == "stead\n"
        assert len(ok(node, first.ready, "GET", "cluster")["nodes"]) == 2

        assert first.json("setup", "--tls", "auto")["restart_next"] == ["attic"]
        wait_for(lambda: node.json("setup")["restart_required"])
        assert node.json("restart") == {"state": "running"}
        assert node.wait_ready().ready["endpoints"]["web"].startswith("https://")
        assert node.stop() == 0


def test_a_browser_on_another_machine_completes_the_setup(hosts, lab, disk):
    node, client = hosts.new(), lab.host()
    receiver = Webhook(f"{NET}.254")
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    with receiver, started_for_people(node, "--listen", ":7300") as screen:
        given = {"link": re.search(r"http\S+/signin\S+", screen)[0], "administrator": "ana", "password": PASSWORD}
        given |= {"clusterName": "home.test", "services": ["Files on laptops"], "backupDirectory": str(disk), "webhook": receiver.url}
        result = json.loads(run_flow("setup", prefix=client.prefix, **given))
        receiver.shutdown()
        assert result["origin"] == f"https://{NET}.1:7302" and result["ca"] == node.run("tls", "ca").stdout
        assert result["kit"].strip() in node.run("backup", "kit", "default").stdout
        status = node.json("setup")
        assert (status["name"], status["administrators"]) == ("home.test", ["ana"]) and receiver.requests
        assert [one["name"] for one in status["services"] if one["enabled"]] == ["files"]
