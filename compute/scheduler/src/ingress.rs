//! Ingress routes to LAN hosts, and the rules for taking a host name.

use crate::service::require_administrator;
use crate::{Scheduler, Snapshot};
use serde::{Deserialize, Serialize};
use stead_event::NodeId;
use stead_module::auth::{Caller, Permission};
use stead_module::net::client::TcpEndpoint;
use stead_module::{Failure, codes};
use stead_workload::{Kind, Revision, Service, Workload};
use stead_workload::{Location, check_routes};

/// The action that gives a workload a host name outside the cluster's. Its resource is that name.
pub const CLAIM_NAME: &str = "dns:Write";

/// A route to a server outside the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LanRoute {
    /// The host name at the ingress.
    pub host: String,
    path: String,
    strip_path: bool,
    url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca: Option<std::path::PathBuf>,
    /// The OIDC application whose users may pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<String>,
}

impl LanRoute {
    /// Returns its location and its server.
    pub fn resolve(&self) -> Result<(Location, TcpEndpoint), String> {
        let server = TcpEndpoint::from_url(&self.url).ok();
        let server = server.filter(|server| server.origin() == self.url.trim_end_matches('/'));
        let mut server = server.ok_or("url must be http://HOST[:PORT] or https://HOST[:PORT]")?;
        if self.ca.as_ref().is_some_and(|ca| !server.tls || ca.is_relative()) {
            return Err("ca must be an absolute path, and needs an https:// url".into());
        }
        server.ca.clone_from(&self.ca);
        Ok((Location::new(&self.host, &self.path, self.strip_path)?, server))
    }
}

stead_module::settings! {
    /// The `ingress` module declares this setting.
    pub struct LanRoutes in "ingress" {
        /// Routes to servers outside the cluster ([networking.md](networking.md#lan-hosts)).
        live routes: Vec<LanRoute> = Vec::new(), format("`[[ingress.routes]]` tables");
    }
    check |all: &Self| check(&all.routes).map_err(|problem| format!("ingress.routes: {problem}"));
}

fn check(routes: &[LanRoute]) -> Result<(), String> {
    let resolved: Vec<_> = routes.iter().map(LanRoute::resolve).collect::<Result<_, _>>()?;
    let mut seen = std::collections::BTreeSet::new();
    let mut entries = Vec::new();
    for (route, (location, server)) in routes.iter().zip(&resolved) {
        if !seen.insert(location.claim()) {
            return Err(format!("{:?} is used twice", location.to_string()));
        }
        entries.push((location, server.origin(), route.sign_in.as_deref()));
    }
    check_routes(&entries)
}

fn locations<'a>(services: impl Iterator<Item = &'a Service>) -> Vec<Location> {
    let routes = services.flat_map(|service| &service.routes);
    routes.map(|route| route.location.clone()).collect()
}

/// A node's DNS label, unless another node has the same. Such a node's label ends with its short id instead.
pub fn node_label(node: &NodeId, name: &str) -> String {
    let first = name.split('.').next().unwrap_or_default();
    let label = first.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    match format!("{label:.63}").trim_matches('-') {
        "" => node.short().to_owned(),
        label => label.to_ascii_lowercase(),
    }
}

impl Scheduler {
    /// Whether the cluster's DNS leads a name to the ingress even if no app has it.
    fn is_app_name(&self, host: &str, cluster_name: &str) -> bool {
        let Some(labels) = host.strip_suffix(cluster_name).and_then(|rest| rest.strip_suffix('.')) else {
            return false;
        };

        let cluster = self.host.cluster();
        let mut nodes =
            cluster.peer_ids().into_iter().map(|(node, _)| node).chain([self.host.context().node.clone()]);
        let is_node = nodes.any(|node| {
            labels == node_label(&node, &cluster.display_name(&node))
                || labels.ends_with(&format!("-{}", node.short()))
        });
        !is_node && labels.rsplit('.').next() != Some("s3")
    }

    /// The cluster's DNS answers for every host name of a workload, so taking another domain's name redirects it.
    fn authorize_host(&self, caller: &Caller, host: &str) -> Result<(), Failure> {
        let host = host.to_ascii_lowercase();
        let is_free =
            self.host.registry().cluster_name().is_some_and(|cluster| self.is_app_name(&host, &cluster));
        if is_free || Permission::Action(CLAIM_NAME, &host).allows(&caller.identity) {
            return Ok(());
        }

        let message = format!("the host name {host} needs an administrator, or {CLAIM_NAME} on that name");
        Err(Failure::new(codes::ACCESS_DENIED, message)
            .next("choose a name below `cluster.name` if that is set, or ask an administrator"))
    }

    /// Routes on one host name share its cookies, so only an administrator may add one beside another's.
    pub(crate) fn check_shared_hosts(
        &self,
        snapshot: &Snapshot,
        caller: &Caller,
        (kind, name): (Kind, &str),
        revision: &Revision,
    ) -> Result<(), Failure> {
        let is_own = |workload: &&Workload| workload.kind == kind && workload.name == name;
        let (own, others): (Vec<_>, Vec<_>) = snapshot.active().partition(is_own);
        let own = locations(own.into_iter().flat_map(Workload::active_services));
        let others = locations(others.into_iter().flat_map(Workload::active_services));
        let mut lan = Vec::new();
        for route in self.host.settings::<LanRoutes>()?.routes {
            lan.push(route.resolve().map_err(crate::invalid)?.0);
        }
        for new in locations(revision.services.values()) {
            if own.iter().any(|old| old.host == new.host && old.path == new.path) {
                continue;
            }
            if lan.iter().any(|route| new.is_within(route)) {
                let message = format!("{}{} belongs to ingress.routes", new.host, new.path);
                return Err(Failure::new(codes::CONFLICT, message).next("choose another one"));
            }
            if others.iter().chain(&lan).any(|other| other.host == new.host) {
                require_administrator(caller, &format!("another app or a LAN host uses {}", new.host))?;
            }
            if own.iter().all(|old| old.host != new.host) {
                self.authorize_host(caller, &new.host)?;
            }
        }
        Ok(())
    }
}
