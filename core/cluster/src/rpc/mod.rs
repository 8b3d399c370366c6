//! RPC handlers for peer requests.

mod snapshot;

use crate::convert::{append_in, appended_out, vote_in, vote_out, vote_request, voted_out};
use crate::error::ClusterError;
use crate::machine::SnapshotContent;
use crate::members::DriverState;
use crate::membership::Membership;
use crate::mesh::{Reply, Request, Service, SnapshotOffer};
use crate::options::PeerOptions;
use crate::replication::RPC_THREADS;
use crate::reports::QuarantineKind;
use crate::types::{TypeConfig, id_in};
use async_trait::async_trait;
use futures::future::join_all;
use openraft::raft::TransferLeaderRequest;
use openraft::storage::Snapshot;
use openraft::type_config::alias::SnapshotMetaOf;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_block::Store;
use stead_event::{NodeId, Position, Tenant};
use stead_placement::rules;
use stead_runtime::{TaskKind, blocking};

/// Maximum log lines per reply.
const LINES: usize = 2048;
/// Maximum CIDs per reply.
const NAMES: usize = 4096;
/// Delay before stopping, so that the reply is sent first.
const STOP_DELAY: Duration = Duration::from_millis(200);

fn peer_options(membership: &Membership) -> io::Result<&PeerOptions> {
    let peer_options = membership.consensus.peer_options.as_ref();
    peer_options.ok_or_else(|| io::Error::other("this node was started without peer services"))
}

/// Dispatches requests to the components. The reference is weak, because they own the mesh.
pub(crate) struct RpcHandler {
    membership: Weak<Membership>,
}

impl RpcHandler {
    pub fn new(membership: Weak<Membership>) -> Self {
        Self { membership }
    }

    /// The number of blocks fetched; `None` if the node is stopping.
    fn came(&self) -> Option<u64> {
        let membership =
            self.membership.upgrade().filter(|membership| !membership.consensus.is_stopping())?;
        Some(membership.replication.progress.now().fetched)
    }

    fn membership(&self) -> io::Result<Arc<Membership>> {
        self.membership.upgrade().ok_or_else(|| io::Error::other("this node is stopping"))
    }

    async fn raft(&self, membership: &Membership, from: &NodeId, request: Request) -> io::Result<Reply> {
        Ok(match request {
            Request::Append(append) => {
                let mut append = append_in(append)?;

                // A leader that this node does not know yet may be a witness too.
                if let Some(key) = peer_options(membership)?.sealing_key
                    && !membership.consensus.is_storage_member(from)
                {
                    append.entries = key.open_entries(append.entries).await?;
                }

                let answer = membership.consensus.raft.append_entries(append).await;
                Reply::Append(appended_out(&answer.map_err(io::Error::other)?))
            }
            // A leader that transfers leadership has given up its lease.
            Request::Vote(vote) if !vote.transfer && membership.consensus.in_vote_delay() => {
                return Err(io::Error::other("this node has just started and cannot vote yet"));
            }
            Request::Vote(vote) => {
                let request = vote_request(&vote);
                let answer = if vote.pre {
                    membership.consensus.raft.pre_vote(request).await
                } else {
                    membership.consensus.raft.vote(request).await
                };
                Reply::Vote(voted_out(&answer.map_err(io::Error::other)?))
            }
            // A transfer starts an election even if elections are disabled.
            Request::Transfer(_, to, _)
                if to == membership.consensus.number && membership.consensus.disk_stall().is_some() =>
            {
                return Err(io::Error::other("this node's disk is stalled"));
            }
            Request::Transfer(vote, to, last) => {
                let request = TransferLeaderRequest::<TypeConfig>::new(vote_in(vote), to, last.map(id_in));
                let done = membership
                    .consensus
                    .raft
                    .handle_transfer_leader(request)
                    .await
                    .map_err(io::Error::other)?;
                done.map_err(|error| io::Error::other(format!("{error:?}")))?;
                Reply::Done
            }
            other => return Err(io::Error::other(format!("not a Raft request: {other:?}"))),
        })
    }

