//! Lets a run trust the cluster's certificate authority besides the system's, because the forge may be one of its apps.

use std::io;
use std::path::{Path, PathBuf};

/// The node's copy of the cluster's CA certificate.
const CLUSTER_CA: &str = "tls-ca.pem";
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
pub const GIT_CONFIG: &str = "GIT_CONFIG_SYSTEM";

/// Writes a bundle into the run's directory, and returns the variables that select it.
pub fn prepare(data: &Path, directory: &Path) -> io::Result<Vec<(&'static str, PathBuf)>> {
    let cluster = match std::fs::read(data.join(CLUSTER_CA)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        certificate => certificate?,
    };
    let system = SYSTEM_BUNDLES.iter().find_map(|path| std::fs::read(path).ok());
    let directory = std::path::absolute(directory)?;
    let (bundle, config) = (directory.join("ca.pem"), directory.join("gitconfig"));
    std::fs::write(&bundle, [system.unwrap_or_default(), cluster].join(&b'\n'))?;
    // The machine's own Git settings come later, so they take precedence.
    let quoted = bundle.to_string_lossy().replace('\\', r"\\").replace('"', "\\\"");
    std::fs::write(&config, format!("[http]\nsslCAInfo = \"{quoted}\"\n[include]\npath = /etc/gitconfig\n"))?;
    Ok(vec![("SSL_CERT_FILE", bundle), (GIT_CONFIG, config)])
}
