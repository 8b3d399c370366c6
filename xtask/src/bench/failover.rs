//! `cargo xtask bench failover`: checks the times that `failover.py` measures against their target.

use super::page::{Row, Section};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use std::collections::BTreeMap;
use std::process::{Command, Stdio};

const MAX_SECONDS: f64 = 30.0;

/// `cargo xtask bench failover [--rounds N]`
pub fn run(mut args: Args) -> Outcome {
    let rounds: u64 = args.number("--rounds", 2)?;
    args.done()?;
    if rounds == 0 {
        return Err("--rounds must be at least 1".into());
    }
    tools::programs(&["curl", "dig", "ip", "runc", "smbclient", "smbd", tools::SAMBA_MODULES])?;

    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench/failover.py"))
        .arg(rounds.to_string())
        .env("STEAD_BIN", binary(Build::Release)?)
        .env("PATH", tools::search_path())
        .env_remove("STEAD_TEST_TIMER_DIVISOR")
        .stderr(Stdio::inherit());
    let times: BTreeMap<String, Vec<f64>> = serde_json::from_str(&process::output(&mut command)?)?;

    let about = format!(
        "`cargo xtask bench failover`: three nodes in network namespaces follow [the](../start/first-node.md) \
         [guides](../how-to/first-three.md). Each in turn is killed and loses its cable, {} times in all. curl and \
         smbclient look up the cluster's name for each attempt, without a cache, and the console keeps its first session. \
         Backups are scheduled every 5 s, and one must start and finish. A directory that all nodes see stands for the \
         off-site target. The alert reports the lost node. The result is the longest time after a death.",
        3 * rounds
    );
    let mut section = Section::new("Failover", &about);
    for (service, seconds) in times {
        let longest = seconds.into_iter().fold(0.0, f64::max);
        section.row(&Row {
            what: service,
            bar: format!("≤ {MAX_SECONDS} s"),
            figure: format!("{longest:.1} s"),
            met: Some(longest <= MAX_SECONDS),
        });
    }
    section.write()
}
