//! Other people's programs that tests need: installed where that is ours to do, else named with the command.

use super::prerequisites::{self, optional};
use super::{NAMES, clients, console};
use crate::{Outcome, paths, process};
use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Serializes one installation across the processes of concurrent steps.
pub fn lock(name: &str) -> Outcome<File> {
    std::fs::create_dir_all(paths::target())?;
    let file = File::create(paths::target().join(format!("install-{name}.lock")))?;
    file.lock()?;
    Ok(file)
}

/// Installs the tools ahead of time, during the build. Each step still checks for the ones it needs.
pub fn install_all() -> Outcome {
    // Ceph, Gitea, llama.cpp, Meilisearch and MongoDB are large, and no default step needs them.
    let names = PACKAGES.iter().map(|(program, _)| *program);
    optional(programs(&Vec::from_iter(names.filter(|name| !name.starts_with("ceph")))))?;
    let names = CONDA.iter().map(|(program, _)| *program);
    let names = names.filter(|name| !["gitea", "llama-server", "meilisearch", "mongod"].contains(name));
    optional(programs(&Vec::from_iter(names)))?;
    optional(clients::python())?;
    optional(console::scripts())?;
    optional(database_clients())?;
    optional(identity_peers())?;
    optional(wasm_tools())?;
    optional(information_peers())?;
    optional(npm(&paths::root().join("xtask/js"))).map(drop)
}

/// The directory below the target directory that [`database_clients`] installs into.
pub const DATABASE_CLIENTS: &str = "database-js";

/// Installs the JavaScript programs that test the database gateways.
pub fn database_clients() -> Outcome<PathBuf> {
    npm_below(DATABASE_CLIENTS, &paths::root().join("tests/database"))
}

/// The directory below the target directory that [`identity_peers`] installs into.
pub const IDENTITY_PEERS: &str = "identity-js";

/// Installs the OpenID Connect provider and client that test single sign-on.
pub fn identity_peers() -> Outcome<PathBuf> {
    npm_below(IDENTITY_PEERS, &paths::root().join("tests/identity"))
}

/// The directory below the target directory that [`wasm_tools`] installs into.
pub const WASM_TOOLS: &str = "compute-js";

/// Installs the tools that build the test functions and drive their console pages.
pub fn wasm_tools() -> Outcome<PathBuf> {
    npm_below(WASM_TOOLS, &paths::root().join("tests/compute"))
}

/// The directory below the target directory that [`pytorch`] installs into.
pub const PYTORCH: &str = "pytorch-2.9.1";

/// Installs the CPU build of PyTorch, which takes 1 GB.
pub fn pytorch() -> Outcome {
    let (_held, prefix) = (lock("conda")?, paths::target().join(PYTORCH));
    if !prefix.join("bin/torchrun").is_file() {
        println!("{:<NAMES$} installing {PYTORCH}", "");
        let package = format!("{}=cpu_generic*", PYTORCH.replace('-', "="));
        conda_create(&prefix, &["python=3.12", &package])?;
    }
    Ok(())
}

/// The directories below the target directory that the next three functions install into.
pub const INFORMATION_PEERS: &str = "information-js";
/// See [`INFORMATION_PEERS`].
pub const N8N: &str = "n8n";
/// See [`INFORMATION_PEERS`].
pub const NETBOX: &str = "netbox-4.7.3";

/// Installs the reference implementations that test schemas, webhooks and Solid.
pub fn information_peers() -> Outcome<PathBuf> {
    npm_below(INFORMATION_PEERS, &paths::root().join("tests/information"))
}

/// Installs n8n, which takes 2 GB.
pub fn n8n() -> Outcome<PathBuf> {
    npm_below(N8N, &paths::root().join("tests/n8n"))
}

