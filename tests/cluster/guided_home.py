"""The three machines of first-node.md and first-three.md in network namespaces, and a laptop that uses them by name.

The commands come from the guides. There is no systemd here, so `stead up` stands for `stead service install`, with the
same options; test_deploy.py runs the real service. `stead setup` stands for the Set-up page, which test_household.py
drives in a browser. A directory that all nodes see stands for an off-site backup.
"""

import contextlib
import json
import re
import shlex
import socket
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from compute import remove_workloads
from dns_tools import CLIENT, UPSTREAM, dig
from lab import NET, ip
from manual import DOCS
from nodes import Cluster, wait_for

NAME = "stead.local"
HOSTS = ("attic", "cellar", "shed")
# These sections need a MinIO server, or repeat the guide without systemd.
OPTIONAL_SECTIONS = ("Bring your data", "Try a cluster without systemd")
COMMAND = re.compile(r"^(attic|cellar|shed)# (stead .+)\n((?:(?!\w+# |```).*\n)*)", re.MULTILINE)
BACKUP_INTERVAL = "5s"
# The target that the set-up creates.
OWN_DISK = "default"


def output(*command):
    done = subprocess.run(["timeout", "20", *map(str, command)], capture_output=True, check=False)
    if done.returncode:
        print(command[0], done.returncode, done.stdout[-200:], done.stderr[-200:])
    return done.stdout


def multicast_address():
    """The address that a one-shot multicast DNS query returns for the cluster's name."""
    question = b"".join(bytes([len(label)]) + label for label in f"{NAME}.".encode().split(b"."))
    with socket.socket(type=socket.SOCK_DGRAM) as client, contextlib.suppress(TimeoutError):
        client.settimeout(1)
        client.sendto(struct.pack(">6H", 7, 0, 1, 0, 0, 0) + question + struct.pack(">2H", 1, 1), ("224.0.0.251", 5353))
        prefix = re.escape(socket.inet_aton(CLIENT)[:3])
        found = re.search(b"\0\4(" + prefix + b".)", client.recv(2000), re.DOTALL)
        return found and socket.inet_ntoa(found[1])
    return None


