//! Finds a request's route, waits for an up-to-date view, and authenticates the caller.

use crate::short_paths::Translation;
use crate::{ApiError, Vouched, auth};
use axum::Extension;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter};
use bytes::Bytes;
use http::StatusCode;
use std::sync::{Arc, OnceLock};
use stead_auth::sigv4::SigningKeys;
use stead_module::Witness;
use stead_module::api::Authorizer;
use stead_module::api::{Access, ApiContext, Endpoint, RouteTable, get};
use stead_net::Peer;
use stead_runtime::logging::in_request;

/// The OpenAPI document, generated on first use. It is in the extensions of every request.
pub(crate) struct Document {
    table: RouteTable,
    json: OnceLock<Bytes>,
}

impl Document {
    pub(crate) fn json(&self) -> Bytes {
        self.json.get_or_init(|| self.table.openapi().to_string().into()).clone()
    }
}

struct Dispatcher {
    api: ApiContext,
    keys: SigningKeys,
    document: Arc<Document>,
}

/// Passed to the dispatcher in the request's extensions.
#[derive(Clone)]
struct Origin {
    peer: Peer,
    request_id: String,
}

/// Passed back in the response's extensions.
#[derive(Clone, Copy)]
struct Label(&'static str);

pub(crate) struct Router(axum::Router);

impl Router {
    pub(crate) fn new(table: RouteTable, api: ApiContext) -> Self {
        // One closure type serves all routes, so axum's generic code is compiled once.
        let handler = |route: Endpoint| {
            let route = Arc::new(route);
            move |State(dispatcher): State<Arc<Dispatcher>>, Extension(origin), request| {
                dispatcher.dispatch(route, origin, request)
            }
        };
        let mut router =
            axum::Router::new().fallback(handler(get("", "", "", not_found).allow_stale().for_tenants()));
        for (path, routes) in table.by_path() {
            let mut fallback = get(path, "", "", wrong_method).allow_stale().for_tenants();
            if routes.iter().all(|route| route.access_rule() == Access::Public) {
                fallback = fallback.access(Access::Public);
            }
            let mut methods = MethodRouter::new().fallback(handler(fallback));
            for route in routes {
                let filter =
                    MethodFilter::try_from(route.method().clone()).expect("routes use standard methods");
                methods = methods.on(filter, handler(route.clone()));
            }
            router = router.route(path, methods);
        }
        let document = Arc::new(Document { table, json: OnceLock::new() });
        Self(router.with_state(Arc::new(Dispatcher { api, keys: SigningKeys::default(), document })))
    }

    /// Returns the route's metrics label and its response.
    pub(crate) async fn call(
        &self,
        peer: Peer,
        request_id: &str,
        mut request: Request,
    ) -> (&'static str, Response) {
        request.extensions_mut().insert(Origin { peer, request_id: request_id.to_owned() });
        // A router is always ready, so it need not be polled first.
        let call = tower_service::Service::call(&mut self.0.clone(), request);
        let Ok(mut response) = in_request(request_id, call).await;
        let label = response.extensions_mut().remove().map_or("Other", |Label(label)| label);
        // Applied after axum has derived Content-Length from the original body.
        if let Some(may) = response.extensions_mut().remove::<Authorizer>() {
            response = may.guard_response(response);
        }
        (label, response)
    }
}

impl Dispatcher {
    async fn dispatch(self: Arc<Self>, route: Arc<Endpoint>, origin: Origin, request: Request) -> Response {
        let response = self.run(&route, &origin, request).await.into_response();
        let mut response = crate::failures::log(response, route.metrics_label(), origin.request_id);
        response.extensions_mut().insert(Label(route.metrics_label()));
        response
    }

    /// Authenticates the caller of a public route that accepts keys, if the request has credentials.
    fn with_optional_caller(
        &self,
        route: &Endpoint,
        origin: &Origin,
        request: Request,
    ) -> Result<Request, ApiError> {
        let (mut parts, body) = request.into_parts();

        // A witness cannot verify a key, but one scrape job sends the same key to all nodes.
        let can_verify = || origin.peer.is_local() || self.api.registry().service::<Witness>().is_none();
        if route.accepts_bearer_keys() && auth::has_credentials(origin.peer, &parts) && can_verify() {
            let (caller, _) =
                auth::caller(route, origin.peer, &parts, self.api.read(), &self.keys, &origin.request_id)?;
            parts.extensions.insert(caller);
        }

        Ok(Request::from_parts(parts, body))
    }

    async fn run(
        &self,
        route: &Endpoint,
        origin: &Origin,
        mut request: Request,
    ) -> Result<Response, ApiError> {
        // Before authentication, so that a key that was just created or revoked on another node is seen.
        if route.needs_current_view()
            && let Ok(write) = self.api.write()
        {
            write.caught_up().await?;
        }
        request.extensions_mut().insert(self.document.clone());
        if route.access_rule() == Access::Public {
            let via = auth::via(origin.peer, request.headers(), &origin.request_id);
            let protocol =
                if request.extensions().get::<Vouched>().is_some() { "web".into() } else { via.protocol };
            request.extensions_mut().insert(stead_event::Via { protocol, ..via });
            return route.call(self.with_optional_caller(route, origin, request)?, self.api.clone()).await;
        }
        let (mut parts, mut body) = request.into_parts();
        let (caller, expiry) =
            auth::caller(route, origin.peer, &parts, self.api.read(), &self.keys, &origin.request_id)?;
        let translation = Translation::enter(route, &caller.identity, &mut parts, &mut body).await?;
        let caller = route.delegate(caller, parts.uri.path());
        let (api, who) = (self.api.of(&caller).await?, caller.identity.clone());
        let context = api.read();
        let may = Authorizer::new(context, &caller, expiry, &parts);
        parts.extensions.insert(may.clone());
        parts.extensions.insert(caller);
        if let Some(expiry) = expiry {
            parts.extensions.insert(expiry);
        }
        let call = route.call(Request::from_parts(parts, body), api.clone());
        let response = match context.until_revoked(&who, call).await? {
            Ok(response) => {
                let mut response = crate::full_disk::advise(response, context, &who).await;
                response.extensions_mut().insert(may);
                response
            }
            Err(refusal) => refusal.into_response(),
        };

        Ok(match translation {
            Some(translation) => translation.leave(route, response),
            None => response,
        })
    }
}

async fn not_found(request: Request) -> ApiError {
    ApiError::invalid(format!("unknown endpoint {}", request.uri().path()))
        .status(StatusCode::NOT_FOUND)
        .next("see /api/v1/openapi.json for the list of endpoints")
}

async fn wrong_method(request: Request) -> ApiError {
    ApiError::invalid(format!("{} does not support {}", request.uri().path(), request.method()))
        .status(StatusCode::METHOD_NOT_ALLOWED)
        .next("see /api/v1/openapi.json for the supported methods")
}
