//! So many nodes on this machine: five vote, the others follow.

use super::nodes::Nodes;
use super::{MIB, PATIENCE, bar, one_line, patiently};
use crate::bench::page::Section;
use crate::bench::table::number;
use crate::{Outcome, process};
use std::path::Path;
use std::time::{Duration, Instant};

/// Writes that have to be taken.
const WRITES: usize = 20;

/// How it is measured.
pub fn about(nodes: u64) -> String {
    format!(
        "`cargo xtask bench copies --only many`: {nodes} nodes on one machine and disk, joined one at a time."
    )
}

/// GiB that it takes.
pub fn room_gib(nodes: u64) -> u64 {
    nodes / 16 + 1
}

/// Measures it, and notes what came of it.
pub fn measure(binary: &Path, dir: &Path, nodes: usize, section: &mut Section) -> Outcome {
    let mut cluster = Nodes::new(binary, dir);
    let begin = Instant::now();
    let added = (0..nodes).try_for_each(|_| cluster.add(""));
    // Where one does not come, those that did are measured.
    let there = cluster.count();
    let formed = added.and_then(|()| {
        cluster.wait("all are up and most vote", PATIENCE * 5, |status| {
            let nodes = status["nodes"].as_array().into_iter().flatten();
            let up = nodes.filter(|node| node["state"] == "up").count();
            let voters = status["voters"].as_array().map_or(0, Vec::len);
            // An odd number votes, five at most.
            up == there && voters == (there - 1 + there % 2).min(5)
        })
    });
    let seconds = begin.elapsed().as_secs_f64();
    let figure = match &formed {
        Ok(()) => number(seconds),
        Err(why) => format!("{there} nodes after {}: {}", number(seconds), one_line(why)),
    };
    bar(
        section,
        &format!("{nodes} nodes, until all are online with five voters, seconds"),
        "≤ 120 s",
        &figure,
        formed.is_ok() && seconds <= 120.0,
    );
    std::thread::sleep(Duration::from_secs(10));
    let (mut memory, mut own) = (0.0_f64, 0.0_f64);
    for at in 0..there {
        let pid = cluster.server(at)?.pid();
        memory = memory.max(process::resident(pid)? as f64 / MIB);
        own = own.max(process::own_share(pid)? as f64 / MIB);
    }
    bar(
        section,
        "highest resident memory of a node, MiB",
        "≤ 60 MiB",
        &format!("{}; {} proportional set size", number(memory), number(own)),
        memory <= 60.0,
    );
    let mut client = cluster.server(there.saturating_sub(1))?.client();
    patiently(|| client.create_bucket("many"))?;
    let begin = Instant::now();
    let written = (0..WRITES).filter(|id| client.put("many", &id.to_string(), &[1; 4096]).is_ok());
    let written = written.count();
    let each = begin.elapsed().as_secs_f64() * 1e3 / WRITES as f64;
    bar(
        section,
        "4 KiB writes through the last node, milliseconds each",
        "accepted",
        &format!("{written} of {WRITES}, {}", number(each)),
        written == WRITES,
    );
    Ok(())
}
