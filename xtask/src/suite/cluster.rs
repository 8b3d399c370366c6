//! Makes each test file in `tests/cluster/AREA` and `tests/power` a step, so that the files run concurrently.
//!
//! Each has its own pytest process and directories. Cluster tests also have their own network namespace.

use super::steps::{Definition, client, need};
use super::test_scripts::{self, Index};
use super::tree::Tree;
use super::{Session, clients};
use crate::{Outcome, paths, tidy};
use std::sync::LazyLock;

/// `None` outside a Git checkout, where every test is assumed to need the common programs.
static INDEX: LazyLock<Option<Index>> =
    LazyLock::new(|| Tree::read(&paths::root()).ok().map(|tree| Index::new(&tree)));

/// Additional programs that single test files need, by subject.
const PROGRAMS: &[(&str, &[&str])] = &[
    ("admin_pages", &["minio", "nfs-cp"]),
    ("alerts", &["ntfy", "promtool"]),
    ("disk_pool", &["strace"]),
    ("dns", &["dig", "dnsmasq", super::tools::ZEROCONF]),
    ("dns_cluster", &["dig", "dnsmasq", super::tools::ZEROCONF]),
    ("how_to", &["jq"]),
    ("identity_directory", &["ldapsearch", "slapd"]),
    (
        "media",
        &[
            "chromium",
            "gvnccapture",
            "pngtopnm",
            "snapclient",
            "snapserver",
            "sway",
            "swaybg",
            "wayvnc",
            "x11vnc",
            "xev",
            "xsetroot",
            "Xvfb",
            "/usr/share/novnc/core/rfb.js",
        ],
    ),
    ("search_formats", &["chromium", "pandoc"]),
    ("search_models", &["chromium"]),
    ("search_scans", &["chromium", "heif-enc", "heif-thumbnailer", "pandoc", "unshare"]),
    ("setup", &["curl"]),
    ("upgrade", &["gpg", "gpg-agent", "gpgv", "pgrep", "runc", "systemd-analyze"]),
    ("vpn_devices", &["zbarimg"]),
    ("first_node", &["dnsmasq", "gpg", "qemu-system-aarch64", "swtpm", "xz"]),
    ("release", &["apt-ftparchive", "curl", "gpg", "rpmbuild", "runc", "skopeo", "systemd-analyze", "xz"]),
    ("upgrade_channel", &["chromium", "gpg", "gpgv"]),
    ("bare_machines", &[super::tools::BUSYBOX, "cpio", "dnsmasq", "gpg", "mksquashfs", "swtpm"]),
    ("ceph", &["ceph", "ceph-mgr", "ceph-mon", "ceph-osd", "ipfs"]),
    ("compatibility", &["nbdinfo", "oathtool"]),
    ("apps_auto_update", &["tinyproxy"]),
    ("apps_builds", &["buildah", "setcap"]),
    ("apps_console", &["as", "chromium", "/usr/share/novnc/core/rfb.js"]),
    ("apps_docker", &["buildah", "dig", "dnsmasq"]),
    ("apps_front_end", &["fio"]),
    ("apps_ingress", &["curl", "dig", "nginx", "openssl"]),
    ("apps_network", &["iptables", "pebble", "ufw"]),
    ("apps_real", &["apache2", "buildah", "gitea"]),
    ("apps_runtime", &["tini-static"]),
    ("apps_sources", &["buildah"]),
    ("apps_shutdown", &["/lib/nut/upsd", "/lib/nut/dummy-ups"]),
    ("ci_forge", &["buildah", "gitea"]),
    ("compose", &["docker-compose"]),
    ("registry", &["docker-registry", "podman", "skopeo"]),
    ("database_docs", &["curl", "psql", "valkey-server"]),
    ("models_mongodb", &["mongod"]),
    ("deploy", &["minio", "runc", "systemd-analyze"]),
    ("first_three", &["curl", "dig", "runc", "smbclient", "smbd", super::tools::SAMBA_MODULES]),
    ("fuse", &["flock", "git"]),
    ("mount_attributes", &["setfacl", "setpriv"]),
    ("mount_write_back", &["git", "rsync", "setfacl"]),
    ("identity", &["oathtool"]),
    ("identity_cluster", &["oathtool"]),
    ("identity_ldap", &["ldapsearch", "oathtool", "slapd"]),
    ("identity_matrix", &["ldapsearch", "nbdinfo", "psql", "smbclient", "smbd", super::tools::SAMBA_MODULES]),
    ("identity_oidc", &["apache2", super::tools::MOD_AUTH_OPENIDC, "chromium", "oathtool"]),
    ("import", &["minio"]),
    ("ipfs_dht", &["dnsmasq", "ipfs"]),
    ("inference", &["chromium"]),
    ("journals", &["nbdinfo"]),
    ("links", &["chromium", "ip", "nft"]),
    ("partial_failures", &["ip", "strace"]),
    ("kit_replacement", &["minio"]),
    ("matrix", &["nbdinfo", "oathtool"]),
    ("rewrites", &["nbdinfo"]),
    ("types", &["chromium"]),
    ("mirror_authority", &["createrepo_c", "dnf"]),
    ("mirror_archives", &["createrepo_c", "ftpsync", "rpm"]),
    ("mirror_edge", &["curl", "pebble"]),
    ("mirror_migration", &["curl"]),
    ("mirror_push", &["mosquitto", "mosquitto_pub"]),
    ("mirror_serving", &["createrepo_c", "curl", "dnf", "wget"]),
    ("netboot", &[super::tools::BUSYBOX, "chromium", "cpio", "curl", "dnsmasq", "mksquashfs", "tcpdump"]),
    ("nfs", &["nfs-cp"]),
    ("offsite", &["minio"]),
    ("photos", &["curl", "ffmpeg", "heif-enc", "heif-thumbnailer"]),
    ("standard_ports", &["curl"]),
    ("smb", &["arping", "smbclient", "smbd", super::tools::SAMBA_MODULES, "wsdd"]),
    ("smb_torture", &["smbd", super::tools::SAMBA_MODULES, "smbtorture"]),
    ("stores", &["minio"]),
    ("vms_hardware", &["as", "xorriso", "/usr/share/ovmf/OVMF.fd"]),
    ("volumes", &["curl", "fio", "nbdinfo", "qemu-img"]),
    ("volume_failover", &["mkfs.ext4", "nbdinfo", "qemu-img"]),
    ("dashboards", &["promtool"]),
    ("promql", &["promtool"]),
    ("timeseries", &["curl", "promtool"]),
    ("postgres", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("rest_types", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("sql_constructs", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("sql_differential", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("sql_functions", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("sql_queries", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("sql_sessions", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("sql_types", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("sql_writes", &["/usr/lib/postgresql/15/bin/pgbench"]),
    ("tls", &["curl", "pebble"]),
    ("webdav", &["curl", "litmus"]),
    (
        "packages",
        &[
            "nft",
            "runc",
            "skopeo",
            "smbclient",
            "smbd",
            super::tools::SAMBA_MODULES,
            "systemd-analyze",
            "umoci",
            "wg",
        ],
    ),
];

/// Returns a step named `SUITE-SUBJECT` for each file `test_SUBJECT.py` below `tests/SUITE`.
pub fn definitions() -> Outcome<Vec<Definition>> {
    let mut found: Vec<Definition> = Vec::new();

    for suite in ["cluster", "power"] {
        let directory = paths::root().join("tests").join(suite);
        for file in tidy::sources(&directory)? {
            let Some(subject) = test_scripts::subject(&file) else {
                continue;
            };

            // Test files import each other by name, so a name must be unique across the areas.
            let name = format!("{suite}-{subject}");
            if found.iter().any(|step| step.name == name) {
                return Err(format!("tests/{suite} has two files named test_{subject}.py").into());
            }

            let text = std::fs::read_to_string(directory.join(&file))?;
            let about = text.lines().next().unwrap_or_default().trim_matches(['"', '.']);

            // Definitions live until the program ends, so their strings are leaked.
            found.push(Definition {
                file: Some(format!("{suite}/{file}").leak()),
                ..client(name.leak(), about.to_owned().leak(), run)
            });
        }
    }

    Ok(found)
}

fn run(session: &Session) -> Outcome {
    let definition = &session.step.definition;
    let (suite, subject) = definition.name.split_once('-').ok_or("invalid step name")?;
    let file = definition.file.ok_or("the step has no test file")?;

    match suite {
        "power" => need(&["/lib/nut/upsd", "/lib/nut/dummy-ups"])?,
        _ => need(&["ip", "openssl"])?,
    }
    let text = std::fs::read_to_string(paths::root().join("tests").join(file))?;
    let scripts = INDEX.as_ref().map(|index| index.of(definition.name));
    for program in ["faketime", "nginx", "rclone", "restic", "s3cmd"] {
        if scripts.as_ref().is_none_or(|scripts| scripts.mention(program)) {
            need(&[program])?;
        }
    }
    if let Some((_, programs)) = PROGRAMS.iter().find(|(name, _)| *name == subject) {
        need(programs)?;
    }
    if text.contains("run_flow") {
        super::console::scripts()?;
    }
    if ["admin_pages", "dns_cluster", "identity_directory", "offboarding", "setup", "sharing"]
        .contains(&subject)
    {
        need(&["smbclient", "smbd", super::tools::SAMBA_MODULES])?;
    }
    if subject.starts_with("compatibility_") {
        need(&["nbdinfo", "oathtool", "smbclient", "smbd", super::tools::SAMBA_MODULES])?;
    }
    if subject.starts_with("smb_") {
        need(&["openssl", "smbclient", "smbd", super::tools::SAMBA_MODULES])?;
    }
    if subject == "identity_directory" {
        need(&super::tools::DIRECTORY_SERVER)?;
    }
    if subject.starts_with("mirror") || subject == "older_release" {
        need(&["aria2c", "gpg", "gpg-agent", "gpgv", "pgrep", "rsync"])?;
    }
    if ["postgres", "redis", "rest", "graphql"].iter().any(|name| subject.starts_with(name)) {
        need(&["curl", "psql", "valkey-server"])?;
        super::tools::database_clients()?;
    }
    if [
        "admin_pages",
        "ansible",
        "apps",
        "ci",
        "compatibility",
        "devices",
        "dns_cluster",
        "dry_run_descriptions",
        "household",
        "how_to",
        "logs",
        "matrix",
        "netbox",
        "registry",
        "vms",
        "vpn",
    ]
    .iter()
    .any(|name| subject.starts_with(name))
    {
        need(&[
            "arping",
            "curl",
            "git",
            "mkfs.ext4",
            "nft",
            "qemu-img",
            "qemu-system-x86_64",
            "runc",
            "skopeo",
        ])?;
        need(&["wg", "wireguard-go", super::tools::BUSYBOX, "psql", "/usr/lib/postgresql/15/bin/pgbench"])?;
    }
    if subject == "vms" && session.full {
        need(&super::tools::GUEST.map(|(program, _)| program))?;
        need(&["mformat", "syslinux"])?;
    }
    if subject == "devices" && session.full {
        need(&super::tools::GUEST.map(|(program, _)| program))?;
        need(&[super::tools::USB_KERNEL.0])?;
    }
    if subject == "apps_import_records" {
        super::tools::docker()?;
    }
    if subject == "apps_kernels" {
        need(&["fio"])?;
        super::tools::guest_kernels()?;
    }
    if subject == "search_scans" {
        need(&super::tools::DOCUMENTS.map(|(program, _)| program))?;
    }
    if subject == "apps_real" {
        need(&super::tools::WORDPRESS.map(|(program, _)| program))?;
    }
    if subject == "apps_training" {
        super::tools::pytorch()?;
    }
    if subject == "vms_hardware" && session.full {
        need(&super::tools::GUEST.map(|(program, _)| program))?;
        need(&["efibootmgr", "grub-mkimage", "mformat", "/usr/lib/grub/x86_64-efi/linux.mod"])?;
    }
    if ["apps_console", "dry_run_descriptions", "functions", "inference", "matrix", "media"]
        .contains(&subject)
    {
        super::tools::wasm_tools()?;
    }
    if ["process", "solid", "streams", "types"].contains(&subject) {
        super::tools::information_peers()?;
    }
    if subject == "process" && session.full {
        need(&["/usr/lib/postgresql/15/bin/pgbench"])?;
        super::tools::n8n()?;
    }
    if subject == "netbox" && session.full {
        need(&["valkey-server"])?;
        super::tools::netbox()?;
    }
    if text.contains("from language_models import") {
        need(&["nft", "qemu-img", "qemu-system-x86_64", "runc", "wg", "wireguard-go"])?;
        super::tools::language_models()?;
    }
    if subject == "identity_oidc" {
        super::tools::identity_peers()?;
    }
    if subject == "offsite" && session.full {
        super::tools::cargo_install("--features server iroh-relay@1.4.1")?;
    }
    if subject == "encryption" && session.full {
        need(&super::tools::GUEST.map(|(program, _)| program))?;
        need(&super::tools::LUKS.map(|(program, _)| program))?;
    }
    if subject == "nfs_locks" && session.full {
        need(&super::tools::GUEST.map(|(program, _)| program))?;
        need(&super::tools::NFS_CLIENT.map(|(program, _)| program))?;
    }
    if subject == "posix" && session.full {
        need(&super::tools::GUEST.map(|(program, _)| program))?;
        super::tools::cargo_install("pjdfstest@0.2.2")?;
        super::tools::cargo_install("fsx@0.3.2")?;
    }
    if ["bare_machines", "first_node", "mirror_appliance"].contains(&subject) && session.full {
        need(&super::tools::APPLIANCE.map(|(program, _)| program))?;
    }
    if subject == "volume_failover" && session.full {
        need(&["ceph", "ceph-mgr", "ceph-mon", "ceph-osd", "fio"])?;
        need(&super::tools::GUEST.map(|(program, _)| program))?;
    }
    clients::standalone(session, file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::{catalog, select::Selection};

    #[test]
    fn every_file_with_tests_is_in_one_step() {
        let all = catalog::steps().expect("the suite is there");
        let selection = Selection { only: vec!["cluster".to_owned()], full: true, ..Selection::default() };
        let chosen = selection.plan(&all).expect("there are such steps").steps;
        let mut run: Vec<_> = chosen
            .iter()
            .filter(|step| step.name == step.definition.name)
            .filter_map(|step| step.definition.file?.strip_prefix("cluster/"))
            .collect();

        let mut there = tidy::sources(&paths::root().join("tests/cluster")).expect("the suite is there");
        there.retain(|file| file.contains("/test_") || file.starts_with("test_"));

        run.sort();
        there.sort();
        assert!(there.len() > 10, "{there:?}");
        assert_eq!(run, there);
    }
}
