//! Measures the S3 servers in turns.

use crate::bench::page::{Row, Section};
use crate::bench::peers::{self, Peer};
use crate::bench::storage::{compare, objects, upload};
use crate::bench::summary::{self, Headline};
use crate::bench::table::{Figure, number};
use crate::bench::work::{self, Object, Sample};
use crate::{Outcome, process};
use std::path::Path;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const SMALL_CLIENTS: usize = 32;
/// The objects that small GETs cycle through.
const SMALL_SET: u64 = 2_000;
/// Requests are signed in advance, for this multiple of the server's best rate so far.
const HEADROOM: f64 = 2.0;

/// The settings of one part.
pub struct Bench<'a> {
    pub stead: &'a Path,
    pub dir: &'a Path,
    pub rounds: u64,
    /// The duration of one measurement of small requests.
    pub window: Duration,
    /// Whether to run a peer. Stead always runs.
    pub is_wanted: &'a dyn Fn(&str) -> bool,
}

/// One server's rounds of one workload.
#[derive(Default)]
struct Rounds {
    /// Requests or MiB per second.
    rates: Vec<f64>,
    cpu_us: Vec<f64>,
}

impl Rounds {
    fn of(servers: &[Peer]) -> Vec<Self> {
        servers.iter().map(|_| Self::default()).collect()
    }

    fn push(&mut self, what: &str, server: &Peer, sample: &Sample, rate: f64) {
        let (name, cpu_us, p99_us) = (server.name, sample.cpu_us, sample.measured.latency_us(0.99));
        println!("  {what:<12} {name:<10} {rate:>8.0}/s  CPU {cpu_us:>7.0} µs  p99 {p99_us:>7} µs");
        self.rates.push(rate);
        self.cpu_us.push(cpu_us);
    }

    fn median(&self) -> f64 {
        Figure::from_iter(self.rates.clone()).median()
    }
}

/// Puts the comparison with the server at index `peer` into the summary, and the other peers into the section.
fn report(
    section: &mut Section,
    (headline, what): (Headline, &str),
    servers: &[Peer],
    rounds: &[Rounds],
    peer: usize,
) {
    for (index, (server, theirs)) in servers.iter().zip(rounds).enumerate().skip(1) {
        let Rounds { rates, cpu_us } = &rounds[0];
        if index == peer {
            section.headline(headline.against(server.name, rates, &theirs.rates, cpu_us));
        } else {
            section.row(&Row {
                what: format!("{}, {what}", server.name),
                bar: String::new(),
                figure: Figure::from_iter(theirs.rates.clone()).spread(),
                met: None,
            });
        }
    }
}

fn fastest_peer(rounds: &[Rounds]) -> usize {
    (1..rounds.len()).max_by(|a, b| rounds[*a].median().total_cmp(&rounds[*b].median())).unwrap_or(0)
}

