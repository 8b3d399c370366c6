//! A sync that finds no change, against plain rsync on the same trees.

use super::serve::Daemon;
use crate::bench::page::{Row, Section};
use crate::bench::peers::free_port;
use crate::server::{Server, Settings};
use crate::{Outcome, process, suite};
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

const FILES_PER_DIRECTORY: usize = 500;
const DIRECTORIES: usize = 1000;
const ROUNDS: usize = 3;
const TARGET: f64 = 0.1;

pub fn run(stead: &Path, dir: &Path, section: &mut Section) -> Outcome {
    suite::need(&["rsync"])?;
    let (_daemon, url) = upstream(dir)?;
    let settings = Settings::new(stead, &dir.join("node"), &dir.join("node.log"));
    let _node = Server::start(&settings, None)?;
    let fleet = dir.join("fleet.toml");
    fs::write(&fleet, format!("[project.bench]\nupstream = '{url}'\nfreshness.file = 'timestamp'\n"))?;
    process::output(&mut settings.stead(&["module", "enable", "mirror"]))?;
    process::output(settings.stead(&["mirror", "apply"]).arg(fleet))?;
    let mut sync = settings.stead(&["mirror", "sync", "bench", "--wait"]);
    process::output(&mut sync)?;

    let mut rsync = Command::new("rsync");
    rsync.args(["-rt", "--omit-dir-times", "--itemize-changes", &format!("{url}/")]);
    rsync.arg(settings.data.join("mirror/trees/bench"));
    if !process::output(&mut rsync)?.trim().is_empty() {
        return Err("the published tree differs from the upstream".into());
    }

    // A node skips only after a scan has found no change. That scan is not part of the measurement.
    process::output(&mut settings.stead(&["mirror", "sync", "bench", "--wait", "--full"]))?;
    let ours = median_secs(&mut sync)?;
    let plain = median_secs(&mut rsync)?;
    section.row(&Row {
        what: format!(
            "No-change check of {} files: elapsed time against `rsync -rt`",
            DIRECTORIES * FILES_PER_DIRECTORY
        ),
        bar: format!("≤ {TARGET}×"),
        figure: format!("{:.3}× ({ours:.2} s against {plain:.2} s)", ours / plain),
        met: Some(ours <= plain * TARGET),
    });
    Ok(())
}

fn upstream(dir: &Path) -> Outcome<(Daemon, String)> {
    let (root, config, port) = (dir.join("upstream"), dir.join("rsyncd.conf"), free_port()?);
    for number in 0..DIRECTORIES {
        let directory = root.join(number.to_string());
        fs::create_dir_all(&directory)?;
        for file in 0..FILES_PER_DIRECTORY {
            File::create(directory.join(format!("package-{file}.tar")))?;
        }
    }
    fs::write(root.join("timestamp"), "1\n")?;
    fs::write(&config, format!("address = 127.0.0.1\nport = {port}\n[bench]\npath = {}\n", root.display()))?;
    let mut command = Command::new("rsync");
    command.args(["--daemon", "--no-detach", "--config"]).arg(config);
    let daemon = Daemon::start(&mut command, &dir.join("rsyncd.log"), &[port])?;
    Ok((daemon, format!("rsync://127.0.0.1:{port}/bench")))
}

fn median_secs(command: &mut Command) -> Outcome<f64> {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let started = Instant::now();
        process::output(command)?;
        times.push(started.elapsed());
    }
    times.sort();
    Ok(times[ROUNDS / 2].as_secs_f64())
}
