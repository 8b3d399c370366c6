//! `cargo xtask bench compute`, `apps`, `models` and `postgres`: reports the figures of their scripts.

use super::page::{Row, Section};
use super::storage::compare;
use super::table::{Figure, number};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use std::collections::BTreeMap;
use std::process::Command;

const ABOUT: &str = "`cargo xtask bench compute`. A container start is `stead job run` against `podman run --rm --network none`, \
    both with runc. skopeo pushes and pulls a 256 MiB layer. wrk keeps 32 connections to the same nginx container, over HTTP.";
const ABOUT_APPS: &str = "`cargo xtask bench apps`. The installed app has a cached image, and imports 10 MiB. The failover kills \
    PostgreSQL's node and cuts its cable, in a cluster of three. pgbench has scale 10 and 8 clients, on one node; its peer is the \
    same container with a host directory. Syncs are the flushes of the node's disk in an emulated guest with Debian 12's kernel.";
const ABOUT_POSTGRES: &str = "`cargo xtask bench postgres`. Three nodes share this machine and its disk, as do the peer's primary \
    and standby. pgbench has scale 10 and 8 clients, without TLS, and the runs take turns. A branch is timed from the command until \
    its first row is read.";
const ABOUT_MODELS: &str = "`cargo xtask bench models`. SmolLM2 with 135 million parameters streams 128 tokens on one thread, and \
    the client times the whole request. The peer is the same llama-server with the same options, and the runs take turns. Three \
    nodes share this machine. The extra memory is the growth of the node's anonymous memory from before the first request.";

type Figures = BTreeMap<String, Vec<f64>>;

/// Runs a script, whose arguments are the number of rounds and `part`.
fn measure(script: &str, part: &str, smoke: bool) -> Outcome<Figures> {
    tools::install_all()?;
    tools::programs(&["caddy"])?;
    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench").join(script))
        .args([if smoke { "1" } else { "5" }, part]);
    command
        .env("STEAD_BIN", binary(if smoke { Build::Test } else { Build::Release })?)
        .env("PATH", tools::search_path())
        .env("STEAD_LANGUAGE_MODELS", paths::target().join(tools::LANGUAGE_MODELS))
        .env("STEAD_GUEST_KERNELS", paths::target().join(tools::GUEST_KERNELS))
        .env("STEAD_COMPUTE_JS", tools::wasm_tools()?);
    Ok(serde_json::from_str(&process::output(&mut command)?)?)
}

fn add_limits(section: &mut Section, figures: &Figures, rows: &[(&str, &str, f64)]) {
    for (name, what, limit) in rows {
        let median = Figure::from_iter(figures[*name].clone()).median();
        section.row(&Row {
            what: (*what).into(),
            bar: format!("≤ {limit}"),
            figure: format!("**{}**", number(median)),
            met: Some(median <= *limit),
        });
    }
}

/// `cargo xtask bench apps [--smoke]`
pub fn run_apps(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    args.done()?;
    let (figures, mut section) =
        (measure("compute_peers.py", "apps", smoke)?, Section::new("Apps", ABOUT_APPS));
    let limits = [
        ("install", "`app install` until the app serves, s", 15.0),
        ("failover", "Node killed until its stateful app answers elsewhere, s", 15.0),
    ];
    add_limits(&mut section, &figures, &limits);
    compare(
        &mut section,
        "pgbench on an app volume, transactions/s",
        ("the host's disk", Some(0.7)),
        &figures["pgbench"],
        &figures["peer pgbench"],
    );
    if smoke {
        return Ok(());
    }
    tools::guest_kernels()?;
    let syncs = measure("compute_peers.py", "syncs", false)?;
    let peer = number(Figure::from_iter(syncs["peer"].clone()).median());
    for (name, front_end) in [("nbd", "kernel NBD"), ("fuse", "FUSE")] {
        let what = format!("Syncs for a 4 MiB file on Linux 6.1 with {front_end} (the host's disk: {peer})");
        add_limits(&mut section, &syncs, &[(name, &what, 64.0)]);
    }
    section.write()
}

/// `cargo xtask bench postgres [--smoke]`
pub fn run_postgres(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    args.done()?;
    let figures = measure("postgres_peers.py", if smoke { "64" } else { "5120" }, smoke)?;
    let mut section = Section::new("Managed PostgreSQL", ABOUT_POSTGRES);
    for (name, what, target) in [
        ("pgbench", "pgbench through the server's node, transactions/s", Some(0.7)),
        ("forwarded", "pgbench through another node, transactions/s", None),
    ] {
        let peer = ("PostgreSQL with a synchronous standby", target);
        compare(&mut section, what, peer, &figures[name], &figures["peer"]);
    }
    add_limits(&mut section, &figures, &[("branch", "Branch of 5 GiB, s", 5.0)]);
    if smoke { Ok(()) } else { section.write() }
}

/// `cargo xtask bench models [--smoke]`
pub fn run_models(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    args.done()?;
    tools::language_models()?;
    let figures = measure("model_peers.py", if smoke { "16" } else { "128" }, smoke)?;
    let mut section = Section::new("Language models", ABOUT_MODELS);
    for (name, what) in [
        ("local", "Generation through the server's node, tokens/s"),
        ("relayed", "Generation through another node, tokens/s"),
    ] {
        compare(&mut section, what, ("llama.cpp", Some(0.95)), &figures[name], &figures["peer"]);
    }
    let limits = [
        ("start", "First token of a stopped model, s", 10.0),
        ("memory", "Extra memory of the server's node, MiB", 20.0),
    ];
    add_limits(&mut section, &figures, &limits);
    if smoke { Ok(()) } else { section.write() }
}

/// `cargo xtask bench compute [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    args.done()?;
    let figures = measure("compute_peers.py", "compute", smoke)?;
    let mut section = Section::new("Compute", ABOUT);
    for (name, what, peer, target) in [
        ("start", "Container starts from a cached image, per minute", "podman", 1.0),
        ("push", "Registry push, MiB/s", "docker-registry", 1.5),
        ("pull", "Registry pull, MiB/s", "docker-registry", 1.5),
        ("ingress", "Ingress, requests/s", "Caddy", 1.5),
    ] {
        compare(&mut section, what, (peer, Some(target)), &figures[name], &figures[&format!("peer {name}")]);
    }
    let limits = [
        ("function", "First call of an idle, compiled function, ms", 10.0),
        ("failed", "Failed requests during a stateless rolling update", 0.0),
        ("memory", "Idle resident memory with every service enabled, MiB", 120.0),
    ];
    add_limits(&mut section, &figures, &limits);
    if smoke { Ok(()) } else { section.write() }
}
