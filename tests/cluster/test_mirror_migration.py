"""Follows docs/mirror-migration.md with real nginx and rsyncd, and compares every URL and module."""

import contextlib
import os
import pathlib
import re
import socket
import subprocess
import urllib.parse

import pytest
from mirrors import fetch, free_port, wait_rotation
from nodes import BINARY, Node, wait_for
from upstreams import Upstream, run, write

GUIDE = (pathlib.Path(__file__).parents[2] / "docs/mirror-migration.md").read_text()

NGINX = """user {user};
pid /var/log/nginx/pid;
events {{}}
http {{
    access_log /var/log/nginx/access.log;
    {temporary}
    include sites/*.conf;
}}
"""
SITE = """server {
    listen 127.0.0.1:80;
    root /srv/www;
    autoindex on;
    location /packages/ { alias /srv/www/debian/pool/; }
    location /staff/ { deny all; }
}
"""
RSYNCD = """use chroot = no
munge symlinks = no
reverse lookup = no
uid = {uid}
gid = {gid}
[debian]
    path = /srv/www/debian
[ fedora-epel ]
    comment = Extra packages
    path = /srv/www/pub/epel/
[epel-9]
    path = /srv/www/pub/epel/9
"""
SCRIPT = """#!/bin/sh
OPTIONS="-a --delete --exclude=debug/"
pull() { rsync $OPTIONS "$1/" "/srv/www/$2/"; }
pull DEBIAN debian
pull EPEL pub/epel
"""


