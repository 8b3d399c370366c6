//! The web addresses of workloads, and the list of those that a user may open.
//!
//! The list reveals only names and addresses. The ingress and the OIDC provider enforce access.

use crate::Scheduler;
use http::Uri;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use stead_accounts::Accounts;
use stead_module::api::{Access, ApiContext, ApiError, Endpoint, Json, Service, get};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::resources::{Scope, View, decode};
use stead_workload::{Location, Phase, Route, Workload};

const DEFAULT_INGRESS_PORT: u16 = 7380;

#[derive(Serialize, JsonSchema)]
struct LauncherApp {
    name: String,
    url: String,
}

#[derive(Serialize, JsonSchema)]
struct Launcher {
    /// Sorted by name.
    apps: Vec<LauncherApp>,
}

/// The relevant part of the definition of an `oidc` resource.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Client {
    origin: Option<String>,
    redirect_uris: Vec<String>,
    groups: BTreeSet<String>,
    disabled: bool,
}

impl Client {
    /// The host and the origin of its web interface. Programs on a user's own machine have none.
    fn site(&self) -> Option<(String, String)> {
        self.origin.iter().chain(&self.redirect_uris).find_map(|uri| {
            let uri = uri.parse::<Uri>().ok()?;
            let scheme = uri.scheme_str().filter(|name| ["http", "https"].contains(name))?;
            let host = uri.host()?.to_ascii_lowercase();
            let port = uri.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
            let origin = format!("{scheme}://{host}{port}");
            (!["localhost", "127.0.0.1", "[::1]"].contains(&host.as_str())).then_some((host, origin))
        })
    }
}

pub(crate) fn route() -> Endpoint {
    let summary = "Lists the apps that the caller may open";
    get("/api/v1/launcher", "compute", summary, list)
        .access(Access::Authenticated)
        .for_tenants()
        .json::<Launcher>()
}

fn routes(workload: &Workload) -> impl Iterator<Item = &Route> {
    workload.services().flat_map(|(_, service)| &service.routes)
}

impl Scheduler {
    /// The URL of a route at this node's ingress. Without one, it assumes the default port.
    pub(crate) fn ingress_url(&self, location: &Location) -> String {
        let host = &location.host;
        let path = location.url_path();
        let registry = self.host.registry();
        let uri = |module| registry.cluster_url(module)?.parse::<Uri>().ok();
        let (ingress, console) = (uri("ingress"), uri("web"));
        let scheme = ingress.as_ref().or(console.as_ref()).and_then(Uri::scheme_str);
        let scheme = scheme.unwrap_or("http");
        let port = ingress.as_ref().map_or(Some(DEFAULT_INGRESS_PORT), Uri::port_u16);
        match (scheme, port) {
            (_, None) | ("http", Some(80)) | ("https", Some(443)) => format!("{scheme}://{host}{path}"),
            (_, Some(port)) => format!("{scheme}://{host}:{port}{path}"),
        }
    }

    pub(crate) fn urls(&self, workload: &Workload) -> Vec<String> {
        routes(workload).map(|route| self.ingress_url(&route.location)).collect()
    }

    /// The OIDC applications of the caller's tenant, by name.
    async fn clients(&self, own: &ApiContext, caller: &Caller) -> Result<BTreeMap<String, Client>, ApiError> {
        let Ok(kind) = Scope::new(&self.host, caller).kind("oidc") else {
            return Ok(BTreeMap::new());
        };
        let view = View::new(own.read().clone(), self.host.context().read_only().clone());
        let items = view.list(&kind).await?.into_iter();
        items.map(|item| Ok((item.name, decode(&item.definition.unwrap_or_default())?))).collect()
    }
}

async fn list(
    Service(scheduler): Service<Scheduler>,
    context: ApiContext,
    caller: Caller,
) -> Result<Json<Launcher>, ApiError> {
    let clients = scheduler.clients(&context, &caller).await?;
    let accounts = scheduler.host.require::<Accounts>()?;
    let account = accounts.signed_in(&accounts.rows()?, &caller).ok();
    let admits = |client: &Client| match &account {
        Some((account, _)) => client.groups.is_empty() || !client.groups.is_disjoint(&account.groups),
        None => Permission::AdministerTenant.allows(&caller.identity),
    };
    let mut sites = Vec::from_iter(clients.iter().filter_map(|(id, client)| {
        let (host, url) = client.site().filter(|_| !client.disabled)?;
        Some((id, client, host, url))
    }));
    let (snapshot, mut apps) = (scheduler.snapshot()?, Vec::new());
    for workload in snapshot.active().filter(|_| caller.identity.is_in_main_tenant()) {
        for route in routes(workload) {
            let location = &route.location;
            let own = Vec::from_iter(sites.extract_if(.., |(_, _, host, _)| *host == location.host));
            let is_open = match &route.sign_in {
                Some(id) => clients.get(id).is_some_and(admits),
                None => own.is_empty() || own.iter().any(|(_, client, ..)| admits(client)),
            };
            if is_open && workload.status.phase != Phase::Removing && !snapshot.is_held(workload) {
                // A registered address accounts for proxies and port forwarding.
                let registered = own.into_iter().next().map(|(.., url)| url + &location.url_path());
                apps.push(LauncherApp {
                    name: workload.name.clone(),
                    url: registered.unwrap_or_else(|| scheduler.ingress_url(location)),
                });
            }
        }
    }
    // The client of an installed app outlives the app, so that the trash can restore it.
    sites.retain(|(id, client, ..)| admits(client) && !id.starts_with("app."));
    apps.extend(sites.into_iter().map(|(id, _, _, url)| LauncherApp { name: id.clone(), url }));
    apps.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Json(Launcher { apps }))
}
