//! The stored form of a membership. DAG-CBOR maps have text keys only, so the members are a list.

use crate::types::{LogId, Member, StoredMembership, id_in, id_out};
use openraft::Membership;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The stored form of a membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Members {
    /// One set of voters, or two while it changes.
    configs: Vec<BTreeSet<u64>>,
    nodes: Vec<(u64, Member)>,
}

impl Members {
    pub fn of(membership: &Membership<u64, Member>) -> Self {
        Self {
            configs: membership.get_joint_config().clone(),
            nodes: membership.nodes().map(|(id, member)| (*id, member.clone())).collect(),
        }
    }

    pub fn membership(self) -> Result<Membership<u64, Member>, String> {
        let mut nodes: BTreeMap<u64, Member> = self.nodes.into_iter().collect();
        // Members of one release report the same features, so one copy serves all of them.
        let mut distinct = BTreeSet::new();
        for member in nodes.values_mut() {
            distinct.insert(member.features.clone());
            if let Some(shared) = distinct.get(&member.features) {
                member.features = shared.clone();
            }
        }
        Membership::new(self.configs, nodes).map_err(|error| error.to_string())
    }
}

/// The content of the state machine's marker: the last applied entry, and the membership at that entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DriverState {
    version: u16,
    applied: (u64, u64),
    members_at: Option<(u64, u64)>,
    members: Members,
}

impl DriverState {
    const VERSION: u16 = 1;

    pub fn new(applied: &LogId, membership: &StoredMembership) -> Self {
        Self {
            version: Self::VERSION,
            applied: id_out(applied),
            members_at: membership.log_id().as_ref().map(id_out),
            members: Members::of(membership.membership()),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_ipld_dagcbor::to_vec(self).expect("numbers, text and lists encode")
    }

    pub fn decode(bytes: &[u8]) -> Result<(LogId, StoredMembership), String> {
        let state: Self = serde_ipld_dagcbor::from_slice(bytes).map_err(|error| error.to_string())?;
        if state.version != Self::VERSION {
            return Err(format!("unknown format {}", state.version));
        }
        let applied = id_in(state.applied);
        let members_at = state.members_at.map(id_in);
        Ok((applied, StoredMembership::new(members_at, state.members.membership()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn decoded_members_keep_their_features_and_share_equal_ones() {
        let member = |feature: &str| Member {
            features: BTreeSet::from([feature.to_owned()]).into(),
            ..Member::default()
        };
        let stored = Members {
            configs: vec![BTreeSet::from([1])],
            nodes: vec![(1, member("new")), (2, member("old")), (3, member("new"))],
        };
        let membership = stored.clone().membership().unwrap();
        assert_eq!(Members::of(&membership), stored);
        let features = |number| &membership.get_node(&number).unwrap().features;
        assert!(Arc::ptr_eq(features(1), features(3)));
    }
}
