//! Who is a member, who votes: changed by whoever leads, one change at a time.
//!
//! An odd number of members vote (1, 3, 5); the others follow. It is kept so by itself: a follower that is up to
//! date is made a voter when two can be, and one that is lost for a while makes room for one that is there.

mod admit;
mod describe;
mod drain;
mod drill;
mod errands;
mod features;
mod health;
mod heard;
mod nearby;
mod rest;
mod room;
mod survive;
mod voters;

pub use errands::Errands;
pub(crate) use features::Features;
pub use features::RequiredFeatures;
pub use health::NodeStatus;
pub(crate) use heard::Heard;
pub use rest::Call;
pub(crate) use rest::Rest;
pub(crate) use survive::Sets;
pub use survive::Survival;

use crate::mesh::{Ask, Incarnation, Mesh, MeshError, MeshOptions, Reply, Traffic};
use crate::service::Answers;
use crate::types::Member;
use crate::{ClusterError, RaftLog};
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::TaskKind;

/// How long others are asked how they are.
const ASK: Duration = Duration::from_secs(3);
/// How often it is looked whether this node is where the others were told.
const HELLO: Duration = Duration::from_secs(2);

impl RaftLog {
    /// Opens the mesh, if it is not open.
    pub(crate) async fn open_mesh(self: &Arc<Self>) -> Result<(), ClusterError> {
        if self.link.get().is_some() {
            return Ok(());
        }
        let _one = self.admitting.lock().await;
        if self.link.get().is_some() {
            return Ok(());
        }
        let together = self.together.as_ref().ok_or_else(|| {
            ClusterError::Refused(
                "this node was started without what it takes to have others beside it".into(),
            )
        })?;
        let mesh = match &together.door {
            Some(door) => door.0.clone(),
            None => {
                let starts = |error| ClusterError::io("cannot count this start")(error);
                let options = MeshOptions {
                    incarnation: Incarnation::of_start(&self.dir, self.lot).map_err(starts)?,
                    secret: together.secret,
                    listen: together.listen,
                    relay: together.relay.clone(),
                    tasks: self.tasks.clone(),
                };
                Mesh::start(options).await?
            }
        };
        let process = mesh.incarnation();
        let opened = self
            .link
            .integrity
            .open(&self.dir, (process.start, process.lot), self.last_index());
        opened.map_err(ClusterError::io("cannot record this start"))?;
        for (node, addresses) in &together.known {
            mesh.learn(node, addresses.iter().copied());
        }
        self.link.set(mesh.clone());
        for (_, member) in self.members() {
            self.link.reachable(&member);
        }
        if let Some(told) = &together.told {
            if !self.has_member(&told.node) {
                tracing::warn!(node = %told.node, "the ticket is not of a member of this node's cluster");
            }
            mesh.hear(&told.node, told.addresses.iter().copied());
        }
        let answers = Arc::new(Answers::new(Arc::downgrade(self)));
        self.machine.set_source(answers.clone());
        mesh.serve(answers);
        if together.announce {
            self.introduce(mesh.listens_at()).await;
        }
        together.store.set_elsewhere(Arc::new(crate::copies::Copies::new(
            Arc::downgrade(self),
            tokio::runtime::Handle::current(),
        )));
        let keep = voters::keep(Arc::downgrade(self), together.level.clone());
        self.tasks.spawn(TaskKind::Core, "voters", keep);
        let with = (together.level.clone(), together.wants.clone());
        let level = crate::copies::level(Arc::downgrade(self), together.store.clone(), with.0, with.1);
        self.tasks.spawn(TaskKind::Core, "copies", level);
        let monitor = crate::integrity::monitor(Arc::downgrade(self));
        self.tasks.spawn(TaskKind::Core, "integrity", monitor);
        let hello = hello(Arc::downgrade(self));
        self.tasks.spawn(TaskKind::Core, "hello", hello);
        Ok(())
    }

