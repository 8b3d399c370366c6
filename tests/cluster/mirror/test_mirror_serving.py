"""Aliases, `[serve]` options, index files, Metalink hashes and tree locks, with real clients."""

import base64
import contextlib
import fcntl
import hashlib
import os
import re
import socket
import subprocess
import time
from xml.etree import ElementTree

import pytest
from mirrors import Edge, apply, endpoint, fetch, free_port, wait_rotation
from nodes import wait_for
from upstreams import Upstream, run

ALIASES = """
[alias.http]
"pub/linux/demo" = "demo"
"pub/deep" = "demo/dir"
"pub/other" = "other"
[alias.rsync]
"demo.org" = "demo"
deep = "demo/dir"
latest = "demo/latest"
escape = "demo/escape"
unassigned = "other"
everything = "/"
"""


class Fleet:
    """The projects `demo` and `other` on loopback. Edges hold only `demo`; without edges, the member holds both."""

    def __init__(self, cluster, stack):
        self.cluster, self.stack, self.directory = cluster, stack, cluster.directory
        self.upstream = stack.enter_context(Upstream(self.directory / "upstream"))
        self.upstream.write("dir/sub/file", "content")
        self.ports, self.edges, self.node_keys = {}, {}, {}

    def start(self, text="", nodes="a", options=()):
        self.cluster.settings = "[mirror]\nprobe_interval_secs = 1\n"
        self.member = self.cluster.found("--enable", "mirror")
        self.redirector = endpoint(self.member)
        self.ports = {name: (free_port(), free_port(), free_port()) for name in nodes}
        self.apply(text)
        for name in nodes:
            (self.directory / f"{name}.token").write_text(self.member.run("mirror", "token", name).stdout)
            self.edges[name] = self.stack.enter_context(Edge(self.directory, name, *options))
        wait_rotation(self.member, "demo", nodes or ["local"])

    def apply(self, text, check=True):
        for name in ("demo", "other"):
            text += f'\n[project.{name}]\nupstream = "{self.upstream.rsync_url}"'
        for name, (http, https, rsync) in self.ports.items():
            text += f'\n[node.{name}]\nhostname = "127.0.0.1"\nprojects = ["demo"]\n{self.node_keys.get(name, "")}\n'
            text += f"http_port = {http}\nhttps_port = {https}\nrsync_port = {rsync}"
        return apply(self.member, text, check=check)

    def configure(self, text):
        """Applies options, and waits until the edge `a` uses them."""
        marker = f"# {os.urandom(8).hex()}"
        self.apply(f'serve.robots = "{marker}"\n{text}')
        wait_for(lambda: fetch(self.http("/robots.txt")).text == marker)

    def start_with_tls(self, *options):
        cert, key = self.directory / "cert.pem", self.directory / "key.pem"
        request = "req -x509 -newkey ed25519 -nodes -subj /CN=edge -addext subjectAltName=IP:127.0.0.1"
        run("openssl", *request.split(), "-out", cert, "-keyout", key)
        self.start(options=("--tls-cert", cert, "--tls-key", key, *options))

    def downloads(self, path, host="127.0.0.1"):
        """Commands that download a file over HTTP, HTTPS and rsync, to files with those names."""
        http, https, rsync = self.ports["a"]
        curl = ("curl", "-fsSk", "--noproxy", "*", "--retry", "5", "--retry-all-errors", "-o")
        return [
            (*curl, self.directory / "http", f"http://{host}:{http}{path}"),
            (*curl, self.directory / "https", f"https://{host}:{https}{path}"),
            ("rsync", "-IW", f"rsync://{host}:{rsync}{path}", self.directory / "rsync"),
        ]

    def sync(self, *options):
        self.member.run("mirror", "sync", "demo", "--wait", *options)

    def http(self, path, node="a"):
        return f"http://127.0.0.1:{self.ports[node][0]}{path}"

    def rsync(self, path):
        return f"rsync://127.0.0.1:{self.ports['a'][2]}{path}"


