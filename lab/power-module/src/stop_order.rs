//! The order in which the nodes on one UPS stop.
//!
//! Each node computes the same order by itself, because the network may be losing power too.

use crate::order;
use crate::settings::Power;
use std::collections::BTreeSet;
use std::time::Duration;
use stead_module::Host;
use stead_power::shutdown::{self, Failing};

/// Timeout for the member list. After it, the node stops immediately.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay until this node stops, and the ids of all nodes that stop.
pub(crate) async fn plan(
    host: &Host,
    settings: &Power,
    runtime_seconds: Option<f64>,
) -> (Duration, BTreeSet<String>) {
    let own = host.context().node.to_string();
    let alone = (Duration::ZERO, BTreeSet::from([own.clone()]));
    let Ok(members) = tokio::time::timeout(MEMBERS_TIMEOUT, host.cluster().nodes()).await else {
        tracing::warn!("listing the members timed out: stopping this node immediately");
        return alone;
    };
    // A member that just went offline may be stopping for the same outage, and a sleeping one is woken and then stops.
    let off = members.iter().filter(|status| status.out);
    let off: BTreeSet<String> = off.map(|status| status.node.to_string()).collect();
    let member = |status: stead_module::cluster::MemberStatus| {
        let worth = order::worth(settings, &status);
        let name = status.node.to_string();
        shutdown::Node {
            votes: status.voter,
            ups: (worth.is_some() || name == own).then(|| "this".to_owned()),
            value: worth.unwrap_or(0),
            stop_seconds: u32::try_from(settings.stop_seconds).unwrap_or(u32::MAX),
            name,
        }
    };
    let nodes: Vec<_> = members.into_iter().map(member).collect();
    let failing =
        Failing { ups: "this".to_owned(), runtime_seconds: runtime_seconds.map(|seconds| seconds as u32) };
    let plan = match shutdown::stop_plan(&nodes, &[failing]) {
        Ok(plan) => plan,
        Err(why) => {
            tracing::warn!(%why, "cannot compute the shutdown order: stopping this node immediately");
            return alone;
        }
    };
    if plan.short_by_seconds > 0 {
        let short = plan.short_by_seconds;
        tracing::warn!(short, "the battery may not last until every node has stopped");
    }
    let step = plan.steps.iter().find(|step| step.nodes.contains(&own));
    let begins = Duration::from_secs(step.map_or(0, |step| step.begins_seconds).into());
    // Members that were already out are not woken after the outage.
    let stopping = plan.steps.iter().flat_map(|step| &step.nodes);
    (begins, stopping.filter(|name| !off.contains(*name)).cloned().collect())
}
