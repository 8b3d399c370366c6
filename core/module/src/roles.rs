//! Places the roles that one node holds at a time, such as a scheduled job, the SMB server or the cluster's name.
//!
//! A module states what a [`Role`] needs. Each member compares that with what it has, and makes an [`Offer`]. One
//! [rule](choose) picks the holder from the offers, and also [forecasts](forecast) what a failure would stop. A role
//! that must never have two holders also takes a [`Lease`].

mod lease;
mod needs;
mod rule;
mod site;

pub use lease::{Lease, Standby, Tenure, Terms};
pub use needs::Need;
pub use rule::{Candidate, Election, Fit, Forecast, choose, forecast};

use crate::{Host, MemberError, Registry, Responses};
use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;

/// The name of the SMB server's role, which the floating address and the cluster's name accompany.
pub const SMB: &str = "SMB";

const SURVEY_TIMEOUT: Duration = Duration::from_secs(1);

/// Work that one node does at a time.
#[derive(Clone, Debug)]
pub struct Role {
    name: String,
    needs: Vec<Need>,
    preferred: Option<NodeId>,
    follows_leader: bool,
    is_held: bool,
}

impl Role {
    /// A role that every node with the module can hold. People see `name`, and all members must use the same one.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), needs: Vec::new(), preferred: None, follows_leader: false, is_held: false }
    }

    /// The role's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Adds a requirement.
    #[must_use]
    pub fn needs(mut self, need: Need) -> Self {
        self.needs.push(need);
        self
    }

    /// Lowers this node's fit, for a reason that only the module knows. `reason` must not name the node.
    #[must_use]
    pub fn limit(self, fit: Fit, reason: impl Into<String>) -> Self {
        self.needs(Need::Limit(fit, reason.into()))
    }

    /// Gives the role to this member whenever it meets the needs, at any site.
    #[must_use]
    pub fn prefer(mut self, node: Option<NodeId>) -> Self {
        self.preferred = node;
        self
    }

    /// Gives the role to the leader, unless another member fits better. Leadership then serves as its lease.
    #[must_use]
    pub fn follow_leader(mut self) -> Self {
        self.follows_leader = true;
        self
    }

    /// States whether this node holds the role now. A holder keeps it against members that fit equally well.
    #[must_use]
    pub fn held(mut self, is_held: bool) -> Self {
        self.is_held = is_held;
        self
    }
}

/// A member's ability to hold a role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Offer {
    /// The role's name.
    pub role: String,
    /// How well the member meets its needs.
    pub fit: Fit,
    /// The need that limits the fit, if one does.
    pub reason: Option<String>,
    /// Whether the member holds the role now.
    pub holds: bool,
}

crate::requests! {
    /// Returns the member's offer for one role, or for all that are in use.
    RoleOffers(Option<String>) -> Vec<Offer>;
}

/// The roles of one module.
struct Source {
    host: Host,
    list: Box<dyn Fn() -> Vec<Role> + Send + Sync>,
}

impl Registry {
    /// Responds to other members' requests for offers. Only `stead-node` calls this.
    pub fn serve_role_offers(&self, owner: &'static str) {
        self.handle(owner, self, |registry, RoleOffers(wanted)| async move {
            Ok(registry.local_offers(wanted.as_deref()).await)
        });
    }

    /// This node's offer for one role, or for all that are in use.
    fn local_offers<'a>(&'a self, wanted: Option<&'a str>) -> BoxFuture<'a, Vec<Offer>> {
        Box::pin(async move {
            let mut offers = Vec::new();
            for source in self.services::<Source>() {
                let mut roles = (source.list)();
                roles.retain(|role| wanted.is_none_or(|wanted| wanted == role.name));
                offers.extend(join_all(roles.iter().map(|role| source.host.offer(role))).await);
            }
            offers
        })
    }
}

impl Host {
    /// Offers this node for the roles that `list` returns, until the module stops. It must return only roles that are
    /// in use, and must not block.
    pub fn offer_roles(&self, list: impl Fn() -> Vec<Role> + Send + Sync + 'static) {
        self.provide(Arc::new(Source { host: self.clone(), list: Box::new(list) }));
    }

    /// The offers of the members that store data, for one role or for all. It needs no leader.
    pub async fn role_offers(&self, role: Option<&str>) -> Responses<Vec<Offer>> {
        let request = RoleOffers(role.map(str::to_owned));
        let mut members = self.cluster().peer_ids();
        members.push((self.context().node.clone(), self.is_witness()));

        let mut requests = Vec::new();
        for (node, _) in members.into_iter().filter(|(_, is_witness)| !is_witness) {
            let request = &request;
            requests.push(async move {
                let response = self.request(&node, request, SURVEY_TIMEOUT).await;
                (node, response)
            });
        }
        join_all(requests).await
    }

    /// The member that should hold a role now. Members can disagree for a moment, and each side of a partition has its
    /// own holder, so the work must tolerate duplicates or guard its writes.
    pub async fn role_holder(&self, role: &Role) -> Option<NodeId> {
        let offers = self.role_offers(Some(&role.name)).await;
        let leader = self.cluster().leader_name().filter(|_| role.follows_leader);
        let claims =
            |offers: &Result<Vec<Offer>, MemberError>| offers.iter().flatten().any(|offer| offer.holds);
        let claimant = offers.iter().filter(|(_, offers)| claims(offers)).map(|(node, _)| node).min();

        self.place(role, &offers, leader.as_ref().or(claimant)).await
    }

    /// Applies the rule to the offers for one role.
    async fn place(
        &self,
        role: &Role,
        offers: &Responses<Vec<Offer>>,
        incumbent: Option<&NodeId>,
    ) -> Option<NodeId> {
        let mut candidates = Vec::new();
        for (node, response) in offers {
            let holds = incumbent == Some(node);
            let is_preferred = role.preferred.as_ref() == Some(node);

            let fit = match response {
                Ok(offers) => offers.first().map_or(Fit::Unable, |offer| offer.fit),
                // During an upgrade, a member of the previous release makes no offers, but keeps a role that it has.
                Err(MemberError::Unsupported) if is_preferred => Fit::Preferred,
                Err(MemberError::Unsupported) if holds && self.is_draining(node) => Fit::LastResort,
                Err(MemberError::Unsupported) if holds => Fit::Able,
                // One slow response, or one broken path, must not move a role.
                Err(_) if holds && !self.is_offline(node).await => Fit::Preferred,
                Err(_) => Fit::Unable,
            };
            candidates.push(Candidate { node, fit, holds });
        }
        choose(candidates).cloned()
    }

    fn is_draining(&self, node: &NodeId) -> bool {
        self.cluster().members().iter().any(|member| member.node == *node && member.draining)
    }

    /// Whether the leader has lost contact with a member.
    async fn is_offline(&self, node: &NodeId) -> bool {
        let members = self.cluster().nodes().await;
        members.iter().any(|member| member.node == *node && member.up == Some(false))
    }
}
