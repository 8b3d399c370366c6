//! Arbitrary PEM files never panic, and the shared chain never contains the key.

use stead_net::tls::Certificate;

pub fn run(pem: &str) {
    if let Ok(certificate) = Certificate::from_pem(pem, pem) {
        assert!(!certificate.chain_pem().contains("PRIVATE KEY"));
    }
}
