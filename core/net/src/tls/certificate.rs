//! Parses and validates a certificate chain with its private key.

use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::io::{self, Read};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

/// Limit on a chain and its key together.
const MAX_PEM_BYTES: usize = 64 << 10;
/// Limit on a PEM file, which may be a bundle of CAs.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// Tolerates an issuer whose clock is slightly ahead.
const CLOCK_SKEW_SECONDS: i64 = 300;

/// The reason that a certificate is unusable. It never contains key material.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct CertificateError(String);

fn invalid(reason: impl Into<String>) -> CertificateError {
    CertificateError(reason.into())
}

/// A certificate chain and its matching private key. Times are in Unix seconds. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub(super) key: Arc<CertifiedKey>,
    names: Arc<[String]>,
    issuer: Arc<str>,
    serial: Arc<str>,
    private_ca: Option<Arc<str>>,
    not_before: ASN1Time,
    not_after: ASN1Time,
}

impl Certificate {
    /// Parses a chain, server certificate first, and a PKCS #8, PKCS #1 or SEC 1 key. Does not check the dates.
    pub fn from_pem(chain: &str, key: &str) -> Result<Self, CertificateError> {
        if chain.len() + key.len() > MAX_PEM_BYTES {
            return Err(invalid(format!(
                "the certificate and key exceed the limit of {MAX_PEM_BYTES} bytes"
            )));
        }
        let chain = parse_chain(chain)?;
        let malformed = |error| invalid(format!("the certificate is malformed: {error}"));
        let parsed: Result<Vec<_>, _> = chain.iter().map(|der| parse_x509_certificate(der)).collect();
        let (_, leaf) = parsed.map_err(malformed)?.swap_remove(0);
        let names: Arc<[String]> = match leaf.subject_alternative_name() {
            Ok(Some(extension)) => extension.value.general_names.iter().filter_map(host).collect(),
            _ => Arc::default(),
        };
        if names.is_empty() {
            return Err(invalid("the first certificate has no subjectAltName, which clients require"));
        }
        if matches!(leaf.extended_key_usage(), Ok(Some(usage)) if !usage.value.server_auth) {
            return Err(invalid("the certificate's extendedKeyUsage lacks serverAuth"));
        }
        let key = CertifiedKey::from_der(chain.clone(), parse_key(key)?, &super::provider());
        let key = key.map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                invalid("the private key does not match the first certificate")
            }
            rustls::Error::InvalidCertificate(error) => invalid(format!("unsupported certificate: {error}")),
            _ => invalid("unsupported private key: use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519"),
        })?;
        Ok(Self {
            key: Arc::new(key),
            names,
            private_ca: None,
            issuer: leaf.issuer().to_string().into(),
            serial: leaf.serial.to_str_radix(16).into(),
            not_before: leaf.validity().not_before,
            not_after: leaf.validity().not_after,
        })
    }

    /// Records the PEM certificate of the private CA that issued this one.
    #[must_use]
    pub fn with_private_ca(mut self, pem: &str) -> Self {
        self.private_ca = Some(pem.into());
        self
    }

    /// The CA that clients must be given, if [`Self::with_private_ca`] recorded one.
    pub fn private_ca(&self) -> Option<&str> {
        self.private_ca.as_deref()
    }

    /// The chain as PEM, without anything else that its file contained.
    pub fn chain_pem(&self) -> String {
        let encode = |der: &CertificateDer<'_>| {
            let lines: String = der.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n").collect();
            format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
        };
        self.key.cert.iter().map(encode).collect()
    }

    /// The lowercase host names, wildcards and IP addresses. Never empty.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The issuer's distinguished name.
    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    /// The serial number, in hexadecimal.
    pub fn serial(&self) -> &str {
        &self.serial
    }

    /// The start of the validity period.
    pub fn not_before(&self) -> i64 {
        self.not_before.timestamp()
    }

    /// The end of the validity period.
    pub fn not_after(&self) -> i64 {
        self.not_after.timestamp()
    }

    /// Whether one of the names matches a host name or IP address. A wildcard matches exactly one label.
    pub fn covers(&self, host: &str) -> bool {
        self.names.iter().any(|name| match (name.strip_prefix("*."), host.split_once('.')) {
            (Some(domain), Some((_, parent))) => domain.eq_ignore_ascii_case(parent),
            _ => name.eq_ignore_ascii_case(host),
        })
    }

    /// Checks that `now` is within the validity period.
    pub fn check_validity(&self, now: i64) -> Result<(), CertificateError> {
        if now > self.not_after() {
            Err(invalid(format!("the certificate expired on {}", self.not_after)))
        } else if now < self.not_before() - CLOCK_SKEW_SECONDS {
            Err(invalid(format!("the certificate is not valid before {}; check the clock", self.not_before)))
        } else {
            Ok(())
        }
    }

    /// Whether two thirds of the validity period have passed.
    pub fn renewal_due(&self, now: i64) -> bool {
        now >= self.not_after() - (self.not_after() - self.not_before()) / 3
    }
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Self) -> bool {
        self.key.cert == other.key.cert
    }
}

/// Reads a PEM file of at most 4 MiB. The error names the file.
pub fn read_pem(path: &Path) -> Result<String, CertificateError> {
    let read = || {
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(io::Error::other(format!("it exceeds the limit of {MAX_FILE_BYTES} bytes")));
        }
        if bytes.contains(&0) {
            return Err(io::Error::other("it is not PEM text; convert DER, PKCS #12 or UTF-16 files first"));
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    read().map_err(|error| invalid(format!("cannot read {}: {error}", path.display())))
}

/// Parses one or more certificates.
pub(crate) fn parse_chain(pem: &str) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(normalize(pem).as_bytes()).collect();
    match chain {
        Ok(chain) if chain.is_empty() => {
            Err(invalid("no certificate found: expected a BEGIN CERTIFICATE line"))
        }
        Ok(chain) => Ok(chain),
        Err(_) => Err(invalid("the certificate is truncated or is not valid PEM")),
    }
}

fn parse_key(pem: &str) -> Result<PrivateKeyDer<'static>, CertificateError> {
    PrivateKeyDer::from_pem_slice(normalize(pem).as_bytes()).map_err(|_| match pem.contains("ENCRYPTED") {
        true => invalid("the private key is encrypted; remove the passphrase with `openssl pkey`"),
        false => invalid("no complete PEM private key found"),
    })
}

/// Removes what editors and copying add: byte order marks, no-break spaces, indentation and other line endings.
fn normalize(pem: &str) -> String {
    let text = pem.replace('\u{feff}', "").replace('\u{a0}', " ");
    text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        _ => None,
    }
}
