"""A real Ceph cluster on loopback, from Debian's packages. Everything it writes is in one directory.

`python3 ceph.py DIRECTORY` runs one with RGW and the pool `stead`, prints the RGW port, and stops at the end of its input.
"""

import json
import signal
import socket
import subprocess
import sys
import time
import uuid
from pathlib import Path

CONFIGURATION = """
[global]
fsid = {fsid}
mon_host = v2:127.0.0.1:{monitor}
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
ms_bind_msgr1 = false
keyring = {root}/keyring
run_dir = {root}
crash_dir = {root}
admin_socket =
log_file =
mon_cluster_log_file = {root}/cluster.log
osd_crush_chooseleaf_type = 0
osd_pool_default_pg_autoscale_mode = off
auth_allow_insecure_global_id_reclaim = false
paxos_propose_interval = 0.1
osd_mon_report_interval = 1
mgr_stats_period = 1
mgr_tick_period = 1
[mon]
mon_data = {root}/mon
mon_allow_pool_delete = true
mon_data_avail_warn = 1
mon_data_avail_crit = 1
mon_osd_min_down_reporters = 1
mon_tick_interval = 1
[mgr]
mgr_data = {root}
mgr_initial_modules =
[osd]
osd_data = {root}/osd.$id
bluestore_block_size = {size}
osd_heartbeat_interval = 1
osd_crush_update_on_start = false
osd_class_update_on_start = false
[client.rgw]
rgw_data = {root}
rgw_frontends = beast endpoint=127.0.0.1:{rgw}
"""
OSDS = range(3)


def unused_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def until(condition, what):
    deadline = time.monotonic() + 180
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.5)


class Ceph:
    """One monitor, one manager and three OSDs."""

    def __init__(self, root):
        self.root, self.daemons, self.rgw = Path(root), {}, unused_port()
        self.conf, self.keyring = self.root / "ceph.conf", self.root / "keyring"

    def __enter__(self):
        try:
            self.create()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for name in list(self.daemons):
            self.kill(name)

    def create(self):
        self.root.mkdir(parents=True, exist_ok=True)
        fsid, monitor, monmap = uuid.uuid4(), unused_port(), self.root / "monmap"
        values = {"fsid": fsid, "monitor": monitor, "root": self.root, "rgw": self.rgw, "size": 20 << 30}
        self.conf.write_text(CONFIGURATION.format(**values))
        everything = [word for daemon in ("mon", "osd", "mgr") for word in ("--cap", daemon, "allow *")]
        self.keyring.touch()
        for name in ("mon.", "client.admin", "client.rgw", "mgr.x", *(f"osd.{osd}" for osd in OSDS)):
            self.run("ceph-authtool", self.keyring, "--gen-key", "-n", name, *everything)
        self.run("monmaptool", "--create", "--fsid", fsid, "--addv", "a", f"[v2:127.0.0.1:{monitor}]", monmap)
        self.run("ceph-mon", "--mkfs", "-i", "a", "--monmap", monmap)
        self.start("mon.a")
        self.start("mgr.x")
        for osd in OSDS:
            identity = uuid.uuid4()
            self.ceph("osd", "new", identity, osd)
            self.ceph("osd", "crush", "add", f"osd.{osd}", 1, "root=default")
            (self.root / f"osd.{osd}").mkdir()
            self.run("ceph-osd", "--mkfs", "-i", osd, "--osd-uuid", identity)
            self.start(f"osd.{osd}")

    def run(self, program, *arguments):
        command = [program, "-c", *map(str, (self.conf, *arguments))]
        done = subprocess.run(command, check=False, capture_output=True, timeout=120)
        assert done.returncode == 0, (program, arguments, done.stderr)
        return done.stdout

    def ceph(self, *arguments):
        return json.loads(self.run("ceph", *arguments, "--format", "json").strip() or "null")

    def start(self, name):
        program = "radosgw" if name == "client.rgw" else f"ceph-{name.split('.')[0]}"
        with open(self.root / f"{name}.log", "ab") as log:
            command = [program, "-c", self.conf, "-n", name, "-f"]
            self.daemons[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, name):
        daemon = self.daemons.pop(name)
        daemon.kill()
        daemon.wait()

    def hang(self, hung=True):
        for daemon in self.daemons.values():
            daemon.send_signal(signal.SIGSTOP if hung else signal.SIGCONT)

    def pool(self, name):
        """Creates a pool with three replicas, and returns when it accepts writes."""
        self.ceph("osd", "pool", "create", name, 8)
        self.ceph("osd", "pool", "application", "enable", name, "stead")
        self.run("rados", "-p", name, "ls")
        return name

    def delete_pool(self, name):
        """Returns when no OSD serves the pool any more."""
        self.ceph("osd", "pool", "rm", name, name, "--yes-i-really-really-mean-it")
        # A request to a newer pool makes every OSD fetch the current map.
        self.pool(f"after-{name}")

    def objects(self, pool):
        """The namespace and name of every object."""
        return [tuple(line.split("\t")) for line in self.run("rados", "-p", pool, "ls", "--all").decode().splitlines()]

    def start_rgw(self):
        self.start("client.rgw")

        def is_listening():
            with socket.socket() as client:
                return client.connect_ex(("127.0.0.1", self.rgw)) == 0

        until(is_listening, "RGW")
        user = "user create --uid bench --display-name bench --access-key bench --secret-key bench-secret"
        self.run("radosgw-admin", *user.split())


if __name__ == "__main__":
    with Ceph(sys.argv[1]) as cluster:
        cluster.pool("stead")
        if "--no-rgw" not in sys.argv:
            cluster.start_rgw()
        print(cluster.rgw, flush=True)
        sys.stdin.read()
