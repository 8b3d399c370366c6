# The first process of Samba's mount and PID namespaces. When it exits, the kernel kills all others and removes the mounts.
# Arguments: the stead program, the server's SID, and optionally a wsdd command.
set -eu
umask 022
exec 2>&1

# This also hides the sockets of nscd, sssd and winbind, which would add the system's users.
mount -t tmpfs -o mode=755,nosuid,nodev stead /run
mkdir -p /run/samba /run/stead/shares /run/stead/state
mkdir -m 700 /run/stead/private
cd /run/stead
ln -s "$1" program
printf 'passwd: files\ngroup: files\nhosts: files\n' >nsswitch.conf

# `system` shows the real /etc beside the other top-level directories, so that its relative links resolve.
mkdir system
ln -s /* system
rm system/etc
mkdir system/etc
mount --rbind /etc system/etc

# All of /etc is replaced, because the kernel drops a mount on a single file when a program such as useradd replaces that file.
mkdir etc
ln -s "$PWD"/system/etc/* etc
ln -sf "$PWD/passwd" "$PWD/group" "$PWD/nsswitch.conf" etc
mount --bind etc /etc

# The node writes the configuration and the users.
echo ready
read -r _

# Stored ACLs contain the SID, so every node must use the same.
net --configfile=smb.conf setlocalsid "$2"
shift 2
if [ $# -gt 0 ]; then
    while :; do
        "$@" || true
        sleep 30
    done </dev/null &
fi

# smbd exits when its input closes, so it does not outlive the node.
exec smbd --foreground --no-process-group --debug-stdout --configfile=/run/stead/smb.conf
