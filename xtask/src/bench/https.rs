//! `cargo xtask bench https`: S3 over TLS, against MinIO with the same certificate, disk and client.

use super::load::{self, Expect, Measured, Request, Target};
use super::page::{Row, Section};
use super::peers::{self, Peer};
use super::table::Figure;
use super::work::{self, BUCKET, Object};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::{Outcome, paths, process, sign};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// The measurements, each with the required ratio to MinIO.
const TARGETS: [(&str, f64); 3] = [
    ("PUT 4 KiB, 32 clients, requests/s", 2.5),
    ("GET 4 KiB, 32 clients, requests/s", 2.5),
    ("GET 256 MiB, 1 client, MiB/s", 1.0),
];
const CLIENTS: usize = 32;
const ABOUT: &str = "`cargo xtask bench https`: one node and single-drive MinIO with default settings, measured in \
    turns over HTTP/1.1 and TLS 1.3 with the same P-256 certificate. Every response is verified. Median and range.";

/// `cargo xtask bench https [--rounds N] [--smoke]`. A smoke run is tiny, works in a debug build and writes no report.
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    if cfg!(debug_assertions) && !smoke {
        return super::in_release();
    }
    let rounds = args.number("--rounds", if smoke { 1 } else { 3 })?;
    args.done()?;
    let (window, writes, reads, large) = match smoke {
        true => (Duration::from_millis(300), 100, 50, 4 << 20),
        false => (Duration::from_secs(3), 75_000, 2_000, 256 << 20),
    };
    let dir = paths::scratch("bench-https")?;
    let client = Client::with_new_certificate(&dir)?;
    let (certificate, key) = (dir.join("public.crt"), dir.join("private.key"));
    let settings = format!("[tls]\ncert_file = {certificate:?}\nkey_file = {key:?}\n");
    std::fs::write(super::made(&dir, "stead")?.join("stead.toml"), settings)?;
    let servers = [
        peers::stead(&binary(Build::Release)?, &dir, None)?.0,
        peers::minio(&dir)?,
    ];

    let small_objects =
        |first: u64, count: u64| Vec::from_iter((first..first + count).map(|id| Object::new(id, 4096)));
    let (large, small) = (Object::new(0, large), small_objects(1, reads));
    for server in &servers {
        client.create_bucket(server)?;
        let signer = work::signer(server);
        client.run(
            server,
            CLIENTS,
            Duration::MAX,
            small
                .iter()
                .chain([&large])
                .map(|object| object.put(&signer, false)),
        )?;
    }
    let mut figures: [[Figure; 3]; 2] = Default::default();
    for round in 1..=rounds {
        let fresh = small_objects(round * writes, writes);
        for (server, [put, get, large_get]) in servers.iter().zip(&mut figures) {
            let signer = work::signer(server);
            let puts: Vec<_> = fresh.iter().map(|object| object.put(&signer, true)).collect();
            let gets: Vec<_> = small.iter().map(|object| object.get(&signer)).collect();
            // Neither server pays for the other's unwritten data.
            rustix::fs::sync();
            put.push(client.run(server, CLIENTS, window, puts.into_iter())?.rate());
            get.push(
                client
                    .run(server, CLIENTS, window, gets.into_iter().cycle())?
                    .rate(),
            );
            large_get.push(
                client
                    .run(server, 1, window, std::iter::repeat(large.get(&signer)))?
                    .mib_s(),
            );
        }
    }
    drop(servers);
    std::fs::remove_dir_all(&dir)?;

    let mut section = Section::new("HTTPS", ABOUT);
    for ((what, target), (stead, minio)) in TARGETS.into_iter().zip(figures[0].iter().zip(&figures[1])) {
        let ratio = stead.median() / minio.median();
        section.row(&Row {
            what: what.into(),
            bar: format!("≥ {target}× MinIO"),
            figure: format!("{ratio:.2}×: {} against {}", stead.spread(), minio.spread()),
            met: (!smoke).then_some(ratio >= target),
        });
    }
    if smoke { Ok(()) } else { section.write() }
}

struct Client(Arc<ClientConfig>);

impl Client {
    /// Writes a certificate and key to `dir`, under the names that MinIO expects, and trusts them.
    fn with_new_certificate(dir: &Path) -> Outcome<Self> {
        let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout private.key \
            -out public.crt -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
        process::output(
            Command::new("openssl")
                .args(arguments.split(' '))
                .current_dir(dir),
        )?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(dir.join("public.crt"))?)?;
        let config = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self(config.into()))
    }

    fn run(
        &self,
        server: &Peer,
        clients: usize,
        window: Duration,
        mut requests: impl Iterator<Item = Request>,
    ) -> Outcome<Measured> {
        let target = Target {
            address: server.address,
            clients,
            quick_ack: false,
        };
        load::run_with_tls(target, Some(&self.0), window, &mut || requests.next())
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
        let request = Request {
            head,
            body: None,
            expect: Expect::Keys(0),
        };
        let attempt = || {
            self.run(server, 1, Duration::MAX, std::iter::once(request.clone()))
                .map(drop)
        };
        for _ in 0..60 {
            if attempt().is_ok() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        attempt()
    }
}