    /// The port of the mesh, where it is open.
    pub fn mesh_port(&self) -> Option<u16> {
        self.link.get().map(|mesh| mesh.port())
    }

    pub(crate) fn mesh(&self) -> Result<Arc<Mesh>, ClusterError> {
        let mesh = self.link.get().cloned();
        mesh.ok_or_else(|| ClusterError::Refused("this node has no others beside it".into()))
    }

    /// Every member, by number.
    pub(crate) fn members(&self) -> Vec<(u64, Member)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        members.nodes().map(|(n, member)| (*n, member.clone())).collect()
    }

    /// The other members by what people call them, and what goes over the mesh to each; nothing where no connection is.
    pub fn traffic(&self) -> Vec<(NodeId, String, Option<Traffic>)> {
        let mesh = self.link.get();
        let others = self.members().into_iter().map(|(_, member)| member);
        others
            .filter(|member| member.name != self.node.0)
            .map(|member| {
                let node = NodeId(member.name);
                let traffic = mesh.and_then(|mesh| mesh.traffic(&node));
                (node, member.label, traffic)
            })
            .collect()
    }

    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().voter_ids().collect()
    }

    /// Who votes. Two sets while the second takes the place of the first: each has to agree to everything.
    pub(crate) fn voter_sets(&self) -> Vec<BTreeSet<u64>> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().get_joint_config().clone()
    }

    /// Asks every other member at once.
    pub(crate) async fn ask_others(
        &self,
        ask: &Ask,
        limit: Duration,
    ) -> Vec<(NodeId, Result<Reply, MeshError>)> {
        let Some(mesh) = self.link.get() else {
            return Vec::new();
        };
        let asking = self.others().into_iter().map(|node| async move {
            let reply = mesh.ask(&node, ask, limit).await;
            (node, reply)
        });
        futures::future::join_all(asking).await
    }

    /// The other members; as long as the log names none, those that were there when this node was let in.
    fn others(&self) -> Vec<NodeId> {
        let members = self.members();
        if members.is_empty() {
            let known = self.together.iter().flat_map(|together| &together.known);
            let others = known.map(|(node, _)| node).filter(|node| **node != self.node);
            return others.cloned().collect();
        }
        let others = members.iter().filter(|(number, _)| *number != self.number);
        others.map(|(_, member)| self.link.reachable(member)).collect()
    }
}

/// Tells the others where this node is, so that a changed address or port is known before anybody needs it.
async fn hello(log: Weak<RaftLog>) {
    let (mut told, mut announced) = (Vec::new(), None);
    loop {
        let Some(strong) = log.upgrade() else { return };
        if strong.is_stopping() {
            return;
        }
        if let Ok(mesh) = strong.mesh() {
            let own = mesh.addresses();
            // Who was let in a moment ago, and does not know the others yet, would seem to be a cluster of its own.
            let said = strong.cluster().map(|cluster| (cluster, own.clone()));
            if let Some((cluster, addresses)) = said.as_ref().filter(|_| said != announced) {
                strong.announce_at(cluster, addresses);
                announced = said;
            }
            // One member may have refused this node only because it had not heard of it yet: then another answers.
            let silent = strong.leader().is_none() || strong.is_removed();
            if own != told || silent {
                let greeted = strong.ask_others(&Ask::Hello(own.clone()), ASK).await;
                if greeted.iter().all(|(_, reply)| reply.is_ok()) {
                    told = own;
                }
            }
            strong.hear_of_members().await;
            if let Err(error) = strong.publish_features().await {
                tracing::debug!(%error, "cannot report features to the leader");
            }
            if let Err(error) = strong.describe().await {
                tracing::debug!(%error, "the others do not know yet what this node is");
            }
            if let Err(error) = strong.say_awake().await {
                tracing::debug!(%error, "the others do not know yet that this node is awake");
            }
        }
        drop(strong);
        tokio::time::sleep(HELLO).await;
    }
}
