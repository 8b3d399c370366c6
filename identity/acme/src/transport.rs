//! Sends the requests of `instant-acme` with Stead's HTTP client.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::Full;
use instant_acme::{BodyWrapper, BytesResponse, Error};
use std::path::PathBuf;
use std::time::Duration;
use stead_net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};
use stead_runtime::Tasks;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub(crate) struct Transport {
    pub ca: Option<PathBuf>,
    pub tasks: Tasks,
}

impl Transport {
    async fn send(
        self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Result<BytesResponse, Box<dyn std::error::Error + Send + Sync>> {
        let mut endpoint = TcpEndpoint::from_url(&request.uri().to_string())?;
        if !endpoint.tls {
            return Err(format!("{} is not an https:// URL", request.uri()).into());
        }
        endpoint.ca = self.ca;
        let client = HttpClient::new(Endpoint::Tcp(endpoint), self.tasks);
        let (head, body) = client.send(request).await?.into_parts();
        let body = read_body(Response::new(body), MAX_RESPONSE_BYTES).await?;
        Ok(Response::from_parts(head, Full::new(body)).into())
    }
}

impl instant_acme::HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let response = tokio::time::timeout(REQUEST_TIMEOUT, self.clone().send(request));
        Box::pin(
            async move { response.await.unwrap_or_else(|_| Err("timeout".into())).map_err(Error::Other) },
        )
    }
}
