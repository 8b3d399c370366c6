//! `cargo xtask bench database`: databases against PostgreSQL and Valkey, with their own load generators.

mod limits;
mod peers;
mod ranks;
mod sql;
mod throughput;

pub(super) use sql::{Database, program};
pub(super) use throughput::{EVENTS, INSERT};

use super::page::Section;
use super::summary::Headline;
use crate::args::Args;
use crate::server::{Build, Server, Settings, binary};
use crate::suite::tools;
use crate::{Outcome, process};
use serde_json::Value;
use std::path::{Path, PathBuf};

type Part = fn(&Bench, &mut Section) -> Outcome;

const PARTS: [(&str, Part); 8] = [
    ("sql", throughput::single_node),
    ("cluster", throughput::three_nodes),
    ("redis", throughput::redis),
    ("ranks", ranks::redis),
    ("series", throughput::series),
    ("failover", limits::failover),
    ("memory", limits::memory),
    ("log", limits::log_growth),
];

const ABOUT: &str = "`cargo xtask bench database`: pgbench with prepared statements, valkey-benchmark, curl and psql, \
    over loopback TCP, in turns. Every server syncs a write before it acknowledges it: PostgreSQL 15 has its default \
    settings, and Valkey has `appendfsync always`. The summary's rows have 8 SQL clients on \
    100,000 rows, and 50 Redis clients on 100,000 keys of 64 bytes.";

struct Bench {
    binary: PathBuf,
    /// Emptied after each part.
    dir: PathBuf,
    rounds: u64,
    /// The duration of one measurement.
    seconds: u64,
    /// The rows of a table, and the number of Redis keys.
    rows: u64,
    memory_mib: u64,
    updates: u64,
}

/// `cargo xtask bench database [--part NAME]... [--rounds N] [--gib N] [--updates N] [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let (smoke, parts) = (args.flag("--smoke"), args.values("--part")?);
    let size = |full, tiny| if smoke { tiny } else { full };
    let rounds = args.number("--rounds", size(5, 1))?;
    let memory_mib = size(args.number("--gib", 5)? << 10, 8);
    let updates = args.number("--updates", size(1_000_000, 1_000))?;
    args.done()?;
    let names = PARTS.map(|(name, _)| name);
    if let Some(part) = parts.iter().find(|part| !names.contains(&part.as_str())) {
        return Err(format!("unknown part {part:?}; choose from {}", names.join(", ")).into());
    }
    if [rounds, memory_mib, updates].contains(&0) {
        return Err("--rounds, --gib and --updates must be at least 1".into());
    }
    tools::programs(&[&sql::program("pgbench"), "valkey-server", "curl", "setpriv"])?;
    let bench = Bench {
        binary: binary(if smoke { Build::Test } else { Build::Release })?,
        // PostgreSQL's user may have no access to the target directory, and /tmp may be in memory.
        dir: format!("/var/tmp/stead-bench-database-{}", std::process::id()).into(),
        rounds,
        seconds: size(4, 1),
        rows: size(100_000, 1_000),
        memory_mib,
        updates,
    };
    let mut section = Section::new("Databases", ABOUT);
    for (name, part) in PARTS {
        if parts.is_empty() || parts.iter().any(|part| part == name) {
            std::fs::create_dir(&bench.dir)?;
            let result = part(&bench, &mut section);
            std::fs::remove_dir_all(&bench.dir)?;
            result.map_err(|error| format!("{name}: {error}"))?;
        }
    }
    if smoke || !parts.is_empty() {
        println!("partial run: docs/internals/benchmarks.md is unchanged");
        return Ok(());
    }
    section.write()
}

fn stead(node: &Settings, words: &[&str]) -> Outcome<Value> {
    Ok(serde_json::from_str(&process::output(node.stead(words).arg("--json"))?)?)
}

/// The port of a running node's module.
fn port(node: &Settings, module: &str) -> Outcome<u16> {
    let status = stead(node, &["status"])?;
    let url =
        status["endpoints"][module].as_str().ok_or_else(|| format!("the node has no {module} endpoint"))?;
    Ok(url.rsplit(':').next().unwrap_or_default().trim_end_matches('/').parse()?)
}

/// Creates a data directory whose node runs `module`.
pub(super) fn enable(data: &Path, module: &str) -> Outcome {
    std::fs::create_dir(data)?;
    Ok(std::fs::write(data.join("stead.toml"), format!("[modules]\nenable = [{module:?}]\n"))?)
}

impl Bench {
    fn node(&self, module: &str) -> Outcome<(Settings, Server)> {
        let data = self.dir.join("stead");
        enable(&data, module)?;
        let node = Settings::new(&self.binary, &data, &data.with_extension("log"));
        let server = Server::start(&node, None)?;
        Ok((node, server))
    }

    fn cluster(&self) -> Outcome<super::cluster::Cluster> {
        (1..=3).try_for_each(|number| enable(&self.dir.join(format!("stead-{number}")), "postgres"))?;
        super::cluster::Cluster::start(&self.binary, &self.dir)
    }

    /// Measures `node` and its peer in turns, for a row of the summary. `measure` returns the rate of one of them.
    fn compare<T>(
        &self,
        section: &mut Section,
        (headline, peer): (Headline, &str),
        (node, servers): (&Server, [&T; 2]),
        measure: impl Fn(&T) -> Outcome<f64>,
    ) -> Outcome {
        let (mut ours, mut theirs, mut cpu_us) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            // Neither server pays for the other's unwritten data.
            rustix::fs::sync();
            let (before, rate) = (process::cpu_us(node.pid())?, measure(servers[0])?);
            cpu_us.push((process::cpu_us(node.pid())? - before) as f64 / (rate * self.seconds as f64));
            ours.push(rate);
            rustix::fs::sync();
            theirs.push(measure(servers[1])?);
        }
        section.headline(headline.against(peer, &ours, &theirs, &cpu_us));
        Ok(())
    }
}
