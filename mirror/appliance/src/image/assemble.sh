# Writes disk.img from a base system and ./overlay. Runs as root or under fakeroot.
# Arguments: BASE.tar

umask 022
mkdir root
tar --extract --numeric-owner --file "$1" --directory root
tar --create --directory overlay . |
    tar --extract --directory root --no-same-owner --no-overwrite-dir --keep-directory-symlink

libraries=root/usr/lib/x86_64-linux-gnu
"$libraries/ld-linux-x86-64.so.2" --library-path "$libraries" root/usr/local/bin/stead --version || {
    echo "the stead binary does not run on this Debian release; use --binary or --suite" >&2
    exit 1
}

mkdir -p root/boot/grub root/srv/stead
ln -sf ../run/systemd/resolve/stub-resolv.conf root/etc/resolv.conf
ln -s ../stead-edge.service root/etc/systemd/system/multi-user.target.wants/

uuid=$(cat /proc/sys/kernel/random/uuid)
cat >root/etc/fstab <<END
UUID=$uuid / ext4 defaults 0 1
LABEL=stead-data /srv/stead ext4 noatime,nosuid,nodev,nofail,x-systemd.growfs,x-systemd.device-timeout=30min 0 2
END
# Debian points these two links at the newest kernel.
cat >root/boot/grub/grub.cfg <<END
linux /vmlinuz root=UUID=$uuid ro fsck.repair=yes panic=10 console=tty0 console=ttyS0,115200
initrd /initrd.img
boot
END

# The first boot creates the data partition in the remaining space.
truncate --size 5G disk.img
sfdisk --quiet disk.img <<END
label: gpt
start=1MiB, size=1MiB, name=bios, type=21686148-6449-6E6F-744E-656564454649
start=2MiB, size=62MiB, name=efi, type=uefi
start=64MiB, size=4GiB, name=root, type=linux
END
mke2fs -q -F -t ext4 -U "$uuid" -E "offset=$((64 << 20)),nodiscard" -d root disk.img 4G

write_at() { dd of=disk.img bs=64K seek="$1" oflag=seek_bytes conv=notrunc status=none; }

truncate --size 62M efi.img
mformat -i efi.img -F ::
mmd -i efi.img ::EFI ::EFI/BOOT
mcopy -i efi.img root/boot/grub.efi ::EFI/BOOT/BOOTX64.EFI
write_at $((2 << 20)) <efi.img

# The boot sector holds the address of GRUB's first sector (2048), which holds the address of the rest (2049).
head -c 440 root/usr/lib/grub/i386-pc/boot.img | write_at 0
write_at $((1 << 20)) <root/boot/grub-bios.img
printf '\000\010' | write_at 92
printf '\001\010' | write_at $(((1 << 20) + 500))
sync disk.img
