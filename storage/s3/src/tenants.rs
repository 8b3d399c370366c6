//! Passes each request to the S3 service of its tenant, or to the token service.

use crate::auth::claimed_key;
use crate::service::NAME;
use crate::target::query_value;
use crate::{Service, errors};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Limited};
use s3s::Body;
use stead_auth::identity::via;
use stead_event::Tenant;
use stead_module::Host;
use stead_module::accounts::SecurityTokens;
use stead_net::{Peer, listen};
use stead_objects::ObjectError;

/// The query parameter that selects a tenant for anonymous requests and upload forms.
const TENANT: &str = "x-stead-tenant";
const MAX_STS_BYTES: usize = 64 << 10;

#[derive(Clone)]
pub struct Router {
    pub host: Host,
    pub main: Service,
}

impl Router {
    /// Only a hint: each tenant's service accepts no other tenant's keys.
    fn tenant(&self, head: &Parts) -> Option<Tenant> {
        match claimed_key(head) {
            Some(key) => self.host.context().credentials().find_in_any_tenant(&key).ok()?.tenant().cloned(),
            None => query_value(head.uri.query(), TENANT)?.parse().ok(),
        }
    }

    /// `None` is the main tenant's.
    async fn service(&self, head: &Parts) -> Result<Option<Service>, ObjectError> {
        let mut tenant = self.tenant(head);
        if tenant.is_none() && claimed_key(head).is_some() {
            // The key may have just been created on another node.
            self.host.context().caught_up().await?;
            tenant = self.tenant(head);
        }
        let Some(tenant) = tenant.filter(|tenant| *tenant != self.host.context().tenant) else {
            return Ok(None);
        };
        if self.host.context().credentials().tenant(&tenant)?.is_none_or(|row| row.deleted) {
            return Err(ObjectError::Denied {
                who: "anonymous".into(),
                what: "access tenant".into(),
                on: tenant.to_string(),
            });
        }
        let service = self.host.for_tenant(&tenant).await.and_then(|host| host.require::<Service>());
        Ok(Some(Service::clone(&*service.map_err(|failure| ObjectError::Behind(failure.message))?)))
    }

    async fn security_tokens(
        service: &dyn SecurityTokens,
        peer: Peer,
        head: Parts,
        body: listen::Body,
    ) -> Response<Body> {
        let body =
            Limited::new(body, MAX_STS_BYTES).collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let parameters = [head.uri.query().unwrap_or_default().as_bytes(), b"&", &body].concat();
        service.call(via("sts", peer), &parameters).await.map(Body::from)
    }
}

fn is_sts(head: &Parts) -> bool {
    let is_form = || {
        head.headers
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/x-www-form-urlencoded"))
    };
    head.method == Method::POST
        && head.uri.path() == "/"
        && (is_form() || query_value(head.uri.query(), "Action").is_some())
}

impl listen::Service for Router {
    type Body = Body;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        let (head, body) = request.into_parts();
        if is_sts(&head)
            && let Some(service) = self.host.registry().service::<Box<dyn SecurityTokens>>()
        {
            return Box::pin(Self::security_tokens(&**service, peer, head, body)).await;
        }
        match self.service(&head).await {
            Ok(service) => {
                service.as_ref().unwrap_or(&self.main).call(peer, Request::from_parts(head, body)).await
            }
            Err(error) => {
                let about = errors::RequestInfo {
                    method: &head.method,
                    path: head.uri.path(),
                    request: NAME,
                    target: None,
                };
                errors::render(errors::answer(errors::from_object(error)), &about)
            }
        }
    }
}
