//! `cargo xtask bench ceph` and `bench backup`.

use super::page::{Row, Section};
use super::peers::{self, Peer};
use super::table::Figure;
use super::work::{self, Object};
use crate::args::Args;
use crate::server::{Build, Settings, binary};
use crate::sign::Key;
use crate::suite::tools;
use crate::{Outcome, paths, process};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const MIB: u64 = 1 << 20;

/// Adds a row with the median ratio of paired rounds. Higher is better.
pub(super) fn compare(
    section: &mut Section,
    what: &str,
    (peer, target): (&str, Option<f64>),
    ours: &[f64],
    theirs: &[f64],
) {
    let ratio = Figure::ratios(ours, theirs).median();
    let [ours, theirs] = [ours, theirs].map(|rounds| Figure::from_iter(rounds.to_vec()).spread());
    let mut row = Row::ratio(what, ratio, peer, target);
    row.figure += &format!(": {ours} against {theirs}");
    section.row(&row);
}

pub(super) fn objects(first: u64, count: u64, size: u64) -> Vec<Object> {
    (first..first + count).map(|id| Object::new(id, size)).collect()
}

pub(super) fn upload(peer: &Peer, clients: usize, objects: &[Object]) -> Outcome<work::Sample> {
    let signer = work::signer(peer);
    let requests = objects.iter().map(|object| object.put(&signer, false)).collect();
    // Neither server pays for the other's unwritten data.
    rustix::fs::sync();
    work::all(peer, clients, requests)
}

/// `cargo xtask bench ceph [--rounds N]`
pub fn ceph(mut args: Args) -> Outcome {
    if cfg!(debug_assertions) {
        return super::in_release();
    }
    let rounds = args.number("--rounds", 3)?;
    args.done()?;
    tools::programs(&["ceph", "ceph-mon", "ceph-mgr", "ceph-osd", "radosgw"])?;
    let (binary, dir) = (binary(Build::Release)?, paths::scratch("bench-ceph")?);
    let mut command = Command::new("python3");
    command.arg(paths::root().join("tests/cluster/ceph.py")).arg(dir.join("ceph"));
    let mut ceph = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut port = String::new();
    BufReader::new(ceph.stdout.take().ok_or("no output")?).read_line(&mut port)?;
    let key = Key { access: "bench".into(), secret: "bench-secret".into(), region: "us-east-1".into() };
    let address = ([127, 0, 0, 1], port.trim().parse()?).into();
    let section = against_rgw(&binary, &dir, Peer::external("RGW", address, key), rounds);
    // Closing its input stops the cluster.
    ceph.wait()?;
    std::fs::remove_dir_all(&dir)?;
    section?.write()
}

fn against_rgw(binary: &Path, dir: &Path, rgw: Peer, rounds: u64) -> Outcome<Section> {
    let servers = [peers::stead(binary, dir, None)?.0, rgw];
    servers.iter().try_for_each(work::make_bucket_when_ready)?;
    let settings = Settings::new(binary, &dir.join("stead"), dir);
    let stead = |words: &str| process::output(&mut settings.stead(&Vec::from_iter(words.split(' '))));
    let mut add =
        settings.stead(&["store", "add", "main", "ceph", "--no-encrypt", "--pool", "stead", "--conf"]);
    process::output(add.arg(dir.join("ceph/ceph.conf")))?;
    stead(&format!("bucket set {} --store main", work::BUCKET))?;
    let about = "`cargo xtask bench ceph`: one node and RGW on the same Ceph (three OSDs, three replicas), all on one \
                 machine, in turns. Stead's PUT time includes moving small objects to Ceph. GC removes the local \
                 copies before the GETs, so every read goes to Ceph.";
    let mut section = Section::new("Ceph", about);
    for (name, size, count, clients, target) in
        [("4 KiB", 4096, 8000, 32, 3.0), ("4 MiB", 4 * MIB, 64, 4, 1.2)]
    {
        let [mut puts, mut gets] = [const { [Vec::new(), Vec::new()] }; 2];
        for round in 0..rounds {
            let objects = objects(size * 100 + round * count, count, size);
            for (index, server) in servers.iter().enumerate() {
                let mut seconds = upload(server, clients, &objects)?.measured.seconds;
                if index == 0 {
                    seconds += timed(|| stead("store wait"))?;
                    stead("gc --grace 0s")?;
                }
                puts[index].push(count as f64 / seconds);
                let signer = work::signer(server);
                let reads = objects.iter().chain(&objects).map(|object| object.get(&signer));
                gets[index].push(work::all(server, clients, reads.collect())?.measured.rate());
            }
        }
        for (verb, [ours, theirs]) in [("PUT", puts), ("GET", gets)] {
            let what = format!("{verb} {name}, {clients} clients, requests/s");
            compare(&mut section, &what, ("RGW", Some(target)), &ours, &theirs);
        }
    }
    Ok(section)
}

