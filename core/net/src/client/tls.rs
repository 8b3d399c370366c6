//! Client TLS. Certificate verification cannot be disabled.
//!
//! The CA file is read for each connection, so renewing it needs no restart.

use crate::tls::{parse_chain, provider, read_pem};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_runtime::blocking;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The timeout of a handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The paths of the system's CA bundle. The first that exists is used.
const SYSTEM: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Starts TLS on a connection to `host`. `ca`, if given, replaces the system's CAs.
pub async fn connect(
    stream: TcpStream,
    host: &str,
    ca: Option<PathBuf>,
) -> Result<TlsStream<TcpStream>, String> {
    handshake(stream, host, ca).await
}

pub(super) async fn handshake<S: super::connect::Stream>(
    stream: S,
    host: &str,
    ca: Option<PathBuf>,
) -> Result<TlsStream<S>, String> {
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| format!("{host} is not a valid TLS server name"))?;
    let verifier = blocking(move || Verifier::load(ca)).await?;
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|why| format!("TLS: {why}"))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    let shaken = timeout(HANDSHAKE, TlsConnector::from(Arc::new(config)).connect(name, stream)).await;
    shaken.map_err(|_| format!("the TLS handshake with {host} timed out"))?.map_err(|error| {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(Error::InvalidMessage(_)) => format!("{host} does not use TLS on this port"),
            Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                format!("TLS with {host}: invalid peer certificate: its issuer is not trusted")
            }
            Some(Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => {
                format!(
                    "TLS with {host}: the certificate has expired; renew it, or check this machine's clock"
                )
            }
            Some(Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })) => {
                format!("TLS with {host}: the certificate is not valid yet; check this machine's clock")
            }
            _ => format!("TLS with {host}: {error}"),
        }
    })
}

/// Standard verification that also accepts a server certificate that is itself in the CA file.
///
/// `openssl req -x509` marks self-signed certificates as CAs. curl accepts them from a server, but webpki does not.
#[derive(Debug)]
struct Verifier {
    webpki: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl Verifier {
    /// Trusts `ca`, or else `SSL_CERT_FILE`, or else the system's bundle.
    fn load(ca: Option<PathBuf>) -> Result<Self, String> {
        let file = ca
            .or_else(|| std::env::var_os("SSL_CERT_FILE").filter(|path| !path.is_empty()).map(PathBuf::from))
            .or_else(|| SYSTEM.iter().map(PathBuf::from).find(|file| file.is_file()))
            .ok_or("no trusted certificate authorities: install ca-certificates, or specify a CA file")?;
        let pem = read_pem(&file).map_err(|error| error.to_string())?;
        let trusted = parse_chain(&pem).map_err(|error| format!("{}: {error}", file.display()))?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let webpki = WebPkiServerVerifier::builder_with_provider(roots.into(), provider())
            .build()
            .map_err(|error| format!("{}: {error}", file.display()))?;
        Ok(Self { webpki, trusted })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pinned = self.trusted.contains(leaf)
            && x509_parser::parse_x509_certificate(leaf).is_ok_and(|(_, parsed)| {
                let validity = parsed.validity();
                (validity.not_before.timestamp()..=validity.not_after.timestamp())
                    .contains(&(now.as_secs() as i64))
            });
        match pinned {
            true => verify_server_name(&leaf.try_into()?, name).map(|()| ServerCertVerified::assertion()),
            false => self.webpki.verify_server_cert(leaf, intermediates, name, ocsp, now),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, KeyPair};
    use rustls::ServerConfig;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    fn authority() -> (Certificate, KeyPair) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        (params.self_signed(&key).unwrap(), key)
    }

    /// One connection to a server that has a certificate for `name` by that authority.
    async fn said(
        name: &str,
        host: &str,
        by: &(Certificate, KeyPair),
        ca: Option<PathBuf>,
    ) -> Result<String, String> {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        let issuer = rcgen::Issuer::from_ca_cert_der(by.0.der(), &by.1).unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
            )
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = async {
            let (stream, _) = listener.accept().await.unwrap();
            // A client that rejects the certificate closes the connection.
            if let Ok(mut stream) = TlsAcceptor::from(Arc::new(config)).accept(stream).await {
                let _ = stream.write_all(b"hello").await;
                let _ = stream.shutdown().await;
            }
        };
        let client = async {
            let mut stream = connect(TcpStream::connect(address).await.unwrap(), host, ca).await?;
            let mut text = String::new();
            stream.read_to_string(&mut text).await.map_err(|why| why.to_string())?;
            Ok(text)
        };
        tokio::join!(server, client).1
    }

    #[tokio::test]
    async fn certificates_are_checked() {
        let (good, other) = (authority(), authority());
        let dir = std::env::temp_dir().join(format!("stead-tls-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let file = dir.join("ca.pem");
        std::fs::write(&file, good.0.pem()).unwrap();
        let ca = || Some(file.clone());
        assert_eq!(said("hook.test", "hook.test", &good, ca()).await.unwrap(), "hello");
        assert_eq!(said("127.0.0.1", "127.0.0.1", &good, ca()).await.unwrap(), "hello");
        let name = said("hook.test", "other.test", &good, ca()).await.unwrap_err();
        assert!(name.contains("not valid for name"), "{name}");
        let stranger = said("hook.test", "hook.test", &other, ca()).await.unwrap_err();
        assert!(stranger.contains("invalid peer certificate"), "{stranger}");
        let unknown = said("hook.test", "hook.test", &good, None).await.unwrap_err();
        assert!(unknown.contains("certificate") || unknown.contains("authorities"), "{unknown}");
        std::fs::write(&file, "nothing").unwrap();
        let empty = said("hook.test", "hook.test", &good, ca()).await.unwrap_err();
        assert!(empty.contains("no certificate"), "{empty}");
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
