"""The edge agent: enrolment, outages, restores, revocation, listeners and certificates."""

import json
import os
import shutil
import socket
import ssl
import subprocess
import urllib.request

import pytest
from nodes import BINARY, Node, wait_for
from test_clocks import clock_environment
from upstreams import Upstream, run

HTTP, HTTPS, RSYNC, CONTROL, ACME = 18080, 18443, 18873, 18000, 18400


def get(path, ca=None):
    """Returns the body, or None if the request fails."""
    base = f"https://localhost:{HTTPS}" if ca else f"http://localhost:{HTTP}"
    context = ca and ssl.create_default_context(cafile=ca)
    try:
        with urllib.request.urlopen(base + path, timeout=30, context=context) as response:
            return response.read()
    except OSError:
        return None


def self_signed(directory):
    options = "-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout key.pem -out cert.pem"
    extensions = "-addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE"
    run("openssl", "req", *options.split(), *extensions.split(), cwd=directory)
    return directory / "cert.pem", directory / "key.pem"


class Fleet:
    """One member, one upstream and the node `a`."""

    def __init__(self, cluster, upstream):
        self.cluster, self.upstream, self.directory, self.edges = cluster, upstream, cluster.directory, []
        upstream.write("file", "first")
        self.member = self.add_member()
        self.apply()
        self.token = self.new_token()

    def add_member(self):
        self.cluster.settings = f'[mirror]\nlisten = "127.0.0.1:{CONTROL + self.cluster.made}"\n'
        return self.cluster.add("--enable", "mirror")

    def apply(self, more="", project="", member=None):
        path = self.directory / "fleet.toml"
        path.write_text(
            f'[project.demo]\nupstream = "{self.upstream.rsync_url}"\n{project}\n[node.a]\nhostname = "localhost"\n'
            f"http_port = {HTTP}\nhttps_port = {HTTPS}\nrsync_port = {RSYNC}\n{more}\n"
        )
        (member or self.member).run("mirror", "apply", path)

    def new_token(self):
        return self.member.run("mirror", "token", "a").stdout

    def edge(self, *arguments, token=None, name="edge", **environment):
        edge = Node(self.directory / name, name)
        environment |= {"STEAD_EDGE_TOKEN": self.token if token is None else token, "STEAD_TEST_TIMER_DIVISOR": "20"}
        with open(f"{edge.data}.log", "wb") as log:
            command = [BINARY, "mirror", "edge", "--data", edge.data, *arguments]
            edge.process = subprocess.Popen(command, stderr=log, env=os.environ | environment)
        self.edges.append(edge)
        return edge

    def report(self):
        return self.member.query("mirror", "status")["nodes"]["a"]["report"] or {}


@pytest.fixture
def fleet(cluster, lab):
    """`lab` guarantees a private network namespace, in which the fixed ports are free."""
    with Upstream(cluster.directory / "upstream") as upstream:
        fleet = Fleet(cluster, upstream)
        yield fleet
        for edge in fleet.edges:
            edge.end()
            print(edge.log())


def wait_served(text=b"first", path="/demo/file", ca=None):
    wait_for(lambda: text in (get(path, ca) or b""), 120, f"{path} lacks {text}")


def assert_fails(edge, code):
    assert edge.process.wait(60) == 1 and code in edge.log(), edge.log()


def test_a_token_enrols_one_edge_until_it_is_revoked(fleet):
    for token in ("", fleet.token[:-9]):
        assert_fails(fleet.edge(token=token), "STEAD-0535")
        assert not (fleet.directory / "edge").exists()
    edge = fleet.edge()
    wait_served()
    assert_fails(fleet.edge(name="second"), "STEAD-0535")
    locked = edge.run("mirror", "edge", check=False).stderr
    assert "STEAD-0001" in locked and "stop the other edge" in locked

    # As if the edge had crashed before it received the response to its enrolment.
    edge.kill()
    os.remove(f"{edge.data}/edge.json")
    edge = fleet.edge()
    wait_served()

    fleet.member.run("mirror", "revoke", "a")
    assert_fails(edge, "STEAD-0536")
    assert_fails(fleet.edge(), "STEAD-0536")
    fleet.upstream.hang()
    edge = fleet.edge(token=fleet.new_token())
    wait_served()

    # An outdated token does not replace the working key.
    edge.stop()
    fleet.edge()
    fleet.apply('sponsor = "Renewed"')
    wait_served(b"Renewed", "/")