/// Installs NetBox, with the Python that it needs.
pub fn netbox() -> Outcome {
    programs(&["/usr/include/postgresql/libpq-fe.h"])?;
    let (_held, prefix) = (lock("conda")?, paths::target().join(NETBOX));
    if !prefix.join("bin/netbox").is_file() {
        println!("{:<NAMES$} installing {NETBOX}", "");
        conda_create(&prefix, &["python=3.12", "pip"])?;
        process::output(Command::new(prefix.join("bin/pip")).args([
            "install",
            "--quiet",
            &NETBOX.replace('-', "=="),
        ]))?;
    }
    Ok(())
}

/// The directory below the target directory that [`language_models`] installs into.
pub const LANGUAGE_MODELS: &str = "language-models";

/// Installs llama.cpp, and downloads and converts two small models. Together they take 1.1 GB.
pub fn language_models() -> Outcome {
    programs(&["llama-server"])?;
    let (python, _held) = (clients::python()?, lock(LANGUAGE_MODELS)?);
    let mut command = Command::new(python);
    command.arg(paths::root().join("tests/cluster/language_models.py"));
    process::output(command.env("STEAD_LANGUAGE_MODELS", paths::target().join(LANGUAGE_MODELS))).map(drop)
}

/// The directory of the kernels for emulated guests, below the target directory.
pub const GUEST_KERNELS: &str = "guest-kernels";

/// Downloads the kernels of Debian 12 and 13, and installs the programs that boot them.
pub fn guest_kernels() -> Outcome {
    programs(&[BUSYBOX, "cpio", "mmdebstrap", "modprobe", "qemu-system-x86_64"])?;
    let mut command = Command::new(clients::python()?);
    let _held = lock(GUEST_KERNELS)?;
    command.arg("-B").arg(paths::root().join("tests/cluster/guest_kernels.py"));
    process::output(command.env("STEAD_GUEST_KERNELS", paths::target().join(GUEST_KERNELS))).map(drop)
}

/// The directory below the target directory that [`docker`] unpacks into.
pub const DOCKER: &str = "docker";

/// Unpacks Debian's Docker. Installing it would enable its service, which changes the machine's firewall.
pub fn docker() -> Outcome {
    programs(&["docker-compose", "iptables", "runc", "/usr/share/doc/libdevmapper1.02.1/copyright"])?;
    let _held = lock("apt")?;
    let prefix = paths::target().join(DOCKER);
    if prefix.join("usr/sbin/dockerd").is_file() {
        return Ok(());
    }
    if !process::installed("apt-get") {
        return Err(prerequisites::missing("needs Debian's package docker.io"));
    }

    println!("{:<NAMES$} unpacking docker.io", "");
    let downloads = paths::target().join("docker-packages");
    std::fs::create_dir_all(&downloads)?;
    let download = |package: &str| {
        process::output(Command::new("apt-get").args(["download", package]).current_dir(&downloads))
    };
    download("containerd")?;
    // Debian 13 has moved the client to a package of its own.
    if let Err(error) = download("docker-cli") {
        println!("using the client in docker.io: {error}");
    }
    download("docker.io")?;

    // The daemon comes last, so that an interrupted run is repeated.
    let mut packages = std::fs::read_dir(&downloads)?.collect::<Result<Vec<_>, _>>()?;
    packages.sort_by_key(std::fs::DirEntry::file_name);
    for package in packages {
        process::output(Command::new("dpkg-deb").arg("--extract").arg(package.path()).arg(&prefix))?;
    }
    Ok(std::fs::remove_dir_all(&downloads)?)
}

