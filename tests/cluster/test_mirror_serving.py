"""Aliases, `[serve]` options, index files, Metalink hashes and tree locks, with real clients."""

import contextlib
import fcntl
import os
import re
import socket
import subprocess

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
        self.ports, self.edges = {}, {}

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
            text += f'\n[node.{name}]\nhostname = "127.0.0.1"\nprojects = ["demo"]\n'
            text += f"http_port = {http}\nhttps_port = {https}\nrsync_port = {rsync}"
        return apply(self.member, text, check=check)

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
    ):
        done = fleet.apply(text, check=False)
        assert done.returncode != 0 and reason in done.stderr and "line 1" in done.stderr, (text, done.stderr)
    assert fetch(f"{fleet.redirector}/pub/deep/sub/file").text == "content"