def test_an_edge_restarts_syncs_and_serves_without_the_cluster(fleet):
    fleet.apply(project='schedule = "2s"')
    edge = fleet.edge()
    wait_served()
    fleet.member.kill()
    assert edge.stop() == 0
    fleet.edge(token="")
    fleet.upstream.write("file", "second")
    wait_served(b"second")
    run("rsync", f"rsync://localhost:{RSYNC}/demo/file", fleet.directory / "copy")
    assert (fleet.directory / "copy").read_text() == "second"
    fleet.member.start("--enable", "mirror")
    wait_for(lambda: sum(row["requests"] for row in fleet.report().get("traffic", [])) >= 3)
    saved = run("cat", f"{edge.data}/traffic.json")
    assert "127.0.0.0/24" in saved and "127.0.0.1" not in saved


def test_an_edge_follows_a_cluster_restored_from_before_its_enrolment(fleet):
    member, backup = fleet.member, fleet.directory / "backup"
    member.stop()
    shutil.copytree(member.data, backup)
    member.start("--enable", "mirror")
    fleet.apply('sponsor = "Later"')
    fleet.edge()
    wait_served(b"Later", "/")
    member.run("mirror", "sync", "demo", "--wait")
    member.stop()
    shutil.rmtree(member.data)
    backup.rename(member.data)
    member.start("--enable", "mirror")
    wait_for(lambda: b"Later" not in get("/"))
    fleet.upstream.write("file", "second")
    member.run("mirror", "sync", "demo", "--wait")
    assert get("/demo/file") == b"second"


@pytest.mark.full
def test_an_edge_fails_over_to_a_member_that_joined_after_its_token(fleet):
    edge = fleet.edge()
    second, _ = fleet.add_member(), fleet.add_member()
    fleet.cluster.settle()
    wait_for(lambda: f":{CONTROL + 2}" in run("cat", f"{edge.data}/edge.json"))
    fleet.member.pause()
    fleet.apply('sponsor = "Failover"', member=second)
    wait_served(b"Failover", "/")


def test_an_edge_with_a_wrong_clock_reports_and_retries_a_busy_port(fleet):
    with socket.create_server(("127.0.0.1", HTTP)):
        fleet.edge(**clock_environment(FAKETIME="-30y"))
        wait_for(lambda: "http_port" in str(fleet.report().get("errors")))
    wait_served()


def test_https_with_the_operators_files(fleet):
    content = os.urandom(5_000_001)
    fleet.upstream.write("large", content)
    cert, key = self_signed(fleet.directory)
    assert_fails(fleet.edge("--tls-cert", cert, "--tls-key", cert), "STEAD-0537")
    edge = fleet.edge("--tls-cert", cert, "--tls-key", key)
    wait_served(ca=cert)
    with open(f"{edge.data}/trees/demo/large", "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    key.write_text("damaged")
    wait_for(lambda: "cannot update the certificate" in edge.log())
    assert get("/demo/large", cert) == content
    self_signed(fleet.directory)
    wait_served(ca=cert)


def test_acme_certificates_are_obtained_renewed_and_kept(fleet):
    cert, key = self_signed(fleet.directory)
    config, root = fleet.directory / "pebble.json", fleet.directory / "root.pem"
    settings = {
        "listenAddress": f"127.0.0.1:{ACME}",
        "managementListenAddress": f"127.0.0.1:{ACME + 1}",
        "certificate": str(cert),
        "privateKey": str(key),
        "httpPort": HTTP,
        "certificateValidityPeriod": 15,
    }
    config.write_text(json.dumps({"pebble": settings}))
    fleet.apply(f'[acme]\ndirectory = "https://localhost:{ACME}/dir"\nca = """{cert.read_text()}"""')
    edge = fleet.edge()
    wait_for(lambda: "cannot update the certificate" in edge.log())

    def served():
        return ssl.get_server_certificate(("localhost", HTTPS))

    pebble = subprocess.Popen(["pebble", "-config", config], env=os.environ | {"PEBBLE_VA_NOSLEEP": "1"})
    try:
        wait_for(lambda: "obtained a certificate" in edge.log())
        first = served()
        run("curl", "-sSf", "--cacert", cert, "-o", root, f"https://localhost:{ACME + 1}/roots/0")
        wait_served(ca=root)
        wait_for(lambda: served() != first)
        wait_for(lambda: fleet.report()["certificate"]["not_after"])
    finally:
        pebble.kill()
        pebble.wait()
    renewed = served()
    edge.stop()
    edge = fleet.edge()
    wait_for(lambda: "listening on https" in edge.log())
    assert served() == renewed
    wait_served()
