//! The web console.

use crate::one_time::{Kind, OneTimeTokens};
use crate::standard_ports::{self, PortStatus};
use crate::{Answer, Backend, Web, WebGateway, boxed, bucket_config, hosts, usage};
use http::{Request, Response, StatusCode};
use std::sync::Arc;
use stead_auth::{Caller, Identity};
use stead_module::api::{
    Access, ApiContext, ApiError, Extension, InProcessApi, Json, TokenExpiry, post, wire,
};
use stead_module::standard_ports::{StandardPorts, without_port};
use stead_module::{Failure, Host, Manifest, Module, async_trait, codes};
use stead_net::Gateway;
use stead_net::listen::{Body, Peer};
use stead_objects::ObjectError;

stead_module::settings! {
    struct Settings in "web" {
        /// Host names that browsers may use for the console, besides `localhost` and IP addresses. Other names are
        /// rejected, because an attacker's domain could resolve to this node (DNS rebinding).
        shared hosts: Vec<String> = Vec::new(), format("list of host names");
    }
}

/// The web console. Register it after the API and identity modules.
pub struct WebModule;

#[async_trait]
impl Module for WebModule {
    fn manifest(&self) -> Manifest {
        let link = post("/api/v1/console/link", "access", "Creates a one-time sign-in link", link)
            .access(Access::Authenticated)
            .for_tenants()
            .allow_stale()
            .label("Key")
            .created::<wire::ConsoleLink>();
        Manifest::new("web", "Web console")
            .always_on()
            .listen("http", 7302)
            .routes([link, usage::route(), hosts::route()])
            .routes(bucket_config::routes())
            .settings::<Settings>()
            .settings::<stead_module::ConsoleSettings>()
            .settings::<StandardPorts>()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let api = ApiBackend(host.require()?);
        let web = Web::start(host, Arc::new(api), host.settings::<Settings>()?.hosts)?;
        let listener = host.listener()?;
        standard_ports::start(host, web.clone(), &listener)?;
        let gateway = WebGateway::new(web, host.runtime(), host.listen_options().drain);
        host.serve("web", Arc::new(gateway).serve(listener));
        usage::start(host);
        hosts::start(host);
        Ok(())
    }
}

/// Passes the requests of signed-in users to the API.
struct ApiBackend(Arc<Box<dyn InProcessApi>>);

#[async_trait]
impl Backend for ApiBackend {
    async fn call(&self, identity: Arc<Identity>, peer: Peer, request: Request<Body>) -> Response<Answer> {
        let request = request.map(stead_module::api::Body::new);
        self.0.call(identity, peer, request).await.map(boxed)
    }
}

async fn link(
    context: ApiContext,
    caller: Caller,
    token: Option<Extension<TokenExpiry>>,
) -> Result<(StatusCode, Json<wire::ConsoleLink>), ApiError> {
    if token.is_some() {
        // The session would have the key's full rights, and would outlast the token.
        return Err(ObjectError::Denied {
            who: caller.identity.principal.0.clone(),
            what: "use a token to sign in to".into(),
            on: "the console".into(),
        }
        .into());
    }
    Ok((StatusCode::CREATED, Json(sign_in_link(&context, &caller.identity)?)))
}

/// Creates a one-time link that signs a browser in as `identity`.
pub fn sign_in_link(context: &ApiContext, identity: &Identity) -> Result<wire::ConsoleLink, ApiError> {
    let tokens = context.service::<OneTimeTokens>()?;
    let Some(url) = context.node().facts().endpoints.remove("web") else {
        return Err(ApiError::new(StatusCode::NOT_FOUND, codes::START, "this node has no web console"));
    };
    let registry = context.registry();
    let is_own = registry.reachable_endpoints().get("web") == Some(&url);
    let ports = registry.service::<PortStatus>();
    let url = match is_own && ports.is_some_and(|ports| ports.is_serving(registry)) {
        true => without_port(&url),
        false => &url,
    };

    // Callers on the control socket have an empty key, which stands for the owner.
    let (token, expires) = tokens.issue(Kind::Link, &identity.access_key);
    Ok(wire::ConsoleLink {
        // Browsers do not send the fragment, so the token stays out of request logs.
        url: format!("{url}/signin#{token}"),
        expires,
    })
}
