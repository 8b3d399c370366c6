//! `cargo xtask bench log`: whether the costs of a node follow its data, and not the length of its log.

use super::page::{Row, Section};
use super::peers::Peer;
use super::work::{self, Object};
use crate::args::Args;
use crate::server::{Build, Server, Settings, binary};
use crate::{Outcome, paths, process};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const EVENTS: u64 = 2_000_000;
const MAX_RATIO: f64 = 1.5;
const MAX_SCRATCH_MIB: f64 = 64.0;
const MAX_OBJECT_BYTES: f64 = 700.0;
/// How far the peak of the second half may exceed that of the first.
const MAX_GROWTH: f64 = 1.15;
const GC_ROUNDS: u64 = 20;
const TIMED: [&str; 4] = [
    "Restore of one small database",
    "`stead history db/NAME`",
    "Join, with the whole log",
    "Join, after `log archive --drop`",
];

/// `cargo xtask bench log [--divisor N]`
pub fn run(mut args: Args) -> Outcome {
    let divisor = args.number("--divisor", 1)?.clamp(1, 64);
    args.done()?;
    if cfg!(debug_assertions) && std::env::var_os("STEAD_BIN").is_none() {
        return super::in_release();
    }
    let (program, dir) = (binary(Build::Release)?, paths::scratch("bench-log")?);
    let (events, segment_mib, budget_mib) = (EVENTS / divisor, 64 / divisor, 256 / divisor);
    let live = events / 200;
    let node = |name: &str, more: &str| -> Outcome<Settings> {
        let data = super::made(&dir, name)?;
        std::fs::write(data.join("stead.toml"), format!("[storage]\nsegment_mib = {segment_mib}\n{more}"))?;
        Ok(Settings::new(&program, &data, &data.with_extension("log")))
    };
    let about = format!(
        "`cargo xtask bench log --divisor {divisor}`: {live} objects of 100 bytes are rewritten, with segments of \
         {segment_mib} MiB. `gc --free-now` and `log checkpoint --state` precede the timed commands. A ratio compares \
         {events} events with a tenth of them. Under a budget, GC runs {GC_ROUNDS} times, and disk use is the allocated \
         size of the data directory after each run."
    );
    let mut section = Section::new("Long logs", &about);
    let mut row = |what: String, bar: String, figure: String, met: bool| {
        section.row(&Row { what, bar, figure, met: Some(met) });
    };

    let (young, _) = costs(&|name| node(&format!("young-{name}"), ""), live, events / 10)?;
    let (old, scratch) = costs(&|name| node(&format!("old-{name}"), ""), live, events)?;
    for ((what, young), old) in TIMED.into_iter().zip(young).zip(old) {
        let figure = format!("**{:.2}×**: {young:.2} s, then {old:.2} s", old / young);
        row(what.into(), format!("≤ {MAX_RATIO}×"), figure, old <= MAX_RATIO * young);
    }
    let what = "Temporary space of that restore, MiB".into();
    row(what, format!("≤ {MAX_SCRATCH_MIB}"), format!("**{scratch:.0}**"), scratch <= MAX_SCRATCH_MIB);

    let bounded = node("budget", &format!("[log]\narchive = \"drop\"\nkeep_mib = {budget_mib}\n"))?;
    let rewrites = events * 5 / 2;
    let [first, second] = peaks(&bounded, live, rewrites)?;
    let what = format!("Peak disk use during {rewrites} rewrites, with a budget of {budget_mib} MiB");
    row(
        what,
        "Levels off".into(),
        format!("{first:.0} MiB, then {second:.0} MiB"),
        second <= MAX_GROWTH * first,
    );

    let bytes = object_bytes(&node("objects", "")?, events / 2)?;
    let what = format!("Disk for each of {} objects, bytes", events / 2);
    row(what, format!("≤ {MAX_OBJECT_BYTES}"), format!("**{bytes:.0}**"), bytes <= MAX_OBJECT_BYTES);
    std::fs::remove_dir_all(&dir)?;
    section.write()
}

fn start(node: &Settings) -> Outcome<Peer> {
    let peer = Peer::of(Server::start(node, None)?);
    work::make_bucket(&peer)?;
    Ok(peer)
}