    async fn snapshot(
        &self,
        membership: &Membership,
        from: NodeId,
        offer: SnapshotOffer,
    ) -> io::Result<Reply> {
        let (applied, last_membership) = DriverState::decode(&offer.marker.1).map_err(io::Error::other)?;
        let meta = SnapshotMetaOf::<TypeConfig> { last_log_id: Some(applied), last_membership };
        let snapshot = SnapshotContent { from: Some(from), heads: offer.heads, views: Default::default() };
        let snapshot = Snapshot { meta, snapshot };

        let integrity = membership.consensus.link.integrity.clone();
        let dir = membership.consensus.dir.clone();
        let mirror = membership.consensus.mirror.clone();
        let last_index = membership.consensus.last_index();
        blocking(move || integrity.save_high_water_mark(&dir, &mirror, last_index)).await?;

        let installed = membership.consensus.raft.install_full_snapshot(vote_in(offer.vote), snapshot).await;
        let vote = installed.map_err(io::Error::other)?.vote;
        Ok(Reply::Snapshot(vote_out(&vote)))
    }

    async fn lines(&self, membership: &Membership, tenant: Tenant, after: Position) -> io::Result<Reply> {
        let tail = peer_options(membership)?.tail.clone();
        let lines = blocking(move || tail.read_unparsed(&tenant, after + 1, LINES)).await;
        let lines = lines.map_err(io::Error::other)?;
        Ok(Reply::Lines(lines.into_iter().map(|line| line.bytes).collect()))
    }

    async fn blocks(
        &self,
        membership: &Arc<Membership>,
        from: &NodeId,
        request: Request,
    ) -> io::Result<Reply> {
        let store = peer_options(membership)?.store.clone();
        let epoch = membership.replication.epoch();
        if let Request::ListAt(_, asked) | Request::ListIn(_, _, asked) | Request::Digests(_, asked) = request
            && !rules::may_list(epoch.membership, asked)
        {
            return Err(io::Error::other("this node has not received the request's membership version yet"));
        }

        // The join may still be undone, so no write may count on this node.
        if matches!(request, Request::Put(_) | Request::PutInReserve(_) | Request::Promise(_))
            && !membership.consensus.machine.installing_snapshot()
            && membership.consensus.machine.progress.lock().applied.is_none()
        {
            return Err(io::Error::other("this node has not started to receive the log yet"));
        }

        Ok(match request {
            Request::List(after) | Request::ListAt(after, _) => {
                let mut names = store.list(after, NAMES).await.map_err(io::Error::other)?;
                let next = (names.len() == NAMES).then(|| names.last().copied()).flatten();
                names.retain(|cid| epoch.owners(cid).contains(from));
                Reply::List(names, next)
            }
            Request::ListIn(partitions, after, _) => {
                let page = blocking(move || store.names_in(&partitions, after)).await;
                let (mut names, next) = page.map_err(io::Error::other)?;
                names.retain(|cid| epoch.owners(cid).contains(from));
                Reply::List(names, next)
            }
            Request::Digests(root, _) => {
                let summary = membership.replication.summary(&store).await;
                let digests = summary.map_err(io::Error::other)?.offered(from);
                Reply::Digests((crate::replication::root(&digests) != root).then_some(digests))
            }
            Request::Get(cids) => {
                let (blocks, _) = RPC_THREADS.run(move || crate::replication::read_some(&store, cids)).await;
                Reply::Blocks(blocks)
            }
            Request::Ages(names) => {
                let ages = RPC_THREADS.run(move || store.ages(&names)).await;
                let ages = ages.map_err(io::Error::other)?.into_iter();
                Reply::Ages(ages.map(|(cid, age)| (cid, age.as_secs())).collect())
            }
            Request::Has(cids) => {
                let found = RPC_THREADS.run(move || store.has_each(&cids)).await;
                Reply::Has(found.map_err(io::Error::other)?)
            }
            Request::ReadBack(names) => match membership.replication.read_back_local(names).await {
                Ok(intact) => Reply::Has(intact),
                Err(error) => Reply::Unreadable(error.to_string()),
            },
            Request::ReadBackPass(duration) => {
                membership.replication.handle_pass(duration);
                Reply::Done
            }
            Request::Promise(names) => {
                let had = crate::replication::promise(&membership.replication, &store, names).await;
                Reply::Promised(had.map_err(io::Error::other)?)
            }
            Request::Put(blocks) => {
                RPC_THREADS
                    .run(move || crate::replication::keep(store.local_writer(), blocks))
                    .await
                    .map_err(io::Error::other)?;
                Reply::Done
            }
            Request::PutInReserve(blocks) => {
                let mut writer = store.local_writer();
                writer.use_reserve();
                RPC_THREADS
                    .run(move || crate::replication::keep(writer, blocks))
                    .await
                    .map_err(io::Error::other)?;
                Reply::Done
            }
            other => return Err(io::Error::other(format!("not a block request: {other:?}"))),
        })
    }

