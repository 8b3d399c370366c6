"""Follows docs/how-to/mirror-migration.md with real nginx and rsyncd, and compares every URL and module."""

import contextlib
import os
import pathlib
import re
import shlex
import socket
import ssl
import subprocess
import urllib.error
import urllib.parse
import urllib.request

import pytest
from mirrors import Edge, fetch, free_port, wait_rotation
from nodes import BINARY, Node, wait_for
from upstreams import Upstream, run, write

GUIDE = (pathlib.Path(__file__).parents[3] / "docs/how-to/mirror-migration.md").read_text()

PUBLIC = {"8080": 80, "8443": 443, "8873": 873}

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
    listen 127.0.0.1:443 ssl;
    ssl_certificate /etc/ssl/mirror.pem;
    ssl_certificate_key /etc/ssl/mirror.key;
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


def crawl(base, tls, path="/"):
    """The content of every file that the index pages link."""
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        with client.open(base + path, timeout=60) as response:
            text = response.read().decode()
    except urllib.error.HTTPError as error:
        error.close()
        return {}
    if not path.endswith("/"):
        return {urllib.parse.unquote(path): text}
    links = {urllib.parse.urljoin(path, link) for link in re.findall(r'href="([^"]+)"', text)}
    below = [link for link in links if link.startswith(path) and link != path]
    return {url: text for link in below for url, text in crawl(base, tls, link).items()}


class Machine:
    """The guide's machine, below one directory and on free loopback ports."""

    def __init__(self, root):
        self.root = root
        self.ports = {port: free_port() for port in (80, 443, 873, 8080, 8443, 8873)}
        self.blocks = iter(re.findall(r"```sh\n(.*?)```", GUIDE, re.DOTALL))
        self.prelude = 'stead() { "$STEAD_BIN" "$@"; }\nsudo() { [ "$1" = systemctl ] || "$@"; }\n' + next(self.blocks)

    def localize(self, text):
        # The public ports are the defaults, which the guide selects by deleting the keys.
        text = re.sub(r"/\^(\w+ = )(8080|8443|8873)/d", lambda m: f"s/^{m[1]}{m[2]}/{m[1]}{PUBLIC[m[2]]}/", text)
        text = re.sub(r"(:|_port = )(\d+)\b", lambda match: f"{match[1]}{self.ports.get(int(match[2]), match[2])}", text)
        return re.sub(r"/(srv|etc|var/log)/", rf"{self.root}/\1/", text).replace("mirror.example.org", "127.0.0.1")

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

    def content(self, http, https, rsync):
        """Every public file, by URL or by module and path."""
        tls = ssl.create_default_context(cafile=self.root / "etc/ssl/mirror.pem")
        files, secure = (
            crawl(base, tls) | crawl(base, tls, "/packages/") | crawl(base, tls, "/robots.txt")
            for base in (f"http://127.0.0.1:{self.ports[http]}", f"https://127.0.0.1:{self.ports[https]}")
        )
        assert files == secure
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
        (machine.root / "etc/ssl").mkdir()
        options = "-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout mirror.key -out mirror.pem"
        run("openssl", "req", *options.split(), "-addext", "subjectAltName=IP:127.0.0.1", cwd=machine.root / "etc/ssl")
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
    with contextlib.ExitStack() as running:
        with machine.old_services():
            before = machine.content(80, 443, 873)
            samples = {"/pub/debian/current/with space.deb", "/packages/main/a+b_1.0~2.deb", ("epel-9", "x86_64/a.rpm")}
            assert samples < set(before)
            printed = machine.follow(errors=True)
            assert "HTTPS beside HTTP needs an edge" in printed
            for command in re.findall("stead mirror adopt \\w+ /.*", GUIDE):
                assert f"\n  {machine.localize(command)}" in printed
            _, command, *options = next(machine.blocks).split()
            cluster.nodes.append(node.start(*options, command=command))
            machine.follow()
            machine.follow()
            (machine.root / "edge.token").rename(machine.root / "srv/edge.token")
            words = shlex.split(machine.localize(next(machine.blocks)))
            assert words[:7] == ["stead", "mirror", "edge", "--data", "$EDGE_DATA", "--token-file", "edge.token"]
            running.enter_context(Edge(machine.root / "srv", "edge", "--bind", "127.0.0.1", *words[7:]))
            wait_rotation(node, "epel", ["main"])
            assert machine.follow() == ""
            after = machine.content(8080, 8443, 8873)
        assert before.items() <= after.items() and "private" not in after.values()
        assert fetch(f"http://127.0.0.1:{machine.ports[8080]}/staff/salaries").status == 404
        assert (machine.root / "srv/www/debian/README").stat().st_nlink > 1

        machine.follow()
        wait_for(lambda: all(listening(machine.ports[port]) for port in PUBLIC.values()))
        assert machine.content(80, 443, 873) == after
        machine.epel.write("9/x86_64/a.rpm", "second")
        node.run("mirror", "sync", "epel", "--wait")
        package = fetch(f"http://127.0.0.1:{machine.ports[80]}/pub/epel/9/x86_64/a.rpm")
        assert (package.text, package.headers["Content-Type"]) == ("second", "application/x-redhat-package-manager")

    node.stop()
    machine.follow()
    with machine.old_services():
        assert machine.content(80, 443, 873) == before
    assert (machine.root / "etc/cron.d/mirror").exists() and next(machine.blocks, None) is None


