"""The mirror redirector and monitor: routing rules, rotation, alerts, quorum loss and the limits of an edge's key."""

import contextlib
import http.server
import json
import threading
import time
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from mirrors import Edge, apply, endpoint, fetch, free_port, wait_rotation
from mmdb_writer import MMDBWriter
from netaddr import IPSet
from nodes import wait_for
from upstreams import Upstream, run

SETTINGS = '[proxy]\ntrusted = ["127.0.0.1"]\n[mirror]\nprobe_interval_secs = 1\nsample_interval_secs = 1\n'


class Fleet:
    """The project `demo` on the edges `a` and `b`, all on loopback."""

    def __init__(self, cluster, stack):
        self.cluster, self.stack, self.directory = cluster, stack, cluster.directory
        self.upstream = stack.enter_context(Upstream(self.directory / "upstream"))
        for path in ("hot/file", "cold/file"):
            self.upstream.write(path, path)
        self.ports = {name: free_port() for name in "ab"}
        self.edges = {}

    def start(self, members=1, settings="", options=(), **tables):
        for _ in range(members):
            self.cluster.settings = f'{SETTINGS}listen = "127.0.0.1:{free_port()}"\n{settings}'
            self.member = self.cluster.add("--enable", "mirror")
        self.cluster.settle()
        self.apply(**tables)
        for name in self.ports:
            (self.directory / f"{name}.token").write_text(self.member.run("mirror", "token", name).stdout)
            self.edges[name] = self.stack.enter_context(Edge(self.directory, name, *options))
        self.wait("ab")

    def apply(self, project="", **nodes):
        text = f'[project.demo]\nupstream = "{self.upstream.rsync_url}"\n{project}\n'
        for name, port in self.ports.items():
            text += f'[node.{name}]\nhostname = "127.0.0.1"\nhttp_port = {port}\nrsync_port = 0\n'
            text += f"{nodes.get(name, '')}\n"
        apply(self.member, text)

    def wait(self, nodes):
        return wait_rotation(self.member, "demo", nodes)

    def get(self, path, client="192.0.2.1", scheme="http"):
        return fetch(endpoint(self.member) + path, headers={"X-Forwarded-For": client, "X-Forwarded-Proto": scheme})

    def route(self, path="hot/file", **options):
        """Returns the chosen node, or else the location or status, and the rule."""
        response = self.get(f"/demo/{path}", **options)
        names = {f"http://127.0.0.1:{port}/demo/{path}": name for name, port in self.ports.items()}
        location = response.headers["Location"]
        return names.get(location, location or response.status), response.headers["X-Stead-Route"]


@pytest.fixture
def fleet(cluster):
    with contextlib.ExitStack() as stack:
        yield Fleet(cluster, stack)


def write_mmdb(path, records):
    writer = MMDBWriter(ip_version=6, ipv4_compatible=True, int_type="u32")
    for network, record in records.items():
        writer.insert_network(IPSet([network]), record)
    writer.to_db_file(str(path))


def test_clients_are_routed_by_prefix_asn_and_location(fleet, monkeypatch):
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "10")
    city, asn = fleet.directory / "city.mmdb", fleet.directory / "asn.mmdb"
    paris, boston = ({"location": {"latitude": y, "longitude": x}} for y, x in ((48.9, 2.4), (42.4, -71.1)))
    write_mmdb(city, {"192.0.2.0/24": boston, "198.51.100.0/24": paris, "2001:db8::/32": boston})
    write_mmdb(asn, {"198.51.100.128/25": {"autonomous_system_number": 64500}})
    fleet.start(
        settings=f'mmdb = ["{city}", "{asn}"]',
        a='prefixes = "192.0.2.0/24"\nlocation = { latitude = 52.4, longitude = 4.9 }\nsponsor = "<b>A & B"',
        b="asn = 64500\nlocation = { latitude = 40.7, longitude = -74.0 }",
    )
    assert fleet.route(client="192.0.2.9") == ("a", "prefix")
    assert fleet.route(client="198.51.100.200") == ("b", "asn")
    assert fleet.route(client="198.51.100.1") == ("a", "location")
    assert fleet.route(client="2001:db8::1") == ("b", "location")
    assert {fleet.route(client=f"10.0.{n}.1") for n in range(40)} == {("a", "capacity"), ("b", "capacity")}
    assert "&lt;b&gt;A &amp; B" in fleet.get("/status").text

    city.write_text("truncated")
    wait_for(lambda: "city.mmdb" in str(fleet.member.status()))
    assert fleet.route(client="198.51.100.1") == ("a", "location")
    write_mmdb(city, {"198.51.100.0/24": boston})
    wait_for(lambda: fleet.route(client="198.51.100.1") == ("b", "location"))


