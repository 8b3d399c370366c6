//! `cargo xtask bench copies`: what copies and pieces cost on three nodes, how fast a lost node's are made again, and
//! how many nodes one machine bears. There is no peer here: the bars are of the disk and of Stead itself.
//!
//! Each part has a section of its own in the docs, written as soon as it is over. What goes wrong in one, or
//! takes too long, is a missed bar there, and the next part begins.

mod erasure;
mod many;
mod nodes;
mod repair;

use super::page::{Row, Section};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::{Outcome, paths};
use std::fmt::Display;
use std::path::Path;
use std::time::{Duration, Instant};

const PARTS: [&str; 3] = ["erasure", "repair", "many"];
const MIB: f64 = 1_048_576.0;
/// Bytes of a large object.
const LARGE: u64 = 64 << 20;
/// How long something is tried that may fail while another begins to lead.
const PATIENCE: Duration = Duration::from_secs(60);

/// `cargo xtask bench copies [--only erasure|repair|many]... [--rounds N] [--gib N] [--nodes N]`
pub fn run(mut args: Args) -> Outcome {
    if cfg!(debug_assertions) {
        return super::in_release();
    }
    let only = args.values("--only")?;
    let rounds = args.number("--rounds", 3)?.max(1);
    let gib = args.number("--gib", 10)?.max(1);
    let nodes = args.number("--nodes", 44)?.max(1);
    args.done()?;
    if let Some(wrong) = only.iter().find(|name| !PARTS.contains(&name.as_str())) {
        return Err(format!("--only takes {}, not {wrong:?}", PARTS.join(", ")).into());
    }
    let wants = |name: &str| only.is_empty() || only.iter().any(|own| own == name);
    let needs = [
        ("erasure", erasure::room_gib(rounds)),
        ("repair", repair::room_gib(gib)),
        ("many", many::room_gib(nodes)),
    ];
    let needed = needs.into_iter().filter(|need| wants(need.0)).map(|need| need.1);
    // What an earlier run left there is gone then.
    let dir = paths::scratch("bench-copies")?;
    check_room(&dir, needed.max().unwrap_or(0))?;
    let binary = binary(Build::Release)?;
    let mut wrong = Vec::new();
    if wants("erasure") {
        let part = |dir: &Path, section: &mut Section| erasure::measure(&binary, dir, rounds, section);
        let about = erasure::about(rounds);
        wrong.extend(measure(&dir.join("erasure"), "Erasure coding", &about, part).err());
    }
    if wants("repair") {
        let part = |dir: &Path, section: &mut Section| repair::measure(&binary, dir, gib, section);
        let about = repair::about(gib);
        wrong.extend(measure(&dir.join("repair"), "Repair", &about, part).err());
    }
    if wants("many") {
        let part = |dir: &Path, section: &mut Section| many::measure(&binary, dir, nodes as usize, section);
        let about = many::about(nodes);
        wrong.extend(measure(&dir.join("many"), "Many nodes", &about, part).err());
    }
    match wrong.is_empty() {
        true => Ok(()),
        false => Err(wrong.join("; ").into()),
    }
}

/// An error where the disk of a directory has not so many GiB free.
fn check_room(dir: &Path, gib: u64) -> Outcome {
    let stat = rustix::fs::statvfs(dir)?;
    let free = (stat.f_bavail * stat.f_frsize) >> 30;
    println!("{gib} GiB are needed in {}; {free} are free", dir.display());
    match free >= gib {
        true => Ok(()),
        false => Err(format!(
            "{gib} GiB of disk are needed and {free} are free: make room, name a directory on another disk with \
             CARGO_TARGET_DIR, or measure less (--gib, --only)"
        )
        .into()),
    }
}

/// Measures one part in a directory of its own and writes its section, whatever came of it. An error where a bar is
/// missed.
fn measure(
    dir: &Path,
    heading: &'static str,
    about: &str,
    part: impl FnOnce(&Path, &mut Section) -> Outcome,
) -> Result<(), String> {
    println!("{heading}:");
    let mut section = Section::new(heading, about);
    let made = std::fs::create_dir_all(dir).map_err(Into::into);
    if let Err(why) = made.and_then(|()| part(dir, &mut section)) {
        println!("{why}\nThe nodes' logs are in {}", dir.display());
        let why = one_line(&why);
        bar(&mut section, "the benchmark did not finish", "", &why, false);
    }
    section.write().map_err(|why| format!("{heading}: {why}"))
}

fn bar(section: &mut Section, what: &str, bar: &str, figure: &str, met: bool) {
    section.row(&Row { what: what.into(), bar: bar.into(), figure: format!("**{figure}**"), met: Some(met) });
}

/// Tries until it works: on a busy machine nobody may lead for a moment.
fn patiently<T, E: Display>(mut what: impl FnMut() -> Result<T, E>) -> Outcome<T> {
    let until = Instant::now() + PATIENCE;
    loop {
        match what() {
            Ok(done) => return Ok(done),
            Err(why) if Instant::now() > until => return Err(why.to_string().into()),
            Err(why) => println!("  tried again: {}", one_line(&why)),
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// The first line, as it may stand in a table.
fn one_line(why: &impl Display) -> String {
    let why = why.to_string();
    why.lines().next().unwrap_or_default().replace('|', "/")
}
