//! The node's part of the assessment of what a change makes unrecoverable.

use crate::state::NodeState;
use stead_module::Host;
use stead_module::loss::{Losses, NodeAssessor, Proposal};

pub(crate) fn assessor() -> NodeAssessor {
    NodeAssessor(Box::new(assess))
}

fn assess(host: Host, proposal: Proposal) -> Losses<'static> {
    Box::pin(async move {
        // The node owns the registry, so a service that held the node would form a reference cycle.
        let node = host.require::<NodeState>()?;
        let mut losses = crate::collect::losses(&node, &host, &proposal).await?;
        losses.extend(crate::removal::losses(&node, &host, &proposal).await?);
        Ok(losses)
    })
}
