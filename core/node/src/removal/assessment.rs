//! Names the resources whose blocks or journals are lost with a member. The dry run and the guard both use it.

use crate::health::removed::visit_dependents;
use crate::health::verify::Verifier;
use crate::journals::{self, InUse};
use crate::members::{api_error, find};
use crate::state::NodeState;
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_client::wire::{Availability, VerifiedReplicas};
use stead_cluster::{ClusterError, NodeStatus};
use stead_event::Tenant;
use stead_module::Host;
use stead_module::api::{ApiError, Progress};
use stead_module::loss::{Loss, Part, Proposal};
use stead_module::resources::trash;
use stead_module::text::count;
use stead_view::names::{Reference, ReferenceKind};

/// The affected references in one part of a resource.
#[derive(Default)]
struct Tally {
    references: u64,
    /// False if another offline member may have all of the blocks.
    is_certain: bool,
}

type Tallies = BTreeMap<(String, String, Part), Tally>;

/// The state of the blocks without one member.
#[derive(Default)]
pub(super) struct Blocks {
    /// The resources that would become unreadable.
    pub losses: Vec<Loss>,
    /// The resources that would stay readable, but with fewer replicas or shards than they should have.
    pub unprotected: Vec<Loss>,
    pub totals: VerifiedReplicas,
    /// Why a remaining member could not verify or store replicas.
    pub failure: Option<String>,
}

/// Whether the remaining members may skip the blocks that they verified recently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Read {
    All,
    Unverified,
}

/// The losses from removing a member, whether it is online or not. Other proposals have none here.
pub(crate) async fn losses(node: &NodeState, _: &Host, proposal: &Proposal) -> Result<Vec<Loss>, ApiError> {
    let Proposal::RemoveNode { node: name } = proposal else {
        return Ok(Vec::new());
    };

    let members = node.running()?.raft.nodes().await;
    let member = find(&members, name).map_err(api_error)?;
    // The last member cannot be removed.
    if members.len() == 1 {
        return Ok(Vec::new());
    }

    let mut losses = journal_losses(node, &members, member).await?;
    let blocks = verify_blocks(node, &members, member, Read::Unverified, Arc::new(|_| {})).await?;
    losses.extend(blocks.losses);
    Ok(losses)
}

/// Also protects a member that is offline, because its journals become usable again if it returns.
pub(super) async fn journal_losses(
    node: &NodeState,
    members: &[NodeStatus],
    member: &NodeStatus,
) -> Result<Vec<Loss>, ApiError> {
    let is_current = journals::catch_up(node).await;
    let Some(in_use) = InUse::read(node, members).filter(|_| is_current) else {
        return Err(api_error(ClusterError::NoLeader("cannot list the current journals".into())));
    };
    let mut losses = Vec::new();
    for journal in in_use.needing(&member.node) {
        let (tenant, noun, name) = journal.resource();
        let kind = if noun == "database" { "db" } else { noun };
        losses.push(Loss {
            tenant: tenant.to_string(),
            resource: format!("{kind}/{name}"),
            part: Part::Data,
            detail: format!("the writes since its last checkpoint, whose journal needs {}", member.label),
            after: None,
        });
    }
    Ok(losses)
}

/// Reads the replicas that remain without `member`, and repairs them while it is online.
pub(super) async fn verify_blocks(
    node: &NodeState,
    members: &[NodeStatus],
    member: &NodeStatus,
    read: Read,
    progress: Progress,
) -> Result<Blocks, ApiError> {
    if member.witness || members.len() == 1 {
        return Ok(Blocks::default());
    }

    // Outdated views would hide the newest references.
    if !journals::catch_up(node).await {
        return Err(api_error(ClusterError::NoLeader("cannot list the current data".into())));
    }

    let mut verifier = Verifier::new(node.running()?.raft.clone(), members, member, progress);
    if read == Read::All {
        verifier.discard_earlier_passes().await;
    }

    let mut lost = Tallies::new();
    let mut degraded = Tallies::new();
    let record = |reference: Reference, state: Availability| {
        let tallies = if state == Availability::Degraded { &mut degraded } else { &mut lost };
        if let Some(owner) = owner_of(&reference) {
            let tally = tallies.entry(owner).or_default();
            tally.references += 1;
            tally.is_certain |= state == Availability::Lost;
        }
    };
    let (totals, failure) = visit_dependents(node, verifier, record).await?;

    let losses = describe(lost, |tally| {
        let others = if tally.is_certain { "other" } else { "other online" };
        format!(
            "blocks that no {others} node keeps (save the disks of {} for `stead disk import`)",
            member.label
        )
    });
    let unprotected = describe(degraded, |_| "too few intact replicas on the other nodes".to_owned());
    Ok(Blocks { losses, unprotected, totals, failure })
}

