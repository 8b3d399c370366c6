//! Arbitrary PEM files never panic, and the shared chain never contains the key.
#![no_main]

use libfuzzer_sys::fuzz_target;
use stead_net::tls::Certificate;

fuzz_target!(|pem: &str| {
    if let Ok(certificate) = Certificate::from_pem(pem, pem) {
        assert!(!certificate.chain_pem().contains("PRIVATE KEY"));
    }
});
