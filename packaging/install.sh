#!/bin/sh
# Installs Stead from a release directory. It runs nothing from there that the key below has not signed.
# Everything is in functions, so that a truncated download of this script does nothing.
set -eu

usage() {
    cat <<'END'
Usage: sudo sh install.sh URL [OPTION...]

Installs the release at URL, starts the service, and prints the set-up link.
The options are those of `stead service install`. Without --listen, the node
listens on all networks. With --no-service alone, only the package is installed,
as a restore requires. STEAD_CHANNEL chooses another channel than stable.

Examples:
  sudo sh install.sh https://example.org/stead --enable apps
  sudo sh install.sh https://example.org/stead --join 10.0.0.1
END
}

# `cargo xtask release` inserts the key.
public_key() {
    cat <<'END'
@PUBLIC_KEY@
END
}

fail() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

has() { command -v "$1" >/dev/null; }

# Sets architecture, cpu and format.
check_machine() {
    [ "$(id -u)" = 0 ] || fail "run this script as root, with sudo"
    [ -d /run/systemd/system ] || fail "the service needs systemd; without it, unpack the tarball and run 'stead up'"
    cpu=$(uname -m)
    case $cpu-$(getconf LONG_BIT) in
        x86_64-64) architecture=amd64 ;;
        aarch64-64) architecture=arm64 ;;
        *) fail "Stead needs a 64-bit system for x86-64 or arm64" ;;
    esac
    case $(getconf GNU_LIBC_VERSION 2>/dev/null) in
        "glibc 2."[0-9] | "glibc 2.1"[0-9] | "glibc 2.2"[0-7] | "") fail "Stead needs glibc 2.28 or newer" ;;
    esac
    has curl || has wget || fail "install curl or wget"
    if has dpkg && has apt-get; then
        format=deb
    elif has rpm && has dnf; then
        format=rpm
    else
        format=tar
        has xz || fail "install xz, which unpacks the tarball"
    fi
}

# Takes the script's options. The lock lasts until the script ends.
check_service() {
    exec 9>/run/stead-install.lock
    flock --nonblock 9 || fail "another install.sh is running, so nothing was changed"
    [ "$(systemctl is-enabled stead 2>/dev/null)" != masked ] || fail "the service is masked; run 'systemctl unmask stead' first"
    # A disabled service still has its options, which a new installation would replace.
    if [ -e /etc/systemd/system/stead.service ] || systemctl is-enabled --quiet stead 2>/dev/null || systemctl is-active --quiet stead; then
        ! has stead || fail "the Stead service exists, so nothing was changed. See 'stead cluster upgrade --help' or 'stead service --help'"
        [ "$*" = --no-service ] ||
            fail "the service of a removed Stead package exists. Install with --no-service." \
                "Then run 'systemctl enable --now stead' to use it again, or 'stead service uninstall' to discard its options"
    fi
}

# Unlike dpkg, apt waits for the updates that a new machine often runs.
apt_install() {
    DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet --no-install-recommends --option DPkg::Lock::Timeout=600 "$@"
}

# Upgrades need gpgv too.
install_gpgv() {
    ! has gpgv || return 0
    echo "Installing gpgv" >&2
    case $format in
        deb) apt_install gpgv || { apt-get update --quiet && apt_install gpgv; } ;;
        rpm) dnf install --assumeyes /usr/bin/gpgv ;;
    esac >&2 || true
    has gpgv || fail "install gpgv, which is part of GnuPG"
}

# Downloads a path of the release directory into the working directory.
download() {
    if has curl; then
        write_error=23
        curl --fail --silent --show-error --location --connect-timeout 30 --speed-limit 1 --speed-time 60 \
            --retry 2 --output "${1##*/}" "$url/$1"
    else
        write_error=3
        wget --no-verbose --timeout=60 --tries=3 --output-document "${1##*/}" "$url/$1"
    fi || case $? in
        "$write_error") fail "cannot write $work/${1##*/}. If that disk is full, set TMPDIR" ;;
        *) fail "cannot download $url/$1" ;;
    esac
}

