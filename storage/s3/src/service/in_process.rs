//! Requests from other modules of this node.

use super::{RequestContext, Service};
use crate::redispatch::Verified;
use crate::{body, errors, headers};
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode};
use std::sync::Arc;
use stead_auth::Caller;
use stead_event::TextMap;
use stead_module::s3::InProcessS3;
use stead_net::Peer;

#[async_trait::async_trait]
impl InProcessS3 for Service {
    async fn bucket_configuration(&self, caller: &Caller, request: Request<Bytes>) -> Response<Bytes> {
        let (mut head, document) = request.into_parts();
        let remote = caller.via.remote.as_ref().and_then(|remote| remote.parse().ok());
        let arrival = RequestContext::new(self.gateway.context(), Peer { remote }, &head.headers);
        head.extensions.insert(Arc::new(Verified {
            identity: caller.identity.clone(),
            headers: head.headers.clone(),
            uri: head.uri.clone(),
        }));
        let response = match self.gateway.target(&head) {
            Ok(target) => self.through_s3s(&arrival, head, &target, document.into()).await,
            Err(error) => errors::answer(error),
        };
        let (mut head, document) = response.into_parts();
        let document = body::whole(document).await.unwrap_or_else(|_| {
            head.status = StatusCode::INTERNAL_SERVER_ERROR;
            Vec::new()
        });
        Response::from_parts(head, document.into())
    }

    fn object_metadata(&self, headers: &HeaderMap) -> Result<(TextMap, TextMap), String> {
        let object = headers::described(headers)
            .map_err(|error| error.message().unwrap_or(error.code().as_str()).to_owned())?;
        Ok((object.headers, object.metadata))
    }
}
