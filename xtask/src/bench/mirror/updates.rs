//! The cost of an update to the upstream and to the node, against plain rsync.

use super::serve::Daemon;
use crate::bench::page::{Row, Section};
use crate::bench::peers::free_port;
use crate::server::{Server, Settings};
use crate::{Outcome, content, process, suite};
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const MIB: usize = 1 << 20;
const EDGES: usize = 10;
const FILES: usize = 1_000_000;
const FILES_PER_DIRECTORY: usize = 1000;
const CHANGES: usize = 100;
const ROUNDS: usize = 3;
const FILE_LIST: &str = "fullfiletimelist-bench";

/// An rsync upstream, and a node that mirrors it.
struct Bench {
    dir: PathBuf,
    url: String,
    settings: Settings,
    node: Server,
    _upstream: Daemon,
}

impl Bench {
    fn start(stead: &Path, dir: &Path, fleet: &str) -> Outcome<Self> {
        suite::need(&["rsync"])?;
        let (config, port) = (dir.join("rsyncd.conf"), free_port()?);
        fs::create_dir_all(dir.join("upstream"))?;
        let path = dir.display();
        let text =
            format!("log file = {path}/sent.log\nreverse lookup = no\n[bench]\npath = {path}/upstream\n");
        fs::write(&config, format!("address = 127.0.0.1\nport = {port}\n{text}"))?;
        let mut command = Command::new("rsync");
        command.args(["--daemon", "--no-detach", "--config"]).arg(config);
        let settings = Settings::new(stead, &dir.join("node"), &dir.join("node.log"));
        fs::create_dir(&settings.data)?;
        fs::write(settings.data.join("stead.toml"), "[mirror]\nlisten = '127.0.0.1:0'\n")?;
        let bench = Self {
            dir: dir.into(),
            url: format!("rsync://127.0.0.1:{port}/bench"),
            _upstream: Daemon::start(&mut command, &dir.join("rsyncd.log"), &[port])?,
            node: Server::start(&settings, None)?,
            settings,
        };
        let project = format!("[project.bench]\nupstream = '{}'\nschedule = 'manual'\n", bench.url);
        fs::write(dir.join("fleet.toml"), project + fleet)?;
        process::output(&mut bench.settings.stead(&["module", "enable", "mirror"]))?;
        process::output(bench.settings.stead(&["mirror", "apply"]).arg(dir.join("fleet.toml")))?;
        Ok(bench)
    }

    fn write(&self, path: &str, bytes: &[u8]) -> Outcome {
        let file = self.dir.join("upstream").join(path);
        fs::create_dir_all(file.with_file_name(""))?;
        Ok(fs::write(file, bytes)?)
    }

    fn sync(&self) -> Outcome {
        process::output(&mut self.settings.stead(&["mirror", "sync", "bench", "--wait"])).map(drop)
    }

    fn rsync(&self, options: &[&str], target: &str) -> Outcome<String> {
        let mut command = Command::new("rsync");
        process::output(command.args(options).arg(format!("{}/", self.url)).arg(self.dir.join(target)))
    }

    /// The command of an ordinary mirror.
    fn control(&self, target: &str) -> Outcome {
        self.rsync(&["-aH", "--fuzzy", "--delete-delay", "--delay-updates"], target).map(drop)
    }

    fn check(&self, tree: &str) -> Outcome {
        match self
            .rsync(&["-rlt", "--omit-dir-times", "--delete", "--dry-run", "--itemize-changes"], tree)?
            .trim()
        {
            "" => Ok(()),
            changes => Err(format!("{tree} differs from the upstream:\n{changes}").into()),
        }
    }

    /// The MiB that the upstream sends for an action.
    fn cost(&self, action: impl FnOnce() -> Outcome) -> Outcome<f64> {
        let sent = || -> Outcome<f64> {
            // The daemon logs a session after the client has exited.
            std::thread::sleep(Duration::from_secs(1));
            let log = fs::read_to_string(self.dir.join("sent.log"))?;
            let counts = log
                .lines()
                .filter_map(|line| line.split_once("] sent ")?.1.split(' ').next()?.parse::<f64>().ok());
            Ok(counts.sum::<f64>() / MIB as f64)
        };
        let before = sent()?;
        action()?;
        Ok(sent()? - before)
    }
}

fn ratio(what: String, target: f64, ours: f64, theirs: f64, unit: &str) -> Row {
    Row {
        what,
        bar: format!("≤ {target}×"),
        figure: format!("{:.2}× ({ours:.1} {unit} against {theirs:.1} {unit})", ours / theirs),
        met: Some(ours <= theirs * target),
    }
}

