//! `cargo xtask bench https`: S3 over TLS, against MinIO with the same certificate, disk and client.

use super::page::Section;
use super::peers;
use super::versus::Comparison;
use crate::args::Args;
use crate::server::{Build, binary};
use crate::{Outcome, paths, process};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

const ABOUT: &str = "`cargo xtask bench https`: one node and single-drive MinIO with default settings, measured in \
    turns over HTTP/1.1 and TLS 1.3 with the same P-256 certificate. Every response is verified.";

/// `cargo xtask bench https [--rounds N] [--smoke]`. A smoke run is tiny, works in a debug build and writes no report.
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    if cfg!(debug_assertions) && !smoke {
        return super::in_release();
    }
    let rounds = args.number("--rounds", if smoke { 1 } else { 7 })?;
    args.done()?;
    let dir = paths::scratch("bench-https")?;
    let tls = Some(trust_new_certificate(&dir)?);
    let (certificate, key) = (dir.join("public.crt"), dir.join("private.key"));
    let settings = format!("[tls]\ncert_file = {certificate:?}\nkey_file = {key:?}\n");
    std::fs::write(super::made(&dir, "stead")?.join("stead.toml"), settings)?;
    let comparison = Comparison {
        servers: [peers::stead(&binary(Build::Release)?, &dir, None)?.0, peers::minio(&dir)?],
        peer: "MinIO",
        targets: [Some(2.5), Some(2.5), None, Some(1.0)],
        tls,
        rounds,
        smoke,
    };
    let mut section = Section::new("HTTPS", ABOUT);
    comparison.run(&mut section)?;
    std::fs::remove_dir_all(&dir)?;
    if smoke { Ok(()) } else { section.write() }
}

/// Writes a certificate and key to `dir`, under the names that MinIO expects. Returns client settings that trust them.
fn trust_new_certificate(dir: &Path) -> Outcome<Arc<ClientConfig>> {
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout private.key \
        -out public.crt -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    process::output(Command::new("openssl").args(arguments.split(' ')).current_dir(dir))?;
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(dir.join("public.crt"))?)?;
    let config = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(config.into())
}