@pytest.fixture
def fleet(cluster):
    with contextlib.ExitStack() as stack:
        yield Fleet(cluster, stack)


def attempt(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def links(url):
    return re.findall('href="([^"]*)"', fetch(url).text)


def test_http_aliases_are_served_in_place_and_redirected_to_the_project(fleet):
    fleet.start(ALIASES)
    for path in ("/pub/linux/demo/dir/sub/file", "/pub/deep/sub/file", "/pub//d%65ep/sub/file"):
        assert fetch(fleet.http(path)).text == "content"
        assert fetch(fleet.redirector + path).headers["Location"] == fleet.http("/demo/dir/sub/file")
    for path in ("/pub", "/pub/linux", "/pub/deep", "/pub/deep/sub"):
        assert fetch(fleet.http(path)).headers["Location"] == f"{path}/"
        assert f"Index of {path}/" in fetch(fleet.http(f"{path}/")).text
    assert links(fleet.http("/")) == ["demo/", "pub/"]
    assert links(fleet.http("/pub/")) == ["../", "deep/", "linux/"]
    assert links(f"{fleet.redirector}/pub/") == ["/pub/deep/", "/pub/linux/", "/pub/other/"]
    for path in ("/pub/other/", "/pub/deeper/", "/pu/", "/pub/deep/../dir/sub/file"):
        assert fetch(fleet.http(path)).status == 404
    assert fetch(f"{fleet.redirector}/mirrorlist/pub/deep/").text == fleet.http("/demo/dir/\n")
    assert fleet.http("/demo/dir/sub/file") in fetch(f"{fleet.redirector}/metalink/pub/deep/sub/file").text
    wait_for(lambda: "demo" in str(fleet.member.json("mirror", "traffic")["traffic"]))


def test_rsync_aliases_expose_only_assigned_projects(fleet, tmp_path):
    (fleet.upstream.root / "latest").symlink_to("dir")
    fleet.start(ALIASES)
    trees = fleet.directory / "a/trees"
    (trees / "other/dir").mkdir(parents=True)
    (trees / "other/dir/hidden").write_text("hidden")
    (trees / "demo/escape").symlink_to("../other")

    modules = [line.split()[0] for line in run("rsync", fleet.rsync("/")).splitlines()]
    assert modules == ["deep", "demo", "demo.org", "escape", "everything", "latest"]
    for index, path in enumerate(("/demo.org/dir/", "/deep/", "/latest/", "/everything/demo/dir/")):
        run("rsync", "-a", fleet.rsync(path), tmp_path / str(index))
        assert (tmp_path / f"{index}/sub/file").read_text() == "content"
    run("rsync", "-a", fleet.rsync("/everything/"), tmp_path / "all")
    assert os.listdir(tmp_path / "all") == ["demo"]
    assert (tmp_path / "all/demo/dir/sub/file").read_text() == "content"
    for path in ("/escape/", "/unassigned/", "/everything/other/", "/everything/other/dir/hidden"):
        done = attempt("rsync", "-r", fleet.rsync(path))
        assert done.returncode != 0 and "hidden" not in done.stdout, path


@pytest.mark.parametrize("module", ["demo", "deep", "everything"])
def test_an_rsync_session_locks_its_tree(fleet, module):
    fleet.start(ALIASES)
    tree = os.open(fleet.directory / "a/trees/demo", os.O_RDONLY)
    fleet.stack.callback(os.close, tree)

    def is_free():
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(tree, fcntl.LOCK_EX | fcntl.LOCK_NB)
            fcntl.flock(tree, fcntl.LOCK_UN)
            return True

    assert is_free()
    with socket.create_connection(("127.0.0.1", fleet.ports["a"][2]), 60) as client, client.makefile() as lines:
        client.sendall(f"@RSYNCD: 30.0\n{module}\n".encode())
        lines.readline()
        assert lines.readline() == "@RSYNCD: OK\n"
        assert not is_free()
    wait_for(is_free)


def test_robots_txt_excludes_crawlers_but_not_wget(fleet, tmp_path):
    fleet.start()
    for url in (fleet.http("/robots.txt"), f"{fleet.redirector}/robots.txt"):
        assert fetch(url).text.endswith("User-agent: *\nDisallow: /\n")
    run("wget", "--no-proxy", "-r", "-np", "-nd", "-P", tmp_path, fleet.http("/demo/dir/"))
    assert (tmp_path / "file").read_text() == "content"
    fleet.node_keys["a"] = 'serve.robots = "# edge"'
    fleet.apply('serve.robots = "# fleet"')
    wait_for(lambda: fetch(fleet.http("/robots.txt")).text == "# edge")
    assert fetch(f"{fleet.redirector}/robots.txt").text == "# fleet"


def test_a_directory_serves_its_index_file_in_a_sandbox(fleet):
    fleet.upstream.write("dir/index.html", "<p>welcome")
    fleet.upstream.write("dir/sub/index.html/file", "a directory is not an index file")
    fleet.start(ALIASES, nodes="")
    url = f"{fleet.redirector}/pub/deep/"
    page = fetch(url)
    assert (page.text, page.headers["Content-Type"]) == ("<p>welcome", "text/html")
    assert page.headers["Content-Security-Policy"] == "sandbox allow-downloads"
    assert fetch(url, headers={"If-None-Match": page.headers["ETag"]}).status == 304
    assert fetch(url, headers={"Range": "bytes=3-"}).text == "welcome"
    assert links(f"{url}sub/") == ["../", "index.html/", "file"]


def test_packets_of_every_protocol_carry_the_dscp(lab, fleet):
    # The lab's network has only loopback, so the edge can bind all addresses.
    fleet.start_with_tls("--bind", "::")
    capture = fleet.stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(3)))
    capture.bind(("lo", 3))
    capture.setblocking(False)

    def marks(port):
        """The IP version and DSCP of the captured packets with data from a port."""
        found = set()
        with contextlib.suppress(BlockingIOError):
            while packet := capture.recv(256):
                version = packet[0] >> 4
                dscp, tcp = (
                    (packet[1] >> 2, packet[20:])
                    if version == 4
                    else (int.from_bytes(packet[:2]) >> 6 & 63, packet[40:])
                )
                if int.from_bytes(tcp[:2]) == port and len(tcp) > (tcp[12] >> 4) * 4:
                    found.add((version, dscp))
        return found

    for setting, value in (('"cs1"', 8), ("46", 46)):
        fleet.configure(f"serve.dscp = {setting}")
        for version, host in ((4, "127.0.0.1"), (6, "[::1]")):
            for port, command in zip(fleet.ports["a"], fleet.downloads("/demo/dir/sub/file", host), strict=True):
                marks(port)
                run(*command)
                assert (version, value) in marks(port), command


