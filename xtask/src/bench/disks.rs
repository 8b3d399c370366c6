//! `cargo xtask bench disks`: one node with a pool of four disks, against MinIO and against a node with one disk.

use super::database::{self, Database, EVENTS, INSERT};
use super::page::{Row, Section};
use super::peers::{self, Peer};
use super::storage::{compare, objects, upload};
use super::{made, work};
use crate::args::Args;
use crate::server::{Build, Server, Settings, binary};
use crate::suite::tools;
use crate::{Outcome, paths, process};
use std::path::{Path, PathBuf};
use std::process::Command;

const MIB: u64 = 1 << 20;

/// A new directory, optionally with a tmpfs on it. It is removed when dropped.
struct Disk {
    path: PathBuf,
    is_mounted: bool,
}

impl Disk {
    fn create(parent: &Path, name: &str) -> Outcome<Self> {
        let path = std::path::absolute(parent.join(name))?;
        // An existing directory is an error, so that the cleanup deletes only the benchmark's files.
        std::fs::create_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Self { path, is_mounted: false })
    }

    fn tmpfs(parent: &Path, name: &str, mib: u64) -> Outcome<Self> {
        let mut disk = Self::create(parent, name)?;
        let size = format!("size={mib}m");
        process::output(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&disk.path))?;
        disk.is_mounted = true;
        Ok(disk)
    }

    fn remove(&self) -> Outcome {
        if self.is_mounted {
            process::output(Command::new("umount").arg("--lazy").arg(&self.path))?;
        }
        Ok(std::fs::remove_dir_all(&self.path)?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            eprintln!("cannot remove {}: {error}", self.path.display());
        }
    }
}

struct Node {
    settings: Settings,
    peer: Peer,
}

impl Node {
    fn start(binary: &Path, data: &Path, pool: &[Disk]) -> Outcome<Self> {
        database::enable(data, "postgres")?;
        let settings = Settings::new(binary, data, &data.with_extension("log"));
        let peer = Peer::of(Server::start(&settings, None)?);
        if !pool.is_empty() {
            process::output(settings.stead(&["disk", "add"]).args(directories(pool, "pool")?))?;
        }
        work::make_bucket(&peer)?;
        Ok(Self { settings, peer })
    }
}

fn directories(disks: &[Disk], name: &str) -> Outcome<Vec<PathBuf>> {
    disks.iter().map(|disk| made(&disk.path, name)).collect()
}

/// `cargo xtask bench disks [DIR DIR DIR DIR] [--rounds N]`
pub fn run(mut args: Args) -> Outcome {
    if cfg!(debug_assertions) {
        return super::in_release();
    }
    let rounds = args.number("--rounds", 5)?.max(1);
    let given: Vec<String> = std::iter::from_fn(|| args.positional()).collect();
    args.done()?;
    let medium = match given.len() {
        0 => "four tmpfs mounts, so the rates show CPU cost and not disk speed",
        4 => "four disks",
        _ => return Err("give four directories on different disks, or none to use tmpfs".into()),
    };
    if !rustix::process::geteuid().is_root() {
        return Err("this benchmark needs root to mount tmpfs".into());
    }
    tools::programs(&[&database::program("pgbench")])?;
    let binary = binary(Build::Release)?;
    let scratch = paths::scratch("bench-disks")?;
    let mut disks = Vec::new();
    for index in 0..4 {
        disks.push(match given.get(index) {
            Some(parent) => Disk::create(Path::new(parent), "stead-bench")?,
            None => Disk::tmpfs(&scratch, &format!("disk{index}"), 4096)?,
        });
    }
    let about = format!(
        "`cargo xtask bench disks`: one node on {medium}. The first also holds the data directory. Stead and MinIO \
         both use single parity, and run in turns. Usable space is always measured on tmpfs."
    );
    println!("{about}");
    let mut section = Section::new("Disk pools", &about);
    usable_space(&mut section, &binary, &scratch)?;
    let pooled = Node::start(&binary, &disks[0].path.join("pooled"), &disks)?;
    let minio = peers::minio_on(&scratch, &directories(&disks, "minio")?)?;
    work::make_bucket_when_ready(&minio)?;
    large_objects(&mut section, [&pooled.peer, &minio], rounds)?;
    minio.kill();
    let single = Node::start(&binary, &disks[0].path.join("single"), &[])?;
    small_writes(&mut section, [&pooled, &single], rounds)?;
    rebuild_memory(&mut section, pooled, &disks[3].path.join("pool"))?;
    section.write()
}

