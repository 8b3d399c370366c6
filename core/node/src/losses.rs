//! The node's part of the assessment of what a change makes unrecoverable.

use crate::state::NodeState;
use stead_module::Host;
use stead_module::api::ApiError;
use stead_module::loss::{Loss, Losses, NodeAssessor, Part, Proposal};
use stead_module::retention::{delayed_loss, periods};
use stead_module::text::count;

pub(crate) fn assessor() -> NodeAssessor {
    NodeAssessor(Box::new(assess))
}

fn assess(host: Host, proposal: Proposal) -> Losses<'static> {
    Box::pin(async move {
        // The node owns the registry, so a service that held the node would form a reference cycle.
        let node = host.require::<NodeState>()?;
        let mut losses = crate::collect::losses(&node, &host, &proposal).await?;
        losses.extend(crate::removal::losses(&node, &host, &proposal).await?);
        losses.extend(dropped_log(&node, &host, &proposal)?);
        Ok(losses)
    })
}

/// The events that a change of the `log` settings drops because of their age.
fn dropped_log(node: &NodeState, host: &Host, proposal: &Proposal) -> Result<Option<Loss>, ApiError> {
    let values = match proposal {
        Proposal::Define { kind, name, values } if kind == "settings" && name == "log" => values,
        _ => return Ok(None),
    };

    let current = node.live.now().log;
    let archive = values.get("archive").map_or(current.archive.as_deref(), |value| value.as_str());
    let days = values.get("keep_days").map_or(current.keep_days, |value| value.as_u64().unwrap_or(0));
    if archive != Some("drop")
        || days == 0
        || days.saturating_mul(86_400) >= periods(host)?.log.configured_secs
    {
        return Ok(None);
    }

    let detail = format!("the events of the log that are older than {}", count(days, "day"));
    Ok(Some(delayed_loss(host, "settings/log".to_owned(), Part::History, detail)?))
}
