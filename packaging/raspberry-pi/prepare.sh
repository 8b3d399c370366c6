#!/bin/sh
# Runs at each boot of a Raspberry Pi: installs SSH keys from the boot partition, and uses the whole disk.
set -eu

# Editors on Windows add the suffix, a byte order mark and carriage returns.
for file in /boot/firmware/authorized_keys /boot/firmware/authorized_keys.txt; do
    [ -f "$file" ] || continue
    install -d -m 700 /root/.ssh
    { sed '1s/^\xef\xbb\xbf//; s/\r$//' "$file" && echo; } >>/root/.ssh/authorized_keys
    sync /root/.ssh/authorized_keys
    rm "$file"
done

[ ! -e /etc/stead/disk-extended ] || exit 0
partition=$(findmnt --noheadings --output SOURCE /)
disk=/dev/$(lsblk --noheadings --nodeps --output PKNAME "$partition")
echo ', +' | sfdisk --quiet --no-reread --no-tell-kernel -N 2 "$disk"
partx --update --nr 2 "$disk"
resize2fs "$partition"
: >/etc/stead/disk-extended