/// Programs, and Debian's packages that bring them.
const PACKAGES: &[(&str, &str)] = &[
    ("aws", "awscli"),
    ("faketime", "faketime"),
    ("openssl", "openssl"),
    ("pandoc", "pandoc"),
    ("pebble", "pebble"),
    ("curl", "curl"),
    ("ceph", "ceph-common"),
    ("ceph-mgr", "ceph-mgr"),
    ("ceph-mon", "ceph-mon"),
    ("ceph-osd", "ceph-osd"),
    ("unzip", "unzip"),
    ("wrk", "wrk"),
    ("fio", "fio"),
    ("nbdinfo", "libnbd-bin"),
    ("qemu-img", "qemu-utils"),
    ("rsync", "rsync"),
    ("zstd", "zstd"),
    ("gpg", "gpg"),
    ("gpg-agent", "gpg-agent"),
    ("gpgv", "gpgv"),
    ("aria2c", "aria2"),
    ("pgrep", "procps"),
    ("flock", "util-linux"),
    ("git", "git"),
    ("litmus", "litmus"),
    ("slapd", "slapd"),
    ("ldapsearch", "ldap-utils"),
    ("oathtool", "oathtool"),
    ("apache2", "apache2-bin"),
    (MOD_AUTH_OPENIDC, "libapache2-mod-auth-openidc"),
    ("psql", "postgresql-client"),
    ("/usr/lib/postgresql/15/bin/pgbench", "postgresql-15"),
    ("/usr/include/postgresql/libpq-fe.h", "libpq-dev"),
    ("h2load", "nghttp2-client"),
    ("nfs-cp", "libnfs-utils"),
    ("smbd", "samba"),
    (SAMBA_MODULES, "samba-vfs-modules"),
    ("smbclient", "smbclient"),
    ("smbtorture", "samba-testsuite"),
    ("wsdd", "wsdd"),
    (DIRECTORY_SERVER[0], "samba-ad-provision"),
    (DIRECTORY_SERVER[1], "samba-dsdb-modules"),
    (DIRECTORY_SERVER[2], "winbind"),
    (ZEROCONF, "python3-zeroconf"),
    ("dig", "bind9-dnsutils"),
    ("dnsmasq", "dnsmasq-base"),
    ("mksquashfs", "squashfs-tools"),
    ("swtpm", "swtpm"),
    ("tcpdump", "tcpdump"),
    ("jq", "jq"),
    ("zbarimg", "zbar-tools"),
    ("rclone", "rclone"),
    ("restic", "restic"),
    ("s3cmd", "s3cmd"),
    ("mkfs.ext4", "e2fsprogs"),
    ("setpriv", "util-linux"),
    ("setfacl", "acl"),
    ("unshare", "util-linux"),
    ("ip", "iproute2"),
    ("node", "nodejs"),
    ("npm", "npm"),
    ("nginx", "nginx-light"),
    ("chromium", "chromium"),
    ("promtool", "prometheus"),
    ("runc", "runc"),
    ("skopeo", "skopeo"),
    ("systemd-analyze", "systemd"),
    ("tinyproxy", "tinyproxy-bin"),
    ("umoci", "umoci"),
    ("podman", "podman"),
    ("docker-registry", "docker-registry"),
    ("nft", "nftables"),
    ("strace", "strace"),
    ("wg", "wireguard-tools"),
    ("wireguard-go", "wireguard-go"),
    ("arping", "iputils-arping"),
    ("qemu-system-x86_64", "qemu-system-x86"),
    (BUSYBOX, "busybox-static"),
    ("/lib/nut/upsd", "nut-server"),
    ("/lib/nut/dummy-ups", "nut-server"),
];

/// A shell and a web server for test images.
pub const BUSYBOX: &str = "/usr/share/doc/busybox-static/copyright";

/// The packages that Samba needs to be an Active Directory controller.
pub const DIRECTORY_SERVER: [&str; 3] = [
    "/usr/share/doc/samba-ad-provision/copyright",
    "/usr/share/doc/samba-dsdb-modules/copyright",
    "/usr/share/doc/winbind/copyright",
];

/// An mDNS client for Debian's Python.
pub const ZEROCONF: &str = "/usr/share/doc/python3-zeroconf/copyright";

