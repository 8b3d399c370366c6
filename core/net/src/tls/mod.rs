//! Server TLS: certificates that can be replaced while listeners run, and the handshake.

mod certificate;
#[cfg(test)]
mod tests;

pub(crate) use certificate::parse_chain;
pub use certificate::{Certificate, CertificateError, read_pem};

use crate::listen::linger;
use parking_lot::RwLock;
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CipherSuite, ServerConfig};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Marks the response to a plaintext request on a TLS port.
pub const REQUIRED_HEADER: &str = "x-stead-tls-required";
/// The first byte of every TLS connection.
const HANDSHAKE_RECORD: u8 = 22;
/// Without a buffer, rustls makes a system call for every 4 KiB that it reads.
const READ_BUFFER_BYTES: usize = 32 << 10;
const PLAINTEXT_MESSAGE: &str = "This port requires TLS. Use https:// instead of http://.\n";

/// The server side of a TLS connection. Writes are buffered until they are flushed.
pub type TlsStream = tokio_rustls::server::TlsStream<BufReader<TcpStream>>;

/// The certificates of any number of listeners. Clones share them, and handshakes fail while there are none.
#[derive(Clone, Debug, Default)]
pub struct ServerTls(Arc<RwLock<Certificates>>);

#[derive(Debug, Default)]
struct Certificates {
    default: Option<Certificate>,
    by_name: Vec<Certificate>,
}

impl ServerTls {
    /// Sets the default certificate for new connections.
    pub fn set(&self, certificate: Certificate) {
        self.0.write().default = Some(certificate);
    }

    /// Sets the certificates for clients that send a server name (SNI). The first match overrides the default.
    pub fn set_by_name(&self, certificates: Vec<Certificate>) {
        self.0.write().by_name = certificates;
    }

    /// The default certificate.
    pub fn certificate(&self) -> Option<Certificate> {
        self.0.read().default.clone()
    }

    /// The certificate that is valid for a host name, if any.
    pub fn certificate_for(&self, name: &str) -> Option<Certificate> {
        let certificates = self.0.read();
        let mut all = certificates.by_name.iter().chain(&certificates.default);
        all.find(|certificate| certificate.covers(name)).cloned()
    }

    /// An acceptor for TLS 1.2 and 1.3 that offers these ALPN protocols, in order of preference.
    pub fn acceptor(&self, protocols: &[&str]) -> Acceptor {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default protocol versions")
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(self.clone()));
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        config.ignore_client_order = true;
        Acceptor(Arc::new(config))
    }
}

impl ResolvesServerCert for ServerTls {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().and_then(|name| self.certificate_for(name));
        Some(named.or_else(|| self.certificate())?.key)
    }
}

/// Performs handshakes with the current certificates of a [`ServerTls`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Acceptor(Arc<ServerConfig>);

impl Acceptor {
    /// Performs the handshake. The caller applies the timeout. A plaintext client gets an HTTP error response.
    pub async fn accept(&self, mut stream: TcpStream) -> io::Result<TlsStream> {
        let mut first = [0];
        if stream.peek(&mut first).await? > 0 && first != [HANDSHAKE_RECORD] {
            let response = format!(
                "HTTP/1.1 400 TLS Required\r\nconnection: close\r\ncontent-type: text/plain\r\n\
                 {REQUIRED_HEADER}: true\r\ncontent-length: {}\r\n\r\n{PLAINTEXT_MESSAGE}",
                PLAINTEXT_MESSAGE.len()
            );
            stream.write_all(response.as_bytes()).await?;
            stream.shutdown().await?;
            linger(stream).await;
            return Err(io::Error::new(io::ErrorKind::InvalidData, "plaintext on a TLS port"));
        }
        let stream = BufReader::with_capacity(READ_BUFFER_BYTES, stream);
        tokio_rustls::TlsAcceptor::from(self.config()).accept(stream).await
    }

    /// The configuration, for a server that drives rustls itself.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.0.clone()
    }
}

/// The ring provider, with this CPU's fastest cipher first.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    let preferred = match has_aes_instructions() {
        true => [
            CipherSuite::TLS13_AES_128_GCM_SHA256,
            CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
            CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        ],
        false => [
            CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
            CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
            CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        ],
    };
    let mut provider = ring::default_provider();
    provider.cipher_suites.sort_by_key(|suite| !preferred.contains(&suite.suite()));
    Arc::new(provider)
}

fn has_aes_instructions() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("aes");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("aes");
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    false
}
