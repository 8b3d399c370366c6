//! `cargo xtask bench links`: checks the figures that `links.py` measures against their targets.

use super::page::{Row, Section};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::process::{Command, Stdio};

/// The minimum throughput of each case, relative to one link.
const RATIOS: [(&str, f64); 2] = [("two equal links", 1.7), ("two unequal links", 0.95)];
const MAX_PAUSE_SECONDS: f64 = 2.0;

/// `cargo xtask bench links [--mbit N] [--seconds N] [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    let mbit = args.number("--mbit", if smoke { 20 } else { 100 })?;
    let seconds = args.number("--seconds", if smoke { 4 } else { 20 })?;
    args.done()?;
    if mbit < 10 || seconds < 4 {
        return Err("--mbit must be at least 10, and --seconds at least 4".into());
    }
    tools::programs(&["ip"])?;
    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench/links.py"))
        .args([mbit.to_string(), seconds.to_string()])
        .env("STEAD_BIN", binary(if smoke { Build::Test } else { Build::Release })?)
        .env("PATH", tools::search_path())
        .env_remove("STEAD_TEST_TIMER_DIVISOR")
        .stderr(Stdio::inherit());
    let results: Value = serde_json::from_str(&process::output(&mut command)?)?;
    let about = format!(
        "`cargo xtask bench links --mbit {mbit} --seconds {seconds}`: nodes in network namespaces, connected by veth pairs that \
         tbf limits to {mbit} Mbit/s. The slower of two unequal links has a tenth of that. The one-link case has `links.interfaces` set to \
         `none` and its second adapter unplugged. For throughput, four clients write or read 2 MiB objects on two nodes; one link carries the data in about {seconds} s. \
         For failover, three nodes take 100-byte and 256 KiB writes without retries while each link of the leader fails in turn. \
         The pause is the duration of the slowest write, and a failed write fails the run."
    );
    let mut section = Section::new("Network links", &about);
    let figure = |value: &Value| value.as_f64().ok_or("a figure is missing");
    for workload in ["write", "remote read", "repair"] {
        let single = figure(&results["one link"][workload])?;
        section.row(&Row {
            what: format!("{workload}, one link"),
            bar: String::new(),
            figure: format!("{single:.1} Mbit/s"),
            met: None,
        });
        for (case, target) in RATIOS {
            let rate = figure(&results[case][workload])?;
            section.row(&Row {
                what: format!("{workload}, {case}"),
                bar: format!("≥ {target} ×"),
                figure: format!("{rate:.1} Mbit/s, {:.2} ×", rate / single),
                met: Some(rate / single >= target),
            });
        }
    }
    for (fault, name) in [("carrier", "carrier loss"), ("silent", "silent packet loss")] {
        let pause = figure(&results["pause"][fault])?;
        section.row(&Row {
            what: format!("longest write during {name}"),
            bar: format!("≤ {MAX_PAUSE_SECONDS} s"),
            figure: format!("{pause:.2} s"),
            met: Some(pause <= MAX_PAUSE_SECONDS),
        });
    }
    if smoke { Ok(()) } else { section.write() }
}