fn describe(tallies: Tallies, problem: impl Fn(&Tally) -> String) -> Vec<Loss> {
    let mut losses = Vec::new();
    for ((tenant, resource, part), tally) in tallies {
        let content = match (resource.starts_with("bucket/"), part) {
            (true, Part::Data) => count(tally.references, "object"),
            (true, _) => count(tally.references, "deleted or overwritten object"),
            (false, Part::History) => "snapshots or history".to_owned(),
            (false, Part::Trash) => "data in the trash".to_owned(),
            (false, _) => "data".to_owned(),
        };
        let detail = format!("{content} with {}", problem(&tally));
        losses.push(Loss { tenant, resource, part, detail, after: None });
    }
    losses
}

/// The tenant, resource and part that a reference belongs to.
fn owner_of(reference: &Reference) -> Option<(String, String, Part)> {
    let (tenant, _) = reference.origin();
    let tenant = tenant.cloned().unwrap_or_else(Tenant::main);
    // Removes the prefix `TENANT:` or `module:`.
    let name = reference.bucket.rsplit(':').next().unwrap_or_default();
    let (resource, part) = match reference.kind {
        // Every member has the log itself, and a publication consists of objects that are counted.
        ReferenceKind::Segment | ReferenceKind::Publication => return None,
        ReferenceKind::Module => row_owner(name, &reference.key),
        ReferenceKind::Version | ReferenceKind::History => (format!("bucket/{name}"), Part::History),
        _ => (format!("bucket/{name}"), Part::Data),
    };
    Some((tenant.to_string(), resource, part))
}

/// The resource and part of a module's row, given as `TENANT/TABLE/KEY`. An unknown table is attributed to its module.
fn row_owner(module: &str, row: &str) -> (String, Part) {
    let mut fields = row.splitn(3, '/').skip(1);
    let table = fields.next().unwrap_or_default();
    let key = fields.next().unwrap_or_default();
    let name = key.split('@').next().unwrap_or_default();
    match (module, table) {
        (_, trash::CONTENTS) => (name.to_owned(), Part::Trash),
        ("compute", "payloads") => (name.to_owned(), Part::Data),
        ("volumes", "volumes") => (format!("volume/{name}"), Part::Data),
        ("volumes", "snapshots") => (format!("volume/{name}"), Part::History),
        ("databases", "databases") => (format!("db/{name}"), Part::Data),
        ("databases", "history") => (format!("db/{name}"), Part::History),
        ("functions", "functions") => (format!("function/{name}"), Part::Data),
        ("images", "content") => (format!("image/{name}"), Part::Data),
        ("inference", "models") => (format!("model/{name}"), Part::Data),
        _ => (format!("module/{module}"), Part::Data),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_attributed_to_their_resources() {
        for (module, row, resource, part) in [
            ("volumes", "main/volumes/disk", "volume/disk", Part::Data),
            ("databases", "acme/history/shop@12", "db/shop", Part::History),
            ("databases", "main/trash-contents/db/shop@7", "db/shop", Part::Trash),
            ("compute", "main/payloads/app/blog@2", "app/blog", Part::Data),
            ("notes", "main/pages/first", "module/notes", Part::Data),
        ] {
            assert_eq!(row_owner(module, row), (resource.to_owned(), part));
        }
    }
}
