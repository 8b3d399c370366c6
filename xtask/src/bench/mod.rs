//! `cargo xtask bench NAME`: the benchmarks. Each owns a section of a page in `docs/`.

mod chart;
mod cluster;
mod compute;
mod console;
mod content;
mod copies;
mod database;
mod disks;
mod failover;
mod files;
mod footprint;
mod https;
mod identity;
mod install;
mod ipfs;
mod links;
mod load;
mod log;
mod mirror;
mod nbd;
mod notifications;
mod overwrites;
mod page;
mod peers;
mod release;
mod resources;
mod rollback;
mod s3;
mod scale;
mod search;
mod soak;
mod socket;
mod sse;
mod storage;
mod streams;
mod summary;
mod table;
mod templates;
mod transport;
mod versus;
mod work;

use crate::args::Args;
use crate::{Outcome, paths, process};

type Benchmark = fn(Args) -> Outcome;

const BENCHMARKS: [(&str, Benchmark); 34] = [
    ("s3", s3::run),
    ("database", database::run),
    ("streams", streams::run),
    ("copies", copies::run),
    ("disks", disks::run),
    ("footprint", footprint::run),
    ("soak", soak::run),
    ("cluster", cluster::run),
    ("failover", failover::run),
    ("https", https::run),
    ("identity", identity::run),
    ("scale", scale::run),
    ("resources", resources::run),
    ("restore", rollback::run),
    ("log", log::run),
    ("overwrites", overwrites::run),
    ("nbd", nbd::run),
    ("files", files::run),
    ("backup", storage::backup),
    ("ceph", storage::ceph),
    ("sse", sse::run),
    ("notifications", notifications::run),
    ("ipfs", ipfs::run),
    ("search", search::run),
    ("compute", compute::run),
    ("apps", compute::run_apps),
    ("templates", templates::run),
    ("postgres", compute::run_postgres),
    ("models", compute::run_models),
    ("mirror", mirror::run),
    ("install", install::run),
    ("links", links::run),
    ("console", console::run),
    ("release", release::run),
];

/// `cargo xtask bench NAME [OPTIONS]`
pub fn run(mut args: Args) -> Outcome {
    let name = args.positional().unwrap_or_default();
    match BENCHMARKS.iter().find(|(own, _)| *own == name) {
        Some((_, run)) => run(args),
        None => Err("unknown benchmark; `cargo xtask help` lists them".into()),
    }
}

/// The load tool has to be fast: the same command again, compiled with optimisation.
fn in_release() -> Outcome {
    let mut command = process::cargo();
    command.args(["run", "--quiet", "--release", "--package", "xtask", "--"]).args(std::env::args().skip(1));
    match command.current_dir(paths::root()).status()?.success() {
        true => Ok(()),
        false => Err("the benchmark failed".into()),
    }
}

fn made(dir: &std::path::Path, name: &str) -> Outcome<std::path::PathBuf> {
    let dir = dir.join(name);
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}

fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().unwrap_or_default().to_owned()
}
