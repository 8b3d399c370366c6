//! The web console.

use http::{Request, Response, StatusCode};
use std::sync::Arc;
use stead_client::wire;
use stead_event::Timestamp;
use stead_gateway::listen::{Body, Peer};
use stead_gateway::{Gateway, Identity};
use stead_gateway_api::{Api, ApiError, Vouched};
use stead_gateway_web::{Answer, Backend, SignIn, Web, WebGateway, WebOptions, Who, boxed};
use stead_module::codes;
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_node::operations::{ConsoleLinks, NodeOperations};

stead_module::settings! {
    struct Settings in "web" {
        /// Host names that browsers may use for the console, besides `localhost` and IP addresses. Other names are
        /// rejected, because an attacker's domain could resolve to this node (DNS rebinding).
        shared hosts: Vec<String> = Vec::new(), format("list of host names");
    }
}

/// The web console.
pub struct WebModule;

#[async_trait]
impl Module for WebModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("web", "Web console")
            .always_on()
            .listen("http", 7302)
            .settings::<Settings>()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let context = host.context().read_only();
        let sign_in = SignIn::new(context.clone());
        let options = WebOptions {
            hosts: host.settings::<Settings>()?.hosts,
            owner_key: host.root_access_key().to_owned(),
        };
        let api = ThroughApi(Api::clone(&*host.require()?));
        let web = Web::with_modules(
            context.clone(),
            Arc::new(api),
            sign_in.clone(),
            options,
            host.registry().clone(),
        );
        let gateway = WebGateway::new(web, host.runtime(), host.listen_options().drain);
        host.serve("web", Arc::new(gateway).serve(host.listener()?));
        let node = host.require::<NodeOperations>()?;
        let links: ConsoleLinks =
            Box::new(move |who| link(&sign_in, node.public_endpoints().get("web"), who));
        host.provide(Arc::new(links));
        Ok(())
    }
}

/// The API, asked in the name of whoever signed in.
struct ThroughApi(Api);

#[async_trait]
impl Backend for ThroughApi {
    async fn call(
        &self,
        identity: Arc<Identity>,
        peer: Peer,
        mut request: Request<Body>,
    ) -> Response<Answer> {
        request.extensions_mut().insert(Vouched(identity));
        self.0.answer(peer, request).await.map(boxed)
    }
}

/// A one-time link in `who`'s name. Whoever can open the node's socket is its owner.
pub(super) fn link(
    doors: &SignIn,
    url: Option<&String>,
    who: &Identity,
) -> Result<wire::ConsoleLink, ApiError> {
    let Some(url) = url else {
        let message = "this node has no web console";
        return Err(ApiError::new(StatusCode::NOT_FOUND, codes::START, message));
    };
    let who = match who.access_key.as_str() {
        "" => Who::Owner,
        key => Who::Key(key.to_owned()),
    };
    let link = doors.link(who);
    Ok(wire::ConsoleLink {
        // Behind the hash, so that it is in no request line and in no log.
        url: format!("{url}/signin#{}", link.token),
        expires: Timestamp::from_micros(link.expires_micros),
    })
}
