"""MQTT push triggers from a real mosquitto, as docs/reference/mirrors.md describes them."""

import contextlib
import pathlib
import re
import socket
import subprocess
import time

import pytest
from mirrors import apply, fetch, free_port
from nodes import BINARY, wait_for
from servers import certificate
from upstreams import Upstream, run

MANUAL = (pathlib.Path(__file__).parents[3] / "docs/reference/mirrors.md").read_text()
EXAMPLE = re.search(r"```toml\n(\[mqtt\].*?)```", MANUAL, re.DOTALL)[1]
PROJECTS = ("debian", "epel", "fedora", "unmapped")
PASSWORD = "correct horse"
DEBIAN = "rsync/hub.example.org/debian"


class Broker:
    """mosquitto with TLS and a password."""

    def __init__(self, directory):
        self.port, self.config = free_port(), directory / "mosquitto.conf"
        self.ca, key = certificate(directory)
        passwords = directory / "passwords"
        run("mosquitto_passwd", "-c", "-b", passwords, "mirror", PASSWORD)
        self.config.write_text(
            f"user root\nlistener {self.port} 127.0.0.1\ncertfile {self.ca}\nkeyfile {key}\npassword_file {passwords}\n"
        )
        self.start()

    def start(self):
        self.process = subprocess.Popen(["mosquitto", "-c", self.config])

        def listening():
            with socket.socket() as client:
                return client.connect_ex(("127.0.0.1", self.port)) == 0

        wait_for(listening)

    def close(self):
        self.process.kill()
        self.process.wait()

    def publish(self, topic, *options, text="updated"):
        login = ["-h", "localhost", "-p", str(self.port), "--cafile", self.ca, "-u", "mirror", "-P", PASSWORD]
        run("mosquitto_pub", *login, "-q", "1", "-t", topic, *(options or ["-s"]), input=text)


@pytest.fixture
def setup(cluster, monkeypatch):
    """A broker, an upstream and the manual's fleet file for them."""
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "10")
    with contextlib.closing(Broker(cluster.directory)) as broker, Upstream(cluster.directory / "upstream") as upstream:
        upstream.write("file", "first")
        text = "".join(f'[project.{name}]\nupstream = "{upstream.rsync_url}"\nschedule = "manual"\n' for name in PROJECTS)
        text += EXAMPLE.replace('mqtts://hub.example.org"', f'mqtts://127.0.0.1:{broker.port}"\nca_file = "{broker.ca}"')
        yield broker, upstream, text


def set_password(node, password):
    run(BINARY, "--data", node.data, "secret", "set", "mqtt-password", input=f"{password}\n")


def requests(node):
    """The log position of each project's last sync request."""
    projects = node.query("mirror", "status")["nodes"]["local"]["projects"]
    return {name: copy["sync_request"] for name, copy in projects.items()}


@contextlib.contextmanager
def requesting(node, *projects):
    """Checks that the block causes sync requests for exactly these projects."""
    before = requests(node)
    yield
    wait_for(lambda: all(requests(node)[name] > before[name] for name in projects), 60)
    time.sleep(1.5)
    assert {name for name, position in requests(node).items() if position != before[name]} == set(projects)


def metric(node, name):
    text = fetch(f"{node.ready['endpoints']['api']}/metrics").text
    return int(re.search(rf"^stead_mirror_mqtt_{name} (\d+)", text, re.MULTILINE)[1])


def wait_warning(node, text):
    wait_for(lambda: text in node.run("doctor", check=False).stdout, 60, f"no check mentions {text!r}")
    assert metric(node, "connected") == 0


def subscribe(node, text):
    set_password(node, PASSWORD)
    apply(node, text)
    wait_for(lambda: all(requests(node)[name] for name in PROJECTS[:3]))


def test_messages_sync_their_projects_and_floods_are_combined(cluster, setup):
    broker, upstream, text = setup
    broker.publish(DEBIAN, "-r", "-s", text="x" * (3 << 20))
    node = cluster.found("--enable", "mirror")
    subscribe(node, text)
    with requesting(node):
        broker.publish("rsync/other")
    assert (metric(node, "connected"), metric(node, "messages_total")) == (1, 0)

    upstream.write("file", "second")
    with requesting(node, "epel", "fedora"):
        broker.publish("rsync/é/fedora")
    wait_for(lambda: fetch(f"{node.ready['endpoints']['mirror']}/epel/file").text == "second")
    with requesting(node, "debian"):
        broker.publish(f"{DEBIAN}/pool", text="x" * (1 << 20))

    head = requests(node)["debian"]
    with requesting(node, "debian", "epel", "fedora"):
        broker.publish(DEBIAN, "-l", text="updated\n" * 900)
        broker.publish("rsync/hub/fedora")
    assert metric(node, "messages_total") == 903 and max(requests(node).values()) - head < 12

    apply(node, text.partition("[mqtt]")[0])
    wait_for(lambda: metric(node, "connected") == 0)
    with requesting(node):
        broker.publish(DEBIAN)
    assert "mqtt" not in node.run("doctor", check=False).stdout


def test_failures_are_reported_and_projects_catch_up(cluster, setup):
    broker, _, text = setup
    node = cluster.found("--enable", "mirror")
    assert "stead secret set" in apply(node, text, check=False).stderr
    assert node.run("mirror", "show", check=False).returncode == 1
    set_password(node, "wrong horse")
    apply(node, re.sub("ca_file.*", "", text))
    wait_warning(node, "issuer is not trusted")
    apply(node, text)
    wait_warning(node, "the login was refused")
    with requesting(node, *PROJECTS[:3]):
        set_password(node, PASSWORD)

    with requesting(node, *PROJECTS[:3]):
        broker.close()
        wait_warning(node, "cannot connect")
        broker.start()
    with requesting(node, "debian"):
        broker.publish(DEBIAN)
    outputs = node.log() + node.run("mirror", "show").stdout + node.run("mirror", "status", "--json").stdout
    assert "horse" not in outputs


def test_a_new_leader_takes_over_the_subscription(cluster, setup):
    broker, _, text = setup
    for _ in range(3):
        cluster.add("--enable", "mirror")
    cluster.settle()
    leader = cluster.leader()
    subscribe(leader, text)
    assert [metric(node, "connected") for node in cluster.nodes] == [int(node is leader) for node in cluster.nodes]
    before = requests(leader)
    leader.kill()
    successor = cluster.leader()
    wait_for(lambda: all(requests(successor)[name] > before[name] for name in PROJECTS[:3]))
    with requesting(successor, "debian"):
        broker.publish(DEBIAN)
