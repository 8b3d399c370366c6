//! Reports the holders of the roles, and the roles that each failure would stop.

use crate::state::NodeState;
use stead_client::wire;
use stead_cluster::NodeStatus;
use stead_event::NodeId;
use stead_module::roles::{Forecast, Offer, forecast};
use stead_module::{MemberError, Responses};
use stead_placement::survive::Loss;

/// The members' offers for all roles.
#[derive(Default)]
pub(crate) struct Roles(Responses<Vec<Offer>>);

fn name(nodes: &[NodeStatus], id: &NodeId) -> String {
    let node = nodes.iter().find(|node| node.node == *id);
    node.map_or_else(|| id.short().to_owned(), |node| node.label.clone())
}

/// The unmet needs of the members that `include` selects.
fn limits(role: &Forecast<'_>, nodes: &[NodeStatus], include: impl Fn(&NodeId) -> bool) -> Vec<String> {
    let limits = role.limits().filter(|(node, _)| include(node));
    limits.map(|(node, reason)| format!("{}: {reason}", name(nodes, node))).collect()
}

impl Roles {
    pub async fn survey(state: &NodeState) -> Self {
        match &state.running {
            Some(running) => Self(running.host.role_offers(None).await),
            None => Self::default(),
        }
    }

    /// Whether a member of the previous release may hold a role without reporting it.
    pub fn is_unchecked(&self) -> bool {
        self.0.iter().any(|(_, offers)| matches!(offers, Err(MemberError::Unsupported)))
    }

    fn forecasts(&self) -> Vec<Forecast<'_>> {
        if self.is_unchecked() {
            return Vec::new();
        }

        forecast(
            self.0.iter().flat_map(|(node, offers)| offers.iter().flatten().map(move |offer| (node, offer))),
        )
    }

    pub fn list(&self, nodes: &[NodeStatus]) -> Vec<wire::ClusterRole> {
        let describe = |role: &Forecast<'_>| wire::ClusterRole {
            name: role.role.to_owned(),
            holder: role.holder(|_| false).map(|(node, _)| name(nodes, node)),
            standby: role.standby().into_iter().map(|node| name(nodes, node)).collect(),
            limits: limits(role, nodes, |_| true),
        };
        self.forecasts().iter().map(describe).collect()
    }

    /// Empty if the failure stops the whole cluster.
    pub fn stopped_by(&self, loss: &Loss, nodes: &[NodeStatus]) -> Vec<wire::StoppedRole> {
        let (votes, quorum) = loss.votes;
        if votes < quorum {
            return Vec::new();
        }

        let is_lost = |node: &NodeId| loss.nodes.iter().any(|lost| lost.0 == node.0);
        let describe = |role: &Forecast<'_>| {
            let mut reasons = limits(role, nodes, |node| !is_lost(node));
            if reasons.is_empty() {
                reasons.push("no other online node runs its module".to_owned());
            }
            wire::StoppedRole { name: role.role.to_owned(), reason: reasons.join("; ") }
        };
        self.forecasts().iter().filter(|role| role.stops(is_lost)).map(describe).collect()
    }
}
