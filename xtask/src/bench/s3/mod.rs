//! `cargo xtask bench s3`: one node against MinIO, SeaweedFS, Garage and nginx, and with a million objects.

mod million;
mod throughput;

use super::page::Section;
use super::{made, peers};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::{Outcome, paths};
use std::time::Duration;
use throughput::Bench;

const PARTS: [&str; 4] = ["small", "uploads", "large", "full"];
const PEERS: [&str; 5] = ["stead", "minio", "seaweedfs", "garage", "nginx"];

/// `cargo xtask bench s3 [--quick] [--only PEER]... [--part NAME]... [--rounds N] [--objects N]`
pub fn run(mut args: Args) -> Outcome {
    if cfg!(debug_assertions) {
        return super::in_release();
    }
    let (quick, only, parts) = (args.flag("--quick"), args.values("--only")?, args.values("--part")?);
    let rounds = args.number("--rounds", if quick { 1 } else { 5 })?.max(1);
    let objects = args.number("--objects", if quick { 50_000 } else { 1_000_000 })?;
    args.done()?;
    for (given, known) in [(&only, &PEERS[..]), (&parts, &PARTS[..])] {
        if let Some(name) = given.iter().find(|name| !known.contains(&name.as_str())) {
            return Err(format!("unknown name {name:?}; choose from {}", known.join(", ")).into());
        }
    }
    let selects = |given: &[String], name: &str| given.is_empty() || given.iter().any(|own| own == name);
    let about = format!(
        "`cargo xtask bench s3`: one node, single-drive MinIO, `weed server` and Garage {}, with default settings, in {rounds} \
         alternating rounds. SeaweedFS and Garage do not sync before they respond. Requests use HTTP/1.1 and SigV4, and \
         every response is verified. Objects of 4 KiB have 32 clients, and the summary compares them with the fastest peer. \
         Objects of 32 MiB have 4 clients.",
        peers::GARAGE
    );
    let (stead, dir) = (binary(Build::Release)?, paths::scratch("bench")?);
    let mut section = Section::new("S3", &about);
    for part in PARTS.into_iter().filter(|part| selects(&parts, part)) {
        let dir = made(&dir, part)?;
        let bench = Bench {
            stead: &stead,
            dir: &dir,
            rounds,
            window: Duration::from_secs(3),
            is_wanted: &|name| selects(&only, name),
        };
        match part {
            "small" => bench.small(&mut section)?,
            "uploads" => bench.uploads(&mut section)?,
            "large" => bench.large(&mut section)?,
            _ => million::measure(&stead, &dir, objects, &mut section)?,
        }
        std::fs::remove_dir_all(&dir)?;
    }
    if quick || objects != 1_000_000 || !only.is_empty() || !parts.is_empty() {
        println!("partial run: docs/internals/benchmarks.md is unchanged");
        return Ok(());
    }
    section.write()
}