def test_a_node_gets_requests_only_for_its_published_subtrees(fleet):
    project, own = 'subtrees = { hot = "1 MB", cold = "1 MB" }\n', 'prefixes = "192.0.2.0/24"\n'
    fleet.start(project=project, a=own + 'projects = ["demo/hot"]')
    assert (fleet.route("hot/file")[0], fleet.route("cold/file")[0]) == ("a", "b")
    assert fleet.route("hot/../cold/file")[0] == 400
    assert fleet.get("/mirrorlist/demo/").text == f"http://127.0.0.1:{fleet.ports['b']}/demo/\n"

    fleet.upstream.hang()
    fleet.apply(project, a=own, b="drain = true")
    assert fleet.route("cold/file") == (503, "unavailable")
    fleet.apply(f'{project}fallback = "{fleet.upstream.http_url}"', a=own, b="drain = true")
    assert fleet.route("cold/file") == (f"{fleet.upstream.http_url}/cold/file", "fallback")
    fleet.upstream.resume()
    wait_for(lambda: fleet.route("cold/file")[0] == "a")


def test_https_clients_go_only_to_nodes_with_https(fleet):
    cert, key, port = fleet.directory / "cert.pem", fleet.directory / "key.pem", free_port()
    request = "req -x509 -newkey ed25519 -nodes -subj /CN=edge -addext subjectAltName=IP:127.0.0.1"
    run("openssl", *request.split(), "-addext", "basicConstraints=CA:FALSE", "-out", cert, "-keyout", key)
    fleet.start(
        settings=f'probe_ca = "{cert}"',
        options=("--tls-cert", cert, "--tls-key", key),
        a='prefixes = "192.0.2.0/24"\nhttps_port = 0',
        b=f"https_port = {port}",
    )
    wait_for(lambda: fleet.route(scheme="https")[0] == f"https://127.0.0.1:{port}/demo/hot/file")
    cert.write_text("")
    wait_for(lambda: fleet.route(scheme="https")[0] == 503)
    assert "HTTPS probes fail" in str(fleet.wait("ab")["b"]["problems"])


def test_edges_enrol_with_a_cluster_that_uses_its_own_ca(fleet):
    fleet.start(settings='[tls]\nmode = "auto"')
    assert endpoint(fleet.member).startswith("https:")
    assert "has no certificate" in str(fleet.wait("ab")["a"]["problems"])


def test_corrupt_and_stale_copies_leave_and_rejoin_rotation(fleet):
    fleet.start(a='prefixes = "192.0.2.0/24"')
    fleet.upstream.hang()
    (fleet.directory / "a/trees/demo/hot/file").write_text("bit rot!")
    assert fleet.wait("b")["a"]["projects"]["demo"]["state"] == "corrupt"
    assert fleet.route()[0] == "b"
    fleet.upstream.resume()
    fleet.wait("ab")
    assert fetch(fleet.get("/demo/hot/file").headers["Location"]).text == "hot/file"

    fleet.upstream.hang()
    fleet.apply('schedule = "1s"\nfreshness.max_age = "5s"')
    assert fleet.wait("")["a"]["projects"]["demo"]["state"] == "stale"
    assert fleet.route() == (503, "unavailable")
    fleet.upstream.resume()
    wait_for(lambda: fleet.route()[0] in ("a", "b"))


