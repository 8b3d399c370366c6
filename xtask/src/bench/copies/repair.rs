//! Three nodes hold so much; one is lost for good, and another takes its place, while a client puts and gets.

use super::nodes::Nodes;
use super::{LARGE, MIB, PATIENCE, bar, patiently};
use crate::Outcome;
use crate::bench::content::Content;
use crate::bench::page::Section;
use crate::bench::summary;
use crate::bench::table::number;
use crate::client::Client;
use crate::sign::Key;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// GiB of a file that is copied to see what the disk can do.
const PLAIN_GIB: u64 = 4;
/// What one who is in a hurry sets: machines bound the repair then.
const FAST: &str = "[copies]\nmib_per_second = 100000\n";
/// How long a client's latency is looked at while nothing else goes on.
const QUIET: Duration = Duration::from_secs(20);

/// How it is measured.
pub fn about(gib: u64) -> String {
    format!(
        "`cargo xtask bench copies --only repair`: three nodes hold {gib} GiB each; one is killed and removed, \
         and its replacement is timed from startup until it is in sync. Every byte is read from the one disk \
         and written to it, so the baseline is a file copy of {PLAIN_GIB} GiB in the same run, fsync \
         included; the link is loopback, and faster. `copies.mib_per_second` is raised so that it does not limit repair (200 \
         by default)."
    )
}

/// GiB that it takes: of three nodes with everything; or of two, and the file with its copy.
pub fn room_gib(gib: u64) -> u64 {
    (3 * gib).max(2 * gib + 2 * PLAIN_GIB) + 1
}

/// Measures it, and notes what came of it.
pub fn measure(binary: &Path, dir: &Path, gib: u64, section: &mut Section) -> Outcome {
    let mut cluster = Nodes::three(binary, dir, FAST)?;
    let server = cluster.server(0)?;
    let (address, key) = (server.address, server.key.clone());
    fill(&mut Client::new(address, &key).patience(PATIENCE * 5), gib)?;
    cluster.rest()?;
    let (before, ()) = beside((address, &key), || std::thread::sleep(QUIET))?;
    println!("  p99 while nothing else goes on: {} ms", number(before.p99_ms));

    let status = cluster.status(2)?;
    let lost = status["node"].as_str().ok_or("the status has no node")?;
    cluster.lose(2)?;
    let disk = plain_copy(&dir.join("plain"))?;
    println!("  copying a file: {} MiB/s", number(disk));
    cluster.wait("another leads", PATIENCE, |status| {
        status["leader"].as_str().is_some_and(|leader| leader != lost)
    })?;
    if let Err(why) = cluster.stead(0, &["node", "remove", lost])
        // It may have worked although no answer came.
        && cluster.status(0)?["nodes"].as_array().map(Vec::len) != Some(2)
    {
        return Err(why);
    }
    let held = cluster.held(0)?;
    for at in 0..2 {
        forget(&cluster.data(at).join("blocks"))?;
    }
    let patience = PATIENCE * (5 + 2 * gib as u32);
    let (during, replaced) = beside((address, &key), || replace(&mut cluster, held, patience))?;
    let (has, seconds) = replaced?;

    let rate = has as f64 / MIB / seconds;
    if has < held / 100 * 99 {
        return Err(format!("repair copied only {has} of {held} bytes in {seconds:.0} s").into());
    }
    section.headline(summary::REPAIR.against("a file copy", &[rate], &[disk], &[]));
    let slower = during.p99_ms / before.p99_ms;
    let (during_said, before_said) = (number(during.p99_ms), number(before.p99_ms));
    let Seen { asked, refused, .. } = during;
    bar(
        section,
        "client p99 during repair against idle, 4 KiB PUT and GET",
        "≤ 3 ×",
        &format!("{} × ({during_said} and {before_said} ms; {refused} of {asked} failed)", number(slower)),
        // Who is refused more often than one time in a hundred has no p99.
        slower <= 3.0 && refused * 100 <= asked,
    );
    Ok(())
}

/// Makes the buckets, and puts so many GiB into one.
fn fill(client: &mut Client, gib: u64) -> Outcome {
    for bucket in ["bulk", "front"] {
        patiently(|| client.create_bucket(bucket))?;
    }
    let mut body = Vec::with_capacity(LARGE as usize);
    for id in 0..gib * 16 {
        body.clear();
        Content { id, size: LARGE }.append_to(&mut body);
        patiently(|| client.put("bulk", &id.to_string(), &body))?;
        if id % 16 == 15 {
            println!("  {} of {gib} GiB are stored", id / 16 + 1);
        }
    }
    Ok(())
}