fn rewrite(peer: &Peer, live: u64, events: Range<u64>) -> Outcome {
    for first in events.clone().step_by(20_000) {
        let (signer, numbers) = (work::signer(peer), first..events.end.min(first + 20_000));
        work::all(
            peer,
            64,
            numbers.map(|number| Object::new(number % live, 100).put(&signer, true)).collect(),
        )?;
    }
    Ok(())
}

/// Runs a command, and returns its seconds.
fn timed(node: &Settings, command: &str) -> Outcome<f64> {
    let started = Instant::now();
    process::output(node.stead(&Vec::from_iter(command.split(' '))).current_dir(&node.data))?;
    Ok(started.elapsed().as_secs_f64())
}

fn disk_mib(path: &Path) -> Outcome<f64> {
    // Files may vanish meanwhile, which only changes the exit code.
    let output = Command::new("du").arg("-sk").arg(path).output()?;
    let text = String::from_utf8(output.stdout)?;
    Ok(text.split('\t').next().unwrap_or_default().parse::<f64>().unwrap_or(0.0) / 1024.0)
}

/// Returns the seconds of [`TIMED`], and the MiB of temporary space that the restore takes.
fn costs(node: &dyn Fn(&str) -> Outcome<Settings>, live: u64, events: u64) -> Outcome<([f64; 4], f64)> {
    let first = node("first")?;
    let peer = start(&first)?;
    timed(&first, "db create shop")?;
    rewrite(&peer, live, 0..events)?;
    // Sealing must not compete with the measurements.
    std::thread::sleep(Duration::from_secs(25));
    let backup = format!("../backup-{events}");
    for command in ["gc --free-now", "log checkpoint --state", &format!("backup create {backup}")] {
        timed(&first, command)?;
    }
    let restore =
        |number: usize| timed(&first, &format!("backup restore {backup} --only db/shop --as copy{number}"));
    let median = |run: &dyn Fn(usize) -> Outcome<f64>| -> Outcome<f64> {
        let mut seconds = (0..5).map(run).collect::<Outcome<Vec<_>>>()?;
        seconds.sort_by(f64::total_cmp);
        Ok(seconds[2])
    };
    let (restored, history) = (median(&restore)?, median(&|_| timed(&first, "history db/shop"))?);
    let mut scratch = 0.0;
    std::thread::scope(|scope| -> Outcome {
        let running = scope.spawn(|| restore(5).map_err(|error| error.to_string()));
        while !running.is_finished() {
            scratch = disk_mib(&first.data.join("backup-scratch"))?.max(scratch);
        }
        running.join().map_err(|_| "the restore panicked")??;
        Ok(())
    })?;

    let join = |name: &str| -> Outcome<(f64, Server)> {
        let (settings, started) = (node(name)?, Instant::now());
        let member = Server::join(&settings, &first)?;
        Ok((started.elapsed().as_secs_f64(), member))
    };
    let (whole, _second) = join("second")?;
    for command in ["log archive --drop --older-than 0s", "gc --free-now"] {
        timed(&first, command)?;
    }
    Ok(([restored, history, whole, join("third")?.0], scratch))
}

/// The peak MiB in each half of the rewrites.
fn peaks(node: &Settings, live: u64, rewrites: u64) -> Outcome<[f64; 2]> {
    let (peer, step) = (start(node)?, rewrites / GC_ROUNDS);
    let mut peaks = [0.0; 2];
    for round in 0..GC_ROUNDS {
        rewrite(&peer, live, round * step..(round + 1) * step)?;
        timed(node, "gc --free-now")?;
        let (peak, mib) = (&mut peaks[usize::from(round >= GC_ROUNDS / 2)], disk_mib(&node.data)?);
        println!("  after {} rewrites: {mib:.0} MiB", (round + 1) * step);
        *peak = mib.max(*peak);
    }
    Ok(peaks)
}

/// The growth of the log, the blocks and the views for each new object.
fn object_bytes(node: &Settings, objects: u64) -> Outcome<f64> {
    let peer = start(node)?;
    let used = || {
        ["log", "blocks", "state"]
            .map(|name| disk_mib(&node.data.join(name)))
            .into_iter()
            .sum::<Outcome<f64>>()
    };
    let empty = used()?;
    rewrite(&peer, objects, 0..objects)?;
    std::thread::sleep(Duration::from_secs(45));
    Ok((used()? - empty) * f64::from(1 << 20) / objects as f64)
}