/// Seconds until the work is done and on disk.
fn timed<T>(work: impl FnOnce() -> Outcome<T>) -> Outcome<f64> {
    let started = Instant::now();
    work()?;
    rustix::fs::sync();
    Ok(started.elapsed().as_secs_f64())
}

/// `cargo xtask bench backup [--gib N]`
pub fn backup(mut args: Args) -> Outcome {
    if cfg!(debug_assertions) {
        return super::in_release();
    }
    let gib = args.number("--gib", 5)?;
    args.done()?;
    tools::programs(&["restic"])?;
    let (binary, dir) = (binary(Build::Release)?, paths::scratch("bench-backup")?);
    let run = |program: &Path, words: &str| {
        let mut command = Command::new(program);
        command.args(words.split(' ')).current_dir(&dir);
        command.envs([
            ("RESTIC_PASSWORD", "bench"),
            ("RESTIC_REPOSITORY", "restic"),
            ("RESTIC_CACHE_DIR", "cache"),
        ]);
        process::output(&mut command)
    };
    let stead = |words: &str| run(&binary, words);
    let restic = |words: &str| run(Path::new("restic"), words);
    // restic would deduplicate and compress the content of the other benchmarks.
    let (files, mut random) = (super::made(&dir, "files")?, crate::content::Random::new(1));
    for number in 0..gib * 32 {
        let bytes: Vec<u8> = (0..4 * MIB).flat_map(|_| random.next().to_le_bytes()).collect();
        std::fs::write(files.join(number.to_string()), bytes)?;
    }
    let node = peers::stead(&binary, &dir, None)?.0;
    super::made(&dir, "target")?;
    stead("--data stead bucket create files")?;
    stead("--data stead cp -r files files/")?;
    stead("--data stead backup target add disk dir --path target --every off")?;
    std::fs::write(dir.join("kit"), stead("--data stead backup kit disk")?)?;
    restic("init")?;
    rustix::fs::sync();
    std::thread::sleep(Duration::from_secs(2));
    let create =
        [timed(|| stead("--data stead backup create --target disk"))?, timed(|| restic("backup files"))?];
    drop(node);
    ["stead", "files"].iter().try_for_each(|name| std::fs::remove_dir_all(dir.join(name)))?;
    let restore = [
        timed(|| stead("--data restored backup restore --kit kit"))?,
        timed(|| restic("restore latest --target out"))?,
    ];
    let about = format!(
        "`cargo xtask bench backup`: {gib} GiB of random data in 32 MiB files, to and from a directory on the same \
         disk, including a final sync. One run; {} with default settings.",
        restic("version")?.split(" compiled").next().unwrap_or("restic")
    );
    let mut section = Section::new("Encrypted backups", &about);
    for (what, seconds) in [("Backup, MiB/s", create), ("Restore, MiB/s", restore)] {
        let [ours, theirs] = seconds.map(|seconds| [(gib * 1024) as f64 / seconds]);
        compare(&mut section, what, ("restic", Some(1.5)), &ours, &theirs);
    }
    std::fs::remove_dir_all(&dir)?;
    section.write()
}
