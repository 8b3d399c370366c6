//! The placement rule, as pure functions of the members' offers.

use super::Offer;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use stead_event::NodeId;

/// How well a member meets the needs of a role, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fit {
    /// It never holds the role.
    Unable,
    /// It can hold the role, but some or all users would lose the service.
    LastResort,
    /// It meets all needs.
    Able,
    /// It also owns the role, or a setting names it.
    Preferred,
}

/// A reachable member that competes for a role.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The member.
    pub node: &'a NodeId,
    /// How well it meets the needs.
    pub fit: Fit,
    /// Whether it holds the role now.
    pub holds: bool,
}

impl<'a> From<&'a NodeId> for Candidate<'a> {
    fn from(node: &'a NodeId) -> Self {
        Self { node, fit: Fit::Able, holds: false }
    }
}

/// Picks the best fit, then the present holder, then the lowest id. Members of different releases must agree on this.
pub fn choose<'a>(candidates: impl IntoIterator<Item = Candidate<'a>>) -> Option<&'a NodeId> {
    let able = candidates.into_iter().filter(|candidate| candidate.fit > Fit::Unable);
    let best = able.max_by_key(|candidate| (candidate.fit, candidate.holds, Reverse(candidate.node)));
    best.map(|candidate| candidate.node)
}

/// Applies the rule for a module that polls the members itself, and logs each move.
pub struct Election {
    role: String,
    elected: Mutex<Option<NodeId>>,
}

impl Election {
    /// `role` names the work in the log.
    pub fn new(role: impl Into<String>) -> Self {
        Self { role: role.into(), elected: Mutex::default() }
    }

    /// Returns the [chosen](choose) member.
    pub fn elect<'a>(
        &self,
        candidates: impl IntoIterator<Item = impl Into<Candidate<'a>>>,
    ) -> Option<&'a NodeId> {
        let elected = choose(candidates.into_iter().map(Into::into));
        let previous = std::mem::replace(&mut *self.elected.lock(), elected.cloned());

        match elected {
            _ if previous.as_ref() == elected => {}
            Some(node) => tracing::info!(role = self.role, node = %node.short(), "a node takes over a role"),
            None => tracing::warn!(role = self.role, "no reachable node can hold a role"),
        }
        elected
    }

    /// Forgets the result, when this node stops taking part.
    pub fn withdraw(&self) {
        *self.elected.lock() = None;
    }
}

/// The offers for one role.
pub struct Forecast<'a> {
    /// The role's name.
    pub role: &'a str,
    offers: Vec<(&'a NodeId, &'a Offer)>,
}

/// Groups the members' offers by role.
pub fn forecast<'a>(offers: impl IntoIterator<Item = (&'a NodeId, &'a Offer)>) -> Vec<Forecast<'a>> {
    let mut by_role = BTreeMap::<&str, Vec<_>>::new();
    for (node, offer) in offers {
        by_role.entry(&offer.role).or_default().push((node, offer));
    }
    by_role.into_iter().map(|(role, offers)| Forecast { role, offers }).collect()
}

impl<'a> Forecast<'a> {
    /// The member that would hold the role without the lost ones, and its offer.
    pub fn holder(&self, is_lost: impl Fn(&NodeId) -> bool) -> Option<(&'a NodeId, &'a Offer)> {
        let remaining = self.offers.iter().filter(|(node, _)| !is_lost(node));
        let candidates =
            remaining.map(|&(node, offer)| Candidate { node, fit: offer.fit, holds: offer.holds });
        let chosen = choose(candidates)?;
        self.offers.iter().copied().find(|(node, _)| *node == chosen)
    }

    /// Whether the service works now, and would stop or get worse without the lost members.
    pub fn stops(&self, is_lost: impl Fn(&NodeId) -> bool) -> bool {
        let fit = |holder: Option<(_, &Offer)>| holder.map_or(Fit::Unable, |(_, offer)| offer.fit);
        fit(self.holder(is_lost)) < fit(self.holder(|_| false)).min(Fit::Able)
    }

    /// The members that could take the role over without a loss of service.
    pub fn standby(&self) -> Vec<&'a NodeId> {
        let Some((holder, held)) = self.holder(|_| false) else {
            return Vec::new();
        };
        let others = self.offers.iter().filter(|(node, _)| *node != holder);
        others.filter(|(_, offer)| offer.fit >= held.fit.min(Fit::Able)).map(|(node, _)| *node).collect()
    }

    /// Each member that does not meet a need, with the reason.
    pub fn limits(&self) -> impl Iterator<Item = (&'a NodeId, &'a str)> {
        self.offers.iter().filter_map(|&(node, offer)| Some((node, offer.reason.as_deref()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes() -> [NodeId; 3] {
        ["a", "b", "c"].map(|id| NodeId(id.repeat(64)))
    }

    #[test]
    fn fit_outranks_the_holder_which_outranks_the_id() {
        let [a, b, c] = nodes();
        let candidate = |node, fit, holds| Candidate { node, fit, holds };

        assert_eq!(choose([&c, &a, &b].map(Candidate::from)), Some(&a));
        assert_eq!(choose([candidate(&a, Fit::Able, false), candidate(&b, Fit::Able, true)]), Some(&b));
        assert_eq!(choose([candidate(&a, Fit::LastResort, true), candidate(&b, Fit::Able, false)]), Some(&b));
        assert_eq!(choose([candidate(&a, Fit::Able, true), candidate(&c, Fit::Preferred, false)]), Some(&c));
        assert_eq!(choose([candidate(&a, Fit::Unable, true)]), None);
    }

    #[test]
    fn a_role_stops_if_only_a_worse_fit_remains() {
        let nodes = nodes();
        let stops_without_the_first = |fits: [Fit; 3]| {
            let offers = fits.map(|fit| Offer { role: "test".into(), fit, reason: None, holds: false });
            forecast(nodes.iter().zip(&offers))[0].stops(|node| *node == nodes[0])
        };

        assert!(!stops_without_the_first([Fit::Preferred, Fit::Unable, Fit::Able]));
        assert!(stops_without_the_first([Fit::Preferred, Fit::Unable, Fit::Unable]));
        assert!(stops_without_the_first([Fit::Able, Fit::LastResort, Fit::Unable]));
        assert!(!stops_without_the_first([Fit::LastResort; 3]));
        assert!(!stops_without_the_first([Fit::Unable; 3]));
    }
}