def test_a_network_shares_one_rate_across_protocols(fleet):
    content = os.urandom(2_000_000)
    fleet.upstream.write("large", content)
    fleet.start_with_tls()
    fleet.configure('serve.rate_limit = "1 MB/s"')
    started = time.monotonic()
    clients = [subprocess.Popen(command) for command in fleet.downloads("/demo/large")]
    assert [client.wait(120) for client in clients] == [0, 0, 0]
    assert 5 < time.monotonic() - started < 60
    assert all((fleet.directory / name).read_bytes() == content for name in ("http", "https", "rsync"))

    # At this rate, the downloads would take more than five minutes.
    fleet.configure('serve.rate_limit = "1 Mbit/s"')
    connections = [socket.create_connection(("127.0.0.1", fleet.ports["a"][0]), 60) for _ in range(20)]
    for connection in connections:
        fleet.stack.enter_context(connection).sendall(b"GET /demo/large HTTP/1.0\r\n\r\n")
    curl = (*fleet.downloads("/demo/large")[0], "--max-time", "30")
    run(*curl, "--user-agent", "stead-probe")
    run(*curl, "--interface", "127.0.1.1")
    fleet.configure('serve.prefix_limits = { "127.0.0.0/8" = "1 Mbit/s", "127.0.0.0/30" = "none" }')
    started = time.monotonic()
    for connection in connections:
        with connection.makefile("rb") as response:
            assert response.read().endswith(content)
    assert time.monotonic() - started < 60


