"""Doctor reports the encryption of disks and swap, and the commands of the guide work."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from guest import run_guest
from nodes import BINARY
from pools import unmount
from servers import free_port, running
from storage import check, wait_check
from test_disks import paths  # noqa: F401

GUIDE = Path(__file__).parents[3] / "docs/how-to/encrypting-disks.md"
# The default key derivation takes minutes under emulation.
FAST = "--pbkdf pbkdf2 --pbkdf-force-iterations 1000"


def encryption(report):
    return {one["name"]: one for one in report["checks"] if one["name"].startswith("encryption")}


@pytest.mark.essential
def test_encryption_is_information_unless_it_is_required(cluster, paths):  # noqa: F811
    node, disk = cluster.found(), paths[0]
    node.stop()
    Path(node.data, "stead.toml").write_text(f'[storage]\nblocks = ["{disk}"]\n')
    wait_check(node.start(), "blocks", "ok")
    online = encryption(node.json("doctor"))
    assert list(online) == ["encryption", f"encryption {disk}", "encryption swap"]
    assert {one["verdict"] for one in online.values()} == {"ok"}
    node.stop()
    assert encryption(node.json("doctor")) == online

    # The state of an offline disk is unknown on every machine.
    unmount(disk)
    assert check(node.start(), f"encryption {disk}").startswith("ok: unknown")
    node.run("config", "set", "encryption.required", "true")
    wait_check(node, f"encryption {disk}", "warn: unknown")
    assert "STEAD-0930" in json.dumps(node.status()["warnings"])


STACKS = f"""
export DM_DISABLE_UDEV=1 LD_LIBRARY_PATH=/opt
mkdir -p /opt /run/lock /run/cryptsetup /etc /var/lib/stead
mount -t ext4 -o ro /dev/vda /opt
printf secret >/key
luks() {{ cryptsetup luksFormat -q --type luks2 {FAST} /dev/$1 /key; cryptsetup open -d /key /dev/$1 $2; }}
ext4() {{ mkfs.ext4 -q -F $1; mkdir -p $2; mount -t ext4 $1 $2; }}
lvm() {{ command=$1; shift; /bin/lvm $command --config 'activation {{ udev_sync=0 udev_rules=0 monitoring=0 }}' "$@"; }}
printf 'n\\np\\n1\\n\\n\\nw\\n' | fdisk /dev/vdb >/dev/null
ext4 /dev/vdb1 /var/lib/stead
luks vdc stead-data
mkfs.ext4 -q /dev/mapper/stead-data
luks vdd pv1
lvm vgcreate safe /dev/mapper/pv1
lvm lvcreate -Zn -L 80M -n data safe
lvm lvcreate -Zn -L 8M -n swap safe
ext4 /dev/mapper/safe-data /mnt/lvm
luks vde half1
mdadm --create /dev/md0 --run --assume-clean --level 1 --raid-devices 2 /dev/mapper/half1 /dev/vdf
ext4 /dev/md0 /mnt/raid
luks vdg half2
mkfs.btrfs -q /dev/mapper/half2 /dev/vdh
mkdir /mnt/btrfs /mnt/memory
mount -t btrfs -o device=/dev/vdh /dev/mapper/half2 /mnt/btrfs
mount -t tmpfs tmpfs /mnt/memory
truncate -s 30M /mnt/lvm/image
losetup /dev/loop0 /mnt/lvm/image
ext4 /dev/loop0 /mnt/loop
dmsetup create custom --table '0 200000 linear /dev/vdi 0'
ext4 /dev/mapper/custom /mnt/custom
mkswap /dev/mapper/safe-swap
swapon /dev/mapper/safe-swap
"""

NODE = """
disks=
for name in lvm raid btrfs memory loop custom; do mkdir /mnt/$name/disk; disks="$disks'/mnt/$name/disk',"; done
echo "storage.blocks = [$disks]" >/var/lib/stead/stead.toml
rmdir /var/lib/stead/lost+found
chown -R 900:900 /var/lib/stead /mnt/*/disk
chmod 700 /var/lib/stead
chmod 755 / /mnt
# Like the unit: no root, no capabilities, no device files of disks, and a read-only /sys.
cat >/sandbox <<'END'
mount -t tmpfs dev /dev
mknod -m 666 /dev/null c 1 3
mknod -m 666 /dev/urandom c 1 9
mount -o remount,bind,ro /sys
exec /opt/setpriv --reuid 900 --regid 900 --clear-groups --no-new-privs --bounding-set -all /opt/stead --data /var/lib/stead "$@"
END
stead() { unshare -m sh -e /sandbox "$@"; }
examine() {
    stead up >/tmp/log 2>&1 &
    until grep -q 'Stead is up' /tmp/log; do kill -0 $! || { cat /tmp/log; exit 1; }; sleep 1; done
    echo "REPORT $(stead doctor --json | tr -d '\\n')"
    stead "$@"
    stead stop
    wait
    rm /tmp/log
}
examine bucket create family

# The guide's move, with the old disk mounted beside the new one.
umount /var/lib/stead
mkdir /var/lib/stead.old
mount -t ext4 /dev/vdb1 /var/lib/stead.old
mount -t ext4 /dev/mapper/stead-data /var/lib/stead
cp -a /var/lib/stead.old/. /var/lib/stead/
head -c 4194304 /dev/zero >/mnt/raid/swap
mkswap /mnt/raid/swap
swapon /mnt/raid/swap
examine ls family
umount /var/lib/stead /var/lib/stead.old
cryptsetup close stead-data

# Even root cannot create a cluster on the bare mount point.
mkdir /mnt/lvm/locked
chattr +i /mnt/lvm/locked
timeout 120 /opt/stead up --data /mnt/lvm/locked 2>&1 | sed 's/^/LOCKED /'
test -z "$(ls -A /mnt/lvm/locked)"
"""


@pytest.mark.full
def test_an_unprivileged_node_finds_real_dm_crypt(tmp_path):
    (programs := tmp_path / "opt").mkdir()
    subprocess.run(["strip", "-o", programs / "stead", BINARY], check=True)
    for program in (BINARY, shutil.copy(shutil.which("setpriv"), programs)):
        for library in re.findall(r"=> (/\S+)", subprocess.check_output(["ldd", program], text=True)):
            shutil.copy(library, programs)
    disks = [tmp_path / f"vd{letter}" for letter in "abcdefghi"]
    subprocess.run(["truncate", "-s", "400M", *disks[1:]], check=True)
    subprocess.run(["mkfs.ext4", "-q", "-O", "^has_journal", "-d", programs, disks[0], "1G"], check=True)
    drives = [word for disk in disks for word in ("-drive", f"file={disk},format=raw,if=virtio,cache=unsafe")]
    modules = ["virtio_blk", "crc32c_generic", "ext4", "btrfs", "xts", "ecb", "dm_crypt", "raid1", "loop"]
    tools = ["cryptsetup", "dmsetup", "lvm", "mdadm", "mkfs.ext4", "mkfs.btrfs", "chattr"]
    output = run_guest(tmp_path, STACKS + NODE, modules, tools, drives)

    before, after = (encryption(json.loads(line)) for line in re.findall(r"^REPORT (.*)", output, re.MULTILINE))
    assert {one["verdict"] for one in [*before.values(), *after.values()]} == {"ok"}
    assert {name: one["message"].split(":")[0] for name, one in before.items()} == {
        "encryption": "not encrypted",
        "encryption /mnt/lvm/disk": "encrypted",
        "encryption /mnt/raid/disk": "partly encrypted",
        "encryption /mnt/btrfs/disk": "partly encrypted",
        "encryption /mnt/memory/disk": "not on disk",
        "encryption /mnt/loop/disk": "encrypted",
        "encryption /mnt/custom/disk": "unknown",
        "encryption swap": "encrypted",
    }, before
    assert after["encryption"]["message"] == "encrypted: /var/lib/stead is on ext4 on stead-data (LUKS2)"
    assert after["encryption swap"]["message"].startswith("partly encrypted")
    assert re.search("LOCKED error.*not permitted", output), output
    assert b"secret_key" in disks[1].read_bytes() and b"secret_key" not in disks[2].read_bytes()


@pytest.mark.full
def test_the_guides_commands_enroll_and_replace_keys(tmp_path):
    image, port, environment = tmp_path / "disk", free_port(), {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    subprocess.run(["truncate", "-s", "32M", image], check=True)

    def run(command, password, new=""):
        """Runs a line of the guide on the image, with swtpm as the TPM."""
        assert f"# {command} /dev/NEW\n" in GUIDE.read_text()
        words = command.replace("=auto", f"=swtpm:host=127.0.0.1,port={port}").split()
        secrets = {"PASSWORD": password, "NEWPASSWORD": new}
        return subprocess.run([*words, image], input=password, env=environment | secrets, capture_output=True, text=True, check=False)

    def unlocks(*passwords):
        return [run("cryptsetup open --test-passphrase", password).returncode == 0 for password in passwords]

    run("cryptsetup luksFormat --type luks2", "first").check_returncode()
    old = run("systemd-cryptenroll --recovery-key", "first").stdout.strip()
    assert unlocks("first", old) == [True, True]
    run("systemd-cryptenroll --password --wipe-slot=password", old, new="second").check_returncode()
    new = run("systemd-cryptenroll --recovery-key --wipe-slot=recovery", "second").stdout.strip()
    assert unlocks("first", old, "second", new) == [False, False, True, True]

    channels = ["--server", f"type=tcp,port={port}", "--ctrl", f"type=tcp,port={port + 1}"]
    with running(["swtpm", "socket", "--tpm2", "--tpmstate", f"dir={tmp_path}", "--flags", "not-need-init,startup-clear", *channels], port):
        enrolled = run("systemd-cryptenroll --tpm2-device=auto", "second")
        assert enrolled.returncode == 0, enrolled.stderr
    slots = subprocess.check_output(["systemd-cryptenroll", image], text=True)
    assert sorted(slots.split()[3::2]) == ["password", "recovery", "tpm2"]
