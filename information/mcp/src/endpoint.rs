//! The module and its route. It keeps no sessions, so any node answers any request.

use crate::cli;
use crate::grant::Grant;
use crate::session::{self, Session};
use crate::tools::Server;
use crate::user::acting_identity;
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http_body_util::Full;
use rmcp::transport::streamable_http_server::session::never::NeverSessionManager;
use rmcp::transport::streamable_http_server::{StreamableHttpServerConfig, StreamableHttpService};
use serde_json::Value;
use std::sync::Arc;
use stead_cli::{Commands, Group};
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_module::api::{
    Access, ApiContext, ApiError, Authorizer, Body, Query, Response, Service, TokenExpiry, body, conditions,
    post,
};
use stead_module::auth::Caller;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

pub const PATH: &str = "/mcp";
/// The query parameter that grants changes in a folder.
pub const WRITE: &str = "write";
/// The query parameter that names the user of a request on the node's socket.
pub const USER: &str = "user";
pub const MAX_REQUEST_BYTES: usize = 4 << 20;

pub struct Mcp {
    pub host: Host,
    pub calls: Family<[(&'static str, &'static str); 2], Counter>,
}

/// The `mcp` module.
pub struct McpModule;

#[async_trait]
impl Module for McpModule {
    fn manifest(&self) -> Manifest {
        let route = post(
            PATH,
            "mcp",
            "Serves the Model Context Protocol; `?write=BUCKET/FOLDER` allows changes",
            serve,
        )
        .access(Access::Authenticated)
        .bearer_keys()
        .for_tenants()
        .label("Mcp")
        .takes::<Value>()
        .any_json();
        Manifest::new("mcp", "Lets assistants use files and databases through the Model Context Protocol")
            .routes([route])
            .declare(Commands::new(cli::run).group(Group::Data))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let calls = Family::default();
        host.context().metrics.register(host.name(), |registry| {
            registry.register("calls", "Calls of tools, by tool and result", calls.clone());
        });
        host.provide(Arc::new(Mcp { host: host.clone(), calls }));
        Ok(())
    }
}

async fn serve(
    Service(mcp): Service<Mcp>,
    context: ApiContext,
    caller: Caller,
    Query(query): Query<Vec<(String, String)>>,
    request: Request<Body>,
) -> Result<Response, ApiError> {
    // A mistyped grant should not look like a read-only endpoint.
    if let Some((name, _)) = query.iter().find(|(name, _)| name != WRITE && name != USER) {
        return Err(ApiError::invalid(format!("unknown parameter {name:?}")).next("use `write` or `user`"));
    }
    let values = |wanted: &'static str| {
        query.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value.as_str())
    };
    let grant = Grant::new(values(WRITE))?;
    let identity = acting_identity(&mcp.host, &caller, values(USER).next_back())?;

    let (mut head, content) = request.into_parts();
    let caller = Caller::for_request(&identity, caller.via, conditions(&head));
    let context = context.of(&caller).await?;
    let may = Authorizer::new(context.read(), &caller, head.extensions.get::<TokenExpiry>().copied(), &head);

    let content = body::limited(&head.headers, content, MAX_REQUEST_BYTES).await?;
    let is_relayed = caller.via.protocol == "cli";
    let server = Server(Arc::new(Session {
        grant,
        api: session::connect(&mcp, caller, &head.headers)?,
        mcp,
        context,
        may,
    }));
    // rmcp keeps the headers with the message, and may log that.
    head.headers.remove(AUTHORIZATION);
    // Every request has credentials that no browser sends by itself, so DNS rebinding gains nothing, and any host
    // name will do. rmcp still requires one.
    head.headers.entry(HOST).or_insert(http::HeaderValue::from_static("localhost"));
    let config = StreamableHttpServerConfig::default()
        .disable_allowed_hosts()
        .with_legacy_session_mode(false)
        .with_json_response(true)
        .with_max_request_body_bytes(MAX_REQUEST_BYTES);
    let service = StreamableHttpService::new(
        move || Ok(server.clone()),
        Arc::new(NeverSessionManager::default()),
        config,
    );
    let mut response = Box::pin(service.handle(Request::from_parts(head, Full::new(content)))).await;
    // `stead mcp` must pass on the errors of the protocol, and its client drops the body of a refusal.
    if is_relayed && response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/json") {
        *response.status_mut() = http::StatusCode::OK;
    }
    Ok(response.map(Body::new))
}
