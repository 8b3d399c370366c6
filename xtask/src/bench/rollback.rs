//! `cargo xtask bench restore`: the time and memory of `stead restore` in a large bucket.

use super::page::{Row, Section};
use super::peers::Peer;
use super::table::number;
use super::work::{self, BUCKET, Object};
use crate::args::Args;
use crate::server::{Build, Server, Settings, binary};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::ops::Range;
use std::process::Stdio;
use std::time::{Duration, Instant};

const OBJECTS: u64 = 1_000_000;
const FILES: u64 = 20_000;
const OBJECT_BYTES: u64 = 100;
const MAX_SECONDS: f64 = 10.0;
const MAX_MIB: f64 = 128.0;
/// The most time that ten times the files may take, as a multiple.
const MAX_GROWTH: f64 = 12.0;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

struct Bench {
    node: Settings,
    peer: Peer,
}

struct Measured {
    seconds: f64,
    /// The peak of the node's anonymous memory.
    peak_mib: f64,
    /// The part of that peak above the memory before the restore.
    added_mib: f64,
}

/// `cargo xtask bench restore [--divisor N]`
pub fn run(mut args: Args) -> Outcome {
    let divisor = args.number("--divisor", 1)?;
    args.done()?;
    if !(1..=100).contains(&divisor) {
        return Err("--divisor must be between 1 and 100".into());
    }
    if cfg!(debug_assertions) && std::env::var_os("STEAD_BIN").is_none() {
        return super::in_release();
    }

    let dir = paths::scratch("bench-restore")?;
    let node = Settings::new(&binary(Build::Release)?, &dir.join("node"), &dir.join("node.log"));
    let bench = Bench { peer: Peer::of(Server::start(&node, None)?), node };
    let section = bench.measure(OBJECTS / divisor, FILES / divisor)?;

    bench.peer.kill();
    std::fs::remove_dir_all(&dir)?;
    if divisor == 1 { section.write() } else { section.verdict() }
}

impl Bench {
    fn measure(&self, objects: u64, files: u64) -> Outcome<Section> {
        work::make_bucket(&self.peer)?;
        // With an account, a restore must also check who gains access.
        process::output(&mut self.node.stead(&["user", "create", "ana", "--role", "member"]))?;

        let folders = [("small", 0..files), ("large", files..11 * files), ("other", 11 * files..objects)];
        for (folder, ids) in folders.clone() {
            self.write(folder, ids, 0)?;
        }

        let [(small, small_ids), (large, large_ids), _] = folders;
        let few = self.damage_and_restore(small, small_ids.clone(), &format!("{BUCKET}/{small}/"))?;
        let many = self.damage_and_restore(large, large_ids, &format!("{BUCKET}/{large}/"))?;
        let whole = self.damage_and_restore(small, small_ids, BUCKET)?;

        let about = format!(
            "`cargo xtask bench restore`: one node with {} objects of {OBJECT_BYTES} bytes in one bucket. Half of a folder's \
             files are overwritten, and the others deleted. Times include the start of the command. Memory is the growth of \
             the node's anonymous memory, sampled every 10 ms.",
            number(objects as f64)
        );
        let mut section = Section::new("Restoring to a time", &about);
        let files = number(files as f64);
        section.row(&few.row(format!("`stead restore` of a folder with {files} files")));
        section.row(&whole.row(format!("The same {files} files, with the whole bucket as the path")));

        let growth = many.seconds / few.seconds;
        section.row(&Row {
            what: "A folder with ten times the files".into(),
            bar: format!("≤ {MAX_GROWTH}× the time"),
            figure: format!("**{growth:.1}×**: {:.1} s, {:.0} MiB", many.seconds, many.added_mib),
            met: Some(growth <= MAX_GROWTH),
        });
        Ok(section)
    }

    /// Stores the files of a folder, in two subfolders. Another `generation` has other content.
    fn write(&self, folder: &str, ids: impl Iterator<Item = u64>, generation: u64) -> Outcome {
        let ids: Vec<u64> = ids.collect();
        for chunk in ids.chunks(16_384) {
            let signer = work::signer(&self.peer);
            let put = |id: &u64| {
                let path = format!("/{BUCKET}/{folder}/{}/{}", id % 2, work::key(*id));
                Object::new(id + generation * OBJECTS, OBJECT_BYTES).put_at(&signer, &path, true)
            };
            work::all(&self.peer, 64, chunk.iter().map(put).collect())?;
        }
        Ok(())
    }

    fn preview(&self, path: &str, at: &str) -> Outcome<Value> {
        let mut command = self.node.stead(&["restore", path, "--at", at, "--dry-run", "--json"]);
        Ok(serde_json::from_str(&process::output(&mut command)?)?)
    }

    fn damage_and_restore(&self, folder: &str, ids: Range<u64>, path: &str) -> Outcome<Measured> {
        let at = self.preview(&format!("{BUCKET}/{folder}/"), "0s")?["position"].to_string();
        self.write(folder, ids.clone().filter(|id| id % 2 == 0), 1)?;
        process::output(&mut self.node.stead(&["rm", "-r", &format!("{BUCKET}/{folder}/1/")]))?;

        let before = process::anonymous(self.peer.pid())?;
        let mut peak = before;
        let started = Instant::now();
        let mut command = self.node.stead(&["restore", path, "--at", &at]);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::inherit()).spawn()?;
        while child.try_wait()?.is_none() {
            peak = peak.max(process::anonymous(self.peer.pid())?);
            std::thread::sleep(SAMPLE_INTERVAL);
        }
        let seconds = started.elapsed().as_secs_f64();

        let output = child.wait_with_output()?;
        let is_restored = self.preview(path, &at)?["changes"].as_array().is_some_and(Vec::is_empty);
        let summary = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() || !is_restored || !summary.contains("reverted") {
            return Err(format!("{path} was not restored: {summary}").into());
        }

        let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        Ok(Measured { seconds, peak_mib: mib(peak), added_mib: mib(peak - before) })
    }
}

impl Measured {
    fn row(&self, what: String) -> Row {
        let Self { seconds, peak_mib, added_mib } = *self;
        Row {
            what,
            bar: format!("≤ {MAX_SECONDS} s, ≤ {MAX_MIB} MiB"),
            figure: format!("**{seconds:.1} s, {added_mib:.0} MiB**; {peak_mib:.0} MiB with the node's own"),
            met: Some(seconds <= MAX_SECONDS && added_mib <= MAX_MIB),
        }
    }
}