/// Apache's OpenID Connect client.
pub const MOD_AUTH_OPENIDC: &str = "/usr/lib/apache2/modules/mod_auth_openidc.so";
/// A file of Samba's VFS modules whose path is the same on all architectures.
pub const SAMBA_MODULES: &str = "/usr/share/doc/samba-vfs-modules/copyright";

/// Builds and boots the appliance image. Installed only for `--full`.
pub const APPLIANCE: [(&str, &str); 8] = [
    ("fakeroot", "fakeroot"),
    ("mformat", "mtools"),
    ("mke2fs", "e2fsprogs"),
    ("mmdebstrap", "mmdebstrap"),
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("sfdisk", "fdisk"),
    ("ssh", "openssh-client"),
    ("/usr/share/ovmf/OVMF.fd", "ovmf"),
];

/// Installed only for the mirror steps that need them.
const MIRROR: [(&str, &str); 2] = [("createrepo_c", "createrepo-c"), ("mosquitto_pub", "mosquitto-clients")];

/// Installed only for the compute steps that need them.
const COMPUTE: [(&str, &str); 12] = [
    ("/usr/share/doc/libdevmapper1.02.1/copyright", "libdevmapper1.02.1"),
    ("as", "binutils"),
    ("buildah", "buildah"),
    ("efibootmgr", "efibootmgr"),
    ("grub-mkimage", "grub-common"),
    ("/usr/lib/grub/x86_64-efi/linux.mod", "grub-efi-amd64-bin"),
    ("iptables", "iptables"),
    ("setcap", "libcap2-bin"),
    ("tini-static", "tini"),
    ("ufw", "ufw"),
    ("xorriso", "xorriso"),
    ("/usr/share/novnc/core/rfb.js", "novnc"),
];

/// The engines, displays and viewers of the media tests.
const MEDIA: [(&str, &str); 15] = [
    ("ffmpeg", "ffmpeg"),
    ("gvnccapture", "gvncviewer"),
    ("heif-enc", "libheif-examples"),
    ("heif-thumbnailer", "heif-thumbnailer"),
    ("pngtopnm", "netpbm"),
    ("snapclient", "snapclient"),
    ("snapserver", "snapserver"),
    ("strace", "strace"),
    ("sway", "sway"),
    ("swaybg", "swaybg"),
    ("wayvnc", "wayvnc"),
    ("x11vnc", "x11vnc"),
    ("xev", "x11-utils"),
    ("xsetroot", "x11-xserver-utils"),
    ("Xvfb", "xvfb"),
];

/// The readers of scans and old office formats, with a second language for OCR.
pub const DOCUMENTS: [(&str, &str); 6] = [
    ("pdftoppm", "poppler-utils"),
    ("tesseract", "tesseract-ocr"),
    ("/usr/share/doc/tesseract-ocr-deu/copyright", "tesseract-ocr-deu"),
    ("/usr/lib/libreoffice/program/libsclo.so", "libreoffice-calc-nogui"),
    ("/usr/share/doc/libreoffice-impress-nogui/copyright", "libreoffice-impress-nogui"),
    ("/usr/lib/libreoffice/program/libswlo.so", "libreoffice-writer-nogui"),
];

/// The programs in the images of a real WordPress site. Installed only for `--full`.
pub const WORDPRESS: [(&str, &str); 7] = [
    ("mariadb", "mariadb-client-core"),
    ("mariadbd", "mariadb-server-core"),
    ("php", "php-cli"),
    ("/usr/share/doc/libapache2-mod-php/copyright", "libapache2-mod-php"),
    ("/usr/share/doc/php-mysql/copyright", "php-mysql"),
    (
        "/usr/share/wordpress/wp-content/themes/twentytwentythree/style.css",
        "wordpress-theme-twentytwentythree",
    ),
    ("/usr/share/wordpress/index.php", "wordpress"),
];