/// The update adds hard links, replaces a dated image with a similar one, and adds new packages.
pub fn downloads(stead: &Path, dir: &Path, section: &mut Section) -> Outcome {
    let ports = (0..EDGES).map(|_| Ok([free_port()?, free_port()?])).collect::<Outcome<Vec<_>>>()?;
    let node = |(number, [http, rsync]): (usize, &[u16; 2])| {
        format!("[node.e{number}]\nhostname = '127.0.0.1'\nhttp_port = {http}\nrsync_port = {rsync}\n")
    };
    let fleet =
        Bench::start(stead, &dir.join("fleet"), &ports.iter().enumerate().map(node).collect::<String>())?;
    let single = Bench::start(stead, &dir.join("single"), "")?;
    let mut edges = Vec::new();
    for (number, ports) in ports.iter().enumerate() {
        let name = format!("e{number}");
        let token = process::output(&mut fleet.settings.stead(&["mirror", "token", &name]))?;
        let mut edge = Command::new(stead);
        edge.args(["mirror", "edge", "--data"])
            .arg(fleet.dir.join(&name))
            .env("STEAD_EDGE_TOKEN", token.trim());
        edges.push(Daemon::start(&mut edge, &dir.join(format!("{name}.log")), ports)?);
    }
    let (ours, theirs) = update(&single, 1)?;
    single.check("node/mirror/trees/bench")?;
    section.row(&ratio(
        "download for an update, against `rsync -H --fuzzy`".into(),
        1.1,
        ours,
        theirs,
        "MiB",
    ));
    let (ours, theirs) = update(&fleet, EDGES)?;
    (0..EDGES).try_for_each(|number| fleet.check(&format!("e{number}/trees/bench")))?;
    section.row(&ratio(
        format!("upstream bytes for {EDGES} edges, against {EDGES} rsyncs"),
        0.2,
        ours,
        theirs,
        "MiB",
    ));
    Ok(())
}

/// Returns the MiB that Stead and the controls download.
fn update(bench: &Bench, controls: usize) -> Outcome<(f64, f64)> {
    let (root, image) = (bench.dir.join("upstream"), content::bytes(1, 40 * MIB));
    let controls = || (0..controls).try_for_each(|number| bench.control(&format!("control{number}")));
    bench.write("images/day-0101.iso", &image)?;
    for number in 0..5000 {
        let (directory, size) = if number < 100 { ("testing/44", MIB / 4) } else { ("other", 100) };
        bench.write(
            &format!("{directory}/{}/{number}.rpm", number / 100),
            &content::bytes(100 + number, size),
        )?;
    }
    bench.sync().and_then(|()| controls())?;
    process::output(Command::new("cp").arg("-al").args([root.join("testing/44"), root.join("44")]))?;
    fs::remove_file(root.join("images/day-0101.iso"))?;
    bench.write("images/day-0102.iso", &[&image[..36 * MIB], &content::bytes(2, 4 * MIB)].concat())?;
    for number in 0..20 {
        bench.write(&format!("testing/44/new{number}.rpm"), &content::bytes(10 + number, MIB / 4))?;
    }
    Ok((bench.cost(|| bench.sync())?, bench.cost(controls)?))
}

/// Each round changes other files. The memory is the node's peak since a restart after the first sync.
pub fn file_list(stead: &Path, dir: &Path, section: &mut Section) -> Outcome {
    let mut bench = Bench::start(stead, dir, &format!("freshness.file = '{FILE_LIST}'\n"))?;
    let name = |number: usize| {
        format!("releases/{}/Packages/package-{number}-1.0-1.x86_64.rpm", number / FILES_PER_DIRECTORY)
    };
    let mut sizes = vec![0; FILES];
    let write_list = |sizes: &[usize]| -> Outcome {
        let mut list = BufWriter::new(File::create(dir.join("list"))?);
        writeln!(list, "[Version]\n2\n\n[Files]")?;
        for (number, size) in sizes.iter().enumerate() {
            writeln!(list, "{}\tf\t{size}\t{}", 1_700_000_000 + size, name(number))?;
        }
        writeln!(list, "\n[End]")?;
        list.flush()?;
        Ok(fs::rename(dir.join("list"), dir.join("upstream").join(FILE_LIST))?)
    };
    (0..FILES).try_for_each(|number| bench.write(&name(number), b""))?;
    write_list(&sizes)?;
    bench.sync().and_then(|()| bench.rsync(&["-a"], "control"))?;
    bench.node.stop(Duration::from_secs(60))?;
    bench.node = Server::start(&bench.settings, None)?;
    let mut times = [Vec::new(), Vec::new(), Vec::new()];
    for round in 0..ROUNDS {
        for number in (round..FILES).step_by(FILES / CHANGES) {
            sizes[number] = 64 << 10;
            bench.write(&name(number), &content::bytes(number as u64, sizes[number]))?;
        }
        write_list(&sizes)?;
        let runs: [&dyn Fn() -> Outcome; 3] =
            [&|| bench.sync(), &|| bench.control("control"), &|| bench.rsync(&["-rt"], "control").map(drop)];
        for (run, times) in runs.iter().zip(&mut times) {
            let started = Instant::now();
            run()?;
            times.push(started.elapsed().as_secs_f64());
        }
    }
    bench.check("node/mirror/trees/bench")?;
    let [ours, control, scan] = times.map(|mut times| {
        times.sort_by(f64::total_cmp);
        times[ROUNDS / 2]
    });
    let what = format!("{CHANGES} changed files among {FILES}, with a file list");
    let mut row = ratio(format!("{what}: time against `rsync -aH --fuzzy`"), 0.5, ours, control, "s");
    row.figure += &format!("; `rsync -rt` needs {scan:.1} s to find no change");
    section.row(&row);
    let peak = process::peak_resident(bench.node.pid())? as f64 / MIB as f64;
    section.row(&Row {
        what: format!("{what}: peak memory of the node"),
        bar: "≤ 256 MiB".into(),
        figure: format!("{peak:.0} MiB"),
        met: Some(peak <= 256.0),
    });
    Ok(())
}
