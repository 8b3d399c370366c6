# Erases a disk, and installs the running system on it. Each line of standard output names a step.
# The working directory holds node.key to join a cluster, or else root-password. For encryption, it holds recovery-key
# and passphrase.
# Arguments: DISK NAME none|tpm|passphrase [OPTION_OF_SERVICE_INSTALL...]

disk=$1 name=$2 encryption=$3 root=/run/stead-target
shift 3
case $disk in
    *[0-9]) part=${disk}p ;;
    *) part=$disk ;;
esac
exec 3>&1 >&2
step() { echo "$1" >&3; }

release() {
    ! mountpoint -q $root || umount --recursive $root
    [ ! -e /dev/mapper/stead-data ] || cryptsetup close stead-data
}
release
trap release EXIT

step "partitioning"
# The boot loaders are erased first and written last, so an interrupted installation never boots.
dd if=/dev/zero of="$disk" bs=1M count=64 conv=fsync status=none
blkdiscard --force "$disk" 2>/dev/null || true
partition "$disk" 8GiB "name=stead-data, type=linux"
udevadm settle
mkfs.ext4 -q -F -E nodiscard "${part}3"

data=${part}4
if [ "$encryption" != none ]; then
    step "encrypting"
    # The recovery key is random, so it needs no slow key derivation.
    cryptsetup luksFormat --batch-mode --type luks2 --pbkdf pbkdf2 --pbkdf-force-iterations 1000 "$data" recovery-key
    case $encryption in
        # The key is bound to no PCR: the disk boots through the shim and the network does not, so their PCRs differ.
        tpm) systemd-cryptenroll --unlock-key-file=recovery-key --tpm2-device=auto --tpm2-pcrs= "$data" ;;
        passphrase) cryptsetup luksAddKey --key-file recovery-key "$data" passphrase ;;
    esac
    cryptsetup open --key-file recovery-key "$data" stead-data
    data=/dev/mapper/stead-data
fi
mkfs.ext4 -q -F -m 1 -E nodiscard "$data"

step "copying the system"
mkdir -p $root
mount -t ext4 "${part}3" $root
unsquashfs -force -quiet -no-progress -dest $root /dev/loop0
mkdir -p $root/var/lib/stead
mount -t ext4 "$data" $root/var/lib/stead

step "configuring"
uuid() { blkid --probe --match-tag UUID --output value "$1"; }
system_uuid=$(uuid "${part}3") data_uuid=$(uuid "$data")
echo "$name" >$root/etc/hostname
rm $root/etc/systemd/system/stead-installer*.service $root/etc/systemd/system/*.wants/stead-installer*.service
# With nofail, SSH starts while the disk is still locked. The node itself requires the mount.
cat >$root/etc/fstab <<END
UUID=$system_uuid / ext4 defaults 0 1
UUID=$data_uuid /var/lib/stead ext4 noatime,nofail,x-systemd.device-timeout=0 0 2
END
# Debian points these two links at the newest kernel.
cat >$root/boot/grub/grub.cfg <<END
linux /vmlinuz root=UUID=$system_uuid ro fsck.repair=yes panic=10 console=ttyS0,115200 console=tty0
initrd /initrd.img
boot
END

if [ "$encryption" != none ]; then
    options=luks,discard,nofail,tries=0,x-systemd.device-timeout=0
    [ "$encryption" != tpm ] || options=$options,tpm2-device=auto
    echo "stead-data UUID=$(uuid "${part}4") none $options" >$root/etc/crypttab
    # The system partition is not encrypted, so logs, temporary files and core dumps must not reach it.
    echo "tmpfs /tmp tmpfs nosuid,nodev 0 0" >>$root/etc/fstab
    mkdir -p $root/etc/systemd/journald.conf.d
    printf '[Journal]\nStorage=volatile\n' >$root/etc/systemd/journald.conf.d/stead.conf
    # A login prompt would replace the question for the passphrase.
    systemctl --root=$root mask systemd-ask-password-wall.path
    for unit in getty@tty1.service serial-getty@ttyS0.service; do
        if [ -e root-password ]; then
            mkdir -p $root/etc/systemd/system/$unit.d
            printf '[Unit]\nAfter=var-lib-stead.mount\n' >$root/etc/systemd/system/$unit.d/stead.conf
        else
            systemctl --root=$root mask $unit
        fi
    done
fi

mkdir -p $root/run/systemd/resolve
for directory in dev proc sys run/systemd/resolve; do
    mount --bind "/$directory" "$root/$directory"
done
chroot $root stead service install --no-start --name "$name" "$@"
if [ -e node.key ]; then
    # The cluster admits this key without a second approval.
    echo 1 >format
    owner=$(stat --format %u:%g $root/var/lib/stead)
    install --mode 600 --owner "${owner%:*}" --group "${owner#*:}" format node.key $root/var/lib/stead
else
    { printf root:; cat root-password; echo; } | chroot $root chpasswd
    systemctl --root=$root enable stead-welcome.service
fi

step "writing the boot loaders"
release
write_loaders "$disk" /
