# Builds the Debian system that all images share.
# Arguments: [MMDEBSTRAP_OPTION...] SUITE OUTPUT.tar SOURCES...

# Boot loaders are prepared here, so that assembly needs no loop device and no GRUB on the host.
loaders='
    modules="part_gpt ext2 normal linux gzio all_video search configfile test"
    grub-mkimage -O i386-pc -p "(,gpt3)/boot/grub" -o /boot/grub-bios.img biosdisk $modules
'

# UEFI uses the shim and GRUB that Debian has signed for Secure Boot. They are only unpacked, because their packages
# would replace grub.cfg at each kernel update.
signed_loaders='
    set -e
    cd "$1/tmp"
    APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get --quiet download shim-signed grub-efi-amd64-signed
    for package in *.deb; do
        dpkg-deb --fsys-tarfile "$package" | tar --extract --directory .. ./usr/lib ./usr/share/doc
        rm "$package"
    done
'

# An installer boots from a squashfs in memory. These modules are loaded only then.
initramfs='
    hook=$1/etc/initramfs-tools/hooks/stead
    mkdir -p "${hook%/*}"
    printf "%s\n" "#!/bin/sh" "[ \"\$1\" != prereqs ] || exit 0" \
        ". /usr/share/initramfs-tools/hook-functions" "manual_add_modules loop squashfs overlay" >"$hook"
    chmod 755 "$hook"
'

# Since Debian 13, systemd-repart is a separate package, and login is not essential.
exec mmdebstrap --variant=apt --architectures=amd64 \
    --include=linux-image-amd64,zstd,grub-pc-bin,e2fsprogs \
    --include=systemd-sysv,systemd-resolved,systemd-timesyncd,udev,dbus,iproute2,netbase,login \
    --include='?exact-name(systemd-repart)?not(?virtual)' \
    --include=ca-certificates,gpgv,rsync,openssh-server,unattended-upgrades \
    --setup-hook="$initramfs" \
    --customize-hook="chroot \"\$1\" sh -ec '$loaders'" \
    --customize-hook="$signed_loaders" \
    --customize-hook='chroot "$1" useradd --system --home-dir /srv/stead --shell /usr/sbin/nologin stead' \
    --customize-hook='chroot "$1" systemctl enable systemd-networkd' \
    --customize-hook='rm -f "$1"/etc/ssh/ssh_host_* "$1"/var/lib/dbus/machine-id' \
    "$@"
