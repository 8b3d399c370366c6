//! Names the resources whose blocks or journals are lost with a member.

use crate::health::removed::visit_dependents;
use crate::journals::{self, InUse};
use crate::members::{api_error, find};
use crate::state::NodeState;
use std::collections::BTreeMap;
use stead_client::wire::Availability;
use stead_cluster::{ClusterError, NodeStatus};
use stead_event::Tenant;
use stead_module::Host;
use stead_module::api::ApiError;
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

/// The losses from removing a member, whether it is online or not. Other proposals have none here.
pub(crate) async fn losses(node: &NodeState, _: &Host, proposal: &Proposal) -> Result<Vec<Loss>, ApiError> {
    let Proposal::RemoveNode { node: name } = proposal else {
        return Ok(Vec::new());
    };
    let raft = &node.running()?.raft;
    let (members, copies) = tokio::join!(raft.nodes(), raft.repair_progress());
    let member = find(&members, name).map_err(api_error)?;
    // The last member cannot be removed.
    if members.len() == 1 {
        return Ok(Vec::new());
    }
    let mut losses = journal_losses(node, &members, member).await?;
    let survival = raft.survival(&members, &copies).await;
    let data_stays = super::failure_of(&survival, &member.node).is_some_and(|failure| failure.data_stays);
    // The analysis covers the current placement, which gives no replicas to a member that is out.
    let is_redundant = data_stays && !member.out;
    if !member.witness && !is_redundant {
        losses.extend(block_losses(node, member).await?);
    }
    Ok(losses)
}

async fn journal_losses(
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

async fn block_losses(node: &NodeState, member: &NodeStatus) -> Result<Vec<Loss>, ApiError> {
    let mut tallies: BTreeMap<(String, String, Part), Tally> = BTreeMap::new();
    let record = |reference: Reference, state: Availability| {
        if let Some(owner) = owner_of(&reference) {
            let tally = tallies.entry(owner).or_default();
            tally.references += 1;
            tally.is_certain |= state == Availability::Lost;
        }
    };
    visit_dependents(node, &member.node, record).await?;
    let mut losses = Vec::new();
    for ((tenant, resource, part), tally) in tallies {
        let content = match (resource.starts_with("bucket/"), part) {
            (true, Part::Data) => count(tally.references, "object"),
            (true, _) => count(tally.references, "deleted or overwritten object"),
            (false, Part::History) => "snapshots or history".to_owned(),
            (false, Part::Trash) => "data in the trash".to_owned(),
            (false, _) => "data".to_owned(),
        };
        let others = if tally.is_certain { "other" } else { "other online" };
        let detail = format!(
            "{content} with blocks that no {others} node has (keep the disks of {} for `stead disk import`)",
            member.label
        );
        losses.push(Loss { tenant, resource, part, detail, after: None });
    }
    Ok(losses)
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