download_signed() {
    download "$1"
    download "$1.sig"
    # The exit code alone would accept an expired or revoked key.
    if ! gpgv --homedir . --keyring ./key.gpg --weak-digest SHA1 --status-fd 1 "${1##*/}.sig" "${1##*/}" >status 2>details ||
        ! grep -q '^\[GNUPG:\] GOODSIG ' status; then
        cat details >&2
        ! grep -qE '^\[GNUPG:\] (EXP|REV)KEYSIG ' status || echo "The key has expired or is revoked. Check the clock, and get a new install.sh." >&2
        fail "$url/$1 does not have a valid signature; Stead was not installed"
    fi
}

# Sets package.
download_package() {
    public_key | sed '/^-----/d; /^=/d; /:/d' | base64 --decode >key.gpg 2>/dev/null ||
        fail "this script has no key; use the install.sh of a release"
    download_signed "$channel.json"
    version=$(sed -n 's/^  "version": "\([0-9A-Za-z.+-]*\)",\{0,1\}$/\1/p' "$channel.json")
    [ -n "$version" ] || fail "$url/$channel.json is not a channel file"
    package_version=$(echo "$version" | tr - '~')
    case $format in
        deb) package=stead_${package_version}_$architecture.deb ;;
        rpm) package=stead-$package_version-1.$cpu.rpm ;;
        tar) package=stead-$version-linux-$architecture.tar.xz ;;
    esac
    download_signed "$version/SHA256SUMS"
    grep -F "  $package" SHA256SUMS >expected || fail "release $version has no package for $architecture"
    echo "Downloading $package" >&2
    download "$version/$package"
    sha256sum --check --status expected || fail "$package differs from its signed checksum; Stead was not installed"
}

# Sets stead.
install_package() {
    stead=/usr/bin/stead
    case $format in
        deb)
            installed=$(dpkg-query --show --showformat '${Version}' stead 2>/dev/null) || true
            ! dpkg --compare-versions "$installed" gt "$package_version" || fail "the newer Stead $installed is installed"
            # apt reads the file as another user.
            chmod a+rx . && chmod a+r "$package"
            # apt writes dpkg's errors to standard output. A file could not hold them if the disk is full.
            details=$(apt_install --reinstall "./$package") || { printf '%s\n' "$details" >&2 && fail "cannot install $package"; }
            ;;
        rpm) rpm --upgrade --replacepkgs "$package" >/dev/null ;;
        tar)
            stead=/usr/local/bin/stead
            tar --extract --file "$package" --directory /usr/local --strip-components=1 --no-overwrite-dir --keep-directory-symlink ||
                { rm -f $stead && fail "cannot unpack $package into /usr/local"; }
            ;;
    esac
    found=$(command -v stead)
    [ "$found" -ef $stead ] || echo "warning: the command 'stead' runs $found instead of $stead; remove the former" >&2
    mkdir -p /etc/stead/upgrade-keys
    # The operator's own keys stay.
    public_key >key.asc
    cp key.asc "/etc/stead/upgrade-keys/channel-$(sha256sum key.asc | cut -c1-8).asc"
    printf '%s\n' "$url/$channel.json" >/etc/stead/upgrade-channel
}

main() {
    case " $* " in
        *" -h "* | *" --help "*) usage && exit ;;
        *" --dry-run "*) fail "this script has no --dry-run" ;;
    esac
    case ${1:-} in
        http://*@* | https://*@* | *\?*) fail "the URL must have no credentials and no query" ;;
        http://?* | https://?*) ;;
        *) usage >&2 && exit 2 ;;
    esac
    url=${1%/install.sh}
    url=${url%/}
    channel=${STEAD_CHANNEL:-stable}
    shift
    umask 022
    PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
    check_machine
    check_service "$@"
    install_gpgv
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' HUP INT TERM
    cd "$work"
    download_package
    install_package
    cd - >/dev/null
    [ "$*" != --no-service ] || { echo "Stead $version is installed, without the service." && exit; }

    case " $* " in
        *" --listen"*) ;;
        *) set -- --listen :7300 "$@" ;;
    esac
    "$stead" service install "$@" || fail "the package is installed, but the service is not. Fix the cause, and repeat the command"
    case " $* " in
        *" --join"* | *" --no-start "*) exit ;;
    esac
    link=$("$stead" console)
    printf "\nTo set up Stead, open this link in a browser. 'sudo stead console' prints a new one.\n\n  %s\n" "$link"
}

main "$@"
