# Functions for the scripts that assemble and install images.

umask 022

# Creates ./root from a base system and ./overlay, and checks that the executable runs there.
# Arguments: BASE.tar EXECUTABLE
unpack() {
    mkdir root
    tar --extract --numeric-owner --file "$1" --directory root
    tar --create --directory overlay . |
        tar --extract --directory root --no-same-owner --no-overwrite-dir --keep-directory-symlink
    libraries=root/usr/lib/x86_64-linux-gnu
    "$libraries/ld-linux-x86-64.so.2" --library-path "$libraries" "root$2" --version || {
        echo "the stead binary does not run on this Debian release; use --binary or --suite" >&2
        exit 1
    }
    mkdir -p root/boot/grub
    ln -sf ../run/systemd/resolve/stub-resolv.conf root/etc/resolv.conf
}

# Writes a partition table: GRUB for BIOS, the loaders for UEFI, and the system at 64 MiB.
# Arguments: DISK SYSTEM_SIZE [SFDISK_LINE]
partition() {
    sfdisk --quiet --wipe always --wipe-partitions always "$1" <<END
label: gpt
start=1MiB, size=1MiB, name=bios, type=21686148-6449-6E6F-744E-656564454649
start=2MiB, size=62MiB, name=efi, type=uefi
start=64MiB, size=$2, name=root, type=linux
${3:-}
END
}

# Creates the system partition of an image file from a directory.
# Arguments: DISK DIRECTORY SIZE [MKE2FS_OPTION...]
format_system() (
    disk=$1 directory=$2 size=$3
    shift 3
    mke2fs -q -F -t ext4 -E "offset=$((64 << 20)),nodiscard" -d "$directory" "$@" "$disk" "$size"
)

# Makes a disk bootable with the loaders of the system in ROOT. It writes efi.img to the working directory.
# Arguments: DISK ROOT
write_loaders() (
    disk=$1
    write_at() { dd of="$disk" bs=64K seek="$1" oflag=seek_bytes conv=notrunc,fsync status=none; }

    truncate --size 62M efi.img
    mformat -i efi.img -F ::
    mmd -i efi.img ::EFI ::EFI/BOOT ::EFI/debian
    mcopy -i efi.img "$2/usr/lib/shim/shimx64.efi.signed" ::EFI/BOOT/BOOTX64.EFI
    mcopy -i efi.img "$2/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" ::EFI/BOOT/grubx64.efi
    # The signed GRUB reads this file, which leads to the system partition of the same disk.
    mcopy -i efi.img - ::EFI/debian/grub.cfg <<'END'
regexp --set=1:disk '^([^,]+),' "$root"
set root="$disk,gpt3"
set prefix="($root)/boot/grub"
configfile "$prefix/grub.cfg"
END
    write_at $((2 << 20)) <efi.img

    # The boot sector holds the address of GRUB's first sector (2048), which holds the address of the rest (2049).
    write_at $((1 << 20)) <"$2/boot/grub-bios.img"
    printf '\001\010' | write_at $(((1 << 20) + 500))
    head -c 440 "$2/usr/lib/grub/i386-pc/boot.img" >boot.img
    printf '\000\010' | dd of=boot.img bs=1 seek=92 conv=notrunc status=none
    write_at 0 <boot.img
)

