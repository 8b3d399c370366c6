//! `cargo xtask bench resources`: the time of `du`, and the reads of a restore of one database.

use super::page::{Row, Section};
use super::peers::Peer;
use super::table::number;
use super::work::{self, Object};
use crate::args::Args;
use crate::server::{Build, Server, Settings, binary};
use crate::{Outcome, paths, process};
use std::path::Path;
use std::time::Instant;

const MIB: u64 = 1 << 20;
const OBJECTS: u64 = 1_000_000;
const BACKUP_MIB: u64 = 10 << 10;
const FILL: &str = "create table t as with n(i) as (select 1 union all select i + 1 from n limit 25600) \
                    select randomblob(4000) as v from n";

/// `cargo xtask bench resources [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    args.done()?;
    if cfg!(debug_assertions) && !smoke {
        return super::in_release();
    }
    let (build, divisor) = if smoke { (Build::Test, 100) } else { (Build::Release, 1) };
    let (binary, dir) = (binary(build)?, paths::scratch("bench-resources")?);
    let node = |name: &str| Settings::new(&binary, &dir.join(name), &dir.join(name).with_extension("log"));
    let mut section = Section::new(
        "Disk usage and single restores",
        "`cargo xtask bench resources`: one node. Times include the start of the command. Reads are all bytes that the node \
         reads from any file or socket during the restore, from the page cache or not.",
    );
    usage(&mut section, &node("usage"), OBJECTS / divisor)?;
    restore(&mut section, &node("restore"), &dir.join("backup"), BACKUP_MIB / divisor)?;
    std::fs::remove_dir_all(&dir)?;
    if smoke { Ok(()) } else { section.write() }
}

fn filled(node: &Settings, objects: u64, size: u64, clients: usize) -> Outcome<Peer> {
    let (peer, batch) = (Peer::of(Server::start(node, None)?), 256 * clients);
    work::make_bucket(&peer)?;
    for start in (0..objects).step_by(batch) {
        let (signer, ids) = (work::signer(&peer), start..objects.min(start + batch as u64));
        work::all(&peer, clients, ids.map(|id| Object::new(id, size).put(&signer, true)).collect())?;
    }
    Ok(peer)
}

fn seconds(node: &Settings, command: &[&str]) -> Outcome<f64> {
    let started = Instant::now();
    process::output(&mut node.stead(command))?;
    Ok(started.elapsed().as_secs_f64())
}

fn usage(section: &mut Section, node: &Settings, objects: u64) -> Outcome {
    let peer = filled(node, objects, 100, 64)?;
    let first = seconds(node, &["du"])?;
    // Waits for the measurement that the first call has started.
    seconds(node, &["du", "--exact"])?;
    let (exact, later) = (seconds(node, &["du", "--exact"])?, seconds(node, &["du"])?);
    section.row(&Row {
        what: format!("`stead du` with {} objects of 100 bytes", number(objects as f64)),
        bar: "≤ 1 s".into(),
        figure: format!("**{later:.2} s** for the last measurement; {first:.2} s for the estimate before it"),
        met: Some(first.max(later) <= 1.0),
    });
    section.row(&Row {
        what: "`stead du --exact`, which measures again".into(),
        bar: String::new(),
        figure: format!("{exact:.1} s"),
        met: None,
    });
    peer.kill();
    Ok(std::fs::remove_dir_all(&node.data)?)
}

fn restore(section: &mut Section, node: &Settings, backup: &Path, mib: u64) -> Outcome {
    let (peer, backup) = (filled(node, mib / 4, 4 * MIB, 2)?, backup.to_string_lossy());
    let run = |command: &[&str]| process::output(&mut node.stead(command));
    run(&["db", "create", "shop"])?;
    run(&["db", "sql", "shop", FILL])?;
    run(&["backup", "create", &backup])?;
    run(&["db", "delete", "shop"])?;
    run(&["gc", "--free-now"])?;
    let read_bytes = || -> Outcome<u64> {
        let counters = std::fs::read_to_string(format!("/proc/{}/io", peer.pid()))?;
        Ok(counters
            .lines()
            .find_map(|line| line.strip_prefix("rchar: "))
            .ok_or("the kernel does not count reads")?
            .parse()?)
    };
    let before = read_bytes()?;
    let elapsed = seconds(node, &["backup", "restore", &backup, "--only", "db/shop"])?;
    let read = (read_bytes()? - before).div_ceil(MIB);
    if !run(&["db", "sql", "shop", "select sum(length(v)) from t"])?.contains("102400000") {
        return Err("the restored database lacks rows".into());
    }
    section.row(&Row {
        what: format!(
            "Reads to restore a 100 MiB database from a backup with {} MiB of 4 MiB objects",
            number(mib as f64)
        ),
        bar: "≤ 200 MiB".into(),
        figure: format!("**{read} MiB**, in {elapsed:.1} s"),
        met: Some(read <= 200),
    });
    Ok(())
}
