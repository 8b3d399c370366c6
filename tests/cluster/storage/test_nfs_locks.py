"""NFS locks: the lock manager, the portmapper, and recovery. Nodes and clients each have their own loopback address."""

import contextlib
import errno
import fcntl
import os
import queue
import random
import socket
import socketserver
import struct
import subprocess
import threading
from subprocess import PIPE

import pytest
import smb2
from guest import build_initrd
from nodes import PATIENCE, wait_for
from prerequisites import require_fuse
from shares import SETTINGS, Nfs, errno_of, mounted, opaque
from smb import port_of, user
from storage import check

PORTMAPPER, NFS, MOUNT, NLM, NSM = 100000, 100003, 100005, 100021, 100024
TEST, LOCK, CANCEL, UNLOCK, GRANTED_CALL, LOCK_MSG, LOCK_RES, NOTIFY, GET_PORT = 1, 2, 3, 4, 5, 7, 12, 6, 3
GRANTED, DENIED, BLOCKED, GRACE, READ_ONLY, STALE, FAILED = 0, 1, 3, 4, 6, 7, 9
TCP, UDP = 6, 17
JUKEBOX = 10008


def unique_address():
    return "127." + ".".join(str(random.SystemRandom().randrange(1, 255)) for _ in range(3))


def message(program, version, procedure, arguments, uid=1000):
    credentials = opaque(struct.pack(">5I", 0, 0, uid, uid, 0))
    return struct.pack(">7I", 1, 0, 2, program, version, procedure, 1) + credentials + bytes(8) + arguments


def record(body):
    return struct.pack(">I", len(body) | 1 << 31) + body


def read_record(stream):
    return stream.read(struct.unpack(">I", stream.read(4))[0] & ~(1 << 31))


class Client(socketserver.ThreadingTCPServer):
    """An NFS client's machine. Its portmapper, lock manager and status monitor all listen on port 111."""

    allow_reuse_address = daemon_threads = True

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            call = read_record(self.rfile)
            identifier, _, _, program, _, procedure = struct.unpack(">6I", call[:24])
            result = {PORTMAPPER: struct.pack(">I", 111), NLM: opaque("") + struct.pack(">I", self.server.answer), NSM: b""}[program]
            self.wfile.write(record(struct.pack(">6I", identifier, 1, 0, 0, 0, 0) + result))
            if program != PORTMAPPER:
                self.server.calls.put((program, procedure, self.client_address[0], call[40:]))

    def __init__(self, server):
        self.address, self.remote, self.calls, self.answer = unique_address(), server, queue.Queue(), GRANTED
        super().__init__((self.address, 111), self.Handler)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def tcp(self, port, body):
        with socket.create_connection((self.remote, port), PATIENCE, (self.address, 0)) as connection:
            connection.sendall(record(body))
            reply = read_record(connection.makefile("rb"))
        assert struct.unpack(">6I", reply[:24]) == (1, 1, 0, 0, 0, 0)
        return reply[24:]

    def udp(self, *bodies):
        """Returns the first reply."""
        with socket.socket(type=socket.SOCK_DGRAM) as connection:
            connection.bind((self.address, 0))
            connection.settimeout(PATIENCE)
            for body in bodies:
                connection.sendto(body, (self.remote, 111))
            return connection.recv(4096)

    def port(self, program, protocol=TCP):
        return int.from_bytes(self.tcp(111, message(PORTMAPPER, 2, GET_PORT, struct.pack(">4I", program, 4, protocol, 0))), "big")

    def send(self, procedure, file, start=0, length=0, *, exclusive=True, block=False, reclaim=False, process=1, uid=1000):
        """Returns the result after the cookie."""
        flags = {TEST: [exclusive], UNLOCK: []}.get(procedure, [block, exclusive])
        lock = opaque("laptop") + opaque(file) + opaque(f"{process}@laptop") + struct.pack(">IQQ", process, start, length)
        arguments = opaque("1234") + struct.pack(f">{len(flags)}I", *flags) + lock
        arguments += struct.pack(">2I", reclaim, 3) * (procedure in (LOCK, LOCK_MSG))
        return self.tcp(self.port(NLM), message(NLM, 4, procedure, arguments, uid))[8:]

    def status(self, *arguments, **options):
        """Repeats the call during a grace period."""
        return wait_for(lambda: {int.from_bytes(self.send(*arguments, **options)[:4], "big")} - {GRACE}).pop()

    def received(self):
        return self.calls.get(timeout=PATIENCE)

    def reboot(self, name, state):
        self.udp(message(NSM, 1, NOTIFY, opaque(name) + struct.pack(">I", state)))


