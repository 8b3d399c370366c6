//! `cargo xtask bench footprint`: the memory of an idle node, and the disk writes of a quiet one.

use super::page::{Row, Section};
use super::table::number;
use super::{made, peers, summary, work};
use crate::args::Args;
use crate::client::Client;
use crate::server::{Build, binary};
use crate::{Outcome, paths, process};
use std::time::{Duration, Instant};

/// Covers the longest period of background work.
const FULL_MINUTES: u64 = 60;
/// The first minutes create databases and preallocate files.
const WARMUP: Duration = Duration::from_secs(180);
/// By then, a node has unmapped the code that it needed only to start.
const SETTLED: Duration = Duration::from_secs(30);
const PUT_INTERVAL: Duration = Duration::from_secs(10);
const MIB: f64 = 1_048_576.0;

/// `cargo xtask bench footprint [--minutes N]`
pub fn run(mut args: Args) -> Outcome {
    let minutes = args.number("--minutes", FULL_MINUTES)?.max(1);
    args.done()?;
    let (program, dir) = (binary(Build::Release)?, paths::scratch("bench-footprint")?);
    let idle = peers::stead(&program, &made(&dir, "idle")?, None)?.0;
    let settings = made(&dir, "quiet/stead")?.join("stead.toml");
    std::fs::write(settings, "[modules]\nenable = [\"timeseries\"]\n")?;
    let quiet = peers::stead(&program, &dir.join("quiet"), None)?.0;
    work::make_bucket(&quiet)?;
    let (mut count, mut resident) = (0, 0);
    let mut trickle = |duration: Duration| -> Outcome {
        let started = Instant::now();
        for turn in 1..=duration.div_duration_f64(PUT_INTERVAL) as u32 {
            count += 1;
            let body = format!("{count:>100}");
            Client::new(quiet.address, &quiet.key).put(work::BUCKET, &count.to_string(), body.as_bytes())?;
            std::thread::sleep((PUT_INTERVAL * turn).saturating_sub(started.elapsed()));
            // The last sample alone would depend on how much code the kernel has evicted.
            if PUT_INTERVAL * count >= SETTLED {
                resident = resident.max(process::resident(idle.pid())?);
            }
        }
        Ok(())
    };
    println!("  measuring for {} minutes", minutes + WARMUP.as_secs() / 60);
    trickle(WARMUP)?;
    let (written, cpu_us) = (process::written_bytes(quiet.pid())?, process::cpu_us(idle.pid())?);
    trickle(Duration::from_secs(60 * minutes))?;
    let written = process::written_bytes(quiet.pid())? - written;
    let cpu_percent = (process::cpu_us(idle.pid())? - cpu_us) as f64 / (minutes * 600_000) as f64;

    let about = format!(
        "`cargo xtask bench footprint`: two nodes for {minutes} minutes, after a warm-up. One is idle, with default settings; its \
         memory is the highest `VmRSS` after its first 30 s. The other stores 100 bytes every 10 s, and records its metrics with the `timeseries` \
         module. Its writes are the kernel's count for the process, which excludes the file system's journal, scaled to a day."
    );
    let mut section = Section::new("Footprint", &about);
    section.headline(summary::IDLE_MEMORY.value(resident as f64 / MIB));
    section.headline(summary::DAILY_WRITES.value((written * 1440 / minutes) as f64 / 1e6));
    for (what, value) in [
        (
            "The part of the idle memory that is not program code, MiB",
            process::anonymous(idle.pid())? as f64 / MIB,
        ),
        ("Idle CPU, % of a core", cpu_percent),
    ] {
        section.row(&Row { what: what.into(), bar: String::new(), figure: number(value), met: None });
    }
    drop((idle, quiet));
    std::fs::remove_dir_all(&dir)?;
    if minutes < FULL_MINUTES { section.verdict() } else { section.write() }
}