/// Has a new node join, and waits until it holds what the others do, but for the last moments' writes. Answers how many
/// bytes it has, and after how many seconds.
fn replace(cluster: &mut Nodes, held: u64, patience: Duration) -> Outcome<(u64, f64)> {
    let begin = Instant::now();
    cluster.add(FAST)?;
    println!("  the new node is up after {:.0} s", begin.elapsed().as_secs_f64());
    let (mut has, mut told) = (0, 0);
    loop {
        // It may be too busy to say so now.
        has = cluster.held(cluster.count() - 1).unwrap_or(has);
        let took = begin.elapsed();
        if has >= held / 100 * 99 || took > patience {
            return Ok((has, took.as_secs_f64()));
        }
        let tenths = has * 10 / held.max(1);
        if tenths > told {
            told = tenths;
            println!("  {told}0 % after {:.0} s", took.as_secs_f64());
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// How fast this disk copies a file, in MiB/s: every byte is read from it and written to it.
fn plain_copy(dir: &Path) -> Outcome<f64> {
    std::fs::create_dir_all(dir)?;
    let (from, to) = (dir.join("from"), dir.join("to"));
    let mut file = File::create(&from)?;
    let mut chunk = Vec::with_capacity(LARGE as usize);
    for id in 0..PLAIN_GIB * 16 {
        chunk.clear();
        Content { id, size: LARGE }.append_to(&mut chunk);
        file.write_all(&chunk)?;
    }
    drop(file);
    forget(dir)?;
    let begin = Instant::now();
    let (mut from, mut to) = (File::open(from)?, File::create(to)?);
    // By hand: `std::fs::copy` may have both files share their bytes.
    chunk.truncate(4 << 20);
    loop {
        match from.read(&mut chunk)? {
            0 => break,
            count => to.write_all(&chunk[..count])?,
        }
    }
    to.sync_all()?;
    let seconds = begin.elapsed().as_secs_f64();
    std::fs::remove_dir_all(dir)?;
    Ok((PLAIN_GIB * 1024) as f64 / seconds)
}

/// Has the system forget what it knows of the files in a directory, so that they are read from the disk.
fn forget(dir: &Path) -> Outcome {
    rustix::fs::sync();
    for file in std::fs::read_dir(dir)? {
        let file = File::open(file?.path())?;
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    Ok(())
}

/// What a client saw that puts and gets all the time.
struct Seen {
    /// The latency that 99 of 100 good answers keep.
    p99_ms: f64,
    asked: usize,
    refused: usize,
}

/// Does something while a client puts and gets.
fn beside<T>((address, key): (SocketAddr, &Key), work: impl FnOnce() -> T) -> Outcome<(Seen, T)> {
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| -> Outcome<(Seen, T)> {
        let client = scope.spawn(|| look(Client::new(address, key), &over));
        let done = work();
        over.store(true, Ordering::Relaxed);
        let seen = client.join().map_err(|_| "the client panicked")?;
        Ok((seen.ok_or("the client had no good answer")?, done))
    })
}

/// Puts 4 KiB and gets them again, until told to stop; nothing where no answer was good.
fn look(mut client: Client, over: &AtomicBool) -> Option<Seen> {
    let (mut good, mut asked) = (Vec::new(), 0_usize);
    let mut body = Vec::new();
    while !over.load(Ordering::Relaxed) {
        // Each is got right after it was put.
        let (turn, is_put) = (asked / 2, asked.is_multiple_of(2));
        let key = (turn % 250).to_string();
        if is_put {
            body.clear();
            let (id, size) = ((1_u64 << 40) + turn as u64, 4096);
            Content { id, size }.append_to(&mut body);
        }
        let begin = Instant::now();
        let is_good = match is_put {
            true => client.put("front", &key, &body).is_ok(),
            false => matches!(client.get("front", &key), Ok(Some(answer)) if answer.body == body),
        };
        if is_good {
            good.push(begin.elapsed().as_secs_f64() * 1e3);
        }
        asked += 1;
        std::thread::sleep(Duration::from_millis(2));
    }
    good.sort_by(f64::total_cmp);
    Some(Seen { p99_ms: *good.get(good.len() * 99 / 100)?, asked, refused: asked - good.len() })
}