class Home(contextlib.ExitStack):
    def __init__(self, lab, directory):
        super().__init__()
        self.directory = directory
        self.alerts = []
        self.options = {}
        self.cluster = Cluster(directory, lab)
        self.cluster.settings = UPSTREAM
        self.nodes = {name: self.cluster.new() for name in HOSTS}
        self.cluster.nodes = list(self.nodes.values())

        for path in ("usb", "offsite"):
            (directory / path).mkdir()
        ip("route", "replace", "224.0.0.0/4", "dev", "br0")
        for name, node in self.nodes.items():
            node.listen = None
            node.plaintext = False
            # The service's unit sets this variable.
            node.prefix = [*node.prefix, "env", "STEAD_STANDARD_PORTS=1"]
            node.host.inside("ip", "route", "add", "224.0.0.0/4", "dev", "eth0")
            if name != "attic":
                hide_disk = f'mount -t tmpfs none {directory}/usb && exec "$@"'
                node.prefix = [*node.prefix, "unshare", "--mount", "sh", "-c", hide_disk, "sh"]
            self.callback(remove_workloads, node)
        self.callback(self.cluster.end)
        self.receive_alerts()

    def receive_alerts(self):
        alerts = self.alerts

        class Webhook(BaseHTTPRequestHandler):
            def do_POST(self):
                alerts.extend(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["alerts"])
                self.send_response(204)
                self.end_headers()

        server = self.enter_context(ThreadingHTTPServer((CLIENT, 8080), Webhook))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.callback(server.shutdown)

    def install(self, name, options):
        self.options[name] = ["--name", name, *options]
        return self.nodes[name].start(*self.options[name], wait=False)

    def follow_first_node(self):
        guide = (DOCS / "start/first-node.md").read_text()
        attic = self.install("attic", shlex.split(re.search(r"stead service install (.+)", guide)[1])).wait_ready()

        backup = ["--backup-dir", self.directory / "usb", "--backup-every", BACKUP_INTERVAL, "--kit", self.directory / "kit"]
        attic.run("setup", "--admin", "anna", "--name", NAME, "--services", "apps,files,names", *backup)
        attic.run("backup", "target", "add", "offsite", "dir", "--path", self.directory / "offsite", "--every", BACKUP_INTERVAL)

        attic.run("user", "create", "ben", "--role", "member")
        (self.directory / "beach.jpg").write_text("the beach")
        wait_for(lambda: attic.run("cp", self.directory / "beach.jpg", "home/ben/beach.jpg", check=False).returncode == 0)
        wait_for(lambda: attic.run("smb", "add", "home", check=False).returncode == 0)
        self.password = attic.json("smb", "password", "ben")["password"]
        self.link = re.search(r"https://\S+", attic.run("share", "link", "home/ben/beach.jpg").stdout)[0]
        assert self.link.startswith(f"https://{NAME}/"), self.link

        (self.directory / "ca.pem").write_text(attic.run("tls", "ca").stdout)
        wait_for(self.sign_in)

    def follow_first_three(self):
        guide = (DOCS / "how-to/first-three.md").read_text().replace("10.0.0.", f"{NET}.")
        sections = [section for section in guide.split("\n## ") if not section.startswith(OPTIONAL_SECTIONS)]
        joining = None
        for name, line, shown in COMMAND.findall("\n".join(sections)):
            words = shlex.split(line.partition(" >")[0], comments=True)[1:]
            if words[:2] == ["service", "install"]:
                # The guide says to skip this step on a first node that already runs.
                joining = None if name in self.options else self.install(name, words[2:])
            elif words[:2] == ["approve", "CODE"]:
                self.nodes[name].run("approve", joining.wait_code())
                joining.wait_ready()
            else:
                self.run_until(name, words, shown)

    def run_until(self, name, words, shown):
        def prints_it():
            printed = " ".join(self.nodes[name].run(*words).stdout.split())
            print(f"{name}# stead {words}: {printed}")
            return all(" ".join(part.split()) in printed for part in shown.split("..."))

        wait_for(prints_it, otherwise=f"{words} does not print {shown}")

    def curl(self, address, *arguments):
        options = ["--silent", "--fail", "--connect-timeout", "2", "--noproxy", "*", "--cacert", self.directory / "ca.pem"]
        return address and output("curl", *options, "--connect-to", f"::{address}:", *arguments)

    def sign_in(self):
        token = self.nodes["attic"].json("console")["url"].partition("#")[2]
        request = ["--json", json.dumps({"token": token}), "--cookie-jar", self.directory / "cookies"]
        self.curl(multicast_address(), *request, f"https://{NAME}/session")
        return self.has_console(multicast_address())

    def has_console(self, address):
        """Whether the first session still works."""
        response = self.curl(address, "--cookie", self.directory / "cookies", f"https://{NAME}/api/v1/buckets")
        return b'"home"' in (response or b"")

    def has_link(self, address):
        return b"the beach" == self.curl(address, "--location", self.link)

    def has_smb(self, address):
        """Writes a file, and reads an older one."""
        # smbclient would wait a long time for a machine that is off.
        try:
            socket.create_connection((address or CLIENT, 445), timeout=1).close()
        except OSError:
            return False

        script = f"put {self.directory}/beach.jpg ben/copy.jpg; get ben/beach.jpg -"
        login = ["-s", "/dev/null", "-U", f"ben%{self.password}"]
        return output("smbclient", f"//{address}/home", *login, "-c", script) == b"the beach"

    def has_backup(self, node, target, since):
        """Whether a scheduled backup has started after that time, and succeeded."""
        found = re.search(rf'last_success_timestamp_seconds{{target="{target}",kind="backup"}} (\d+)', node.metrics())
        return found and int(found[1]) > since

    def has_alert(self, name, status):
        about_nodes = [alert for alert in self.alerts if alert["check"] == "nodes"]
        return any(name in alert["nodes"] and alert["status"] == status for alert in about_nodes)

    def checks(self, lost=None):
        """A test for each service that must work without the lost node."""
        other = next(node for name, node in self.nodes.items() if name != lost)
        since = time.time()

        def unicast_address():
            return next(iter(dig(f"{NET}.{other.host.number}", NAME).data), None)

        checks = {
            "console": lambda: self.has_console(multicast_address()) and self.has_console(unicast_address()),
            "links": lambda: self.has_link(multicast_address()),
            "SMB": lambda: self.has_smb(multicast_address()),
            "off-site backup": lambda: self.has_backup(other, "offsite", since),
        }
        if lost != "attic":
            checks["backup to the first node's disk"] = lambda: self.has_backup(other, OWN_DISK, since)
        if lost:
            checks["alerts"] = lambda: self.has_alert(lost, "firing")
        return checks

    def wait_for_services(self, lost=None):
        """Returns the seconds until each service worked. All of them then work at the same time."""
        started = time.monotonic()
        checks = self.checks(lost)

        def seconds(service):
            wait_for(checks[service], 90, f"without {lost}, {service} does not work")
            return time.monotonic() - started

        with ThreadPoolExecutor(len(checks)) as threads:
            times = dict(zip(checks, threads.map(seconds, checks), strict=True))

        def all_work():
            failing = [service for service, check in checks.items() if not check()]
            print("failing:", failing)
            return not failing

        wait_for(all_work)
        return times

    def lose(self, name):
        """Cuts a machine's power, and returns the seconds until each service works again."""
        self.alerts.clear()
        self.nodes[name].host.cut()
        self.nodes[name].kill()
        return self.wait_for_services(name)

    def bring_back(self, name):
        node = self.nodes[name]
        remove_workloads(node)
        node.host.heal()
        node.start(*self.options[name])
        node.wait_can_lose(1)
        self.wait_for_services()
