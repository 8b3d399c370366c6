//! `cargo xtask bench files`: reports the figures that `files.py` measures.

use super::page::{Row, Section};
use super::storage::compare;
use super::table::Figure;
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use std::collections::BTreeMap;
use std::process::Command;

type Figures = BTreeMap<String, Vec<f64>>;

/// `cargo xtask bench files [--gib N] [--files N]`
pub fn run(mut args: Args) -> Outcome {
    let gib = args.number("--gib", 20)?;
    let files = args.number("--files", 1_000_000)?;
    args.done()?;
    tools::programs(
        &[
            &[
                "ip",
                "nfs-cp",
                "rclone",
                "rsync",
                "smbclient",
                "smbd",
                "zstd",
                tools::FUSERMOUNT.0,
                tools::SAMBA_MODULES,
            ],
            &tools::GANESHA.map(|(program, _)| program)[..],
        ]
        .concat(),
    )?;
    let dir = paths::scratch("bench-files")?;
    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench/files.py"))
        .arg(&dir)
        .args([gib.to_string(), files.to_string()])
        .arg(tools::conda("weed", "seaweedfs=4.18")?);
    let output = process::output(command.env("STEAD_BIN", binary(Build::Release)?))?;
    std::fs::remove_dir_all(&dir)?;
    let figures: Figures = serde_json::from_str(&output)?;
    let about = "`cargo xtask bench files`: one node. The NFS client is libnfs, with one request at a time; nfs-ganesha and \
                 Samba serve the same disk. The other rows use `stead mount`, and `rclone mount` uses the same node over S3. \
                 Trees have files of 4 KiB, and are read back through a new mount.";
    let mut section = Section::new("File protocols", about);
    add_comparisons(&mut section, &figures, files.min(10_000));
    add_limits(&mut section, &figures, gib, files);
    section.write()
}

fn add_comparisons(section: &mut Section, figures: &Figures, tree_files: u64) {
    let untar = format!("Untar of {tree_files} files until durable, files/s");
    let batched = format!("With `--write-back`: untar of {tree_files} files until durable, files/s");
    let rsync = format!("With `--write-back`: rsync of {tree_files} files until durable, files/s");
    let read_back = format!("With `--write-back`: reading {tree_files} files, files/s");
    for (name, what, peer, target) in [
        ("read", "NFS read of 1 GiB, MiB/s", "nfs-ganesha", 1.0),
        ("write", "NFS write of 1 GiB, MiB/s", "nfs-ganesha", 0.8),
        ("smb read", "SMB read of 1 GiB, MiB/s", "Samba", 0.7),
        ("smb write", "SMB write of 1 GiB, MiB/s", "Samba", 0.7),
        ("smb copy", "SMB copy of 5,000 files in 50 folders, files/s", "Samba", 0.5),
        ("untar", untar.as_str(), "rclone mount", 5.0),
        ("batched untar", batched.as_str(), "weed mount", 3.0),
        ("rsync", rsync.as_str(), "weed mount", 3.0),
        ("read back", read_back.as_str(), "weed mount", 1.0),
    ] {
        compare(section, what, (peer, Some(target)), &figures[name], &figures[&format!("peer {name}")]);
    }
}

fn add_limits(section: &mut Section, figures: &Figures, gib: u64, files: u64) {
    let overwrite = format!("Written for a 4 KiB overwrite and fsync in a {gib} GiB file, MiB");
    let memory = format!("Memory of the node while writing {gib} GiB, MiB");
    let rename = format!("Rename of a directory with {files} files, ms");
    let folder_memory = format!("Memory of the node with {files} files, MiB");
    for (name, what, limit) in [
        ("small write", "Disk space for a random 4 KiB write and fsync, KiB", Some(16.0)),
        ("overwrite", overwrite.as_str(), Some(2.0)),
        ("rsync sealed log", "Permanent log per rsynced file, bytes", Some(300.0)),
        ("rsync log", "The same before its segment is compressed, bytes", None),
        ("smb log", "Unsealed log per file copied over SMB, bytes", Some(2000.0)),
        ("smb memory", "Memory of Stead's processes with 20 SMB users, MiB", Some(300.0)),
        ("rename", rename.as_str(), Some(100.0)),
        ("memory", memory.as_str(), Some(256.0)),
        ("folder memory", folder_memory.as_str(), Some(256.0)),
    ] {
        let median = Figure::from_iter(figures[name].clone()).median();
        section.row(&Row {
            what: what.to_owned(),
            bar: limit.map_or_else(|| "none".to_owned(), |limit: f64| format!("≤ {limit}")),
            figure: format!("**{}**", super::table::number(median)),
            met: limit.map(|limit| median <= limit),
        });
    }
}
