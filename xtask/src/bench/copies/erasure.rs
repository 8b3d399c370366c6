//! Large objects with three copies and as 2+1, by turns; then what is stored of the latter.

use super::nodes::Nodes;
use super::{LARGE, PATIENCE, bar, patiently};
use crate::Outcome;
use crate::bench::load::{self, Request, Target};
use crate::bench::page::Section;
use crate::bench::table::{Figure, number};
use crate::bench::work::Object;
use crate::server::Server;
use crate::sign::Signer;
use std::path::Path;
use std::time::{Duration, Instant};

/// Objects that are put in one round.
const ROUND: u64 = 4;
/// What 2+1 may store of a byte.
const OVERHEAD: f64 = 1.52;

/// How it is measured.
pub fn about(rounds: u64) -> String {
    format!(
        "`cargo xtask bench copies --only erasure`: three nodes on one machine and disk; {ROUND} objects of 64 MiB a \
         round, written sequentially through one node, {rounds} alternating rounds."
    )
}

/// GiB that it takes.
pub fn room_gib(rounds: u64) -> u64 {
    2 * rounds + 1
}

/// Measures it, and notes what came of it.
pub fn measure(binary: &Path, dir: &Path, rounds: u64, section: &mut Section) -> Outcome {
    let cluster = Nodes::three(binary, dir, "")?;
    let server = cluster.server(0)?;
    for (bucket, how) in [("whole", ["--copies", "3"]), ("pieces", ["--erasure", "2+1"])] {
        patiently(|| server.client().create_bucket(bucket))?;
        cluster.stead(0, &["bucket", "set", bucket, how[0], how[1]])?;
    }
    let (mut copies, mut pieces) = (Figure::default(), Figure::default());
    let mut next = 0;
    for _ in 0..rounds {
        for (bucket, figure) in [("whole", &mut copies), ("pieces", &mut pieces)] {
            cluster.rest()?;
            let speed = patiently(|| {
                next += ROUND;
                put_round(server, bucket, next)
            })?;
            println!("  {bucket}: {} MiB/s", number(speed));
            figure.push(speed);
        }
    }
    let ratio = pieces.median() / copies.median();
    let (pieces, copies) = (pieces.spread(), copies.spread());
    bar(
        section,
        "64 MiB PUT as 2+1 against three replicas",
        "≥ 0.8 ×",
        &format!("{} × ({pieces} and {copies} MiB/s)", number(ratio)),
        ratio >= 0.8,
    );
    let overhead = overhead(&cluster)?;
    bar(
        section,
        "storage overhead of 2+1",
        &format!("≤ {OVERHEAD} ×"),
        &format!("{overhead:.3} ×"),
        (1.5..=OVERHEAD).contains(&overhead),
    );
    Ok(())
}

/// Puts a round of objects, numbered from `first` on; answers MiB a second.
fn put_round(server: &Server, bucket: &str, first: u64) -> Outcome<f64> {
    let signer = Signer::new(&server.key, &server.address.to_string());
    let request = |id| Object::new(id, LARGE).put_at(&signer, &format!("/{bucket}/{id}"), false);
    let requests: Vec<Request> = (first..first + ROUND).map(request).collect();
    let mut requests = requests.into_iter();
    let target = Target { address: server.address, clients: 1, quick_ack: false };
    let measured = load::run(target, Duration::MAX, &mut || requests.next())?;
    Ok(measured.mib_s())
}

/// Bytes on all disks for each byte that is kept in pieces, once nothing else is kept and nobody holds what belongs to
/// others.
fn overhead(cluster: &Nodes) -> Outcome<f64> {
    let mut client = cluster.server(0)?.client();
    for (key, _) in patiently(|| client.list("whole"))? {
        patiently(|| client.delete("whole", &key))?;
    }
    let kept = patiently(|| client.list("pieces"))?;
    let data: u64 = kept.iter().map(|(_, size)| size).sum();
    // Without this, what others hold is given up after an hour.
    for (name, seconds) in [("copies.every_seconds", "2"), ("copies.surplus_after_seconds", "1")] {
        cluster.stead(0, &["config", "set", name, seconds])?;
    }
    let until = Instant::now() + PATIENCE * 5;
    loop {
        // Parity that is being made is named by nothing yet: it is to stay.
        for at in 0..cluster.count() {
            cluster.stead(at, &["gc", "--grace", "30s", "--retention", "0s"])?;
        }
        std::thread::sleep(Duration::from_secs(3));
        let overhead = cluster.stored()? as f64 / data as f64;
        println!("  {overhead:.3} × is stored");
        // Three pieces for two cannot take less, so what does is still being made.
        if (1.5..=OVERHEAD).contains(&overhead) || Instant::now() > until {
            return Ok(overhead);
        }
    }
}