def listening(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def crawl(port, path="/"):
    """The content of every file that the index pages link."""
    response = fetch(f"http://127.0.0.1:{port}{path}")
    if response.status != 200 or not path.endswith("/"):
        return {urllib.parse.unquote(path): response.text} if response.status == 200 else {}
    links = {urllib.parse.urljoin(path, link) for link in re.findall(r'href="([^"]+)"', response.text)}
    below = [link for link in links if link.startswith(path) and link != path]
    return {url: text for link in below for url, text in crawl(port, link).items()}


class Machine:
    """The guide's machine, below one directory and on free loopback ports."""

    def __init__(self, root):
        self.root = root
        self.ports = {port: free_port() for port in (80, 873, 8080, 8873)}
        self.blocks = iter(re.findall(r"```sh\n(.*?)```", GUIDE, re.DOTALL))
        self.prelude = 'stead() { "$STEAD_BIN" "$@"; }\nsudo() { [ "$1" = systemctl ] || "$@"; }\n' + next(self.blocks)

    def localize(self, text):
        text = re.sub(r":(80|873|8080|8873)\b", lambda match: f":{self.ports[int(match[1])]}", text)
        return re.sub(r"/(srv|etc|var/log)/", rf"{self.root}/\1/", text).replace("[::]", "127.0.0.1")

    def write(self, path, text):
        write(pathlib.Path(self.localize(path)), self.localize(text))

    def follow(self, errors=False):
        """Runs the guide's next block. The test starts and stops the services itself."""
        command = ["sh", "-ec", self.localize(self.prelude + "exec 2>&1\n" * errors + next(self.blocks))]
        return run(*command, cwd=self.root, env=os.environ | {"STEAD_BIN": BINARY})

    @contextlib.contextmanager
    def old_services(self):
        commands = [
            ["nginx", "-e", "stderr", "-c", f"{self.root}/etc/nginx/nginx.conf", "-g", "daemon off;"],
            ["rsync", "--daemon", "--no-detach", f"--config={self.root}/etc/rsyncd.conf", "--address=127.0.0.1"],
        ]
        commands[1].append(f"--port={self.ports[873]}")
        processes = [subprocess.Popen(command, stdin=subprocess.DEVNULL) for command in commands]
        try:
            wait_for(lambda: listening(self.ports[80]) and listening(self.ports[873]))
            yield
        finally:
            for process in processes:
                process.terminate()
                process.wait()

    def content(self, http, rsync):
        """Every public file, by URL or by module and path."""
        files = crawl(self.ports[http]) | crawl(self.ports[http], "/packages/") | crawl(self.ports[http], "/robots.txt")
        base = f"rsync://127.0.0.1:{self.ports[rsync]}"
        for module in (line.split()[0] for line in run("rsync", f"{base}/").splitlines()):
            copy = self.root / "client" / module
            copy.mkdir(parents=True, exist_ok=True)
            run("rsync", "-a", "--delete", "--ignore-times", f"{base}/{module}/", copy)
            files |= {(module, str(path.relative_to(copy))): path.read_text() for path in copy.rglob("*") if path.is_file()}
        return files


@pytest.fixture
def machine(cluster):
    cluster.directory.chmod(0o755)
    machine = Machine(cluster.directory)
    with Upstream(machine.root / "hub", "debian") as debian, Upstream(machine.root / "hub", "epel") as machine.epel:
        for path in ("README", "pool/main/a+b_1.0~2.deb", "pool/with space.deb", "debug/omitted"):
            debian.write(path, path)
        (debian.root / "current").symlink_to("pool")
        machine.epel.write("9/x86_64/a.rpm", "first")
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        temporary = "".join(f"{kind}_temp_path /var/log/nginx/{kind};" for kind in kinds)
        machine.write("/etc/nginx/nginx.conf", NGINX.format(user=run("id", "-un").strip(), temporary=temporary))
        machine.write("/etc/nginx/sites/mirror.conf", SITE)
        rsyncd = RSYNCD.format(uid=os.getuid(), gid=os.getgid())
        machine.write("/etc/rsyncd.conf", rsyncd if os.getuid() == 0 else re.sub(r"[ug]id = \d+\n", "", rsyncd))
        machine.write("/srv/sync.sh", SCRIPT.replace("DEBIAN", debian.rsync_url).replace("EPEL", machine.epel.rsync_url))
        machine.write("/etc/cron.d/mirror", "17 */6 * * * mirror /srv/sync.sh > /dev/null 2>&1\n")
        machine.write("/srv/www/robots.txt", "User-agent: *\nDisallow: /pub/\n")
        machine.write("/srv/www/staff/salaries", "private")
        machine.write("/var/log/nginx/access.log", "")
        (machine.root / "srv/www/pub").mkdir()
        (machine.root / "srv/www/pub/debian").symlink_to("../debian")
        run("sh", machine.root / "srv/sync.sh")
        yield machine


def test_the_guide_keeps_every_url_and_module(cluster, machine):
    node = Node(machine.root / "srv/stead", 1)
    with machine.old_services():
        before = machine.content(80, 873)
        assert {"/pub/debian/current/with space.deb", "/packages/main/a+b_1.0~2.deb", ("epel-9", "x86_64/a.rpm")} < set(before)
        printed = machine.follow(errors=True)
        for command in re.findall("stead mirror adopt \\w+ /.*", GUIDE):
            assert machine.localize(command) in printed
        machine.follow()
        _, command, *options = next(machine.blocks).split()
        cluster.nodes.append(node.start(*options, command=command))
        machine.follow()
        assert machine.follow() == ""
        after = machine.content(8080, 8873)
    assert before.items() <= after.items() and "private" not in after.values()
    assert fetch(f"http://127.0.0.1:{machine.ports[8080]}/staff/salaries").status == 404
    assert (machine.root / "srv/www/debian/README").stat().st_nlink > 1

    node.stop()
    machine.follow()
    node.start(*options)
    wait_rotation(node, "epel", ["local"])
    assert machine.content(80, 873) == after
    machine.epel.write("9/x86_64/a.rpm", "second")
    node.run("mirror", "sync", "epel", "--wait")
    assert fetch(f"http://127.0.0.1:{machine.ports[80]}/pub/epel/9/x86_64/a.rpm").text == "second"

    node.stop()
    machine.follow()
    with machine.old_services():
        assert machine.content(80, 873) == before
    assert (machine.root / "etc/cron.d/mirror").exists() and next(machine.blocks, None) is None
