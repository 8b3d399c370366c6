//! Verifies this node's journal replicas. A running writer repairs a damaged one, by moving to a new journal.

use crate::state::NodeState;
use std::time::Duration;
use stead_client::wire;
use stead_journal::inventory;
use stead_module::api::ApiError;
use stead_module::health::fail;
use stead_runtime::blocking;
use tokio::time::{Instant, sleep};

const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(250);

pub(super) async fn verify(node: &NodeState, found: &mut wire::Scrubbed) -> Result<(), ApiError> {
    let list = || inventory(&node.registry, &node.read.views);
    let (mut own, data, registry) = (list()?, node.data.clone(), node.registry.clone());
    own.retain(|journal| journal.descriptor.replicas.contains(&node.read.node));
    let damaged = blocking(move || {
        let results = own.into_iter().filter_map(|journal| {
            let damage = journal.verify(&data, &registry).err()?;
            let dir = journal.directory(&data);
            Some((journal, damage, dir.exists(), dir.display().to_string()))
        });
        results.collect::<Vec<_>>()
    })
    .await;
    let deadline = Instant::now() + REPAIR_TIMEOUT;
    for (journal, damage, exists, file) in damaged {
        let is_current = || list().map(|all| all.iter().any(|other| other.descriptor == journal.descriptor));
        while node.running.is_some() && is_current()? && Instant::now() < deadline {
            sleep(POLL).await;
        }
        if is_current()? {
            let why = format!(
                "the journal of {journal}: {damage}; while the node runs, `stead doctor` says how to recover it"
            );
            found.lost.push(wire::LostSegment { file, why });
        } else if exists {
            // A missing replica may just have become obsolete.
            found.restored.push(file);
        }
    }
    Ok(())
}

/// Returns a failed check for each damaged replica of a stopped node.
pub(crate) async fn check(node: &NodeState) -> Vec<wire::Check> {
    let mut found = wire::Scrubbed::default();
    if let Err(error) = verify(node, &mut found).await {
        return vec![fail("journals", error.body.detail, error.body.next)];
    }
    let next = "start the node; it repairs the journal if another member has a replica";
    Vec::from_iter(found.lost.into_iter().map(|lost| fail("journals", lost.why, next)))
}