def test_an_offline_edge_raises_and_resolves_an_alert(fleet, monkeypatch):
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "10")
    alerts = []

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            alerts.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
            self.send_response(204)
            self.end_headers()

    server = fleet.stack.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Receiver))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    fleet.stack.callback(server.shutdown)
    fleet.start(settings="[alerts]\ndelay_seconds = 1\nrecovery_seconds = 1")
    fleet.member.run("alert", "add", "test", "--webhook", f"http://127.0.0.1:{server.server_port}/")
    for change, state in ((fleet.edges["a"].kill, "firing"), (fleet.edges["a"].start, "resolved")):
        change()
        wait_for(lambda state=state: any("mirror node a" in alert and state in alert for alert in alerts), 120)


def test_an_edges_key_cannot_read_buckets_or_speak_for_another_edge(fleet):
    fleet.start(b='sponsor = "Only for b"')
    member = fleet.member
    member.s3().create_bucket(Bucket="private")
    member.s3().put_object(Bucket="private", Key="file", Body=b"private")
    state = json.loads((fleet.directory / "a/edge.json").read_text())
    secret, token = state["identity"]["key"], (fleet.directory / "a.token").read_text().strip()
    public = json.loads(state["identity"]["proof"]["payload"])
    for access_key in ("a", public, member.ready["access_key"]):
        with pytest.raises(ClientError, match="InvalidAccessKeyId|SignatureDoesNotMatch"):
            member.s3(access_key=access_key, secret_key=secret).get_object(Bucket="private", Key="file")
    for bearer in (secret, token):
        headers = {"Authorization": f"Bearer {bearer}"}
        for path in ("/api/v1/buckets", "/api/v1/mirror/fleet"):
            assert fetch(member.ready["endpoints"]["api"] + path, headers=headers).status == 401
            assert fetch(endpoint(member) + path, headers=headers).status == 404
    stored = b"".join(file.read_bytes() for file in (fleet.directory / "a").rglob("*") if file.is_file())
    assert member.ready["secret_key"].encode() not in stored
    assert Path(member.data, "secret.key").read_bytes().strip() not in stored

    # The real agent, with a's key and b's name. It is refused even while b has an unused token.
    for edge in fleet.edges.values():
        edge.stop()
    member.run("mirror", "token", "b")
    wait_for(lambda: fleet.wait("")["b"]["report_age_secs"] >= 2)
    renamed = time.monotonic()
    state["identity"]["node"] = "b"
    (fleet.directory / "a/edge.json").write_text(json.dumps(state))
    fleet.edges["a"].start()
    wait_for(lambda: "belongs to another node" in fleet.edges["a"].log())
    assert time.monotonic() - renamed < member.json("mirror", "status")["nodes"]["b"]["report_age_secs"]
    assert "Only for b" not in (fleet.directory / "a/edge.json").read_text()

    fleet.edges["b"].start()
    member.run("mirror", "revoke", "a")
    wait_for(lambda: fleet.route()[0] == "b")
    member.run("mirror", "revoke", "b")
    assert fleet.route() == (503, "unavailable")


def test_every_member_redirects_even_without_a_quorum(fleet):
    fleet.start(members=3, a='prefixes = "192.0.2.0/24"')
    for member in fleet.cluster.nodes:
        fleet.member = member
        fleet.upstream.write("hot/file", fleet.member.data)
        fleet.member.run("mirror", "sync", "--wait")
        fleet.wait("ab")
        assert fetch(fleet.get("/demo/hot/file").headers["Location"]).text == fleet.member.data
        wait_for(lambda: fleet.member.json("mirror", "traffic")["traffic"])
    for node in fleet.cluster.nodes[:2]:
        node.kill()
    assert fleet.route() == ("a", "prefix")
    fleet.edges["a"].kill()
    fleet.wait("b")
    assert fleet.route()[0] == "b"

    # The last member has no reports after a restart, and collects them without a quorum.
    fleet.member.kill()
    fleet.member.start("--enable", "mirror")
    wait_for(lambda: fleet.route()[0] == "b")
