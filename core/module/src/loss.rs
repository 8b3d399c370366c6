//! The assessment of what a change makes unrecoverable. Commands, dry runs and the console all use [`assess`].

use crate::Host;
use crate::api::ApiError;
use crate::resources::{Change, Scope};
use futures::future::BoxFuture;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stead_auth::Caller;
use stead_auth::Permission;
use stead_event::Timestamp;

/// The route that assesses a [`Proposal`].
pub const PATH: &str = "/api/v1/losses";

/// Replaces the names that a caller may not see.
const HIDDEN: &str = "*";

/// A change that may destroy data. Names refer to the tenant of the host that assesses it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "change", rename_all = "snake_case", deny_unknown_fields)]
#[schemars(rename = "ProposedChange")]
pub enum Proposal {
    /// Changes keys of a resource, written as in `stead dump`. A section of the settings has the kind `settings`.
    Define {
        /// Such as `bucket`, `db` or `settings`.
        kind: String,
        /// The resource's name.
        name: String,
        /// An object with the keys that change. A null value resets its key.
        values: Value,
    },
    /// Runs garbage collection.
    Collect {
        /// Overrides the configured periods. Without `bucket`, it also applies to the trash.
        retention_secs: Option<u64>,
        /// Discards only this bucket's history.
        bucket: Option<String>,
        /// Without `bucket`, also discards the history of databases, as `stead gc --free-now` does.
        #[serde(default)]
        free_now: bool,
    },
    /// Purges the trash.
    Purge {
        /// The entry as `stead trash purge` takes it, or all entries.
        resource: Option<String>,
    },
    /// Removes a member from the cluster.
    RemoveNode {
        /// Its name or id.
        node: String,
    },
}

/// The part of a resource that is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "LostPart")]
pub enum Part {
    /// Current content.
    Data,
    /// Overwritten and deleted content.
    History,
    /// Its entry in the trash.
    Trash,
    /// Files in a host directory.
    HostData,
}

/// Something that a change makes unrecoverable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DataLoss")]
pub struct Loss {
    /// The resource's tenant.
    pub tenant: String,
    /// `KIND/NAME`, such as `bucket/photos`.
    pub resource: String,
    /// The part that is lost.
    pub part: Part,
    /// A phrase for people, such as "3 deleted or overwritten objects (12 MiB)".
    pub detail: String,
    /// When a delayed loss happens. Until then, reverting the change prevents it.
    #[schemars(with = "Option<String>")]
    pub after: Option<Timestamp>,
}

impl std::fmt::Display for Loss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.tenant == HIDDEN {
            return f.write_str(&self.detail);
        }
        if self.tenant != "main" {
            write!(f, "{}:", self.tenant)?;
        }
        write!(f, "{}: {}", self.resource, self.detail)?;
        match self.after {
            Some(after) => write!(f, ", after {after}"),
            None => Ok(()),
        }
    }
}

/// The data that a change makes unrecoverable.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LossAssessment")]
pub struct Assessment {
    /// One entry whose tenant and resource are `*` stands for all tenants that the caller may not see.
    pub losses: Vec<Loss>,
}

/// The result of an [`Assessor`].
pub type Losses<'a> = BoxFuture<'a, Result<Vec<Loss>, ApiError>>;

/// A module's part of the assessment, for [`Manifest::declare`](crate::Manifest::declare).
///
/// It changes nothing, and also works on a full disk and while the module is disabled. It fails if it cannot tell.
pub struct Assessor(pub for<'a> fn(&'a Host, &'a Proposal) -> Losses<'a>);

/// Declares the warnings of `stead apply` for one kind of resource, about data that stays recoverable.
pub struct Warner(pub &'static str, pub for<'a> fn(&'a Scope, &'a Change) -> BoxFuture<'a, Vec<String>>);

/// The node's own part of the assessment: object history and replicas. The node provides it as a service.
pub struct NodeAssessor(pub Box<dyn Fn(Host, Proposal) -> Losses<'static> + Send + Sync>);

/// Lists the losses in every affected tenant. Filter them with [`visible_to`] for a client.
pub async fn assess(host: &Host, proposal: &Proposal) -> Result<Vec<Loss>, ApiError> {
    let node = host.require::<NodeAssessor>()?;
    let mut losses = (node.0)(host.clone(), proposal.clone()).await?;
    let assessors = Vec::from_iter(host.registry().declared::<Assessor>());
    for (module, assessor) in assessors {
        losses.extend((assessor.0)(&host.as_module(module), proposal).await?);
    }
    losses.sort_by(|a, b| (&a.tenant, &a.resource, a.part).cmp(&(&b.tenant, &b.resource, b.part)));
    Ok(losses)
}

/// Replaces the losses outside the tenant of `host` with one anonymous entry, unless the caller may see them.
pub fn visible_to(host: &Host, caller: &Caller, mut losses: Vec<Loss>) -> Vec<Loss> {
    if Permission::SeeOtherTenants.allows(&caller.identity) {
        return losses;
    }
    let total = losses.len();
    losses.retain(|loss| loss.tenant == host.context().tenant.as_str());
    if losses.len() < total {
        losses.push(Loss {
            tenant: HIDDEN.to_owned(),
            resource: HIDDEN.to_owned(),
            part: Part::Data,
            detail: "data of other tenants".to_owned(),
            after: None,
        });
    }
    losses
}
