//! Sends OpenDAL's requests with Stead's HTTP client, which follows no redirect and uses no proxy.

use http::{Request, Response, Uri};
use http_body_util::Full;
use opendal::{Buffer, Error, ErrorKind, HttpBody, HttpTransport};
use stead_net::client::{HttpClient, read_body};

/// WebDAV lists a directory in one response.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

pub(crate) struct Transport(pub HttpClient);

impl HttpTransport for Transport {
    async fn fetch(&self, request: Request<Buffer>) -> opendal::Result<Response<HttpBody>> {
        let failed = |error: stead_net::client::HttpError| {
            Error::new(ErrorKind::Unexpected, error.to_string()).set_temporary()
        };
        let mut request = request.map(|body| Full::new(body.to_bytes()));
        let uri = request.uri().clone();
        *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let response = self.0.send(request).await.map_err(failed)?;
        let mut head = Response::new(());
        (*head.status_mut(), *head.headers_mut()) = (response.status(), response.headers().clone());
        head.extensions_mut().insert(uri);
        let body = Buffer::from(read_body(response, MAX_RESPONSE_BYTES).await.map_err(failed)?);
        let chunks = futures::stream::iter((!body.is_empty()).then_some(Ok(body)));
        Ok(head.map(|()| HttpBody::new(chunks, None)))
    }
}