/// The peer of the NFS benchmark.
pub const GANESHA: [(&str, &str); 3] = [
    ("ganesha.nfsd", "nfs-ganesha"),
    ("/usr/share/doc/nfs-ganesha-vfs/copyright", "nfs-ganesha-vfs"),
    ("rpcbind", "rpcbind"),
];

/// `rclone mount` needs it, even as root.
pub const FUSERMOUNT: (&str, &str) = ("fusermount", "fuse3");

/// The lock services of an NFS client. Installed only for `--full`, because rpcbind can take port 111.
pub const NFS_CLIENT: [(&str, &str); 2] = [("rpcbind", "rpcbind"), ("rpc.statd", "nfs-common")];

/// Builds encrypted stacks in a guest, and enrolls an emulated TPM. Installed only for `--full`.
pub const LUKS: [(&str, &str); 10] = [
    ("cryptsetup", "cryptsetup-bin"),
    ("lvm", "lvm2"),
    ("mdadm", "mdadm"),
    ("mkfs.btrfs", "btrfs-progs"),
    ("strip", "binutils"),
    ("swtpm", "swtpm"),
    ("systemd-cryptenroll", "systemd"),
    ("/usr/share/doc/libtss2-rc0/copyright", "libtss2-rc0"),
    ("/usr/share/doc/libtss2-esys-3.0.2-0/copyright", "libtss2-esys-3.0.2-0"),
    ("/usr/share/doc/libtss2-tcti-swtpm0/copyright", "libtss2-tcti-swtpm0"),
];

/// Runs a Linux guest for the kernel's clients. Installed only for `--full`.
pub const GUEST: [(&str, &str); 6] = [
    ("nbd-client", "nbd-client"),
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("/usr/share/doc/linux-image-cloud-amd64/copyright", "linux-image-cloud-amd64"),
    ("/usr/share/doc/busybox-static/copyright", "busybox-static"),
    ("cpio", "cpio"),
    ("modprobe", "kmod"),
];

/// Debian's cloud kernel has no USB.
pub const USB_KERNEL: (&str, &str) = ("/usr/share/doc/linux-image-amd64/copyright", "linux-image-amd64");

/// Links and runs arm64 programs. Installed only for `--full`.
pub const ARM64: [(&str, &str); 2] =
    [("aarch64-linux-gnu-g++", "crossbuild-essential-arm64"), ("qemu-aarch64", "qemu-user")];

/// Builds and tests releases and their disk images.
const RELEASE: [(&str, &str); 6] = [
    ("apt-ftparchive", "apt-utils"),
    ("arch-test", "arch-test"),
    ("qemu-aarch64-static", "qemu-user-static"),
    ("qemu-system-aarch64", "qemu-system-arm"),
    ("rpmbuild", "rpm"),
    ("xz", "xz-utils"),
];

/// Debian's Rust compiler and its standard library for arm64.
const ARM64_RUST: [(&str, &str); 2] = [
    ("/usr/share/doc/rustc-web/copyright", "rustc-web"),
    ("/usr/lib/rustlib/aarch64-unknown-linux-gnu/lib", "libstd-rust-web-dev:arm64"),
];

/// Installs [`ARM64_RUST`], which needs arm64 as a foreign architecture of dpkg.
pub fn arm64_rust() -> Outcome {
    if process::installed("dpkg") && rustix::process::geteuid().is_root() {
        let _held = lock("apt")?;
        process::output(Command::new("dpkg").args(["--add-architecture", "arm64"]))?;
    }
    programs(&ARM64_RUST.map(|(program, _)| program))
}

/// Programs that Debian lacks, and their conda-forge packages.
const CONDA: &[(&str, &str)] = &[
    ("minio", "minio-server=2025.01.20.14.49.07"),
    ("ntfy", "ntfy=2.21.0"),
    ("docker-compose", "docker-compose=5.5.1"),
    ("gitea", "gitea=1.25.5"),
    ("ipfs", "kubo=0.40"),
    ("llama-server", "llama.cpp=9222"),
    ("meilisearch", "meilisearch=1.5.1"),
    ("mongod", "mongodb=8.3.7"),
    ("valkey-server", "valkey-server=9.1.0"),
];

