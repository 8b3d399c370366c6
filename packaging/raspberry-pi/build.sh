#!/bin/sh
# Builds the disk image for the Raspberry Pi 4 and 5. It needs root, and uses no loop device.
# Arguments: PACKAGE.deb OUTPUT.img SOURCES PUBLIC_KEY CHANNEL_URL SUITE CACHE_DIRECTORY
set -eu
umask 022
PATH=$PATH:/usr/sbin:/sbin
package=$1 image=$2 sources=$3 key=$4 channel=$5 suite=$6 cache=$7
here=$(cd "$(dirname "$0")" && pwd)
[ "$(id -u)" = 0 ] || { echo "the Raspberry Pi image needs root" >&2 && exit 1; }
# apt's unprivileged user must be able to reach this directory.
work=$(mktemp -d /var/tmp/stead-image-XXXXXX)
chmod 755 "$work"
trap 'rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' HUP INT TERM

# Since Linux 6.7, a user namespace can have its own emulators, which leaves the host unchanged.
if ! arch-test arm64 >/dev/null; then
    [ -z "${STEAD_EMULATED:-}" ] || { echo "cannot run arm64 programs; install binfmt-support" >&2 && exit 1; }
    mkfifo "$work/created" "$work/mapped"
    STEAD_EMULATED='
        mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
        cat /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
        exec "$@"' unshare --user sh -ec '
        echo >"$0/created"
        read -r _ <"$0/mapped"
        exec unshare --mount --pid --fork --kill-child --mount-proc sh -ec "$STEAD_EMULATED" sh "$@"' "$work" "$0" "$@" &
    timeout 30 cat "$work/created" >/dev/null
    echo "0 0 65536" | tee "/proc/$!/uid_map" >"/proc/$!/gid_map"
    echo >"$work/mapped"
    wait $!
    exit
fi

# Emulation makes the base system slow to build. It is kept for a week, after which it gets the security updates.
base=$cache/raspberry-pi-$(cat "$here/base.sh" "$sources" | sha256sum | cut -c1-16).tar
mkdir -p "$cache"
if [ -z "$(find "$cache" -name "${base##*/}" -mtime -7)" ]; then
    "$here/base.sh" "$work/base.tar" "$sources" "$suite" "$work"
    mv "$work/base.tar" "$base.partial"
    mv "$base.partial" "$base"
fi
root=$work/root
mkdir "$root"
tar --extract --numeric-owner --xattrs --xattrs-include='*' --exclude='./dev/*' --file "$base" --directory "$root"

add() { install -D -m "$3" "$1" "$root/$2"; }
write() { mkdir -p "$root/${1%/*}" && printf '%b\n' "$2" >"$root/$1"; }
installer=$here/../../operations/netboot/src/image
add "$installer/welcome.sh" usr/local/lib/stead-welcome 755
add "$installer/stead-welcome.service" etc/systemd/system/stead-welcome.service 644
add "$here/prepare.sh" usr/local/lib/stead-prepare 755
add "$here/stead-prepare.service" etc/systemd/system/stead-prepare.service 644
add "$key" etc/stead/upgrade-keys/release.asc 644
write etc/hostname stead
write etc/stead/upgrade-channel "$channel"
write etc/fstab 'LABEL=stead-root / ext4 noatime 0 1\nLABEL=STEAD /boot/firmware vfat nofail,umask=077 0 2'
write etc/hosts '127.0.0.1 localhost\n::1 localhost'
write etc/ssh/sshd_config.d/stead.conf 'AuthenticationMethods publickey'
write etc/systemd/system/ssh.service.d/stead.conf \
    '[Unit]\nConditionPathExists=/root/.ssh/authorized_keys\n[Service]\nExecStartPre=\nExecStartPre=/usr/bin/ssh-keygen -A'
write etc/systemd/network/50-stead.network '[Match]\nType=ether\nKind=!*\n[Network]\nDHCP=yes\n[DHCPv4]\nClientIdentifier=mac'
write etc/systemd/networkd.conf.d/stead.conf '[Network]\nManageForeignRoutingPolicyRules=no\nManageForeignRoutes=no'
write etc/systemd/resolved.conf.d/stead.conf '[Resolve]\nLLMNR=no\nMulticastDNS=no'
mkdir -p "$root/etc/issue.d"
ln -s /run/stead-welcome.issue "$root/etc/issue.d/stead.issue"

cp "$package" "$root/tmp/stead.deb"
unshare --mount sh -ec 'mount --rbind /dev "$0/dev"; mount -t proc proc "$0/proc"; exec chroot "$0" sh -e' "$root" <<'END'
dpkg --install /tmp/stead.deb </dev/null
stead service install --no-start --listen=0.0.0.0 --enable=apps </dev/null
systemctl enable systemd-networkd stead-prepare stead-welcome
rm -f /tmp/stead.deb /etc/ssh/ssh_host_* /var/lib/dbus/machine-id
END
: >"$root/etc/machine-id"
ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
# A Pi has no battery for its clock. Until it gets the time, it continues from the date of this file.
install -D /dev/null "$root/var/lib/systemd/timesync/clock"
for file in start4.elf bcm2711-rpi-4-b.dtb bcm2712-rpi-5-b.dtb bcm2712d0-rpi-5-b.dtb config.txt; do
    [ -s "$root/boot/firmware/$file" ] || { echo "the boot partition lacks $file" >&2 && exit 1; }
done

# The first boot extends the second partition to the end of the disk.
root_mib=$(($(du -sm "$root" | cut -f1) * 11 / 10 + 256))
truncate --size "$((516 + root_mib))M" "$image"
printf 'label: dos\nstart=4MiB, size=512MiB, type=c\nstart=516MiB, type=linux\n' | sfdisk --quiet "$image"
mformat -i "$image@@4M" -F -T $((512 << 11)) -h 64 -s 32 -v STEAD ::
mcopy -i "$image@@4M" -s "$root"/boot/firmware/* ::
rm -r "$root"/boot/firmware/*
mke2fs -q -F -t ext4 -L stead-root -E "offset=$((516 << 20)),nodiscard" -d "$root" "$image" "${root_mib}M"
