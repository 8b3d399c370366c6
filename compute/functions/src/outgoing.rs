//! The requests that a function sends.

use crate::state::FunctionSettings;
use http::{Request, Response};
use http_body_util::BodyExt;
use std::net::{Ipv4Addr, SocketAddr};
use stead_module::Host;
use stead_module::api::{Body, InProcessApi};
use stead_module::net::Peer;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpHooks};

/// The host name of the node's own API.
const API_HOST: &str = "stead";

#[derive(Clone)]
pub struct Grants {
    host: Host,
    origins: Vec<String>,
    key: Option<String>,
}

pub fn boxed(body: Body) -> WasiBody {
    body.map_err(|_| Error::ConnectionTerminated).boxed_unsync()
}

impl Grants {
    pub fn new(host: &Host, settings: FunctionSettings) -> Self {
        Self { host: host.clone(), origins: settings.origins, key: settings.key }
    }

    async fn send(self, request: Request<WasiBody>) -> Result<Response<Body>, Error> {
        let (mut request, body) = request.into_parts();
        let endpoint =
            TcpEndpoint::from_url(&request.uri.to_string()).map_err(|_| Error::HttpRequestUriInvalid)?;
        request.uri = request.uri.path_and_query().cloned().map(Into::into).unwrap_or_default();
        let request = Request::from_parts(request, Body::new(body));
        if endpoint.authority == API_HOST {
            let identity = self
                .key
                .and_then(|key| self.host.context().credentials().find(&key).ok())
                .ok_or(Error::HttpRequestDenied)?;
            let api = self
                .host
                .registry()
                .service::<Box<dyn InProcessApi>>()
                .ok_or(Error::DestinationUnavailable)?;
            // Without an address, it would count as the local socket.
            return Ok(api
                .call(identity, Peer { remote: Some(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))) }, request)
                .await);
        }
        if !self.origins.contains(&endpoint.origin()) {
            return Err(Error::HttpRequestDenied);
        }
        let response =
            HttpClient::new(Endpoint::Tcp(endpoint), self.host.tasks().clone()).send(request).await;
        Ok(response.map_err(|error| Error::InternalError(Some(error.to_string())))?.map(Body::new))
    }
}

type Completion = Box<dyn Future<Output = Result<(), Error>> + Send>;

impl WasiHttpHooks for Grants {
    fn send_request(
        &mut self,
        request: Request<WasiBody>,
        _: Option<RequestOptions>,
        _: Completion,
    ) -> Box<dyn Future<Output = Result<(Response<WasiBody>, Completion), Error>> + Send> {
        let sent = self.clone().send(request);
        Box::new(async move { Ok((sent.await?.map(boxed), Box::new(async { Ok(()) }) as Completion)) })
    }
}
