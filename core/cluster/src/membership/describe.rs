//! Keeps each member's label, addresses and failure domains current in the membership.

use super::Membership;
use crate::error::ClusterError;
use crate::mesh::{Description, Reply, Request};
use crate::types::Member;
use futures::future::BoxFuture;
use openraft::ChangeMembers;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_event::NodeId;

/// Request timeout.
const DESCRIBE: Duration = Duration::from_secs(10);

fn says(member: &Member, about: &Description) -> bool {
    (&member.label, &member.addresses, &member.facts) == (&about.label, &about.addresses, &about.facts)
}

impl Membership {
    pub(crate) fn describe(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            let about = self.about();
            let own =
                self.consensus.members().into_iter().find(|(number, _)| *number == self.consensus.number);
            if own.is_none_or(|(_, member)| says(&member, &about)) {
                return Ok(());
            }
            if self.consensus.is_leader() {
                let _guard = self.change_lock.lock().await;
                return self.describe_member(&self.consensus.node, &about).await;
            }
            let Some(leader) = self.consensus.leader_name() else {
                return Ok(());
            };
            match self.consensus.mesh()?.request(&leader, &Request::Describe(about), DESCRIBE).await {
                Ok(Reply::Done | Reply::NotLeader) => Ok(()),
                Ok(other) => Err(ClusterError::Mesh(other.unexpected().to_string())),
                Err(error) => Err(ClusterError::Mesh(error.to_string())),
            }
        })
    }

    /// Updates the leader's record; a founder never sent a join request. The caller holds the change lock.
    pub(super) async fn describe_self(&self) -> Result<(), ClusterError> {
        let about = self.about();
        self.describe_member(&self.consensus.node, &about).await
    }

    /// Updates a follower's record.
    pub(crate) async fn handle_describe(
        &self,
        node: &NodeId,
        about: &Description,
    ) -> Result<(), ClusterError> {
        let _guard = self.change_lock.lock().await;
        self.describe_member(node, about).await
    }

    async fn describe_member(&self, node: &NodeId, about: &Description) -> Result<(), ClusterError> {
        let differs = |member: &Member| !says(member, about);
        self.set_member(node, differs, |member| {
            member.label.clone_from(&about.label);
            member.addresses.clone_from(&about.addresses);
            member.facts.clone_from(&about.facts);
        })
        .await
    }

    /// Applies `change` to a member's record if `when` holds.
    pub(super) async fn set_member(
        &self,
        node: &NodeId,
        when: impl FnOnce(&Member) -> bool,
        change: impl FnOnce(&mut Member),
    ) -> Result<(), ClusterError> {
        let members = self.consensus.members().into_iter();
        let own = members.into_iter().find(|(_, member)| member.name == node.0);
        let (number, mut member) =
            own.ok_or_else(|| ClusterError::Refused(format!("{node} is not a member")))?;
        if !when(&member) {
            return Ok(());
        }
        change(&mut member);
        self.change(ChangeMembers::SetNodes(BTreeMap::from([(number, member)]))).await
    }

    fn about(&self) -> Description {
        let peer_options = self.consensus.peer_options.as_ref();
        let said = peer_options.map(|peer_options| (peer_options.label.clone(), peer_options.facts.get()));
        let (label, facts) = said.unwrap_or_default();
        // A node without a mesh has no addresses.
        let mesh = self.consensus.link.get();
        let mut addresses = mesh.map(|mesh| mesh.addresses()).unwrap_or_default();
        // Sorted for comparison.
        addresses.sort();
        Description { label, addresses, facts }
    }
}

#[cfg(test)]
mod tests {
    use crate::start;
    use crate::testing::{Fake, options_of_several};
    use std::time::Duration;
    use stead_placement::Facts;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_that_is_alone_says_what_it_is_now() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = start(options_of_several(dir.path(), false), Box::new(Fake::default()), None)
            .await
            .expect("starts");
        let mut facts = Facts::default();
        facts.domains.circuit = Some("hall".into());
        log.consensus.peer_options.as_ref().expect("is given").facts.set(facts.clone());
        for _ in 0..600 {
            log.describe().await.expect("is told");
            if log.consensus.members().iter().all(|(_, member)| member.facts == facts) {
                return log.stop().await.expect("stops");
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("the membership never says it");
    }
}
