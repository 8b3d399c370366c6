//! The exports, and the rule that applies to a client.

use crate::{NAME, Server};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use stead_files::{ErrorKind, Share};
use stead_module::auth::{Caller, Identity, identity::via};
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check};
use stead_module::net::Peer;
use stead_module::state::{EventKind, Schema, StateError, Table};

/// By bucket id, so that a new bucket of the same name is not exported.
pub const EXPORTS: Table<Export> = Table::new("exports");

/// A bucket and the networks that may mount it.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct Export {
    pub bucket: String,
    /// The bucket's id.
    pub id: u64,
    /// The rule with the longest matching prefix applies.
    pub rules: Vec<Rule>,
}

/// The rights of one network.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ExportRule")]
pub struct Rule {
    #[schemars(with = "String")]
    pub network: IpNet,
    /// The access key whose rights the clients have.
    pub access_key: String,
    pub read_only: bool,
    /// Whether root acts as user 65534.
    pub root_squash: bool,
    /// Whether clients must use a port below 1024.
    pub secure: bool,
}

impl EventKind for Export {
    const KIND: &'static str = "exported";
}

#[derive(Serialize, Deserialize)]
pub struct Unexported {
    pub id: u64,
}

impl EventKind for Unexported {
    const KIND: &'static str = "unexported";
    const DELETES: bool = true;
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Export>(|tables, event| tables.put(&EXPORTS, event.data.id.to_be_bytes(), &event.data))
        .on::<Unexported>(|tables, event| tables.remove(&EXPORTS, event.data.id.to_be_bytes()))
}

impl Export {
    pub fn rule(&self, client: SocketAddr) -> Option<&Rule> {
        let matching = self.rules.iter().filter(|rule| rule.network.contains(&client.ip().to_canonical()));
        matching
            .max_by_key(|rule| rule.network.prefix_len())
            .filter(|rule| !rule.secure || client.port() < 1024)
    }
}

pub fn node() -> Caller {
    Caller::new(Identity::local("node"), Default::default())
}

impl Server {
    /// The exports of existing buckets, as this node knows them.
    pub fn exports(&self) -> Result<Vec<Export>, StateError> {
        let mut exports = Vec::new();
        for (_, export) in self.host.state().read_local(&node())?.scan(&EXPORTS, b"", None, usize::MAX)? {
            exports.extend(self.if_current(export)?);
        }
        Ok(exports)
    }

    pub fn export(&self, id: u64) -> Result<Option<Export>, StateError> {
        let export = self.host.state().read_local(&node())?.get(&EXPORTS, id.to_be_bytes())?;
        export.map_or(Ok(None), |export| self.if_current(export))
    }

    fn if_current(&self, export: Export) -> Result<Option<Export>, StateError> {
        let bucket = self.host.context().views.names()?.bucket(&export.bucket)?;
        Ok(bucket.filter(|bucket| bucket.id == export.id).map(|_| export))
    }

    pub fn admits(&self, client: SocketAddr) -> bool {
        self.exports()
            .inspect_err(|error| tracing::warn!(%error, "cannot list the NFS exports"))
            .is_ok_and(|exports| exports.iter().any(|export| export.rule(client).is_some()))
    }

    /// A client's view of an exported bucket.
    pub async fn open(&self, id: u64, client: SocketAddr) -> stead_files::Result<(Share, Rule)> {
        let context = self.host.context();
        let mut export = self.export(id)?;
        if export.as_ref().is_none_or(|export| export.rule(client).is_none()) {
            context.caught_up().await?;
            export = self.export(id)?;
        }
        let export = export.ok_or(ErrorKind::Stale)?;
        let rule = export.rule(client).ok_or(ErrorKind::Denied)?;
        let identity = context
            .credentials()
            .find(&context.credentials().successor(&rule.access_key))
            .map_err(|_| ErrorKind::Denied)?;
        let caller = Caller::new(identity, via(NAME, Peer { remote: Some(client) }));
        Ok((self.files.share(&export.bucket, caller), rule.clone()))
    }

    pub fn health(&self) -> Vec<(Code, Check)> {
        let credentials = self.host.context().credentials();
        let check = match self.exports() {
            Err(error) => {
                health::warn(NAME, format!("cannot read the exports: {error}"), "check the node's log")
            }
            Ok(exports) => match exports.iter().find(|export| {
                export
                    .rules
                    .iter()
                    .any(|rule| credentials.find(&credentials.successor(&rule.access_key)).is_err())
            }) {
                Some(Export { bucket, .. }) => health::warn(
                    NAME,
                    format!("the export of {bucket} uses a revoked access key"),
                    format!("run `stead export add {bucket} --allow CIDR --key ID` for that network"),
                ),
                None => health::ok(NAME, stead_module::text::count(exports.len() as u64, "export")),
            },
        };
        vec![(codes::UNKNOWN_KEY, check)]
    }
}