def listen_at(address, port=0):
    return f'{SETTINGS}[nfs]\nlisten = "{address}:{port}"\nportmapper = true\n'


def serve(member, mode=0o644):
    """Exports a bucket, and returns the handle of a file in it."""
    member.s3().create_bucket(Bucket="box")
    member.run("export", "add", "box", "--allow", "127.0.0.0/8")
    nfs = Nfs(member)
    return nfs.create(nfs.mount(), "file", mode=mode)


@pytest.fixture
def clients(cluster):
    address = unique_address()
    cluster.settings = listen_at(address)
    try:
        machines = [Client(address), Client(address)]
    except OSError as error:
        pytest.skip(f"port 111 needs root, and no rpcbind: {error}")
    yield machines
    for machine in machines:
        machine.shutdown()
        machine.server_close()


@pytest.mark.essential
def test_nfs_and_fuse_locks_exclude_each_other(cluster, clients):
    member, (first, second) = cluster.found(), clients
    file = serve(member)
    assert first.status(LOCK, file, 0, 100) == first.status(LOCK, file, 0, 100) == GRANTED
    assert second.status(LOCK, file, 99, 1) == first.status(LOCK, file, 50, 1, process=2) == DENIED
    assert first.status(UNLOCK, file, 10, 10) == second.status(LOCK, file, 10, 10, exclusive=False) == GRANTED
    assert first.status(LOCK, file, 10, 10, exclusive=False) == GRANTED
    assert second.send(TEST, file, 50, 1) == struct.pack(">4I2Q", DENIED, 1, 0, 0, 20, 80)
    with mounted(member) as box, open(box / "file", "r+b") as local:
        assert errno_of(fcntl.lockf, local, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 5) == errno.EAGAIN
        fcntl.lockf(local, fcntl.LOCK_EX | fcntl.LOCK_NB, 0, 200)
        assert first.send(TEST, file, 300, 1) == struct.pack(">4I2Q", DENIED, 1, 0, 0, 200, 0)
        fcntl.lockf(local, fcntl.LOCK_UN)
        assert first.status(LOCK, file, 300, 1) == GRANTED


def test_nfs_and_smb_locks_exclude_each_other(cluster, clients):
    require_fuse()
    cluster.settings = cluster.settings.replace('"nfs"', '"nfs", "smb"')
    member = cluster.found()
    laptop = clients[0]
    file = serve(member, mode=0o666)
    login = user(member, "ana")
    member.run("smb", "add", "box")
    ana = smb2.Connection(port_of(member), login)
    assert laptop.status(LOCK, file, 0, 10) == GRANTED
    with ana.opened("file", smb2.MAY_WRITE) as handle:
        with pytest.raises(smb2.SmbError, match="0xc0000055"):  # LOCK_NOT_GRANTED
            ana.lock(handle, 9, 1, smb2.SHARED)
        ana.lock(handle, 10, 1, smb2.EXCLUSIVE)
        assert laptop.status(LOCK, file, 10, 1, exclusive=False) == DENIED
        assert laptop.status(UNLOCK, file, 0, 10) == GRANTED
        ana.lock(handle, 9, 1, smb2.SHARED)
        assert laptop.status(LOCK, file, 9, 1) == DENIED
        assert laptop.status(LOCK, file, 9, 1, exclusive=False) == GRANTED
    assert laptop.status(LOCK, file) == GRANTED


def test_locks_need_the_rights_of_the_export_and_the_file(cluster, clients):
    member, (first, second) = cluster.found(), clients
    file = serve(member)
    member.run("export", "add", "box", "--allow", second.address, "--read-only")
    assert second.status(LOCK, file) == READ_ONLY
    assert first.status(LOCK, file, uid=1001) == first.status(LOCK, file, uid=0) == FAILED
    assert first.status(LOCK, file[:-1] + bytes([file[-1] ^ 1])) == STALE
    assert second.status(LOCK, file, exclusive=False) == first.status(LOCK, file, exclusive=False, uid=1001) == GRANTED


