//! `cargo xtask bench nbd`: volumes against nbdkit's file plugin and Ceph RBD, with fio.

use super::page::{Row, Section};
use super::storage::compare;
use super::table::Figure;
use crate::args::Args;
use crate::server::{Build, Server, Settings, binary};
use crate::suite::tools;
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// A row's label, its fio options, the figure in fio's report, and its target ratio.
type Workload = (&'static str, &'static str, &'static str, f64);

const RANDOM: &str = "--rw=randwrite --bs=4k --iodepth=32";
#[rustfmt::skip]
const SINGLE_NODE: [Workload; 4] = [
    ("4 KiB random writes, each flushed, IOPS", "--rw=randwrite --bs=4k --fsync=1", "/write/iops", 1.0),
    ("4 KiB random writes, depth 32, flush every 32, IOPS", "--rw=randwrite --bs=4k --iodepth=32 --fsync=32", "/write/iops", 1.0),
    ("sequential write and flush, MiB/s", "--rw=write --bs=1m --iodepth=4 --end_fsync=1 --time_based=0 --runtime=0", "/write/iops", 0.7),
    ("sequential read, MiB/s", "--rw=read --bs=1m --iodepth=4", "/read/iops", 0.7),
];

struct Bench<'a> {
    binary: &'a Path,
    dir: &'a Path,
    rounds: u64,
    seconds: u64,
    mib: u64,
}

/// A peer process, which is killed when dropped.
struct Daemon(Child);

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// `cargo xtask bench nbd [--rounds N] [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    if cfg!(debug_assertions) && !smoke {
        return super::in_release();
    }
    let rounds = args.number("--rounds", if smoke { 1 } else { 3 })?;
    args.done()?;
    tools::programs(&["fio", "nbdkit", "ceph", "ceph-mon", "ceph-mgr", "ceph-osd"])?;
    let (build, seconds, mib) = if smoke { (Build::Test, 1, 32) } else { (Build::Release, 10, 1024) };
    let (binary, dir) = (binary(build)?, paths::scratch("bench-nbd")?);
    let bench = Bench { binary: &binary, dir: &dir, rounds, seconds, mib };
    let about = "`cargo xtask bench nbd`: fio over loopback TCP on 1 GiB volumes, in turns. On one node, the volume is \
                 write-back, like nbdkit's file. On three nodes, which share this machine and disk, it is write-through, and \
                 RBD runs without its cache.";
    let mut section = Section::new("Volumes", about);
    let result = bench.single_node(&mut section).and_then(|()| bench.three_nodes(&mut section));
    std::fs::remove_dir_all(&dir)?;
    result?;
    if smoke { Ok(()) } else { section.write() }
}

fn stead(node: &Settings, words: &str) -> Outcome<Value> {
    let words: Vec<_> = words.split(' ').chain(["--json"]).collect();
    Ok(serde_json::from_str(&process::output(&mut node.stead(&words))?)?)
}

