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

/// `cargo xtask bench files [--gib N]`
pub fn run(mut args: Args) -> Outcome {
    let gib = args.number("--gib", 20)?;
    args.done()?;
    tools::programs(
        &[
            &["ip", "nfs-cp", "rclone"],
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
        .arg(gib.to_string());
    let output = process::output(command.env("STEAD_BIN", binary(Build::Release)?))?;
    std::fs::remove_dir_all(&dir)?;
    let figures: BTreeMap<String, Vec<f64>> = serde_json::from_str(&output)?;
    let about = "`cargo xtask bench files`: one node. The NFS client is libnfs, with one request at a time, and nfs-ganesha \
                 serves the same disk. The other rows use `stead mount`; `rclone mount` uses the same node over S3.";
    let mut section = Section::new("File protocols", about);
    for (name, what, peer, target) in [
        ("read", "NFS read of 1 GiB, MiB/s", "nfs-ganesha", 1.0),
        ("write", "NFS write of 1 GiB, MiB/s", "nfs-ganesha", 0.8),
        (
            "untar",
            "Untar of 10,000 files until durable, files/s",
            "rclone mount",
            5.0,
        ),
    ] {
        compare(
            &mut section,
            what,
            (peer, Some(target)),
            &figures[name],
            &figures[&format!("peer {name}")],
        );
    }
    for (name, what, limit) in [
        (
            "overwrite",
            format!("Written for a 4 KiB overwrite and fsync in a {gib} GiB file, MiB"),
            Some(2.0),
        ),
        (
            "memory",
            format!("Memory of the node while writing {gib} GiB, MiB"),
            Some(256.0),
        ),
        (
            "rename",
            "Rename of a directory with 9,900 files, seconds".to_owned(),
            None,
        ),
    ] {
        let figure = Figure::from_iter(figures[name].clone());
        let bar = limit.map_or_else(
            || "≤ 1 for 100,000 files".to_owned(),
            |limit| format!("≤ {limit}"),
        );
        section.row(&Row {
            what,
            bar,
            figure: format!("**{}**", super::table::number(figure.median())),
            met: Some(limit.is_some_and(|limit| figure.median() <= limit)),
        });
    }
    section.write()
}
