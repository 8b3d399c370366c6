//! One route: its handler, access rule, consistency requirement and metrics label.

use super::openapi::Operation;
use super::redaction::Redaction;
use super::{ApiContext, ApiError, Response};
use axum::extract::Request;
use axum::handler::Handler;
use futures::future::BoxFuture;
use http::Method;
use http::request::Parts;
use std::sync::Arc;
use stead_auth::Caller;
use stead_auth::Permission;

/// Type-erased, so that the router's generic code is compiled once, not once per route.
type HandlerFn<S> = Arc<dyn Fn(Request, S) -> BoxFuture<'static, Response> + Send + Sync>;
type Guard = fn(&Parts) -> Result<(), ApiError>;

/// The access rule of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Anyone. The request has no caller, unless it sends credentials to a route with [`Endpoint::bearer_keys`].
    Public,
    /// Any valid key or token. The service or the handler authorizes the operation.
    Authenticated,
    /// The administrator, including read-only keys and tokens, or a role with the route's [action](Endpoint::action).
    Monitor,
    /// The administrator with an unrestricted key or token, or a role with the route's action. This is the default.
    Administrator,
}

/// Everything about a route except its handler.
#[derive(Clone)]
pub(super) struct Spec {
    pub method: Method,
    pub path: &'static str,
    pub module: &'static str,
    pub access: Access,
    pub operation: Operation,
    guard: Option<Guard>,
    pub for_tenants: bool,
    pub reserved: bool,
    allow_stale: bool,
    bearer_keys: bool,
    label: &'static str,
}

/// An API route. Create it with [`get`], [`put`], [`post`] or [`delete`]. `S` is the handler's axum state.
#[derive(Clone)]
#[must_use]
pub struct Endpoint<S = ApiContext> {
    pub(super) spec: Spec,
    handler: HandlerFn<S>,
}

macro_rules! methods {
    ($($name:ident = $method:ident,)*) => {$(
        #[doc = concat!("A ", stringify!($method), " route. `tag` and `summary` appear in the OpenAPI document.")]
        ///
        /// In `path`, `{name}` matches one segment and `{*name}` matches the rest.
        pub fn $name<T, S>(
            path: &'static str,
            tag: &'static str,
            summary: &'static str,
            handler: impl Handler<T, S, Future = BoxFuture<'static, Response>>,
        ) -> Endpoint<S> {
            let handler = Arc::new(move |request, state| handler.clone().call(request, state));
            Endpoint::new(Method::$method, path, Operation::new(tag, summary), handler)
        }
    )*};
}

methods! {
    get = GET,
    put = PUT,
    post = POST,
    delete = DELETE,
}

impl<S> Endpoint<S> {
    fn new(method: Method, path: &'static str, operation: Operation, handler: HandlerFn<S>) -> Self {
        let spec = Spec {
            method,
            path,
            module: "core",
            access: Access::Administrator,
            operation,
            guard: None,
            for_tenants: false,
            reserved: false,
            allow_stale: false,
            bearer_keys: false,
            label: "Other",
        };
        Self { spec, handler }
    }

    /// Sets who may call the route.
    pub fn access(mut self, access: Access) -> Self {
        self.spec.access = access;
        self
    }

    /// Opens the route to tenants other than `main`. Its handler must then stay within the caller's tenant.
    pub fn for_tenants(mut self) -> Self {
        self.spec.for_tenants = true;
        self
    }

    /// Keeps the route from all roles but `admin`, because its caller could make itself an administrator.
    pub fn reserved(mut self) -> Self {
        self.spec.reserved = true;
        self
    }

    /// Sets a check that runs after the access rule, before the parameters and the body are parsed.
    pub fn guard(mut self, guard: Guard) -> Self {
        self.spec.guard = Some(guard);
        self
    }

    /// Serves the route from local state, even without a quorum. By default, a request waits until this node has
    /// applied every acknowledged write.
    pub fn allow_stale(mut self) -> Self {
        self.spec.allow_stale = true;
        self
    }

    /// Also accepts `Authorization: Bearer ACCESS_KEY:SECRET_KEY`, for clients that can only send a fixed header.
    pub fn bearer_keys(mut self) -> Self {
        self.spec.bearer_keys = true;
        self
    }

    /// Sets the `operation` label of the request metrics. The default is `Other`.
    pub fn label(mut self, label: &'static str) -> Self {
        self.spec.label = label;
        self
    }

    /// Supplies the value for a handler that takes `State<S>`.
    pub fn with_state(self, state: S) -> Endpoint
    where
        S: Clone + Send + Sync + 'static,
    {
        self.with_state_from(move |_| state.clone())
    }

    /// Like [`Self::with_state`], for a value that depends on the caller's tenant.
    pub fn with_state_from(self, state: impl Fn(ApiContext) -> S + Send + Sync + 'static) -> Endpoint
    where
        S: 'static,
    {
        let Self { spec, handler } = self;
        Endpoint { spec, handler: Arc::new(move |request, context| handler(request, state(context))) }
    }

    /// The HTTP method.
    pub fn method(&self) -> &Method {
        &self.spec.method
    }

    /// The path pattern.
    pub fn path(&self) -> &'static str {
        self.spec.path
    }

    /// The route's access rule.
    pub fn access_rule(&self) -> Access {
        self.spec.access
    }

    /// Whether the route has [`Self::bearer_keys`].
    pub fn accepts_bearer_keys(&self) -> bool {
        self.spec.bearer_keys
    }

    /// Whether a request must wait for an up-to-date view.
    pub fn needs_current_view(&self) -> bool {
        !self.spec.allow_stale
    }

    /// The `operation` label of the request metrics.
    pub fn metrics_label(&self) -> &'static str {
        self.spec.label
    }
}

impl Endpoint {
    /// Enforces the access rule and runs the handler. The authenticated `Caller` must be in the request's extensions.
    pub async fn call(&self, request: Request, mut context: ApiContext) -> Result<Response, ApiError> {
        let (parts, body) = request.into_parts();
        let caller = parts.extensions.get::<Caller>();
        if let Some(caller) = caller {
            self.authorize_owners(caller, parts.uri.path(), &context)?;
        }
        self.authorize(caller)?;
        let redaction = caller.and_then(|caller| Redaction::new(&self.spec, &caller.identity, &context));
        self.spec.check_keys(&context)?;
        if let Some(guard) = self.spec.guard {
            guard(&parts)?;
        }
        context.module = self.spec.module;
        let response = (self.handler)(Request::from_parts(parts, body), context).await;
        Ok(match redaction {
            Some(redaction) => redaction.apply(response),
            None => response,
        })
    }

    /// Enforces the access rule.
    pub(crate) fn authorize(&self, caller: Option<&Caller>) -> Result<(), ApiError> {
        match (self.spec.access, caller) {
            (Access::Public, _) => {}
            (_, Some(caller)) if caller.identity.is_anonymous() => {
                return Err(self.spec.denied(caller, "without credentials"));
            }
            (_, Some(caller)) if !caller.identity.is_in_main_tenant() && !self.spec.for_tenants => {
                return Err(self.spec.denied(caller, "outside the main tenant"));
            }
            (Access::Authenticated, Some(_)) => {}
            (Access::Monitor, Some(caller)) => {
                Permission::CallMonitorRoute(self.action().as_deref()).require(&caller.identity)?;
            }
            (Access::Administrator, Some(caller)) => {
                Permission::CallAdminRoute(self.action().as_deref()).require(&caller.identity)?;
            }
            (_, None) => return Err(ApiError::internal("the request was not authenticated")),
        }
        Ok(())
    }
}
