//! `cargo xtask bench compute`: reports the figures that `compute_peers.py` measures.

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
    both with runc. skopeo pushes and pulls a 256 MiB layer. wrk keeps 32 connections to the same nginx container, over HTTP. The \
    failover kills PostgreSQL's node and cuts its cable, in a cluster of three.";

/// `cargo xtask bench compute [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    args.done()?;
    tools::install_all()?;
    tools::programs(&["caddy"])?;
    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench/compute_peers.py"))
        .arg(if smoke { "1" } else { "5" });
    command
        .env(
            "STEAD_BIN",
            binary(if smoke { Build::Test } else { Build::Release })?,
        )
        .env("STEAD_COMPUTE_JS", tools::wasm_tools()?);
    let figures: BTreeMap<String, Vec<f64>> = serde_json::from_str(&process::output(&mut command)?)?;
    let mut section = Section::new("Compute", ABOUT);
    for (name, what, peer, target) in [
        (
            "start",
            "Container starts from a cached image, per minute",
            "podman",
            1.0,
        ),
        ("push", "Registry push, MiB/s", "docker-registry", 1.5),
        ("pull", "Registry pull, MiB/s", "docker-registry", 1.5),
        ("ingress", "Ingress, requests/s", "Caddy", 1.5),
    ] {
        compare(
            &mut section,
            what,
            (peer, Some(target)),
            &figures[name],
            &figures[&format!("peer {name}")],
        );
    }
    for (name, what, limit) in [
        ("function", "First call of an idle, compiled function, ms", 10.0),
        (
            "failover",
            "Node killed until its stateful app answers elsewhere, s",
            30.0,
        ),
        ("failed", "Failed requests during a stateless rolling update", 0.0),
        (
            "memory",
            "Idle resident memory with every service enabled, MiB",
            120.0,
        ),
    ] {
        let median = Figure::from_iter(figures[name].clone()).median();
        section.row(&Row {
            what: what.into(),
            bar: format!("≤ {limit}"),
            figure: format!("**{}**", number(median)),
            met: Some(median <= limit),
        });
    }
    if smoke { Ok(()) } else { section.write() }
}