pub(super) fn wait_for(what: &str, mut condition: impl FnMut() -> Outcome<bool>) -> Outcome {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !condition()? {
        if Instant::now() > deadline {
            return Err(format!("timed out waiting for {what}").into());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

pub(super) fn free_port() -> Outcome<u16> {
    Ok(std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

fn engine(port: u16, export: &str) -> String {
    format!("--ioengine=nbd --uri=nbd://127.0.0.1:{port}/{export}")
}

impl Bench<'_> {
    /// The settings of a node that serves NBD on the returned port.
    fn node(&self, name: &str) -> Outcome<(Settings, u16)> {
        let (data, port) = (self.dir.join(name), free_port()?);
        std::fs::create_dir(&data)?;
        let settings = format!("[modules]\nenable = [\"nbd\"]\n[nbd]\nlisten = \"127.0.0.1:{port}\"\n");
        std::fs::write(data.join("stead.toml"), settings)?;
        Ok((Settings::new(self.binary, &data, &data.with_extension("log")), port))
    }

    /// Every block has new random content, so that deduplication does not help.
    fn fio(&self, engine: &str, options: &str, figure: &str) -> Outcome<f64> {
        rustix::fs::sync();
        let (seconds, mib) = (self.seconds, self.mib);
        let common =
            format!("--name=bench --output-format=json --size={mib}m --time_based --runtime={seconds}");
        let words = format!("{common} --refill_buffers --randrepeat=0 {engine} {options}");
        let mut fio = Command::new("fio");
        let report =
            process::output(fio.args(words.split(' ')).env("CEPH_CONF", self.dir.join("ceph/ceph.conf")))?;
        let report: Value =
            serde_json::from_str(&report[report.find('{').ok_or("fio printed no report")?..])?;
        Ok(report["jobs"][0]
            .pointer(figure)
            .and_then(Value::as_f64)
            .ok_or("fio's report lacks the figure")?)
    }

    /// Alternates between Stead and its peer. The final checkpoint and GC finish before the peer's turn.
    fn measure(
        &self,
        section: &mut Section,
        node: &Settings,
        engines: [&str; 2],
        peer: &str,
        workload: Workload,
    ) -> Outcome {
        let ((what, options, figure, target), mut ours, mut theirs) = (workload, Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            ours.push(self.fio(engines[0], options, figure)?);
            stead(node, "volume detach disk")?;
            stead(node, "gc --grace 0s")?;
            theirs.push(self.fio(engines[1], options, figure)?);
        }
        compare(section, what, (peer, Some(target)), &ours, &theirs);
        Ok(())
    }

    fn single_node(&self, section: &mut Section) -> Outcome {
        let ((node, port), peer_port, file) =
            (self.node("single")?, free_port()?, self.dir.join("nbdkit.raw"));
        let _server = Server::start(&node, None)?;
        stead(&node, &format!("volume create disk --size {}M --write-back", self.mib))?;
        std::fs::File::create(&file)?.set_len(self.mib << 20)?;
        let mut nbdkit = Command::new("nbdkit");
        let _nbdkit = Daemon(
            nbdkit.args(["-f", "-i", "127.0.0.1", "-p", &peer_port.to_string(), "file"]).arg(file).spawn()?,
        );
        wait_for("nbdkit", || Ok(std::net::TcpStream::connect(("127.0.0.1", peer_port)).is_ok()))?;
        let engines = [&engine(port, "disk")[..], &engine(peer_port, "")];
        for workload in SINGLE_NODE {
            self.measure(section, &node, engines, "nbdkit", workload)?;
        }

        stead(&node, "volume create large --size 100G")?;
        self.fio(&engine(port, "large"), &format!("{RANDOM} --size=100g"), "/write/iops")?;
        stead(&node, "volume detach large")?;
        let mut times = Figure::default();
        for round in 0..5 {
            let started = Instant::now();
            stead(&node, &format!("volume snapshot create large@{round}"))?;
            times.push(started.elapsed().as_secs_f64() * 1000.0);
        }
        section.row(&Row {
            what: "snapshot of a sparse, detached 100 GiB volume, whole command, ms".into(),
            bar: "≤ 100 ms".into(),
            figure: times.spread(),
            met: Some(times.median() <= 100.0),
        });
        Ok(())
    }

    fn three_nodes(&self, section: &mut Section) -> Outcome {
        let (node, port) = self.node("first")?;
        let mut servers = vec![Server::start(&node, None)?];
        for name in ["second", "third"] {
            servers.push(Server::join(&self.node(name)?.0, &node)?);
        }
        wait_for("the cluster", || Ok(stead(&node, "status")?["can_lose"] == 1))?;
        stead(&node, &format!("volume create disk --size {}M", self.mib))?;

        let mut command = Command::new("python3");
        command.arg(paths::root().join("tests/cluster/ceph.py")).arg(self.dir.join("ceph")).arg("--no-rgw");
        let mut ceph = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        BufReader::new(ceph.stdout.take().ok_or("no output")?).read_line(&mut String::new())?;
        let mut measure = || {
            for words in [
                &format!("create stead/disk --size {}", self.mib),
                "config image set stead/disk rbd_cache false",
            ] {
                process::output(
                    Command::new("rbd").arg("-c").arg(self.dir.join("ceph/ceph.conf")).args(words.split(' ')),
                )?;
            }
            let engines =
                [&engine(port, "disk")[..], "--ioengine=rbd --clientname=admin --pool=stead --rbdname=disk"];
            let workload = ("4 KiB random writes on three nodes, depth 32, IOPS", RANDOM, "/write/iops", 2.0);
            self.measure(section, &node, engines, "RBD", workload)
        };
        let result = measure();
        // Closing its input stops the cluster.
        ceph.wait()?;
        result
    }
}
