//! The first start of a node, and its disk use, memory and restarts with many small objects.

use crate::bench::page::{Row, Section};
use crate::bench::table::number;
use crate::bench::work::{self, Object};
use crate::bench::{peers, summary};
use crate::content::Random;
use crate::{Outcome, process};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

const BATCH: u64 = 20_000;
const SEAL_TIMEOUT: Duration = Duration::from_secs(300);
/// The directories that make up the disk use. Other files count as `other`.
const DIRECTORIES: [&str; 4] = ["blocks", "log", "state", "raft"];

fn allocated(path: &Path) -> Outcome<u64> {
    let metadata = path.symlink_metadata()?;
    let mut bytes = metadata.blocks() * 512;
    if metadata.is_dir() {
        for entry in path.read_dir()? {
            bytes += allocated(&entry?.path())?;
        }
    }
    Ok(bytes)
}

/// Waits until every segment of the log but the last is compressed.
fn wait_sealed(data: &Path) -> Outcome {
    let deadline = Instant::now() + SEAL_TIMEOUT;
    let is_plain = |entry: &std::fs::DirEntry| entry.path().extension().is_some_and(|end| end == "jsonl");
    while data.join("log/main").read_dir()?.flatten().filter(is_plain).count() > 1 {
        if Instant::now() > deadline {
            return Err("the log was not sealed in time".into());
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    Ok(())
}

pub fn measure(binary: &Path, dir: &Path, objects: u64, section: &mut Section) -> Outcome {
    let mut at_most = |what: &str, limit: f64, value: f64| {
        section.row(&Row {
            what: what.replace('N', &number(objects as f64)),
            bar: format!("≤ {limit}"),
            figure: format!("**{}**", number(value)),
            met: Some(value <= limit),
        });
    };
    let (peer, ready) = peers::stead(binary, dir, None)?;
    at_most("First start until ready, s", 1.0, ready.as_secs_f64());
    work::make_bucket(&peer)?;
    for first in (0..objects).step_by(BATCH as usize) {
        let (signer, end) = (work::signer(&peer), objects.min(first + BATCH));
        let batch = (first..end).map(|id| Object::new(id, 100).put(&signer, true));
        work::all(&peer, 64, batch.collect())?;
        if end % (5 * BATCH) == 0 {
            println!("  {end} objects");
        }
    }
    at_most(
        "Resident memory after storing N objects, MiB",
        250.0,
        (process::resident(peer.pid())? >> 20) as f64,
    );
    let (key, data) = (peer.key.clone(), dir.join("stead"));
    peer.kill();
    let (peer, ready) = peers::stead(binary, dir, Some(&key))?;
    at_most("Start with N objects after SIGKILL, s", 2.0, ready.as_secs_f64());
    wait_sealed(&data)?;
    peer.stop()?;
    let (peer, ready) = peers::stead(binary, dir, Some(&key))?;
    at_most("Start with N objects after a clean stop, s", 2.0, ready.as_secs_f64());
    let (signer, mut random) = (work::signer(&peer), Random::new(11));
    let listings =
        (0..300).map(|_| work::list(&signer, &work::key(random.below(objects.saturating_sub(1100).max(1)))));
    let listed = work::all(&peer, 1, listings.collect())?.measured;
    at_most("Listing 1,000 of N keys, median, ms", 10.0, f64::from(listed.latency_us(0.5)) / 1000.0);
    peer.stop()?;

    let total = allocated(&data)?;
    section.headline(summary::OBJECT_DISK.value(total as f64 / objects as f64));
    let (mut parts, mut other) = (Vec::new(), total);
    for name in DIRECTORIES {
        let bytes = allocated(&data.join(name))?;
        parts.push(format!("`{name}` {}", bytes / objects.max(1)));
        other -= bytes;
    }
    section.row(&Row {
        what: "The summary's disk use per object, by directory, bytes".into(),
        bar: String::new(),
        figure: format!("{}, other {}", parts.join(", "), other / objects.max(1)),
        met: None,
    });
    Ok(())
}