fn conda_prefix(package: &str) -> PathBuf {
    paths::target().join(package.replace('=', "-"))
}

/// Installs packages from conda-forge into a new directory.
pub fn conda_create(prefix: &Path, packages: &[&str]) -> Outcome {
    if !process::installed("micromamba") {
        let packages = packages.join(" ");
        return Err(prerequisites::missing(format!(
            "needs micromamba in PATH, or `conda install -c conda-forge {packages}`"
        )));
    }
    let mut command = Command::new("micromamba");
    command.args(["create", "--yes", "--override-channels", "--channel=conda-forge"]);
    process::output(command.arg("--prefix").arg(prefix).args(packages)).map(drop)
}

/// Finds a program in `PATH`, or installs `package` (`NAME=VERSION`) from conda-forge into the target directory.
pub fn conda(program: &str, package: &str) -> Outcome<PathBuf> {
    if process::installed(program) {
        return Ok(program.into());
    }
    let _held = lock("conda")?;
    let prefix = conda_prefix(package);
    let path = prefix.join("bin").join(program);
    if !path.is_file() {
        println!("{:<NAMES$} installing {package}", "");
        conda_create(&prefix, &[package])?;
    }
    Ok(path)
}

/// Builds a program that no distribution packages. `arguments` end with `NAME@VERSION`.
pub fn cargo_install(arguments: &str) -> Outcome {
    let _held = lock("cargo")?;
    let mut command = process::cargo();
    command.args(["install", "--locked", "--debug"]).args(arguments.split(' '));
    process::output(command.arg("--root").arg(paths::target().join("programs"))).map(drop)
}

/// `PATH`, followed by the directories of the programs that were installed here.
pub fn search_path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    let prefixes = CONDA.iter().map(|(_, package)| conda_prefix(package));
    for prefix in prefixes.chain([paths::target().join("programs")]) {
        path.push(":");
        path.push(prefix.join("bin"));
    }
    // An ordinary user's PATH lacks these on Debian.
    path.push(":/usr/sbin:/sbin");
    path
}

fn package(program: &str) -> &str {
    PACKAGES
        .iter()
        .chain(&APPLIANCE)
        .chain(&ARM64)
        .chain(&ARM64_RUST)
        .chain(&GANESHA)
        .chain(&GUEST)
        .chain([&USB_KERNEL, &FUSERMOUNT])
        .chain(&LUKS)
        .chain(&NFS_CLIENT)
        .chain(&COMPUTE)
        .chain(&DOCUMENTS)
        .chain(&MEDIA)
        .chain(&WORDPRESS)
        .chain(&MIRROR)
        .chain(&RELEASE)
        .find(|(own, _)| *own == program)
        .map_or(program, |(_, package)| package)
}

/// Whether the program is there. Administrators' programs are looked for in their own directories too.
fn present(program: &str) -> bool {
    process::installed(program)
        || (program.starts_with('/') && Path::new(program).is_dir())
        || ["/usr/sbin", "/sbin"].iter().any(|dir| Path::new(dir).join(program).is_file())
}

/// Makes sure that the programs are there.
pub fn programs(wanted: &[&str]) -> Outcome {
    let mut from_debian = Vec::new();
    for program in wanted {
        match CONDA.iter().find(|(name, _)| name == program) {
            Some((_, package)) => drop(conda(program, package)?),
            None => from_debian.push(*program),
        }
    }
    debian(&from_debian)
}

/// Tries twice, because installing one package can remove another version of a related one, as QEMU's do.
fn debian(wanted: &[&str]) -> Outcome {
    let _held = lock("apt")?;
    install_debian(wanted).or_else(|_| install_debian(wanted))
}

