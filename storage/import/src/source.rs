//! Signed, read-only requests to the source server.

use crate::api::ImportRequest;
use crate::error::{Error, Result, retry};
use bytes::Bytes;
use http::header::{HOST, USER_AGENT};
use http::{HeaderMap, Method, Request, Response};
use hyper::body::Incoming;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::io::Write;
use std::time::Duration;
use stead_client::Url;
use stead_module::Host;
use stead_net::client::{Endpoint, HttpClient, HttpError, TcpEndpoint, read_body};
use stead_sigv4::{Signer, UNSIGNED_PAYLOAD};
use tempfile::NamedTempFile;
use tokio::time::Instant;
use url::Position;

/// Limit on the wait for a response, a document or the next bytes of an object.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_DOCUMENT_BYTES: usize = 8 << 20;

pub(crate) struct Source {
    /// `HOST:PORT`, even for a default port.
    pub address: String,
    /// The bucket in the URL.
    pub bucket: Option<String>,
    authority: String,
    client: HttpClient,
    signer: Signer,
    session_token: Option<String>,
    host: Host,
    /// When the first request since the last response was sent.
    waiting_since: Mutex<Option<Instant>>,
    /// The HTTP client reads certificate authorities from a file.
    _ca: Option<NamedTempFile>,
}

impl Source {
    pub fn new(host: &Host, request: &ImportRequest) -> Result<Self> {
        let invalid =
            || Error::invalid("the URL must be http[s]://HOST[:PORT][/BUCKET], without credentials or a key");
        let url = url::Url::parse(&request.url).map_err(|_| invalid())?;
        let bucket = url.path().trim_matches('/');
        if !["http", "https"].contains(&url.scheme())
            || request.url.contains(['@', '?', '#'])
            || bucket.contains('/')
        {
            return Err(invalid());
        }
        let ca = request.ca.as_ref().map(|pem| {
            let mut file = NamedTempFile::new()?;
            file.write_all(pem.as_bytes()).map(|()| file)
        });
        let ca = ca.transpose().map_err(Error::invalid)?;
        let (name, port) = url.host_str().zip(url.port_or_known_default()).ok_or_else(invalid)?;
        let address = format!("{name}:{port}");
        let mut endpoint = TcpEndpoint::new(&address);
        endpoint.tls = url.scheme() == "https";
        endpoint.ca = ca.as_ref().map(|file| file.path().to_owned());
        Ok(Self {
            address,
            bucket: (!bucket.is_empty()).then(|| bucket.to_owned()),
            authority: url[Position::BeforeHost..Position::AfterPort].to_owned(),
            client: HttpClient::new(Endpoint::Tcp(endpoint), host.tasks().clone()),
            signer: Signer::new(&request.access_key, &request.secret_key, &request.region),
            session_token: request.session_token.clone(),
            host: host.clone(),
            waiting_since: Mutex::default(),
            _ca: ca,
        })
    }

    /// Any status other than 2xx is an error.
    pub async fn send(
        &self,
        method: Method,
        url: &Url,
        headers: &[(&str, String)],
    ) -> Result<Response<Incoming>> {
        let mut request = Request::builder()
            .method(method)
            .uri(url.to_string())
            .header(HOST, &self.authority)
            .header(USER_AGENT, "Stead");
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        if let Some(token) = &self.session_token {
            request = request.header("x-amz-security-token", token);
        }
        let (mut head, body) = request.body(Default::default()).map_err(Error::invalid)?.into_parts();
        let (query, now) = (head.uri.query().unwrap_or_default(), self.host.context().system_now());
        self.signer
            .sign(&head.method, head.uri.path(), query, &mut head.headers, UNSIGNED_PAYLOAD, now)
            .map_err(Error::invalid)?;
        if self.waiting_since.lock().get_or_insert_with(Instant::now).elapsed() >= 2 * TIMEOUT {
            return Err(Error::Offline);
        }
        let response = with_timeout(self.client.send(Request::from_parts(head, body))).await?;
        *self.waiting_since.lock() = None;
        match response.status() {
            status if status.is_success() => Ok(response),
            status => Err(Error::from_response(status, &read(response).await?)),
        }
    }

    pub async fn head(&self, url: &Url) -> Result<HeaderMap> {
        Ok(self.send(Method::HEAD, url, &[]).await?.into_parts().0.headers)
    }

    pub async fn document(&self, url: &Url) -> Result<Bytes> {
        retry(|| async { read(self.send(Method::GET, url, &[]).await?).await }).await
    }

    /// A bucket's configuration document. `None` if it is not set or the server lacks the feature.
    pub async fn configuration(&self, bucket: &str, name: &str) -> Result<Option<String>> {
        match self.document(&bucket_url(bucket).with(name, "")).await {
            Ok(bytes) => {
                let text = String::from_utf8(bytes.into()).map_err(Error::invalid)?;
                // Some servers ignore an unknown parameter and list the bucket.
                Ok((!text.is_empty() && !text.contains("<ListBucketResult")).then_some(text))
            }
            Err(Error::Status(status, _)) if matches!(status.as_u16(), 404 | 405 | 501) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

async fn read(response: Response<Incoming>) -> Result<Bytes> {
    with_timeout(read_body(response, MAX_DOCUMENT_BYTES)).await
}

async fn with_timeout<T>(step: impl Future<Output = std::result::Result<T, HttpError>>) -> Result<T> {
    tokio::time::timeout(TIMEOUT, step)
        .await
        .map_err(|_| Error::Network(format!("no response within {TIMEOUT:?}")))?
        .map_err(|error| Error::Network(error.to_string()))
}

pub(crate) fn bucket_url(bucket: &str) -> Url {
    Url::new("").segment(bucket)
}

pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

pub(crate) fn parse<T: DeserializeOwned>(xml: &[u8]) -> Result<T> {
    quick_xml::de::from_reader(xml)
        .map_err(|error| Error::Invalid(format!("not a valid S3 response: {error}")))
}
