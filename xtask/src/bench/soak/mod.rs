//! `cargo xtask bench soak`: judges the figures that `soak.py` measures.

use super::page::{Row, Section};
use super::table::number;
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::process::{Command, Stdio};

/// A shorter run may end before memory and disk use level off, so it is not checked for growth or recorded.
const FULL_MINUTES: u64 = 60;
/// How far the peak of the last third may exceed that of the middle third.
const GROWTH_PERCENT: f64 = 15.0;
const MAX_LATENCY_RATIO: f64 = 3.0;
/// A client that stalls must not pass because it had nothing to lose.
const MAX_PAUSE_SECONDS: f64 = 120.0;

/// `cargo xtask bench soak [--minutes N] [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    let minutes = args.number("--minutes", if smoke { 2 } else { FULL_MINUTES })?.max(1);
    args.done()?;
    tools::programs(&[
        "runc",
        tools::BUSYBOX,
        "qemu-img",
        "nft",
        "wg",
        "wireguard-go",
        "arping",
        "/usr/lib/postgresql/15/bin/pgbench",
    ])?;
    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench/soak/soak.py"))
        .arg((60 * minutes).to_string())
        .env("STEAD_BIN", binary(if smoke { Build::Test } else { Build::Release })?)
        .env("PATH", tools::search_path())
        // The default temporary directory may be in memory.
        .env("TMPDIR", "/var/tmp")
        .env_remove("STEAD_TEST_TIMER_DIVISOR")
        .stderr(Stdio::inherit());
    let figures: Value = serde_json::from_str(&process::output(&mut command)?)?;
    let about = format!(
        "`cargo xtask bench soak`: three nodes for {minutes} minutes, each in a control group of 1 GiB. Clients overwrite objects, \
         files, rows and Redis keys through all nodes, and check each value before they replace it. An app stores orders in \
         PostgreSQL on a volume. The run had {} faults: kills, restarts, pauses and cut cables. GC follows each, and keeps a \
         minute of history. Growth compares the peaks of the middle and the last third. The bulk upload comes last, from two \
         clients.",
        figures["faults"]
    );
    let mut section = Section::new("Soak", &about);
    for row in rows(&figures, minutes >= FULL_MINUTES, !smoke).ok_or("the script's figures are incomplete")? {
        section.row(&row);
    }
    if minutes < FULL_MINUTES { section.verdict() } else { section.write() }
}

fn rows(figures: &Value, judges_growth: bool, judges_latency: bool) -> Option<Vec<Row>> {
    let row = |what: &str, bar: String, figure: String, met: Option<bool>| Row {
        what: what.into(),
        bar,
        figure,
        met,
    };
    let wrong = figures["wrong"].as_u64()?;
    let mut rows = vec![row(
        "Acknowledged writes that were lost or wrong",
        "0".into(),
        format!("**{wrong}**"),
        Some(wrong == 0),
    )];
    for client in figures["clients"].as_array()? {
        let [writes, failures, pause] = [client[1].as_f64()?, client[2].as_f64()?, client[3].as_f64()?];
        rows.push(row(
            &format!("{}: longest pause, s", client[0].as_str()?),
            format!("≤ {MAX_PAUSE_SECONDS}"),
            format!("**{pause:.0}**, in {} writes with {failures} failed attempts", number(writes)),
            Some(writes > 0.0 && pause <= MAX_PAUSE_SECONDS),
        ));
    }
    for (name, what) in [
        ("memory", "Heap of the node that is never restarted, MiB"),
        ("disk", "Disk use of a node without its log, MiB"),
    ] {
        let (middle, last) = (figures[name][0].as_f64()?, figures[name][1].as_f64()?);
        rows.push(row(
            what,
            format!("growth ≤ {GROWTH_PERCENT}%"),
            format!("{}, then {}", number(middle), number(last)),
            judges_growth.then_some(last <= middle * (1.0 + GROWTH_PERCENT / 100.0)),
        ));
    }
    let (quiet, busy) = (figures["quiet_p99_ms"].as_f64()?, figures["busy_p99_ms"].as_f64()?);
    let rate = number(figures["bulk_mib_s"].as_f64()?);
    rows.push(row(
        "p99 of 4 KiB PUTs and GETs during a bulk upload",
        format!("≤ {MAX_LATENCY_RATIO}× without it"),
        format!(
            "**{:.2}×**: {} against {} ms, beside {rate} MiB/s",
            busy / quiet,
            number(busy),
            number(quiet)
        ),
        judges_latency.then_some(busy <= MAX_LATENCY_RATIO * quiet),
    ));
    Some(rows)
}
