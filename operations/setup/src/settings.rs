//! Turns the steps for the name, TLS, the network and services into one edit of the shared settings.

use crate::request::{SetupRequest, TlsChoice};
use crate::status::SetupStatus;
use serde_json::Value;
use stead_module::api::{ApiError, wire};
use stead_module::resources::conflict;
use toml_edit::{Array, DocumentMut};

pub(crate) const LISTEN_ADDRESS: &str = "cluster.listen_address";
pub(crate) const ENABLE: &str = "modules.enable";
/// Public authorities issue no certificates below these domains.
const PRIVATE_DOMAINS: [&str; 6] = [".local", ".localhost", ".arpa", ".internal", ".lan", ".home"];

fn find<'a>(config: &'a wire::Config, name: &str) -> Option<&'a wire::Setting> {
    config.settings.iter().find(|setting| setting.name == name)
}

pub(crate) fn value<'a>(config: &'a wire::Config, name: &str) -> &'a Value {
    find(config, name).map_or(&Value::Null, |setting| &setting.value)
}

pub(crate) fn origin(config: &wire::Config, name: &str) -> wire::Origin {
    find(config, name).map_or(wire::Origin::Default, |setting| setting.origin)
}

pub(crate) fn document(config: &wire::Config) -> Result<DocumentMut, ApiError> {
    config.document.parse().map_err(|_| ApiError::internal("the shared settings are not valid TOML"))
}

/// The modules that all nodes run. The effective setting also has those of this node's `stead.toml`.
pub(crate) fn shared_modules(document: &DocumentMut) -> Vec<String> {
    let listed = document.get("modules").and_then(|table| table.get("enable")?.as_array());
    listed.into_iter().flatten().filter_map(|name| name.as_str()).map(str::to_owned).collect()
}

/// The new document, and a description of each change. Comments and other settings are preserved.
pub(crate) struct Edit<'a> {
    config: &'a wire::Config,
    pub document: DocumentMut,
    pub changes: Vec<String>,
}

impl<'a> Edit<'a> {
    pub fn new(
        config: &'a wire::Config,
        status: &SetupStatus,
        request: &SetupRequest,
    ) -> Result<Self, ApiError> {
        let mut edit = Self { config, document: document(config)?, changes: Vec::new() };
        if let Some(name) = request.name.as_ref().filter(|_| request.name != status.name) {
            edit.set("cluster.name", name.as_str())?;
            edit.changes.push(format!("Name the cluster {name}"));
        }
        let name = request.name.as_ref().or(status.name.as_ref());
        if request.tls.unwrap_or(status.tls) == TlsChoice::Acme
            && (request.tls.is_some() || request.name.is_some())
        {
            edit.check_public(name)?;
        }
        let opens_network = request.all_networks && status.loopback_only;
        // A node that has no TLS only by default refuses passwords from other machines, so it needs a choice.
        let is_undecided = status.tls == TlsChoice::Off && value(config, "tls.mode").is_null();
        let tls = request.tls.or((opens_network && is_undecided).then_some(TlsChoice::Auto));
        let is_reachable = opens_network || !status.loopback_only;
        if let Some(tls) = tls.filter(|tls| *tls != status.tls || (is_undecided && is_reachable)) {
            edit.set_tls(status.tls, tls)?;
        }
        if opens_network {
            if status.listen_fixed {
                return Err(conflict(
                    "--listen or web.listen keeps this node on loopback",
                    "start the node without it, or with `--listen :7300`",
                ));
            }
            edit.set(LISTEN_ADDRESS, "0.0.0.0")?;
            edit.changes.push("Listen on all networks".into());
        }
        let mut services = request.services.clone();
        // The installed service can announce such a name itself, so the router needs no change.
        let is_announced = request.name.as_ref().is_some_and(|name| name.ends_with(".local"))
            && may_use_standard_ports()
            && (request.all_networks || !status.loopback_only);
        let names = status.services.iter().find(|service| service.name == "names");
        services.extend(names.filter(|_| is_announced).map(|service| service.name.clone()));
        edit.enable(status, &services)?;
        Ok(edit)
    }

    fn set(&mut self, name: &str, value: impl Into<toml_edit::Value>) -> Result<(), ApiError> {
        let is_local = matches!(origin(self.config, name), wire::Origin::Node | wire::Origin::Start);
        // A node's own list of modules adds to the shared one, and does not override it.
        if is_local && name != ENABLE {
            return Err(conflict(
                format!("this node's options or stead.toml override {name}"),
                "change it there, and restart the node",
            ));
        }
        let (table, key) = name.split_once('.').unwrap_or_default();
        self.document.entry(table).or_insert_with(toml_edit::table)[key] = toml_edit::value(value);
        Ok(())
    }

    fn check_public(&self, name: Option<&String>) -> Result<(), ApiError> {
        let has_own_server = origin(self.config, "acme.directory") != wire::Origin::Default;
        let is_public =
            |name: &str| name.contains('.') && !PRIVATE_DOMAINS.iter().any(|domain| name.ends_with(domain));
        match name.is_some_and(|name| has_own_server || is_public(name)) {
            true => Ok(()),
            false => Err(ApiError::invalid("Let's Encrypt requires a public cluster name")
                .next("choose a name in a domain that you own, or use the cluster's own certificates")),
        }
    }

    fn set_tls(&mut self, current: TlsChoice, wanted: TlsChoice) -> Result<(), ApiError> {
        if wanted == TlsChoice::Off {
            self.set("tls.mode", "off")?;
        } else if current == TlsChoice::Off {
            self.set("tls.mode", "auto")?;
        }
        let uses_acme = wanted == TlsChoice::Acme;
        if uses_acme != (*value(self.config, "acme.cluster_name") == Value::Bool(true)) {
            self.set("acme.cluster_name", uses_acme)?;
        }
        let change = match wanted {
            TlsChoice::Auto => "Use TLS with the cluster's own certificates",
            TlsChoice::Acme => "Use TLS with a certificate from ACME",
            TlsChoice::Off => "Turn TLS off",
        };
        self.changes.push(change.into());
        Ok(())
    }

    fn enable(&mut self, status: &SetupStatus, names: &[String]) -> Result<(), ApiError> {
        let known = Vec::from_iter(status.services.iter().map(|service| service.name.as_str()));
        if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
            return Err(ApiError::invalid(format!("unknown service {unknown:.80}"))
                .next(format!("choose from: {}", known.join(", "))));
        }

        for service in status.services.iter().filter(|service| names.contains(&service.name)) {
            // A module that runs because of this node's options is added too, so that all nodes run it.
            let mut modules = shared_modules(&self.document);
            let mut missing = service.modules.clone();
            missing.retain(|module| !modules.contains(module));
            if missing.is_empty() {
                continue;
            }

            modules.extend(missing);
            self.set(ENABLE, Array::from_iter(modules))?;
            self.changes.push(format!("Turn on {}", service.title.to_lowercase()));
        }
        Ok(())
    }
}

/// Whether the service's unit has started this node, which may then use privileged ports.
pub fn may_use_standard_ports() -> bool {
    std::env::var_os("STEAD_STANDARD_PORTS").is_some_and(|value| value == "1")
}
