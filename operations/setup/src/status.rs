//! Derives the state of each step.

use crate::calls::Calls;
use crate::request::TlsChoice;
use crate::services::SetupService;
use crate::settings::{self, LISTEN_ADDRESS};
use crate::{Restart, Setup};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::net::SocketAddr;
use stead_event::Tenant;
use stead_module::addresses::primary_address;
use stead_module::api::{ApiContext, ApiError, HeaderMap, Json, Service, wire};
use stead_module::auth::Caller;
use stead_module::auth::directory::{Account, Directory};
use stead_module::net::tls::ServerTls;
use stead_module::standard_ports::without_port;
use stead_module::state::StateError;

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct SetupStatus {
    /// Whether the cluster has an administrator and a name. The other steps are optional.
    pub complete: bool,
    /// The enabled users with the role `admin`.
    pub administrators: Vec<String>,
    /// The `cluster.name` setting.
    pub name: Option<String>,
    /// The configured choice, which may still wait for a restart.
    pub tls: TlsChoice,
    /// Whether only this machine can connect, even after a restart.
    pub loopback_only: bool,
    /// Whether `--listen` or `web.listen` fixes the console's address.
    pub listen_fixed: bool,
    pub services: Vec<SetupService>,
    /// The backup targets.
    pub backups: Vec<SetupDestination>,
    /// The alert receivers.
    pub alerts: Vec<SetupDestination>,
    /// Whether TLS or the listen address takes effect only when this node restarts.
    pub restart_required: bool,
    pub can_restart: bool,
    /// The names of the other members, which restart separately.
    pub other_nodes: Vec<String>,
    /// The console's URLs after any pending restart: by name if it has one, then by this node's IP address.
    pub console_urls: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct SetupDestination {
    pub name: String,
    /// The address, without credentials.
    #[serde(alias = "server")]
    pub location: String,
}

#[derive(Deserialize)]
struct AlertList {
    receivers: Vec<SetupDestination>,
}

fn users(api: &ApiContext) -> Result<(Directory, Vec<Account>), StateError> {
    let directory = Directory::open(&api.read().views)?;
    let mut accounts = directory.accounts(&Tenant::main())?;
    accounts.retain(|account| !account.keys_only);
    Ok((directory, accounts))
}

/// Whether the main tenant has a user, according to this node's views.
pub fn has_users(api: &ApiContext) -> bool {
    users(api).is_ok_and(|(_, accounts)| !accounts.is_empty())
}

fn administrators(api: &ApiContext) -> Result<Vec<String>, StateError> {
    let ((directory, accounts), mut names) = (users(api)?, Vec::new());
    for account in accounts {
        if !account.disabled && directory.roles(&account)?.contains("admin") {
            names.push(account.name);
        }
    }
    Ok(names)
}

pub(crate) async fn route(
    Service(setup): Service<Setup>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<Json<SetupStatus>, ApiError> {
    let calls = Calls::new(&setup.host, caller, &headers, None)?;
    setup.status(&calls).await.map(Json)
}

impl Setup {
    pub(crate) async fn status(&self, calls: &Calls) -> Result<SetupStatus, ApiError> {
        let (registry, api) = (self.host.registry(), self.host.require::<ApiContext>()?);
        let config: wire::Config = calls.get("config").await?;
        let text = |name: &str| settings::value(&config, name).as_str().map(str::to_owned);
        let has_tls = registry.service::<ServerTls>().is_some();
        let tls = match text("tls.mode").map_or(has_tls, |mode| mode == "auto") {
            false => TlsChoice::Off,
            true if *settings::value(&config, "acme.cluster_name") == Value::Bool(true) => TlsChoice::Acme,
            true => TlsChoice::Auto,
        };
        let listen_fixed = settings::origin(&config, "web.listen") != wire::Origin::Default;
        let bound = registry.listener_address("web");
        let wanted = text(LISTEN_ADDRESS).filter(|_| !listen_fixed);
        let wanted = wanted.and_then(|ip| Some(SocketAddr::new(ip.parse().ok()?, bound?.port())));
        let (address, name) = (wanted.or(bound), text("cluster.name"));
        let public_url = text("web.url").or_else(|| text("proxy.web_url"));
        let administrators = administrators(&api)?;
        let shared = settings::shared_modules(&settings::document(&config)?);
        let others = api.node().cluster().await?.nodes.into_iter();
        Ok(SetupStatus {
            complete: !administrators.is_empty() && (name.is_some() || public_url.is_some()),
            administrators,
            console_urls: address.map_or_else(Vec::new, |address| {
                let has_standard_ports = *settings::value(&config, "web.standard_ports") == Value::Bool(true);
                console_urls(address, tls, name.as_deref(), public_url, has_standard_ports)
            }),
            name,
            tls,
            loopback_only: address.is_none_or(|address| address.ip().is_loopback()),
            listen_fixed,
            services: self.services(&shared),
            backups: match registry.is_running("backups") {
                true => calls.get("backup/targets").await?,
                false => Vec::new(),
            },
            alerts: match registry.is_running("alerts") {
                true => calls.get::<AlertList>("alerts").await?.receivers,
                false => Vec::new(),
            },
            restart_required: has_tls == (tls == TlsChoice::Off) || address != bound,
            can_restart: self.host.require::<Restart>()?.is_supported(),
            other_nodes: others.filter(|node| !node.this).map(|node| node.name).collect(),
        })
    }
}

fn console_urls(
    mut address: SocketAddr,
    tls: TlsChoice,
    name: Option<&str>,
    public_url: Option<String>,
    has_standard_ports: bool,
) -> Vec<String> {
    let scheme = if tls == TlsChoice::Off { "http" } else { "https" };
    let port = match has_standard_ports && !address.ip().is_loopback() {
        true => String::new(),
        false => format!(":{}", address.port()),
    };
    let name = name.filter(|name| !address.ip().is_loopback() || name.ends_with(".localhost"));
    let by_name = public_url
        .map(|url| url.trim_end_matches('/').to_owned())
        .or(name.map(|name| format!("{scheme}://{name}{port}")));
    if address.ip().is_unspecified() {
        let reachable = primary_address().filter(|ip| ip.is_ipv4() || address.is_ipv6());
        address.set_ip(reachable.unwrap_or(std::net::Ipv4Addr::LOCALHOST.into()));
    }
    let by_address = format!("{}{port}", without_port(&format!("{scheme}://{address}")));
    by_name.into_iter().chain([by_address]).collect()
}
