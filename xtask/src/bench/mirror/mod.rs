//! `cargo xtask bench mirror`: serving, syncing and placement.

mod placement;
mod serve;
mod sync;
mod updates;

use super::page::Section;
use crate::args::Args;
use crate::server::{Build, binary};
use crate::{Outcome, paths};
use std::path::Path;

/// Adds rows to the section. The paths are the `stead` binary and an empty directory.
type Part = fn(&Path, &Path, &mut Section) -> Outcome;

const PARTS: &[(&str, Part)] = &[
    ("serve", serve::run),
    ("sync", sync::run),
    ("downloads", updates::downloads),
    ("file-list", updates::file_list),
    ("placement", placement::run),
];

const ABOUT: &str = "`cargo xtask bench mirror`. Unless `STEAD_BIN` is set, it compiles only the `mirror` feature. \
    An edge and nginx serve the same cached files to wrk over \
    loopback, each on one core. Figures are per second of server CPU time, and the median of nine alternating \
    rounds. HTTPS is TLS 1.3 with AES-128-GCM. An update adds hard links to 25 MiB of packages, replaces a 40 MiB \
    image with one that is 90% equal, and adds 5 MiB. Its control is `rsync -aH --fuzzy --delete-delay \
    --delay-updates`. Sync times are the median of three rounds with a warm cache. \
    The no-change check follows a scan that found no change, which it does not include.";

/// `cargo xtask bench mirror [--part NAME]...`. Only a run of all parts updates the docs.
pub fn run(mut args: Args) -> Outcome {
    let chosen = args.values("--part")?;
    args.done()?;
    let names: Vec<&str> = PARTS.iter().map(|(name, _)| *name).collect();
    if let Some(unknown) = chosen.iter().find(|name| !names.contains(&name.as_str())) {
        return Err(format!("unknown part {unknown}; choose from {}", names.join(", ")).into());
    }
    let stead = binary(Build::Edge)?;
    let mut section = Section::new("Mirrors", ABOUT);
    for (name, part) in PARTS {
        if chosen.is_empty() || chosen.iter().any(|chosen| chosen == name) {
            let dir = paths::scratch("bench-mirror")?;
            part(&stead, &dir, &mut section)?;
            std::fs::remove_dir_all(&dir)?;
        }
    }
    if chosen.is_empty() { section.write() } else { Ok(()) }
}
