//! Passes the first node's `--enable` and `--listen` on to the nodes that join it.
//!
//! The options become shared settings when the founder, as the only member, approves another. A cluster that already
//! has several members never changes this way, so neither an upgrade nor a later flag starts anything on other nodes.

use super::Live;
use crate::Builder;
use crate::members;
use crate::state::NodeState;
use std::net::IpAddr;
use stead_auth::{Caller, Identity};
use stead_client::wire;
use stead_cluster::FOUNDER;
use stead_module::Registry;
use stead_module::api::ApiError;
use toml_edit::{Array, DocumentMut};

/// The base port that a node uses without `--listen`.
const DEFAULT_PORT: u16 = 7300;

/// The options of this start that suit every node.
pub(crate) struct FounderOptions {
    modules: Vec<&'static str>,
    listen_address: Option<IpAddr>,
}

impl FounderOptions {
    pub fn new(builder: &Builder, registry: &Registry, live: &Live) -> Self {
        // The other nodes would open such a listener without this node's restriction.
        let is_restricted = |module: &str| {
            builder.addresses.by_name.contains_key(module)
                || ["listen", "allow"].iter().any(|key| live.is_local(&format!("{module}.{key}")))
        };

        let modules = registry.manifests().iter().filter(|module| {
            let is_optional = builder.enabled.contains(module.name) && !module.always_on;
            is_optional && !module.is_per_machine() && !is_restricted(module.name)
        });

        let is_open = !registry.manifests().iter().any(|module| is_restricted(module.name));
        let base = builder.addresses.base.filter(|base| is_open && base.port() == DEFAULT_PORT);

        Self {
            modules: modules.map(|module| module.name).collect(),
            listen_address: base.map(|base| base.ip()).filter(IpAddr::is_unspecified),
        }
    }

    /// Adds the options that a shared document lacks, and returns whether there were any.
    fn add_to(&self, document: &mut DocumentMut) -> bool {
        let listed = document.get("modules").and_then(|table| table.get("enable")?.as_array());
        let mut modules: Array = listed.cloned().unwrap_or_default();
        let mut missing = self.modules.clone();
        missing.retain(|name| !modules.iter().any(|listed| listed.as_str() == Some(*name)));

        if !missing.is_empty() {
            modules.extend(missing.iter().copied());
            modules.fmt();
            document.entry("modules").or_insert_with(toml_edit::table)["enable"] = toml_edit::value(modules);
        }

        let has_address = document.get("cluster").and_then(|table| table.get("listen_address")).is_some();
        let address = self.listen_address.filter(|_| !has_address);
        if let Some(address) = address {
            document.entry("cluster").or_insert_with(toml_edit::table)["listen_address"] =
                toml_edit::value(address.to_string());
        }
        !missing.is_empty() || address.is_some()
    }
}

impl NodeState {
    /// Call it before an approval, because the new member starts with the settings that the approval sends it.
    pub(crate) async fn share_founder_options(&self, code: &str) -> Result<(), ApiError> {
        let Some(options) = self.registry.service::<FounderOptions>() else {
            return Ok(());
        };
        let raft = &self.running()?.raft;
        let is_founder = members::read(&self.data)?.is_none_or(|own| own.number == FOUNDER);
        if !is_founder || !raft.peer_ids().is_empty() {
            return Ok(());
        }

        // An approval with a wrong code must change nothing. Like the approval, this ignores case and separators.
        let code: String = code.chars().filter(char::is_ascii_alphanumeric).collect();
        if !raft.pending_joins().await.iter().any(|pending| pending.code.eq_ignore_ascii_case(&code)) {
            return Ok(());
        }

        let current = self.config()?;
        let mut document: DocumentMut = current
            .document
            .parse()
            .map_err(|_| ApiError::internal("the shared settings are not valid TOML"))?;
        if !options.add_to(&mut document) {
            return Ok(());
        }

        let request = wire::SetConfig {
            document: document.to_string(),
            revision: current.revision,
            message: "share the first node's options with the nodes that join".into(),
            dry_run: false,
        };
        self.set_config(request, Caller::new(Identity::local(crate::CORE), Default::default())).await?;
        tracing::info!(
            modules = ?options.modules,
            listen_address = ?options.listen_address,
            "this node's options now apply to all nodes"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_added_once_and_replace_nothing() {
        let options = FounderOptions { modules: vec!["smb", "dns"], listen_address: "0.0.0.0".parse().ok() };
        let text = "# ours\n[modules]\nenable = [\"dns\"]\n\n[cluster]\nlisten_address = \"::\"\n";
        let mut document: DocumentMut = text.parse().unwrap();

        assert!(options.add_to(&mut document));
        assert_eq!(document.to_string(), text.replace("\"dns\"", "\"dns\", \"smb\""));
        assert!(!options.add_to(&mut document));
    }
}