fn large_objects(section: &mut Section, servers: [&Peer; 2], rounds: u64) -> Outcome {
    let mut puts = [Vec::new(), Vec::new()];
    let mut gets = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        let fresh = objects(round * 4, 4, 32 * MIB);
        for (index, server) in servers.into_iter().enumerate() {
            puts[index].push(upload(server, 4, &fresh)?.measured.mib_s());
            let signer = work::signer(server);
            let requests = fresh.iter().cycle().take(16).map(|object| object.get(&signer));
            gets[index].push(work::all(server, 4, requests.collect())?.measured.mib_s());
        }
    }
    for (method, [ours, theirs]) in [("PUT", puts), ("GET", gets)] {
        let what = format!("{method} of 32 MiB, 4 clients, MiB/s");
        compare(section, &what, ("MinIO", Some(1.0)), &ours, &theirs);
    }
    Ok(())
}

fn small_writes(section: &mut Section, nodes: [&Node; 2], rounds: u64) -> Outcome {
    let mut puts = [Vec::new(), Vec::new()];
    let mut inserts = [Vec::new(), Vec::new()];
    for round in 1..=rounds {
        let fresh = objects(round * 5_000, 5_000, 4096);
        for (index, node) in nodes.into_iter().enumerate() {
            puts[index].push(upload(&node.peer, 32, &fresh)?.measured.rate());
            let database = Database::create(&node.settings, &node.peer.key, &format!("round{round}"))?;
            database.psql(EVENTS)?;
            inserts[index].push(database.pgbench("--client=8 --time=2", 100_000, INSERT)?);
        }
    }
    for (what, [ours, theirs]) in
        [("PUT of 4 KiB, 32 clients, per second", puts), ("SQL inserts, 8 clients, per second", inserts)]
    {
        compare(section, what, ("one disk", Some(0.6)), &ours, &theirs);
    }
    Ok(())
}

fn rebuild_memory(section: &mut Section, node: Node, lost: &Path) -> Outcome {
    // The restart also resets the peak that the earlier measurements left.
    let key = node.peer.key.clone();
    node.peer.stop()?;
    std::fs::remove_dir_all(lost.join("stead-disk"))?;
    let server = Server::start(&node.settings, Some(&key))?;
    let before = process::resident(server.pid())?;
    process::output(node.settings.stead(&["disk", "replace"]).args([lost, lost]))?;
    let extra_mib = process::peak_resident(server.pid())?.saturating_sub(before).div_ceil(MIB);
    section.row(&Row {
        what: "Extra memory during a rebuild, MiB".into(),
        bar: "≤ 128".into(),
        figure: format!("**{extra_mib}**"),
        met: Some(extra_mib <= 128),
    });
    Ok(())
}

fn usable_space(section: &mut Section, binary: &Path, scratch: &Path) -> Outcome {
    const PART_MIB: u64 = 256;
    const OBJECT_MIB: u64 = 8;
    let system = Disk::tmpfs(scratch, "system", PART_MIB)?;
    let mut pool = Vec::new();
    for parts in [1, 2, 4] {
        pool.push(Disk::tmpfs(scratch, &format!("parts{parts}"), parts * PART_MIB)?);
    }
    let node = Node::start(binary, &system.path.join("data"), &pool)?;
    let mut stored = 0;
    let refusal = loop {
        match upload(&node.peer, 1, &objects(stored, 1, OBJECT_MIB * MIB)) {
            Ok(_) => stored += 1,
            Err(error) => break error,
        }
    };
    println!("  uploads ended with: {refusal}");
    let parts = (stored * OBJECT_MIB) as f64 / PART_MIB as f64;
    section.row(&Row {
        what: format!("Usable parts of {PART_MIB} MiB, on disks of 1, 1, 2 and 4 parts"),
        bar: "≥ 3".into(),
        figure: format!("**{parts:.2}**"),
        met: Some(parts >= 3.0),
    });
    Ok(())
}
