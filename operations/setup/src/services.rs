//! Groups optional modules into services that need no technical knowledge to choose.

use crate::Setup;
use crate::requirements::Shortfall;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(15);
const START_POLL: Duration = Duration::from_millis(100);

/// The name, title, description and modules of each service.
const SERVICES: [(&str, &str, &str, &[&str]); 4] = [
    ("apps", "Apps", "Install apps, and open them with your Stead account.", &["apps", "ingress", "oidc"]),
    ("files", "Files on laptops", "Open your folders in Finder or Explorer.", &["webdav", "smb"]),
    (
        "names",
        "Names",
        "Let your devices find the cluster by name. Links need this, or your own DNS server.",
        &["dns"],
    ),
    ("remote", "Remote access", "Reach the cluster from elsewhere through WireGuard.", &["vpn"]),
];

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct SetupService {
    pub name: String,
    pub title: String,
    pub description: String,
    /// Its optional modules.
    pub modules: Vec<String>,
    /// Whether all of them are enabled on all nodes.
    pub enabled: bool,
    /// The host requirements that this node does not meet, with the remedy.
    pub problem: Option<String>,
}

impl Setup {
    /// The services that this program has modules for. `shared` is the shared document's `modules.enable`.
    pub(crate) fn services(&self, shared: &[String]) -> Vec<SetupService> {
        let registry = self.host.registry();
        // A module that only this node runs is not enabled for a cluster.
        let is_alone = self.host.cluster().peer_ids().is_empty();
        let is_enabled =
            |module: &String| shared.contains(module) || (is_alone && registry.is_running(module));
        let is_optional = |name: &str| {
            let mut manifests = registry.manifests().iter();
            manifests.any(|module| module.name == name && !module.always_on)
        };
        let services = SERVICES.iter().map(|&(name, title, description, modules)| {
            let modules = modules.iter().filter(|module| is_optional(module));
            let modules = Vec::from_iter(modules.map(|module| (*module).to_owned()));
            SetupService {
                name: name.into(),
                title: title.into(),
                description: description.into(),
                enabled: modules.iter().all(is_enabled),
                problem: self.shortfall(&modules).map(|Shortfall { missing, remedy }| {
                    format!("This node lacks {missing}. After you turn the service on, {remedy}.")
                }),
                modules,
            }
        });
        services.filter(|service| !service.modules.is_empty()).collect()
    }

    /// Waits for the modules of enabled services, and returns a warning for each service that has not started.
    pub(crate) async fn wait_for_start(&self, services: &[&SetupService]) -> Vec<String> {
        let registry = self.host.registry();
        let runs = |service: &SetupService| service.modules.iter().all(|name| registry.is_running(name));
        let all_started = async {
            while !services.iter().all(|service| runs(service)) {
                tokio::time::sleep(START_POLL).await;
            }
        };
        let _ = tokio::time::timeout(START_TIMEOUT, all_started).await;
        let stopped = services.iter().filter(|service| !runs(service));
        stopped
            .map(|service| format!("{}: Not running yet. `stead doctor` shows the cause.", service.title))
            .collect()
    }
}
