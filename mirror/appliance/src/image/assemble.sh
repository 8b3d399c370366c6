# Writes disk.img from a base system and ./overlay. Runs as root or under fakeroot.
# Arguments: BASE.tar

unpack "$1" /usr/local/bin/stead
mkdir -p root/srv/stead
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
partition disk.img 4GiB
format_system disk.img root 4G -U "$uuid"
write_loaders disk.img root