    async fn members(
        &self,
        membership: &Arc<Membership>,
        from: NodeId,
        request: Request,
    ) -> Result<Reply, ClusterError> {
        Ok(match request {
            Request::Hello(addresses) => {
                membership.consensus.mesh()?.relearn(&from, addresses);
                Reply::Done
            }
            Request::Meet(commitment) => membership.joins.meet(&from, &commitment, &membership.consensus.rng),
            Request::Knock(request) => {
                membership.features.check(&request)?;
                membership.joins.note(&from, &membership.consensus.node, request).err().unwrap_or(Reply::Done)
            }
            Request::Join(request) => {
                membership.consensus.mesh()?.relearn(&from, request.addresses.iter().copied());
                membership.joins.wait(from, &membership.consensus.node, request).await
            }
            Request::Approve(code) => Reply::Approved(membership.handle_approve(&code).await?),
            Request::Admit(node, request) if membership.consensus.is_leader() => {
                Reply::Grant(membership.handle_admit(&node, &request).await?)
            }
            Request::Remove(node) if membership.consensus.is_leader() => {
                membership.handle_remove(&node, None).await?;
                Reply::Done
            }
            Request::RemoveAt(node, judged) if membership.consensus.is_leader() => {
                let gone = membership.handle_remove(&node, Some(judged)).await?;
                if gone { Reply::Done } else { Reply::Changed }
            }
            Request::Describe(about) if membership.consensus.is_leader() => {
                membership.handle_describe(&from, &about).await?;
                Reply::Done
            }
            Request::Features(features, seen) if membership.consensus.is_leader() => {
                membership.record_features(&from, features, seen).await?;
                Reply::Done
            }
            Request::Drain(node, drain) if membership.consensus.is_leader() => {
                membership.handle_drain(&node, drain).await?;
                Reply::Done
            }
            Request::Sleep(true) if membership.consensus.is_leader() => {
                membership.handle_sleep(&from).await?;
                Reply::Done
            }
            Request::Sleep(false) if membership.consensus.is_leader() => {
                membership.handle_wake(&from).await?;
                Reply::Done
            }
            Request::Drill(seconds) => {
                membership.handle_drill(seconds)?;
                Reply::Done
            }
            Request::Extension(payload) => Reply::Extension(membership.handle_extension(payload).await?),
            Request::Copies => Reply::Copies(membership.replication.local_progress()),
            Request::Uploading => Reply::Uploading(membership.replication.own_uploads()),
            Request::Waiting => Reply::Waiting(membership.joins.waiting()),
            Request::Members(known) => membership.consensus.members_since(known),
            Request::Stop => {
                let stopping = membership.consensus.clone();
                membership.consensus.tasks.spawn(TaskKind::Core, "stop", async move {
                    tokio::time::sleep(STOP_DELAY).await;
                    stopping.request_cluster_stop();
                });
                Reply::Done
            }
            Request::ModulesStopped => Reply::ModulesStopped(membership.consensus.has_stopped_modules()),
            // A node that is installing a snapshot must not become the leader.
            Request::HasRoom if membership.consensus.machine.installing_snapshot() => {
                Reply::Refused("this node is installing a snapshot".into())
            }
            Request::Sees if membership.consensus.machine.installing_snapshot() => Reply::Sees(Vec::new()),
            Request::HasRoom | Request::Sees if membership.consensus.is_disk_slow() => {
                Reply::Refused("this node is waiting for its disk".into())
            }
            Request::HasRoom if membership.consensus.has_space() => Reply::Done,
            Request::HasRoom => Reply::Refused("this node's disk is full".into()),
            Request::Sees => Reply::Sees(membership.reachable_peers().await),
            Request::Connections => Reply::Connections(membership.connections()),
            Request::Health => Reply::Health(membership.consensus.health()),
            _ => Reply::NotLeader,
        })
    }
}