def test_a_blocked_request_is_granted_by_a_callback(cluster, clients):
    (first, second), file = clients, serve(cluster.found())
    assert first.status(LOCK, file) == GRANTED
    assert second.status(LOCK, file, 0, 5, block=True) == second.status(LOCK, file, 5, 5, block=True) == BLOCKED
    assert [second.status(CANCEL, file, 0, 5, block=True) for _ in range(2)] == [GRANTED, DENIED]
    assert first.status(UNLOCK, file) == GRANTED
    program, procedure, source, arguments = second.received()
    assert (program, procedure, source) == (NLM, GRANTED_CALL, second.remote) and arguments.endswith(struct.pack(">IQQ", 1, 5, 5))
    assert (first.status(LOCK, file, 0, 5), first.status(LOCK, file, 5, 5, block=True)) == (GRANTED, BLOCKED)
    first.answer = DENIED
    second.status(UNLOCK, file)
    assert first.received()[:2] == (NLM, GRANTED_CALL)
    wait_for(lambda: second.status(TEST, file, 5, 5) == GRANTED)
    assert second.send(LOCK_MSG, file) == b""
    assert second.received() == (NLM, LOCK_RES, second.remote, opaque("1234") + struct.pack(">I", DENIED))


def test_a_rebooted_client_loses_its_locks(cluster, clients):
    (first, second), file = clients, serve(cluster.found())
    assert first.status(LOCK, file) == GRANTED
    second.reboot("laptop", 5)
    first.reboot("laptop", 3)
    first.reboot("desktop", 5)
    assert second.status(LOCK, file) == DENIED
    first.reboot("laptop.example.org", 5)
    assert second.status(LOCK, file) == GRANTED


def test_clients_reclaim_their_locks_after_a_crash(cluster, clients):
    member, (first, second) = cluster.found(), clients
    file = serve(member)
    assert first.status(LOCK, file) == GRANTED
    member.kill()
    member.start()
    program, procedure, source, arguments = first.received()
    assert (program, procedure, source) == (NSM, NOTIFY, first.remote) and arguments.startswith(opaque(first.remote))
    assert first.status(LOCK, file, reclaim=True) == GRANTED
    # The answer comes after the grace period, which is as long as a lease. So the node has renewed the lock.
    assert second.status(LOCK, file) == DENIED
    assert first.status(UNLOCK, file) == second.status(LOCK, file) == GRANTED


def test_writes_wait_after_a_crash_until_the_client_has_reclaimed_its_lock(cluster, clients):
    member = cluster.found()
    holder, other = clients
    file = serve(member)
    assert holder.status(LOCK, file) == GRANTED
    member.kill()
    member.start()

    nfs = Nfs(member, source=holder.address)
    assert errno_of(lambda: nfs.write(file, 0, b"early", attempts=1)) == JUKEBOX
    Nfs(member, source=other.address).write(file, 0, b"free", attempts=1)

    assert holder.status(LOCK, file, reclaim=True) == GRANTED
    nfs.write(file, 4, b"!", attempts=1)
    assert nfs.read(file) == b"free!"


def test_writes_under_a_lost_lock_fail_until_it_is_unlocked(cluster, clients):
    member = cluster.found()
    loser, winner = clients
    file = serve(member)
    assert winner.status(LOCK, file) == GRANTED
    assert loser.status(LOCK, file, reclaim=True) == DENIED

    nfs = Nfs(member, source=loser.address)
    assert errno_of(nfs.write, file, 0, b"lost") == errno.EIO
    Nfs(member, source=winner.address).write(file, 0, b"kept")

    assert loser.status(UNLOCK, file) == GRANTED
    nfs.write(file, 4, b"!")
    assert nfs.read(file) == b"kept!"


def test_clients_reclaim_their_locks_at_the_node_that_takes_the_address(cluster, clients):
    (first, second), cluster.settings = clients, SETTINGS
    member = cluster.of(2).nodes[0]
    cluster.settings = listen_at(first.remote)
    old = cluster.add()
    cluster.settle()
    file = serve(old)
    assert first.status(LOCK, file) == GRANTED
    member.stop()
    with open(f"{member.data}/stead.toml", "w") as settings:
        settings.write(cluster.settings)
    old.kill()
    member.start()
    assert first.received()[:3] == (NSM, NOTIFY, first.remote)
    assert (first.status(LOCK, file, reclaim=True), second.status(LOCK, file)) == (GRANTED, DENIED)


def test_the_portmapper_never_amplifies_and_warns_if_its_port_is_taken(cluster, clients):
    member, client = cluster.found(), clients[0]
    port = int(member.ready["endpoints"]["nfs"].rsplit(":", 1)[1])
    assert [client.port(program) for program in [NFS, MOUNT, NLM, NSM, 100227]] == [port, port, port, 111, 0]
    assert client.port(NLM, UDP) == 0
    query = message(PORTMAPPER, 2, GET_PORT, struct.pack(">4I", NSM, 1, UDP, 0))
    assert client.udp(struct.pack(">3I", 9, 0, 3), b"", query) == struct.pack(">7I", 1, 1, 0, 0, 0, 0, 111)
    for refused in [message(PORTMAPPER, 2, 4, b""), message(PORTMAPPER, 4, 0, b""), message(MOUNT, 3, 5, b"")]:
        reply = client.udp(refused)
        assert len(reply) <= len(refused) and reply[20:24] != bytes(4)
    member.stop()
    with socket.create_server((client.remote, 111)):
        assert "cannot lock files" in check(member.start(), "nfs locks")
        assert serve(member)


