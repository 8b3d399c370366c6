"""Both front ends of app volumes, in emulated guests with the kernels of Debian 12 and 13."""

import re

import pytest
from guest_kernels import SUITES
from nodes import wait_for
from usb_guest import TIMEOUT
from volume_guest import DISK, VolumeGuest

pytestmark = pytest.mark.full

MAX_SYNCS = 64
FIO = (
    "fio --rw=randwrite --bs=16k --size=2m --verify=crc32c --verify_fatal=1 --verify_state_save=0 --end_fsync=1 {options}"
    " --name={name}-buffered --name={name}-direct --direct=1 --ioengine=libaio --iodepth=32"
)
# Reports each line on the console once it is durable.
APPEND = 'n=1; while echo $n >>{name}.log && sync {name}.log; do echo "acknowledged $n." >/dev/console; n=$((n + 1)); done'


def acknowledged(machine):
    return max(map(int, re.findall(r"acknowledged (\d+)\.", machine.console())), default=0)


def restart_during_writes(machine, name):
    # The rate leaves writes for after the node has stopped.
    fio = FIO.format(name=name, options="--rate_iops=,16")
    machine.run(f"(set +e; {fio}; echo status $?) >/run/fio 2>&1 &")
    machine.run(f"until grep -qs status /run/fio || test -n \"$(tr -d '\\0' <{name}-direct.0.0 | head -c1)\"; do sleep 1; done")
    machine.node.signal("STOP")
    in_flight = "sleep 1; cat /sys/dev/block/$(stat -c %Hd:%Ld .)/inflight"
    wait_for(lambda: int(machine.run(in_flight).split()[1]) > 0, otherwise="no write is in flight")
    assert "status" not in machine.run("cat /run/fio")
    machine.node.restart()
    # The report of fio has "Run status" before the exit status is written.
    report = machine.run("until grep -q ^status /run/fio; do sleep 2; done; cat /run/fio")
    assert report.endswith("status 0"), report


def check_kernel_log(machine):
    assert not re.search(r"EXT4-fs error|I/O error|Aborting journal", machine.run("dmesg"))


@pytest.mark.parametrize("version", SUITES)
def test_writes_share_syncs_and_survive_restarts_and_power_cuts(tmp_path, version):
    with VolumeGuest(tmp_path, version) as machine:
        machine.boot("nbd")
        # Each front end recovers the other's writes, which saves a boot.
        for front_end, other in [("nbd", "fuse"), ("fuse", "nbd")]:
            syncs = machine.count_syncs(f"{front_end}.file")
            print(f"Linux {version}, {front_end}: {syncs} syncs for 4 MiB")
            assert 0 < syncs <= MAX_SYNCS
            checksum = machine.run(f"cksum {front_end}.file")
            restart_during_writes(machine, front_end)
            check_kernel_log(machine)

            machine.run(f"({APPEND.format(name=front_end)}) >/dev/console 2>&1 &")
            wait_for(lambda: acknowledged(machine) >= 20, TIMEOUT)
            machine.cut_power()
            durable = acknowledged(machine)
            machine.boot(other)
            assert machine.run(f"head -n {durable} {front_end}.log").split() == [str(n + 1) for n in range(durable)]
            assert machine.run(f"cksum {front_end}.file") == checksum
            machine.run(FIO.format(name=front_end, options="--verify_only"))
            check_kernel_log(machine)

        machine.guest.run(f"kill -KILL $(cat {DISK}/compute/volumes/*/pid)")
        machine.wait_for_app("nbd", machine.app_pid)
        assert machine.run("cksum fuse.file") == checksum
        machine.node.connect()
        machine.node.run("app", "down", "app")
        connected = "sleep 1; ls /sys/block/nbd*/pid 2>/dev/null"
        wait_for(lambda: not machine.guest.run(connected, check=False), otherwise="an NBD device stays connected")