def test_the_access_log_is_escaped_bounded_and_readable_by_the_planner(fleet):
    fleet.start(ALIASES)
    log, url = fleet.directory / "a/logs/access.log", fleet.http("/pub/deep/sub/file")

    def line(text):
        return wait_for(lambda: log.exists() and [line for line in log.read_text().splitlines() if text in line])[0]

    assert fetch(url).text == "content" and not log.parent.exists()
    fleet.configure(f"serve.access_log = true\n{ALIASES}")
    fetch(url, headers={"User-Agent": 'a"\\\t\xe9', "Referer": "http://example.org/"})
    run("rsync", fleet.rsync("/deep/"))
    start = r"127\.0\.0\.1 - - \[\d\d/\w{3}/\d{4}(:\d\d){3} \+0000\] "
    request = r'"GET /pub/deep/sub/file HTTP/1.1" 200 7 "http://example.org/" "a\x22\x5C\x09\xE9"'
    assert re.fullmatch(start + re.escape(request), line("example.org"))
    assert re.fullmatch(start + r'"RSYNC /deep RSYNC" 200 \d+ "-" "rsync"', line("RSYNC"))
    single = fleet.directory / "single.log"
    single.write_text(f"{line('example.org')}\n{line('RSYNC')}\n")
    assert "1 download" in fleet.member.run("mirror", "plan", "--access-log", single, check=False).stderr

    fleet.configure(
        f'serve.access_log = true\nserve.access_log_size = "1 MB"\nserve.access_log_anonymize = true\n{ALIASES}'
    )
    for _ in range(150):
        fetch(url, headers={"User-Agent": "x" * 10_000})
    fetch(f"{url}.last")
    assert line(".last").startswith("127.0.0.0 ")
    assert sorted(os.listdir(log.parent)) == ["access.log", "access.log.1", "access.log.2", "access.log.3"]
    assert 700_000 < sum(file.stat().st_size for file in log.parent.iterdir()) <= 1_000_000

    # Opening a FIFO without a reader blocks, like a stalled disk.
    os.mkfifo(log.with_name("fifo"))
    log.with_name("fifo").replace(log)
    for _ in range(500):
        assert fetch(url, headers={"User-Agent": "x" * 10_000}).text == "content"
    log.rename(log.with_name("fifo"))
    os.close(os.open(log.with_name("fifo"), os.O_RDONLY | os.O_NONBLOCK))
    wait_for(lambda: "dropping lines" in fleet.edges["a"].log())
    wait_for(lambda: fetch(f"{url}.again") and log.exists() and ".again" in log.read_text())


@pytest.mark.parametrize("nodes", ["", "a"])
def test_metalinks_have_the_size_and_hash(fleet, tmp_path, nodes):
    content = os.urandom(3 << 20)
    fleet.upstream.write("a+b c.iso", content)
    fleet.start(nodes=nodes)
    digest, url = (hashlib.sha256(content), f"{fleet.redirector}/metalink/demo/a%2Bb%20c.iso")
    file = ElementTree.fromstring(fetch(url).text).find("{*}file")
    assert (file.findtext("{*}size"), file.findtext("{*}hash")) == (str(len(content)), digest.hexdigest())
    head = fetch(file.findtext("{*}url"), "HEAD", {"Want-Repr-Digest": "sha-512=3, sha-256=10"})
    assert head.headers["Repr-Digest"] == f"sha-256=:{base64.b64encode(digest.digest()).decode()}:"
    run("aria2c", "--no-conf", "--all-proxy=", "--dir", tmp_path, url)
    assert (tmp_path / "a+b c.iso").read_bytes() == content
    for path in ("missing", "dir"):
        assert fetch(f"{fleet.redirector}/metalink/demo/{path}").status == 404


