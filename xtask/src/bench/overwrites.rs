//! `cargo xtask bench overwrites`: checks the disk use that `overwrites.py` measures against its limit.

use super::page::{Row, Section};
use super::table::number;
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::process::{Command, Stdio};

/// A shorter run may end before disk use levels off, so it is not checked for growth and not recorded.
const FULL_MINUTES: u64 = 20;
/// How far the peak of the second half may exceed that of the first.
const GROWTH_PERCENT: f64 = 15.0;
/// A server that falls behind the write rate must not pass because it had less to reclaim.
const RATE_PERCENT: f64 = 90.0;

/// `cargo xtask bench overwrites [--minutes N] [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    let minutes = args.number("--minutes", FULL_MINUTES)?;
    args.done()?;
    if minutes == 0 {
        return Err("--minutes must be at least 1".into());
    }
    let (seconds, size_divisor) = if smoke { (10, 16) } else { (minutes * 60, 1) };
    tools::programs(&["valkey-server", "nbdinfo"])?;
    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench/overwrites.py"))
        .args([seconds.to_string(), size_divisor.to_string()])
        .env("STEAD_BIN", binary(if smoke { Build::Test } else { Build::Release })?)
        .env("PATH", tools::search_path())
        // The default temporary directory may be in memory.
        .env("TMPDIR", "/var/tmp")
        .env_remove("STEAD_TEST_TIMER_DIVISOR")
        .stderr(Stdio::inherit());
    let workloads: Vec<Value> = serde_json::from_str(&process::output(&mut command)?)?;
    let about = format!(
        "`cargo xtask bench overwrites`: {minutes} minutes of overwrites with incompressible data, in four batches per second. \
         Each workload has its own node with default settings; all run at once, and the content is verified at the end. \
         Valkey has an append-only file and no snapshots. Disk use is the allocated size of the whole data directory, sampled four times \
         per second. The result is its peak in each half of the run. The limit is 3 × the live data + 256 MiB, and the second \
         peak may exceed the first by {GROWTH_PERCENT}%."
    );
    let mut section = Section::new("Disk use under overwrites", &about);
    for workload in &workloads {
        section.row(&row(workload, seconds)?);
    }
    match smoke {
        true => Ok(()),
        false if minutes < FULL_MINUTES => section.verdict(),
        false => section.write(),
    }
}

fn row(workload: &Value, seconds: u64) -> Outcome<Row> {
    let get = |name: &str| workload[name].as_f64().ok_or_else(|| format!("missing figure {name}"));
    let (live, rate, written) = (get("live_mib")?, get("mib_per_second")?, get("written_mib")?);
    let (first, second) = (get("first_peak_mib")?, get("second_peak_mib")?);
    let (name, is_peer) = (workload["name"].as_str().unwrap_or_default(), workload["peer"] == true);
    let limit = 3.0 * live + 256.0;
    let problem = if written < rate * seconds as f64 * RATE_PERCENT / 100.0 {
        "; write rate not reached"
    } else if seconds >= FULL_MINUTES * 60 && second > first * (1.0 + GROWTH_PERCENT / 100.0) {
        "; still growing"
    } else {
        ""
    };
    Ok(Row {
        what: format!("{name}: {live} MiB live, {} MiB written at {rate} MiB/s", number(written)),
        bar: if is_peer { String::new() } else { format!("≤ {limit} MiB") },
        figure: format!("{} MiB, then {} MiB{problem}", number(first), number(second)),
        met: (!is_peer).then_some(first.max(second) <= limit && problem.is_empty()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_must_keep_its_rate_stay_below_the_limit_and_level_off() {
        let met = |written: u64, first: u64, second: u64| {
            let workload = serde_json::json!({
                "live_mib": 64, "mib_per_second": 1, "written_mib": written,
                "first_peak_mib": first, "second_peak_mib": second,
            });
            row(&workload, 1200).unwrap().met.unwrap()
        };
        assert!(met(1200, 440, 448));
        assert!(!met(1200, 449, 440));
        assert!(!met(1200, 440, 449));
        assert!(!met(1200, 200, 400));
        assert!(!met(600, 200, 200));
    }
}