def run_import(directory, *arguments):
    """Imports without root's right to read every directory."""
    prefix = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.getuid() == 0 else []
    command = [*prefix, BINARY, "mirror", "import", *arguments]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=60, check=False)


def test_restricted_directories_get_no_active_command(tmp_path):
    for name, mode in (("open", 0o755), ("geo", 0o755), ("staff", 0o750)):
        write(tmp_path / "www" / name / "file", name)
        (tmp_path / "www" / name).chmod(mode)
    rules = "location /geo/ { if ($outside) { return 403; } } include acl/*.conf; include absent/*.conf;"
    write(tmp_path / "nginx.conf", f"server {{ root {tmp_path}/www; {rules} }}")
    (tmp_path / "acl").mkdir()
    result = run_import(tmp_path, "--nginx", "nginx.conf")
    assert re.findall(r"^  (# )?stead mirror adopt (\w+)", result.stderr, re.MULTILINE) == [("# ", "geo"), ("", "open")]
    assert f"# nginx.conf:1 may restrict {tmp_path}/www/geo" in result.stderr
    assert "/staff/ not imported: it is not world-readable" in result.stderr and "staff" not in result.stdout

    (tmp_path / "acl").chmod(0)
    for keyword in ("include", "merge"):
        write(tmp_path / keyword, f"[open]\npath = {tmp_path}/www/open\n&{keyword} acl\n")
    inputs = (("--nginx", "nginx.conf"), ("--rsyncd", "include"), ("--rsyncd", "merge"))
    results = [run_import(tmp_path, *arguments) for arguments in inputs]
    (tmp_path / "acl").chmod(0o755)
    for result in results:
        assert result.returncode != 0 and re.search("cannot read .*acl/?: Permission denied", result.stderr)


def test_nested_projects_sync_after_adoption(cluster):
    root, www = cluster.directory, cluster.directory / "www"
    with Upstream(root / "hub", "nest") as outer, Upstream(root / "hub", "alt") as inner:
        for number in range(20):
            outer.write(f"file{number}", "outer")
            inner.write(f"file{number}", "inner")
        www.mkdir()
        write(root / "sync.sh", f"rsync -a {outer.rsync_url}/ {www}/nest/\nrsync -a {inner.rsync_url}/ {www}/nest/alt/\n")
        run("sh", root / "sync.sh")
        write(root / "nginx.conf", f"server {{ root {www}; }}")
        printed = run_import(root, "--nginx", "nginx.conf", "--script", "sync.sh", "--output", "fleet.toml").stderr
        node = cluster.add("--enable", "mirror")
        trees = re.findall(r"^  stead mirror adopt (\S+) (\S+)", printed, re.MULTILINE)
        assert len(trees) == 2
        for project, directory in trees:
            node.run("mirror", "adopt", project, directory)
        node.run("mirror", "apply", root / "fleet.toml")
        node.run("mirror", "sync", "--wait")
