#!/bin/sh
# Builds the Debian system of the Raspberry Pi image, without Stead. It needs root, and must be able to run arm64 programs.
# Arguments: OUTPUT.tar SOURCES SUITE WORK_DIRECTORY
set -eu
suite=$3 overlay=$4/overlay
write() { mkdir -p "$overlay/${1%/*}" && printf '%b\n' "$2" >"$overlay/$1"; }

# The Pi 5's Ethernet and USB need a newer kernel than Debian 13's.
write etc/apt/preferences.d/stead-kernel \
    "Package: src:linux src:linux-signed-arm64 src:linux-base\nPin: release n=$suite-backports\nPin-Priority: 500"
write etc/apt/apt.conf.d/52stead "Unattended-Upgrade::Origins-Pattern { \"codename=$suite-backports\"; };"
write etc/default/raspi-firmware 'ROOTPART=LABEL=stead-root\nCMA=0\nCONSOLES="serial0,115200 tty0"'
write etc/default/raspi-extra-cmdline 'cgroup_enable=memory panic=10'
# Older firmware looks for the device tree of the Pi 5's D0 stepping under another name.
write etc/initramfs/post-update.d/z60-stead \
    '#!/bin/sh\ncd /boot/firmware && [ -e bcm2712-d-rpi-5-b.dtb ] || exit 0\ncp bcm2712-d-rpi-5-b.dtb bcm2712d0-rpi-5-b.dtb'
chmod 755 "$overlay/etc/initramfs/post-update.d/z60-stead"
# A root file system on a Pi 5's USB or NVMe disk is behind these drivers.
write usr/share/initramfs-tools/modules.d/stead 'irq-bcm2712-mip\nrp1-pci\nclk-rp1\npinctrl-rp1\npinctrl-brcmstb-bcm2712\ndwc3'

# The overlay comes first, because it configures the packages. dpkg keeps its version of a configuration file.
# Building the initramfs is the slowest step, so it happens once, after all packages are installed.
INITRD=No unshare --mount mmdebstrap --mode=root --variant=apt --architectures=arm64 --dpkgopt=force-confold \
    --include=linux-image-arm64,raspi-firmware,initramfs-tools,zstd,e2fsprogs,dosfstools,fdisk \
    --include=systemd-sysv,systemd-resolved,systemd-timesyncd,udev,dbus,iproute2,netbase,login,passwd \
    --include=ca-certificates,gpgv,rsync,openssh-server,unattended-upgrades,smartmontools \
    --include=runc,nftables,wireguard-tools,iputils-arping,kmod,qemu-utils \
    --setup-hook="cp -a '$overlay/.' \"\$1\"" \
    --customize-hook='chroot "$1" update-initramfs -c -k all' \
    "$suite" "$1" "$2"