GUEST = """
    mkdir -p /etc /run /var/lib/nfs/sm /var/lib/nfs/sm.bak; ln -s /run /var/run; hostname guest
    printf 'root:x:0:0::/:/bin/sh\\n_rpc:x:0:0::/:/bin/sh\\n' >/etc/passwd
    printf '10.0.2.2 server\\n10.0.2.15 guest\\n127.0.0.1 localhost\\n' >/etc/hosts; echo 'hosts: files' >/etc/nsswitch.conf
    printf 'udp tpi_clts v inet udp - -\\ntcp tpi_cots_ord v inet tcp - -\\nlocal tpi_cots_ord - loopback - - -\\n' >/etc/netconfig
    printf 'sunrpc 111/tcp portmapper\\nsunrpc 111/udp portmapper\\n' >/etc/services; printf 'tcp 6 TCP\\nudp 17 UDP\\n' >/etc/protocols
    rpcbind; rpc.statd --no-notify
    mount -t nfs -o addr=10.0.2.2,vers=3,proto=tcp 10.0.2.2:/box /mnt
    exec 3>>/mnt/first 4>>/mnt/second
    flock -n 3; if flock -n 4; then exit 1; fi
    echo STEP locked; flock 4; echo STEP granted
    read line; flock -u 3; echo STEP unlocked
    read line; sm-notify -d -f -m 1; echo STEP rebooted
    read line
"""


@pytest.mark.full
def test_the_kernel_nfs_client_waits_for_locks_and_reclaims_them(cluster, tmp_path):
    """The guest is on a tap device, because the node must reach its lock manager."""
    namespace = f"stead-nlm-{os.getpid()}"
    inside = ["ip", "netns", "exec", namespace]
    with contextlib.ExitStack() as stack:
        subprocess.run(["ip", "netns", "add", namespace], check=True)
        stack.callback(subprocess.run, ["ip", "netns", "delete", namespace], check=False)
        setup = "link set lo up\ntuntap add tap0 mode tap\naddress add 10.0.2.2/24 dev tap0\nlink set tap0 up\n"
        subprocess.run([*inside, "ip", "-batch", "-"], input=setup, text=True, check=True)
        cluster.settings = listen_at("10.0.2.2", 2049)
        member = cluster.new()
        member.prefix = inside
        cluster.nodes.append(member.start())
        member.run("bucket", "create", "box")
        member.run("export", "add", "box", "--allow", "10.0.2.15", "--no-root-squash", "--secure")
        kernel = build_initrd(tmp_path, GUEST, ["nfsv3"], ["flock", "rpcbind", "rpc.statd", "sm-notify"])
        command = [*inside, "qemu-system-x86_64", "-accel", "tcg", "-m", "512", "-nodefaults", "-display", "none", "-serial", "stdio"]
        command += ["-no-reboot", "-nic", "tap,model=virtio,ifname=tap0,script=no,downscript=no", "-kernel", kernel]
        command += ["-initrd", tmp_path / "initrd", "-append", "console=ttyS0 quiet panic=-1"]

        def step(name, answer=False):
            if answer:
                print(file=guest.stdin, flush=True)
            for line in guest.stdout:
                print(line, end="")
                if f"STEP {name}" in line:
                    return
            pytest.fail(f"the guest stopped before step {name}")

        def is_free(name):
            with mounted(member) as box, open(box / name, "ab") as file, contextlib.suppress(BlockingIOError):
                fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                return True
            return False

        with mounted(member) as box, open(box / "second", "ab") as second:
            fcntl.lockf(second, fcntl.LOCK_EX)
            guest = stack.enter_context(subprocess.Popen(["timeout", "400", *command], stdin=PIPE, stdout=PIPE, text=True, errors="replace"))
            stack.callback(guest.terminate)
            step("locked")
            assert not is_free("first")
        step("granted")
        member.kill()
        member.start()
        assert not is_free("first") and not is_free("second")
        step("unlocked", answer=True)
        wait_for(lambda: is_free("first"))
        step("rebooted", answer=True)
        assert is_free("second") and "cannot grant" not in member.log()
