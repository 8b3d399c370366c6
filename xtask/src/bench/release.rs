//! `cargo xtask bench release`: S3 throughput against an earlier commit, to detect regressions. It only prints
//! its results.

use super::page::Section;
use super::versus::Comparison;
use super::{made, peers};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::{Outcome, paths, revision};

/// `cargo xtask bench release [--from REV] [--rounds N]`
pub fn run(mut args: Args) -> Outcome {
    if cfg!(debug_assertions) {
        return super::in_release();
    }
    let from = args.value("--from")?;
    let from = from.as_deref().unwrap_or(revision::FIRST_RELEASE);
    let rounds = args.number("--rounds", 25)?;
    args.done()?;
    let (new, old) = (binary(Build::Release)?, revision::binary(from, Build::Release)?);
    let dir = paths::scratch("bench-release")?;
    let servers =
        [peers::stead(&new, &made(&dir, "new")?, None)?.0, peers::stead(&old, &made(&dir, "old")?, None)?.0];
    let comparison =
        Comparison { servers, peer: from, targets: [Some(0.95); 4], tls: None, rounds, smoke: false };
    let mut section = Section::new("Against the last release", "");
    comparison.run(&mut section)?;
    std::fs::remove_dir_all(&dir)?;
    section.verdict()
}
