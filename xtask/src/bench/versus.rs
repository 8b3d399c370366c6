//! Runs the same S3 workloads against two servers in turns, and reports the ratios.
//!
//! A shared machine's speed drifts by more than the differences of interest, so rounds are short and compared in pairs.

use super::load::{self, Expect, Measured, Request, Target};
use super::page::{Row, Section};
use super::peers::Peer;
use super::table::Figure;
use super::work::{self, BUCKET, Object};
use crate::{Outcome, sign};
use rustls::ClientConfig;
use std::sync::Arc;
use std::time::Duration;

const CLIENTS: usize = 32;
const WORKLOADS: [(&str, &str); 4] = [
    ("PUT 4 KiB, 32 clients", "requests/s"),
    ("GET 4 KiB, 32 clients", "requests/s"),
    ("PUT 256 MiB, 1 client", "MiB/s"),
    ("GET 256 MiB, 1 client", "MiB/s"),
];

/// A comparison of this tree with another server.
pub struct Comparison<'a> {
    /// This tree's server, then the other one.
    pub servers: [Peer; 2],
    /// The other server's name in the report.
    pub peer: &'a str,
    /// The required ratio for each of [`WORKLOADS`], if there is one.
    pub targets: [Option<f64>; 4],
    /// The client's TLS settings, for HTTPS.
    pub tls: Option<Arc<ClientConfig>>,
    pub rounds: u64,
    /// Use tiny workloads, and judge no target.
    pub smoke: bool,
}

impl Comparison<'_> {
    /// Adds a row for each workload, and stops the servers.
    pub fn run(self, section: &mut Section) -> Outcome {
        let [ours, theirs] = self.measure()?;
        for (index, target) in self.targets.into_iter().enumerate() {
            let (what, unit) = WORKLOADS[index];
            let ratio = Figure::ratios(&ours[index], &theirs[index]).median();
            let target = target.filter(|_| !self.smoke);
            section.row(&Row::ratio(what, ratio, self.peer, target));
            // The rates are only printed, because the docs take them from `bench s3`.
            let [ours, theirs] = [&ours, &theirs].map(|rounds| Figure::from_iter(rounds[index].clone()));
            println!("    {} against {} {unit}", ours.spread(), theirs.spread());
        }
        Ok(())
    }

    fn measure(&self) -> Outcome<[[Vec<f64>; 4]; 2]> {
        let (window, writes, reads, large_size) = match self.smoke {
            true => (Duration::from_millis(300), 100, 50, 4 << 20),
            false => (Duration::from_secs(1), 25_000, 2_000, 256 << 20),
        };
        let small_objects =
            |first: u64, count: u64| Vec::from_iter((first..first + count).map(|id| Object::new(id, 4096)));
        let (large, small) = (Object::new(0, large_size), small_objects(1, reads));
        for server in &self.servers {
            self.create_bucket(server)?;
            let signer = work::signer(server);
            let puts = small.iter().chain([&large]);
            let puts = puts.map(|object| object.put(&signer, false));
            self.send(server, CLIENTS, Duration::MAX, puts)?;
        }
        let mut figures: [[Vec<f64>; 4]; 2] = Default::default();
        for round in 1..=self.rounds {
            let fresh = small_objects(round * writes, writes);
            // New content in each round, because Stead does not store a block twice.
            let fresh_large = Object::new(reads + round, large_size);
            let mut turns: Vec<_> = self.servers.iter().zip(&mut figures).collect();
            turns.rotate_left((round % 2) as usize);
            for (server, [put, get, large_put, large_get]) in turns {
                let signer = work::signer(server);
                let puts: Vec<_> = fresh.iter().map(|object| object.put(&signer, true)).collect();
                let gets: Vec<_> = small.iter().map(|object| object.get(&signer)).collect();
                let upload = [fresh_large.put(&signer, false)];
                // Neither server pays for the other's unwritten data.
                rustix::fs::sync();
                put.push(self.send(server, CLIENTS, window, puts)?.rate());
                get.push(self.send(server, CLIENTS, window, gets.into_iter().cycle())?.rate());
                large_put.push(self.send(server, 1, Duration::MAX, upload)?.mib_s());
                let downloads = std::iter::repeat(large.get(&signer));
                large_get.push(self.send(server, 1, window, downloads)?.mib_s());
            }
        }
        Ok(figures)
    }

    fn send(
        &self,
        server: &Peer,
        clients: usize,
        window: Duration,
        requests: impl IntoIterator<Item = Request>,
    ) -> Outcome<Measured> {
        let target = Target { address: server.address, clients, quick_ack: false };
        let mut requests = requests.into_iter();
        load::run_with_tls(target, self.tls.as_ref(), window, &mut || requests.next())
            .map_err(|error| format!("{}: {error}", server.name).into())
    }

    /// Retries, because MinIO listens before it is ready.
    fn create_bucket(&self, server: &Peer) -> Outcome {
        let head = work::signer(server).head(sign::Request {
            method: "PUT",
            path: &format!("/{BUCKET}"),
            query: "",
            payload: sign::UNSIGNED,
            headers: &[],
            length: 0,
        });
        let request = Request { head, body: None, expect: Expect::Keys(0) };
        let attempt = || self.send(server, 1, Duration::MAX, [request.clone()]).map(drop);
        for _ in 0..60 {
            if attempt().is_ok() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        attempt()
    }
}