fn install_debian(wanted: &[&str]) -> Outcome {
    let missing: Vec<&str> =
        wanted.iter().copied().filter(|program| !present(program)).map(package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let by_hand = format!("apt-get install --no-install-recommends {}", missing.join(" "));
    let debian = Path::new("/etc/debian_version").exists() && process::installed("apt-get");
    if !debian || !rustix::process::geteuid().is_root() {
        return Err(prerequisites::missing(format!("needs `sudo {by_hand}`")));
    }
    println!("{:<NAMES$} installing {}", "", missing.join(", "));
    let apt = |arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        process::output(command.args(arguments).env("DEBIAN_FRONTEND", "noninteractive")).map(drop)
    };
    let mut install = vec!["install", "--yes", "--no-install-recommends"];
    install.extend(&missing);
    // The lists may be old or absent; they are fetched only when the packages are not found.
    if apt(&install).is_err() {
        // Another release of Debian, or a derivative, may lack a package.
        if let Err(error) = apt(&["update"]).and_then(|()| apt(&install)) {
            println!("{error}");
            return Err(prerequisites::missing(format!("needs `{by_hand}`, which failed")));
        }
    }
    match wanted.iter().find(|program| !present(program)) {
        Some(program) => Err(format!("{program} is not there although its package is installed").into()),
        None => Ok(()),
    }
}

/// The Python of a virtual environment that has what `requirements` pins.
pub fn python(requirements: &Path) -> Outcome<PathBuf> {
    let _held = lock("venv")?;
    let venv = paths::target().join("venv");
    let (python, stamp) = (venv.join("bin/python"), venv.join("installed.txt"));
    let pinned =
        std::fs::read_to_string(requirements).map_err(|why| format!("{}: {why}", requirements.display()))?;
    if python.is_file() && std::fs::read_to_string(&stamp).is_ok_and(|have| have == pinned) {
        return Ok(python);
    }
    println!("{:<NAMES$} installing {} into {}", "", requirements.display(), venv.display());
    if let Err(error) = process::output(Command::new("python3").args(["-m", "venv"]).arg(&venv)) {
        println!("{error}");
        return Err(prerequisites::missing("needs `sudo apt-get install python3-venv`"));
    }
    let mut pip = Command::new(&python);
    process::output(pip.args(["-m", "pip", "install", "--quiet", "--requirement"]).arg(requirements))?;
    std::fs::write(&stamp, pinned)?;
    Ok(python)
}

/// A copy of the scripts in `sources`, with the npm packages that their `package.json` names.
pub fn npm(sources: &Path) -> Outcome<PathBuf> {
    npm_below("js", sources)
}

/// The same in a directory of its own below the target directory: packages of one test are no business of
/// another's.
pub fn npm_below(name: &str, sources: &Path) -> Outcome<PathBuf> {
    programs(&["node", "npm"])?;
    let _held = lock(name)?;
    let dir = paths::target().join(name);
    std::fs::create_dir_all(&dir)?;
    let stamp = dir.join("installed.json");
    let wanted = std::fs::read(sources.join("package.json"))?;
    for entry in std::fs::read_dir(sources)? {
        let file = entry?.path();
        let copy = dir.join(file.file_name().unwrap_or_default());
        // Another step may be reading an up-to-date copy.
        if file.is_file() && std::fs::read(&copy).ok() != Some(std::fs::read(&file)?) {
            std::fs::copy(&file, copy)?;
        }
    }
    if std::fs::read(&stamp).is_ok_and(|have| have == wanted) {
        return Ok(dir);
    }
    println!("{:<NAMES$} installing npm packages into {}", "", dir.display());
    let arguments = ["install", "--ignore-scripts", "--no-audit", "--no-fund", "--no-package-lock"];
    process::output(Command::new("npm").args(arguments).current_dir(&dir))?;
    std::fs::write(&stamp, wanted)?;
    Ok(dir)
}
