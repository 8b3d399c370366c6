//! `cargo xtask bench scale`: the cost of joining, idle repair and GC as the number of objects grows.

use super::page::{Row, Section};
use super::peers::Peer;
use super::work::{self, Object};
use crate::args::Args;
use crate::server::{Build, Server, Settings, binary};
use crate::{Outcome, paths, process};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const REPAIR_SECONDS: u64 = 10;
const MAX_JOIN_SECONDS: f64 = 13.0;

/// `cargo xtask bench scale [--objects N] [--only join|gc]`
pub fn run(mut args: Args) -> Outcome {
    if cfg!(debug_assertions) {
        return super::in_release();
    }
    let (objects, only) = (args.number("--objects", 1_000_000)?, args.value("--only")?);
    args.done()?;
    let dir = paths::scratch("bench-scale")?;
    let mut results = Vec::new();
    if only.as_deref() != Some("gc") {
        results.push(joining(&dir, objects)?.write());
    }
    if only.as_deref() != Some("join") {
        results.push(collection(&dir, objects)?.write());
    }
    std::fs::remove_dir_all(&dir)?;
    results.into_iter().collect()
}

fn joining(dir: &Path, objects: u64) -> Outcome<Section> {
    let program = binary(Build::Release)?;
    let (_, small) = two_nodes(&program, &dir.join("small"), objects / 10)?;
    let ([seconds, copied], large) = two_nodes(&program, &dir.join("large"), objects)?;
    let about = format!(
        "`cargo xtask bench scale`: a second node joins one with {objects} objects of 100 bytes. A round is all mesh \
         traffic, including heartbeats, in one repair interval of {REPAIR_SECONDS} s."
    );
    let mut section = Section::new("Joining and idle repair", &about);
    section.row(&Row {
        what: "Join until the node serves, seconds".into(),
        bar: format!("≤ {MAX_JOIN_SECONDS}"),
        figure: format!("**{seconds:.1}**"),
        met: Some(seconds <= MAX_JOIN_SECONDS),
    });
    section.row(&Row {
        what: "Join until it has all replicas, seconds".into(),
        bar: String::new(),
        figure: format!("{copied:.1}"),
        met: None,
    });
    section.row(&Row {
        what: "Idle repair round, kB".into(),
        bar: "≤ 1,000, and ≤ 2× a tenth of the objects".into(),
        figure: format!("**{large:.0}**; {small:.0} with a tenth"),
        met: Some(large <= 1000.0 && large <= 2.0 * small),
    });
    Ok(section)
}

/// Returns the seconds until the second node is ready and until it has all blocks, and the kB of an idle round.
fn two_nodes(binary: &Path, dir: &Path, objects: u64) -> Outcome<([f64; 2], f64)> {
    let node = |name: &str| -> Outcome<Settings> {
        let data = super::made(dir, name)?;
        std::fs::write(data.join("stead.toml"), format!("[copies]\nevery_seconds = {REPAIR_SECONDS}\n"))?;
        Ok(Settings::new(binary, &data, &data.with_extension("log")))
    };
    let (first, second) = (node("first")?, node("second")?);
    let server = Server::start(&first, None)?;
    let socket = dir.join("first/stead.sock");
    let peer = Peer::of(server);
    work::make_bucket(&peer)?;
    for start in (0..objects).step_by(20_000) {
        let (signer, ids) = (work::signer(&peer), start..objects.min(start + 20_000));
        work::all(&peer, 64, ids.map(|id| Object::new(id, 100).put(&signer, true)).collect())?;
    }
    // The checkpoint and the sealing of log segments must not compete with the join.
    std::thread::sleep(Duration::from_secs(35));
    let started = Instant::now();
    let joined = Server::join(&second, &first)?;
    let seconds = started.elapsed().as_secs_f64();
    let blocks = || -> Outcome<u64> {
        let status: serde_json::Value =
            serde_json::from_str(&process::output(&mut second.stead(&["status", "--json"]))?)?;
        Ok(status["blocks"]["blocks"].as_u64().ok_or("the status has no block count")?)
    };
    while blocks()? < objects {
        if started.elapsed() > Duration::from_secs(1800) {
            return Err("the new node did not fetch its replicas".into());
        }
        std::thread::sleep(Duration::from_millis(500));
    }
    let copied = started.elapsed().as_secs_f64();
    println!("  {objects} objects: ready after {seconds:.1} s, in sync after {copied:.1} s");
    std::thread::sleep(Duration::from_secs(2 * REPAIR_SECONDS + 10));
    let before = mesh_bytes(&socket)?;
    std::thread::sleep(Duration::from_secs(2 * REPAIR_SECONDS));
    let round = (mesh_bytes(&socket)? - before) / 2000.0;
    drop((joined, peer));
    std::fs::remove_dir_all(dir)?;
    Ok(([seconds, copied], round))
}

/// These metrics name nodes, so an anonymous request would not get them.
fn mesh_bytes(socket: &Path) -> Outcome<f64> {
    let options = ["--silent", "--fail", "--noproxy", "*", "http://stead/metrics", "--unix-socket"];
    let text = process::output(Command::new("curl").args(options).arg(socket))?;
    let counters = ["stead_mesh_sent_bytes", "stead_mesh_received_bytes"];
    let lines = text.lines().filter(|line| counters.iter().any(|name| line.starts_with(name)));
    let total: f64 = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum();
    match total > 0.0 {
        true => Ok(total),
        false => Err("the node reports no mesh traffic".into()),
    }
}

fn collection(dir: &Path, blocks: u64) -> Outcome<Section> {
    let about = "`cargo xtask bench scale`: peak resident memory of one GC run above that of the open block store. \
                 Every block is a root, except for 1% of garbage.";
    let mut section = Section::new("Garbage collection", about);
    for blocks in [blocks, 10 * blocks] {
        let example = |action: &str| {
            let mut command = process::cargo();
            command.args("run --quiet --release --package stead-block --example gc --".split(' '));
            command.arg(action).arg(blocks.to_string()).arg(dir.join(format!("gc-{blocks}")));
            process::output(command.current_dir(paths::root()))
        };
        example("fill")?;
        let started = Instant::now();
        let mib = example("collect")?.trim().parse::<f64>()? / 1024.0;
        section.row(&Row {
            what: format!("Extra memory at {blocks} blocks, MiB"),
            bar: "≤ 32".into(),
            figure: format!("**{mib:.0}**, in {:.0} s", started.elapsed().as_secs_f64()),
            met: Some(mib <= 32.0),
        });
    }
    Ok(section)
}
