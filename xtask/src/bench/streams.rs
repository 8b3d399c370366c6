//! `cargo xtask bench streams`: reports the figures that `streams_peers.py` measures.

use super::page::{Row, Section};
use super::summary;
use super::table::Figure;
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use std::collections::BTreeMap;
use std::process::Command;

const TYPED_TARGET: f64 = 0.8;
const QUIET_TARGET_MS: f64 = 20.0;
const ABOUT: &str = "`cargo xtask bench streams`. h2load keeps 32 connections, each with one request in flight: HTTP/1.1 to Stead, and \
    gRPC to UmaDB 0.7.8. An append has one event of 200 bytes and no condition, and both servers sync it. The PUTs are presigned S3 \
    requests with the same JSON document of 60 records. The quiet stream has ten events, spread among a million of the \
    same category and type, and is read with a type filter.";

/// `cargo xtask bench streams [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    args.done()?;
    tools::programs(&["h2load"])?;
    let mut command = Command::new(clients::python()?);
    command.arg("-B").arg(paths::root().join("xtask/src/bench/streams_peers.py")).arg(if smoke {
        "1"
    } else {
        "5"
    });
    command.env("STEAD_BIN", binary(if smoke { Build::Test } else { Build::Release })?);
    let figures: BTreeMap<String, Vec<f64>> = serde_json::from_str(&process::output(&mut command)?)?;
    let mut section = Section::new("Streams and types", ABOUT);
    section.headline(summary::APPENDS.against(
        "UmaDB",
        &figures["stead"],
        &figures["UmaDB"],
        &figures["cpu_us"],
    ));
    let ratio = Figure::ratios(&figures["typed"], &figures["untyped"]).median();
    let what = "PUT rate of a typed bucket, 4 KiB";
    section.row(&Row::ratio(what, ratio, "untyped", Some(TYPED_TARGET)));
    let quiet_ms = Figure::from_iter(figures["quiet_ms"].iter().copied()).median();
    section.row(&Row {
        what: "Read of a quiet stream among a million events".to_owned(),
        bar: format!("≤ {QUIET_TARGET_MS} ms"),
        figure: format!("**{quiet_ms:.1} ms**"),
        met: Some(quiet_ms <= QUIET_TARGET_MS),
    });
    if smoke { Ok(()) } else { section.write() }
}
