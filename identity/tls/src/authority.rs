//! The cluster CA. Every node holds its key and signs its own certificate, so issuing needs no quorum.

use crate::constraints::Constraints;
use crate::health::CERTIFICATE;
use crate::settings::canonical_names;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use std::time::Duration;
use stead_module::{Failure, Host};
use stead_net::tls::Certificate;

pub(crate) const DAY: i64 = 86_400;
/// Clients accept a node's certificate even if their clocks differ by this much.
const CLOCK_MARGIN: i64 = 30 * DAY;
const LIFETIME: i64 = 90 * DAY;
/// The year 9000, which keeps dates encodable under any clock.
const MAX_TIME: i64 = 221_845_392_000;

/// Creates the CA's PEM certificate and key.
pub(crate) fn create(cluster: &str, constraints: Option<&Constraints>) -> Result<(String, String), Failure> {
    let key = KeyPair::generate().map_err(failed)?;
    let certificate = self_sign(&format!("Stead cluster CA {cluster}"), &key, constraints)?;
    Ok((certificate, key.serialize_pem()))
}

/// A certificate with the same name and key, so that devices with the previous one still accept the names that it permits.
pub(crate) fn extend(ca: &str, key: &str, constraints: &Constraints) -> Result<String, Failure> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(ca.as_bytes()).map_err(failed)?;
    let previous = pem.parse_x509().map_err(failed)?;
    let name = previous.subject().iter_common_name().next();
    let name = name.ok_or_else(|| failed("the CA has no name"))?;
    let key = KeyPair::from_pem(key).map_err(failed)?;
    self_sign(name.as_str().map_err(failed)?, &key, Some(constraints))
}

/// The dates are fixed, so a wrong clock cannot make the CA unusable.
fn self_sign(name: &str, key: &KeyPair, constraints: Option<&Constraints>) -> Result<String, Failure> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.name_constraints = constraints.map(Constraints::extension);
    // Firefox rejects two certificates with one issuer and serial number. Constraints only grow, so their count differs.
    let subtrees = params.name_constraints.as_ref();
    params.serial_number = subtrees.map(|all| (all.permitted_subtrees.len() as u64).into());
    (params.not_before, params.not_after) = (date_time_ymd(2000, 1, 1), date_time_ymd(2200, 1, 1));
    Ok(params.self_signed(key).map_err(failed)?.pem())
}

/// The names and times that a node's certificate must cover.
pub(crate) struct Requirements {
    pub names: Vec<String>,
    /// Cluster time and system time, in ascending order. If they disagree, either may be right.
    clocks: [i64; 2],
}

impl Requirements {
    pub fn for_names(host: &Host, names: &[String]) -> Self {
        let clock = &host.context().clock;
        let mut clocks =
            [clock.now_micros(), clock.system_micros()].map(|micros| (micros / 1_000_000).clamp(0, MAX_TIME));
        clocks.sort_unstable();
        Self { names: canonical_names(names), clocks }
    }

    pub fn are_met_by(&self, certificate: &Certificate) -> bool {
        certificate.names() == self.names
            && certificate.not_before() <= self.clocks[0]
            && certificate.not_after() >= self.clocks[1] + CLOCK_MARGIN
    }

    /// Issues a certificate whose key exists only in memory.
    pub fn issue(&self, ca: &str, ca_key: &str) -> Result<Certificate, Failure> {
        let date = |seconds: i64| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds.max(0) as u64);
        let mut params = CertificateParams::new(self.names.clone()).map_err(failed)?;
        params.distinguished_name.push(DnType::CommonName, "Stead node");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = date(self.clocks[0] - CLOCK_MARGIN);
        params.not_after = date(self.clocks[1] + LIFETIME);
        let issuer =
            KeyPair::from_pem(ca_key).and_then(|key| Issuer::from_ca_cert_pem(ca, key)).map_err(failed)?;
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &issuer).map_err(failed)?;
        Certificate::from_pem(&certificate.pem(), &key.serialize_pem()).map_err(failed)
    }
}

pub(crate) fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(CERTIFICATE, format!("the cluster CA cannot issue a certificate: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_reissued_for_age_clock_corrections_and_new_names() {
        let (ca, key) = create("test", None).unwrap();
        let at = |days: [i64; 2], name: &str| Requirements {
            names: vec![name.into()],
            clocks: days.map(|day| day * DAY),
        };
        let certificate = at([20_000; 2], "::1").issue(&ca, &key).unwrap();
        assert!(at([19_971, 20_059], "::1").are_met_by(&certificate));
        for changed in [at([20_061; 2], "::1"), at([0, 20_000], "::1"), at([20_000; 2], "a.test")] {
            assert!(!changed.are_met_by(&certificate));
            assert!(changed.are_met_by(&changed.issue(&ca, &key).unwrap()));
        }
    }
}
