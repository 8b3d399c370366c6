//! Serves the API on a listener or in the same process, and records request ids and metrics.

use crate::body::ApiBody;
use crate::events::Hubs;
use crate::router::Router;
use crate::series::Figures;
use crate::{ApiError, REQUEST_HEADER, auth, routes};
use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, header};
use std::sync::Arc;
use stead_event::Tenant;
use stead_ipfs::IpfsService;
use stead_metrics::CompletedRequest;
use stead_module::Failure;
use stead_module::api::{ApiContext, NodeInfo, RouteTable};
use stead_net::listen::{self, Peer, Service};
use stead_objects::{ReadContext, Reader};
use stead_runtime::TaskKind;

/// The state of the gateway's own handlers.
pub(crate) struct Shared {
    pub(crate) api: ApiContext,
    pub(crate) reader: Reader,
    writer: Result<IpfsService, ApiError>,
    pub(crate) figures: Figures,
    pub(crate) hubs: Arc<Hubs>,
}

impl Shared {
    fn new(api: ApiContext, figures: Figures, hubs: Arc<Hubs>) -> Arc<Self> {
        let (reader, writer) = (Reader::new(api.read().clone()), api.write().cloned().map(IpfsService::new));
        Arc::new(Self { api, reader, writer, figures, hubs })
    }

    /// The state for a request in the tenant of `api`.
    fn of(self: &Arc<Self>, api: ApiContext) -> Arc<Self> {
        match api.read().tenant == *self.tenant() {
            true => self.clone(),
            false => Self::new(api, self.figures.clone(), self.hubs.clone()),
        }
    }

    pub(crate) fn context(&self) -> &ReadContext {
        self.reader.context()
    }

    pub(crate) fn tenant(&self) -> &Tenant {
        &self.context().tenant
    }

    pub(crate) fn node(&self) -> &dyn NodeInfo {
        &**self.api.node()
    }

    /// The object service. Fails offline.
    pub(crate) fn objects(&self) -> Result<&IpfsService, ApiError> {
        self.writer.as_ref().map_err(Clone::clone)
    }
}

/// All routes of a node. Cheap to clone.
#[derive(Clone)]
pub struct Api(Arc<Inner>);

struct Inner {
    router: Router,
    context: ReadContext,
}

impl Api {
    /// Combines the routes of this gateway, the node and its modules. Fails if two routes conflict.
    pub fn open(api: ApiContext) -> Result<Self, Failure> {
        let (context, node) = (api.read().clone(), api.node().clone());
        let shared = Shared::new(api.clone(), Figures::default(), Arc::default());
        let own = routes::all().map(|route| {
            let shared = shared.clone();
            route.with_state_from(move |api| shared.of(api))
        });
        let table = RouteTable::new(own.chain(node.clone().routes()).collect(), api.registry())?;
        if shared.writer.is_ok() {
            let sampling = shared.figures.clone().sample(context.clone(), node);
            context.tasks.spawn(TaskKind::Background, "series", sampling);
        }
        let router = Router::new(table, api);
        Ok(Self(Arc::new(Inner { router, context })))
    }

    /// Handles a request from `peer`. Code in this process that has already authenticated the caller puts a
    /// [`Vouched`](crate::Vouched) into the request's extensions.
    pub async fn answer<B>(&self, peer: Peer, request: Request<B>) -> http::Response<ApiBody>
    where
        B: http_body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.handle_boxed(peer, request.map(Body::new)).await
    }

    /// Boxed, so that callers do not compile the future again.
    fn handle_boxed(&self, peer: Peer, request: Request<Body>) -> BoxFuture<'_, http::Response<ApiBody>> {
        Box::pin(self.handle(peer, request))
    }

    async fn handle(&self, peer: Peer, request: Request<Body>) -> http::Response<ApiBody> {
        let inner = &self.0;
        let began = inner.context.clock.instant();
        let id = hex::encode(inner.context.rng.bytes::<8>());
        let (parts, body) = request.into_parts();
        let secret_url = auth::token_in_url(&parts);
        let (operation, mut response) = inner.router.call(peer, &id, Request::from_parts(parts, body)).await;
        if let Ok(value) = HeaderValue::from_str(&id) {
            response.headers_mut().insert(REQUEST_HEADER, value);
        }
        if secret_url {
            // The URL contains a token, so it must reach neither a cache nor the pages that the response links to.
            let headers = response.headers_mut();
            headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
            headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
        }
        let status = response.status().as_u16();
        let took = inner.context.clock.instant().saturating_duration_since(began);
        inner.context.metrics.record_request(CompletedRequest { gateway: "api", operation, status, took });
        tracing::debug!(request = id, operation, status, micros = took.as_micros() as u64, "answered");
        response.map(ApiBody::new)
    }
}

impl Service for Api {
    type Body = ApiBody;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> http::Response<ApiBody> {
        self.answer(peer, request).await
    }
}