#[async_trait]
impl Service for RpcHandler {
    fn is_member(&self, node: &NodeId) -> bool {
        self.membership.upgrade().is_some_and(|membership| membership.consensus.has_member(node))
    }

    fn refused(&self) {
        if let Some(membership) = self.membership.upgrade() {
            membership.consensus.gossip.note_refused();
        }
    }

    fn superseded(&self, by: &NodeId, why: &str) {
        if let Some(membership) = self.membership.upgrade() {
            membership.consensus.enter_quarantine(
                QuarantineKind::Superseded,
                format!("node {} reports: {why}", membership.consensus.display_name(by)),
            );
        }
    }

    fn last_verified_run(&self, node: &NodeId) -> Option<(u64, u64)> {
        self.membership.upgrade()?.consensus.link.integrity.last_verified_run(node)
    }

    async fn answer(&self, from: NodeId, request: Request) -> Reply {
        let membership = match self.membership() {
            Ok(membership) => membership,
            Err(error) => return Reply::Refused(error.to_string()),
        };
        if let Err(error) = membership.consensus.require_verified(&from, &request).await {
            return Reply::Refused(error.to_string());
        }
        if matches!(request, Request::Get(_) | Request::Put(_) | Request::Propose(_) | Request::ProposeAll(_))
        {
            membership.request_count.fetch_add(1, Ordering::Relaxed);
        }
        let answered = match request {
            request @ (Request::Append(_) | Request::Vote(_) | Request::Transfer(..)) => {
                self.raft(&membership, &from, request).await
            }
            Request::Verify(request) => membership.consensus.handle_verify(&from, request).await,
            Request::Snapshot(offer) => self.snapshot(&membership, from, offer).await,
            Request::Propose(cbor) => Ok(Reply::Proposed(membership.consensus.take(&from, cbor).await)),
            Request::ProposeAll(appends) => {
                let taken = appends.into_iter().map(|cbor| membership.consensus.take(&from, cbor));
                Ok(Reply::ProposedAll(join_all(taken).await))
            }
            Request::ReadIndex => Ok(Reply::ReadIndex(membership.consensus.read_index().await)),
            Request::Renew(renewal) => membership
                .consensus
                .handle_renew(&renewal)
                .await
                .map(Reply::Renewed)
                .map_err(io::Error::other),
            Request::Views(page) => {
                let views = membership.consensus.link.offered_views(&from);
                blocking(move || views.page(page)).await.map(Reply::Views)
            }
            Request::Lines(tenant, after) => self.lines(&membership, tenant, after).await,
            request @ (Request::List(_)
            | Request::ListAt(..)
            | Request::ListIn(..)
            | Request::Digests(..)
            | Request::Get(_)
            | Request::Put(_)
            | Request::PutInReserve(_)
            | Request::Has(_)
            | Request::ReadBack(_)
            | Request::ReadBackPass(_)
            | Request::Promise(_)
            | Request::Ages(_)) => self.blocks(&membership, &from, request).await,
            request => self.members(&membership, from, request).await.map_err(io::Error::other),
        };
        answered.unwrap_or_else(|error| Reply::Refused(error.to_string()))
    }
}