def test_dnf_verifies_repomd_while_edges_differ(fleet, tmp_path):
    repomd = fleet.upstream.root / "repodata/repomd.xml"
    run("createrepo_c", "--revision", "1", fleet.upstream.root)
    fleet.node_keys["b"] = "trusted = true"
    fleet.start(nodes="ab")
    old = repomd.read_bytes()
    new = old.replace(b"<revision>1<", b"<revision>2<")
    fleet.upstream.write("repodata/repomd.xml", new)
    fleet.sync("--node", "b")
    url = f"{fleet.redirector}/metalink/demo/repodata/repomd.xml"
    document = fetch(url).text
    hashes = {element.text for element in ElementTree.fromstring(document).iterfind("{*}files//{*}hash")}
    assert hashes == {hashlib.sha256(content).hexdigest() for content in (old, new)}

    def dnf(name, metalink):
        config = tmp_path / f"{name}.conf"
        config.write_text(f"[main]\nreposdir={tmp_path}\n[demo]\nname=demo\nproxy=\nmetalink={metalink}\n")
        return attempt("dnf", "-c", config, "--installroot", tmp_path / name, "--releasever", "1", "makecache")

    assert dnf("live", url).returncode == 0
    run("aria2c", "--no-conf", "--all-proxy=", "--dir", tmp_path, url)
    assert (tmp_path / "repomd.xml").read_bytes() in (old, new)

    # With the saved document, dnf accepts the alternate version and rejects any other.
    saved = tmp_path / "metalink.xml"
    saved.write_text(document)
    preferred = "a" if fleet.http("/") in ElementTree.fromstring(document).findtext("{*}file/{*}url") else "b"
    for name, expected in ((preferred, 0), ("ab".replace(preferred, ""), 1)):
        (fleet.directory / name / "trees/demo/repodata/repomd.xml").write_bytes(old + b"\n")
        done = dnf(name, saved.as_uri())
        assert done.returncode == expected, done.stderr
    assert "checksum" in done.stderr.lower()


def test_invalid_options_change_nothing(fleet):
    fleet.start(ALIASES, nodes="")
    for text, reason in (
        ('alias.http."demo/x" = "other"', "is a project"),
        ('alias.http."metalink/x" = "demo"', "is reserved"),
        ('alias.http = { pub = "demo", "pub/x" = "other" }', "overlaps"),
        ('alias.http."/pub" = "demo"', "leading slash"),
        ('alias.http.pub = "/"', "PROJECT/DIRECTORY"),
        ('alias.rsync.x = "demo/../other"', "PROJECT/DIRECTORY"),
        ('alias.rsync.x = "demo/%HOME%"', "without `%`"),
        ('alias.rsync.x = "deno"', 'did you mean "demo"'),
        ('alias.rsync.Demo = "other"', "already exists"),
        ('alias.rsync."a]b" = "demo"', "letters, digits"),
        ("serve.dscp = 64", "0 to 63"),
        ('serve.rate_limit = "50 MB"', "invalid rate"),
        ('serve.rate_limit = "1 kbit/s"', "at least 1 Mbit/s"),
        ('serve.prefix_limits."10.0.0.1/8" = "none"', "10.0.0.0/8"),
        ('serve.access_log_size = "1 kB"', "at least 1 MB"),
        ("serve.acess_log = true", 'did you mean "access_log"'),
    ):
        done = fleet.apply(text, check=False)
        assert done.returncode != 0 and reason in done.stderr and "line 1" in done.stderr, (text, done.stderr)
    assert fetch(f"{fleet.redirector}/pub/deep/sub/file").text == "content"
