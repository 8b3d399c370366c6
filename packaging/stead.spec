# `cargo xtask release` defines the stead_* macros. The program is already built and stripped.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: stead
Version: %{stead_version}
Release: 1
Summary: %{stead_summary}
License: %{stead_licence}
AutoReqProv: no
Requires: glibc >= %{stead_glibc}
Requires: libgcc
Requires(pre): /usr/sbin/useradd
Recommends: ca-certificates
Recommends: /usr/bin/gpgv

%description
Stead replicates objects across a cluster and records every change in a
verifiable log. One binary contains the server, the command line and the
web console.

%install
mkdir -p "%{buildroot}"
cp -a "%{stead_prefix}" "%{buildroot}/usr"
install -D -m 644 "%{_sourcedir}/stead.service" "%{buildroot}/usr/lib/systemd/system/stead.service"
install -D -m 644 "%{_sourcedir}/compute.conf" "%{buildroot}/usr/share/stead/compute.conf"

%pre
getent group stead >/dev/null || groupadd --system stead
getent passwd stead >/dev/null ||
    useradd --system --gid stead --home-dir /var/lib/stead --shell /usr/sbin/nologin stead

%post
# A new installation stays stopped: its first start either creates a cluster or joins one.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    [ "$1" = 1 ] || systemctl try-restart --no-block stead.service
fi
[ "$1" != 1 ] || echo "To start Stead, run: sudo stead service install"

%preun
# The data directory and its user stay.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now stead.service
fi

%files
/usr/bin/stead
/usr/lib/systemd/system/stead.service
/usr/share/stead
/usr/share/bash-completion/completions/stead
/usr/share/fish/vendor_completions.d/stead.fish
/usr/share/zsh/site-functions/_stead
%doc /usr/share/man/man1/*
%doc /usr/share/doc/stead
