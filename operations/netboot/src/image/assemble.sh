# Writes the files that a machine loads from the network, and optionally usb.img, from a base system and ./overlay.
# Arguments: BASE.tar [KERNEL_OPTIONS_FOR_USB]

unpack "$1" /usr/bin/stead
wanted=root/etc/systemd/system/multi-user.target.wants
ln -s ../stead-installer.service $wanted/
for terminal in tty1 ttyS0; do
    ln -s ../stead-installer@.service $wanted/stead-installer@$terminal.service
done
# The welcome service writes this file. Login prompts ignore the link while it dangles.
mkdir -p root/etc/issue.d
ln -s /run/stead-welcome.issue root/etc/issue.d/stead.issue
# A stick recognizes the systems that it has installed by this file.
marker=/etc/stead/image-$(cat /proc/sys/kernel/random/uuid)
mkdir -p root/etc/stead
: >"root$marker"

cp -L root/usr/lib/ipxe/undionly.kpxe bios.kpxe
cp "$(find root/usr/lib/ipxe root/boot -name snponly.efi -type f | head -n 1)" uefi.efi
cp -L root/vmlinuz kernel

# The whole system travels in the initramfs, so booting reads no disk and needs no further download.
mkdir -p memory/scripts
mksquashfs root memory/system.squashfs -quiet -no-progress -comp zstd -Xcompression-level 6 -b 1M >/dev/null
cat >memory/scripts/stead <<'END'
mountroot() {
    modprobe -a loop squashfs overlay
    udevadm settle
    mkdir -p /run/stead-system /run/stead-changes
    losetup /dev/loop0 /system.squashfs
    mount -t squashfs -o ro /dev/loop0 /run/stead-system
    mount -t tmpfs -o mode=755 tmpfs /run/stead-changes
    mkdir /run/stead-changes/upper /run/stead-changes/work
    mount -t overlay -o lowerdir=/run/stead-system,upperdir=/run/stead-changes/upper,workdir=/run/stead-changes/work \
        overlay "$rootmnt" || panic "Cannot mount the installer. It needs 2 GiB of memory."
}
END
(cd memory && find . -mindepth 1 | cpio --quiet --create --format=newc --owner=0:0) >initrd
cat root/initrd.img >>initrd
rm -r memory

[ $# -gt 1 ] || exit 0
mkdir -p stick/boot/grub
ln kernel initrd stick
cat >stick/boot/grub/grub.cfg <<END
if search --no-floppy --set=installed --file $marker; then
    set timeout=5
    menuentry "Start the installed system" {
        set root=\$installed
        configfile /boot/grub/grub.cfg
    }
else
    set timeout=0
fi
menuentry "Start the Stead installer" {
    linux /kernel $2
    initrd /initrd
}
END
size=$(($(du -sm stick | cut -f1) * 11 / 10 + 64))
truncate --size "$((size + 65))M" usb.img
partition usb.img "${size}MiB"
format_system usb.img stick "${size}M"
write_loaders usb.img root
