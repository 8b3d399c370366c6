//! The caller of one request, and its connection to the API in this process.

use crate::endpoint::Mcp;
use crate::grant::Grant;
use futures::future::BoxFuture;
use http::header::{REFERER, USER_AGENT};
use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt;
use std::sync::Arc;
use stead_client::{BodyError, Client, ResponseBody, Transport};
use stead_event::Via;
use stead_module::api::{ApiContext, ApiError, Authorizer, Body, InProcessApi};
use stead_module::auth::Caller;
use stead_module::net::listen::{Peer, SECURE_TRANSPORT};

/// The protocol that events record.
const PROTOCOL: &str = "mcp";

struct InProcess {
    api: Arc<Box<dyn InProcessApi>>,
    caller: Caller,
}

impl Transport for InProcess {
    fn send(
        &self,
        request: Request<stead_client::Body>,
    ) -> BoxFuture<'_, Result<Response<ResponseBody>, stead_client::Error>> {
        Box::pin(async move {
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(Via { protocol: PROTOCOL.to_owned(), ..Via::default() });
            let remote = self.caller.via.remote.as_ref().and_then(|remote| remote.parse().ok());
            let response = self.api.call(self.caller.identity.clone(), Peer { remote }, request).await;
            Ok(response.map(|body| body.map_err(BodyError::from).boxed_unsync()))
        })
    }
}

pub struct Session {
    pub mcp: Arc<Mcp>,
    /// That of the caller's tenant.
    pub context: ApiContext,
    pub may: Authorizer,
    pub grant: Grant,
    pub api: Client,
}

/// Bucket policies see the address, the transport and the headers of the outer request.
pub fn connect(mcp: &Mcp, caller: Caller, outer: &HeaderMap) -> Result<Client, ApiError> {
    let names = [SECURE_TRANSPORT, USER_AGENT, REFERER].into_iter();
    let headers = names.filter_map(|name| Some((name.clone(), outer.get(name)?.clone())));
    let api = mcp.host.require()?;
    Ok(Client::new(Arc::new(InProcess { api, caller })).with_headers(headers.collect()))
}