impl Bench<'_> {
    /// Starts Stead, and the wanted ones of these peers.
    fn start(&self, names: &[&str]) -> Outcome<Vec<Peer>> {
        let mut servers = vec![peers::stead(self.stead, self.dir, None)?.0];
        for name in names.iter().filter(|name| (self.is_wanted)(name)) {
            servers.push(match *name {
                "minio" => peers::minio(self.dir)?,
                "seaweedfs" => peers::seaweedfs(self.dir)?,
                _ => peers::garage(self.dir)?,
            });
        }
        for server in &servers {
            // Garage's bucket is created with its key.
            if server.name != "Garage" {
                work::make_bucket_when_ready(server)?;
            }
            // SeaweedFS fails concurrent requests until it has allocated its first volume.
            let attempt = || upload(server, 1, &objects(1 << 30, 1, 32 * MIB));
            attempt().or_else(|_| attempt()).or_else(|_| attempt())?;
        }
        Ok(servers)
    }

    pub fn small(&self, section: &mut Section) -> Outcome {
        let servers = self.start(&["minio", "seaweedfs", "garage"])?;
        let set = objects(0, SMALL_SET, 4096);
        let mut warmup_rates = Vec::new();
        for server in &servers {
            warmup_rates.push(upload(server, SMALL_CLIENTS, &set)?.measured.rate());
        }
        let (mut puts, mut gets) = (Rounds::of(&servers), Rounds::of(&servers));
        let mut next_id = SMALL_SET;
        for _ in 0..self.rounds {
            for (index, server) in servers.iter().enumerate() {
                let signer = work::signer(server);
                let fastest = puts[index].rates.iter().copied().fold(warmup_rates[index], f64::max);
                let count = (HEADROOM * fastest * self.window.as_secs_f64()) as u64;
                let fresh = objects(next_id, count, 4096);
                next_id += count;
                let mut writes =
                    Vec::from_iter(fresh.iter().map(|object| object.put(&signer, true))).into_iter();
                let mut reads =
                    Vec::from_iter(set.iter().map(|object| object.get(&signer))).into_iter().cycle();
                // No server pays for another's unwritten data.
                rustix::fs::sync();
                let put = work::measure(server, SMALL_CLIENTS, self.window, &mut || writes.next())?;
                puts[index].push("PUT 4 KiB", server, &put, put.measured.rate());
                let get = work::measure(server, SMALL_CLIENTS, self.window, &mut || reads.next())?;
                gets[index].push("GET 4 KiB", server, &get, get.measured.rate());
            }
        }
        report(
            section,
            (summary::SMALL_PUT, "PUT of 4 KiB, per second"),
            &servers,
            &puts,
            fastest_peer(&puts),
        );
        report(
            section,
            (summary::SMALL_GET, "GET of 4 KiB, per second"),
            &servers,
            &gets,
            fastest_peer(&gets),
        );
        let resident = process::resident(servers[0].pid())? as f64 / MIB as f64;
        section.row(&Row {
            what: "Resident memory after these requests, MiB".into(),
            bar: "≤ 150".into(),
            figure: format!("**{}**", number(resident)),
            met: Some(resident <= 150.0),
        });
        Ok(())
    }

    pub fn uploads(&self, section: &mut Section) -> Outcome {
        let servers = self.start(&["minio", "seaweedfs"])?;
        let mut puts = Rounds::of(&servers);
        for round in 0..self.rounds {
            let objects = objects(round * 24, 24, 32 * MIB);
            for (server, puts) in servers.iter().zip(&mut puts) {
                let put = upload(server, 4, &objects)?;
                puts.push("PUT 32 MiB", server, &put, put.measured.mib_s());
            }
        }
        report(section, (summary::LARGE_PUT, "PUT of 32 MiB, MiB/s"), &servers, &puts, 1);
        if servers.get(1).is_none_or(|server| server.name != "MinIO") {
            return Ok(());
        }
        let mut puts = Rounds::of(&servers);
        for round in 0..self.rounds {
            let objects = objects((1 << 20) + round * 4, 4, 128 * MIB);
            for (server, puts) in servers.iter().zip(&mut puts).take(2) {
                let put = upload(server, 1, &objects)?;
                puts.push("PUT 128 MiB", server, &put, put.measured.mib_s());
            }
        }
        let what = "PUT of 128 MiB, 1 client, MiB/s";
        compare(section, what, ("MinIO", Some(1.0)), &puts[0].rates, &puts[1].rates);
        Ok(())
    }

    /// Downloads, against nginx with the same bytes in files.
    pub fn large(&self, section: &mut Section) -> Outcome {
        let (mut servers, objects) = (self.start(&[])?, objects(100, 4, 256 * MIB));
        upload(&servers[0], 4, &objects)?;
        if (self.is_wanted)("nginx") {
            servers.push(peers::nginx(self.dir)?);
            give_to_nginx(self.dir, &objects)?;
        }
        for clients in [1, 4] {
            let mut gets = Rounds::of(&servers);
            for _ in 0..self.rounds {
                for (server, gets) in servers.iter().zip(&mut gets) {
                    let signer = work::signer(server);
                    let requests = objects.iter().chain(&objects).map(|object| object.get(&signer));
                    let get = work::all(server, clients, requests.collect())?;
                    gets.push("GET 256 MiB", server, &get, get.measured.mib_s());
                }
            }
            if let [ours, theirs] = &gets[..] {
                let what = format!("GET of 256 MiB, {clients} at a time, MiB/s");
                compare(section, &what, ("nginx", Some(0.5)), &ours.rates, &theirs.rates);
            }
        }
        Ok(())
    }
}

fn give_to_nginx(dir: &Path, objects: &[Object]) -> Outcome {
    let root = dir.join("nginx/bench");
    std::fs::remove_dir_all(&root)?;
    for object in objects {
        let file = root.join(work::key(object.content.id));
        std::fs::create_dir_all(file.parent().unwrap_or(&root))?;
        let mut out = std::io::BufWriter::new(std::fs::File::create(file)?);
        let mut written = Ok(());
        object.content.pieces(0, object.content.size, |piece| {
            written = std::io::Write::write_all(&mut out, piece);
            written.is_ok()
        });
        written?;
    }
    Ok(())
}
