//! What other nodes are answered.

use crate::convert::{append_in, appended_out, id_in, vote_in, vote_out, vote_request, voted_out};
use crate::copies::ANSWERING;
use crate::machine::{Content, LineSource};
use crate::members::DriverState;
use crate::mesh::{Ask, Offer, Reply, Service};
use crate::options::Together;
use crate::types::TypeConfig;
use crate::{ClusterError, QuarantineKind, RaftLog};
use async_trait::async_trait;
use bytes::Bytes;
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
use stead_log::Log;
use stead_placement::rules;
use stead_runtime::{TaskKind, blocking};
use tokio::time::Instant;

/// Lines that are asked for at once; they end early where they are long.
const LINES: usize = 2048;
/// Names of blocks in one answer.
const NAMES: usize = 4096;
/// How long an answer has to leave before the node that gives it stops.
const ANSWER_FIRST: Duration = Duration::from_millis(200);
/// How long a node may take over lines.
const LINES_WAIT: Duration = Duration::from_secs(30);
/// How long others are asked again for a log that is taken over, while nothing comes.
const PERSIST: Duration = Duration::from_secs(60);
/// More than any question may take: a try that went on for longer has had answers.
const ANSWERED: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_millis(500);

/// What a node needs to have others beside it.
fn together(log: &RaftLog) -> io::Result<&Together> {
    let together = log.together.as_ref();
    together.ok_or_else(|| io::Error::other("this node was started without what others need of it"))
}

/// Answers for a node's consensus, as long as it is there.
pub(crate) struct Answers {
    log: Weak<RaftLog>,
}

impl Answers {
    pub fn new(log: Weak<RaftLog>) -> Self {
        Self { log }
    }

    /// How many blocks were fetched; nothing where this node stops.
    fn came(&self) -> Option<u64> {
        let log = self.log.upgrade().filter(|log| !log.is_stopping())?;
        Some(log.progress.now().fetched)
    }

    fn log(&self) -> io::Result<Arc<RaftLog>> {
        self.log
            .upgrade()
            .ok_or_else(|| io::Error::other("this node is stopping"))
    }

    async fn raft(&self, log: &RaftLog, ask: Ask) -> io::Result<Reply> {
        Ok(match ask {
            Ask::Append(append) => {
                let answer = log.raft.append_entries(append_in(append)?).await;
                Reply::Append(appended_out(&answer.map_err(io::Error::other)?))
            }
            // Who hands the lead over has stopped to rely on what was promised.
            Ask::Vote(vote) if !vote.transfer && log.may_have_promised() => {
                return Err(io::Error::other(
                    "this node was started a moment ago and does not vote yet",
                ));
            }
            Ask::Vote(vote) => {
                let request = vote_request(&vote);
                let answer = if vote.pre {
                    log.raft.pre_vote(request).await
                } else {
                    log.raft.vote(request).await
                };
                Reply::Vote(voted_out(&answer.map_err(io::Error::other)?))
            }
            Ask::Transfer(vote, to, last) => {
                let request = TransferLeaderRequest::<TypeConfig>::new(vote_in(vote), to, last.map(id_in));
                let done = log
                    .raft
                    .handle_transfer_leader(request)
                    .await
                    .map_err(io::Error::other)?;
                done.map_err(|error| io::Error::other(format!("{error:?}")))?;
                Reply::Done
            }
            other => return Err(io::Error::other(format!("not Raft's: {other:?}"))),
        })
    }

    async fn snapshot(&self, log: &RaftLog, from: NodeId, offer: Offer) -> io::Result<Reply> {
        let (applied, membership) = DriverState::decode(&offer.marker.1).map_err(io::Error::other)?;
        let meta = SnapshotMetaOf::<TypeConfig> {
            last_log_id: Some(applied),
            last_membership: membership,
        };
        let snapshot = Content {
            from: Some(from),
            heads: offer.heads,
        };
        let snapshot = Snapshot { meta, snapshot };
        let (integrity, dir, last_index) = (log.link.integrity.clone(), log.dir.clone(), log.last_index());
        blocking(move || integrity.save_high_water_mark(&dir, last_index)).await?;
        let installed = log
            .raft
            .install_full_snapshot(vote_in(offer.vote), snapshot)
            .await;
        let vote = installed.map_err(io::Error::other)?.vote;
        Ok(Reply::Snapshot(vote_out(&vote)))
    }

    async fn lines(&self, log: &RaftLog, tenant: Tenant, after: Position) -> io::Result<Reply> {
        let tail = together(log)?.tail.clone();
        let lines = blocking(move || tail.read(&tenant, after + 1, LINES)).await;
        let lines = lines.map_err(io::Error::other)?;
        Ok(Reply::Lines(lines.into_iter().map(|line| line.bytes).collect()))
    }

    async fn blocks(&self, log: &Arc<RaftLog>, from: &NodeId, ask: Ask) -> io::Result<Reply> {
        let store = together(log)?.store.clone();
        Ok(match ask {
            ask @ (Ask::List(after) | Ask::ListAt(after, _)) => {
                let mut names = store.list(after, NAMES).await.map_err(io::Error::other)?;
                let next = (names.len() == NAMES).then(|| names.last().copied()).flatten();
                let belief = log.belief();
                if let Ask::ListAt(_, asked) = ask
                    && !rules::may_list(belief.membership, asked)
                {
                    return Err(io::Error::other(
                        "this node does not know yet who the members are by whom it is asked",
                    ));
                }
                names.retain(|cid| belief.owners(cid).contains(from));
                Reply::List(names, next)
            }
            Ask::Get(cids) => {
                let (blocks, _) = ANSWERING
                    .run(move || crate::copies::read_some(&store, cids))
                    .await;
                Reply::Blocks(blocks)
            }
            Ask::Ages(names) => {
                let ages = ANSWERING.run(move || store.ages(&names)).await;
                let ages = ages.map_err(io::Error::other)?.into_iter();
                Reply::Ages(ages.map(|(cid, age)| (cid, age.as_secs())).collect())
            }
            Ask::Has(cids) => {
                let found = ANSWERING.run(move || store.has_each(&cids)).await;
                Reply::Has(found.map_err(io::Error::other)?)
            }
            Ask::Promise(names) => {
                let had = crate::copies::promise(log, &store, names).await;
                Reply::Promised(had.map_err(io::Error::other)?)
            }
            Ask::Put(blocks) => {
                ANSWERING
                    .run(move || crate::copies::keep(&store, blocks))
                    .await
                    .map_err(io::Error::other)?;
                Reply::Done
            }
            other => return Err(io::Error::other(format!("not about blocks: {other:?}"))),
        })
    }

    async fn members(&self, log: &Arc<RaftLog>, from: NodeId, ask: Ask) -> Result<Reply, ClusterError> {
        Ok(match ask {
            Ask::Hello(addresses) => {
                log.mesh()?.relearn(&from, addresses);
                Reply::Done
            }
            Ask::Meet(commitment) => log.joins.meet(&from, &commitment, &log.rng),
            Ask::Knock(request) => {
                log.features.check(&request)?;
                log.joins
                    .note(&from, &log.node, request)
                    .err()
                    .unwrap_or(Reply::Done)
            }
            Ask::Join(request) => {
                log.mesh()?.relearn(&from, request.addresses.iter().copied());
                log.joins.wait(from, &log.node, request).await
            }
            Ask::Approve(code) => Reply::Approved(log.approve_here(&code).await?),
            Ask::Admit(node, request) if log.leads() => Reply::Grant(log.admit_here(&node, &request).await?),
            Ask::Remove(node) if log.leads() => {
                log.remove_here(&node, None).await?;
                Reply::Done
            }
            Ask::RemoveAt(node, judged) if log.leads() => {
                let gone = log.remove_here(&node, Some(judged)).await?;
                if gone { Reply::Done } else { Reply::Changed }
            }
            Ask::Describe(about) if log.leads() => {
                log.describe_here(&from, &about).await?;
                Reply::Done
            }
            Ask::Features(features, seen) if log.leads() => {
                log.record_features(&from, features, seen).await?;
                Reply::Done
            }
            Ask::Drain(node, drain) if log.leads() => {
                log.drain_here(&node, drain).await?;
                Reply::Done
            }
            Ask::Sleep(true) if log.leads() => {
                log.sleeps_here(&from).await?;
                Reply::Done
            }
            Ask::Sleep(false) if log.leads() => {
                log.wakes_here(&from).await?;
                Reply::Done
            }
            Ask::Drill(seconds) => {
                log.drill_here(seconds)?;
                Reply::Done
            }
            Ask::Errand(errand) => Reply::Errand(log.errand_here(errand).await?),
            Ask::Copies => Reply::Copies(log.own_copies()),
            Ask::Uploading => Reply::Uploading(log.own_uploads()),
            Ask::Waiting => Reply::Waiting(log.joins.waiting()),
            Ask::Members(known) => log.tell_members(known),
            Ask::Stop => {
                let stopping = log.clone();
                log.tasks.spawn(TaskKind::Core, "stop", async move {
                    tokio::time::sleep(ANSWER_FIRST).await;
                    stopping.stop_process();
                });
                Reply::Done
            }
            // Who takes a log over is not to lead: it would answer nobody.
            Ask::HasRoom if log.machine.takes_over() => {
                Reply::Refused("this node takes over another's log".into())
            }
            Ask::Sees if log.machine.takes_over() => Reply::Sees(Vec::new()),
            Ask::HasRoom if log.has_room() => Reply::Done,
            Ask::HasRoom => Reply::Refused("this node's disk is full".into()),
            Ask::Sees => Reply::Sees(log.sees().await),
            Ask::Health => Reply::Health(log.health()),
            _ => Reply::NotLeader,
        })
    }
}

#[async_trait]
impl Service for Answers {
    fn is_member(&self, node: &NodeId) -> bool {
        self.log.upgrade().is_some_and(|log| log.has_member(node))
    }

    fn refused(&self) {
        if let Some(log) = self.log.upgrade() {
            log.heard.note_refused();
        }
    }

    fn superseded(&self, by: &NodeId, why: &str) {
        if let Some(log) = self.log.upgrade() {
            log.enter_quarantine(
                QuarantineKind::Superseded,
                format!("node {} reports: {why}", by.short()),
            );
        }
    }

    fn last_verified_run(&self, node: &NodeId) -> Option<(u64, u64)> {
        self.log.upgrade()?.link.integrity.last_verified_run(node)
    }

    async fn answer(&self, from: NodeId, ask: Ask) -> Reply {
        let log = match self.log() {
            Ok(log) => log,
            Err(error) => return Reply::Refused(error.to_string()),
        };
        if let Err(error) = log.require_verified(&from, &ask).await {
            return Reply::Refused(error.to_string());
        }
        if matches!(
            ask,
            Ask::Get(_) | Ask::Put(_) | Ask::Propose(_) | Ask::ProposeAll(_)
        ) {
            log.rest.served.fetch_add(1, Ordering::Relaxed);
        }
        let answered = match ask {
            ask @ (Ask::Append(_) | Ask::Vote(_) | Ask::Transfer(..)) => self.raft(&log, ask).await,
            Ask::Verify(request) => log.handle_verify(&from, request).await,
            Ask::Snapshot(offer) => self.snapshot(&log, from, offer).await,
            Ask::Propose(cbor) => Ok(Reply::Proposed(log.take(&from, cbor).await)),
            Ask::ProposeAll(appends) => {
                let taken = appends.into_iter().map(|cbor| log.take(&from, cbor));
                Ok(Reply::ProposedAll(join_all(taken).await))
            }
            Ask::ReadIndex => Ok(Reply::ReadIndex(log.read_index().await)),
            Ask::Renew(renewal) => log
                .renew_here(&renewal)
                .await
                .map(Reply::Renewed)
                .map_err(io::Error::other),
            Ask::Lines(tenant, after) => self.lines(&log, tenant, after).await,
            ask @ (Ask::List(_)
            | Ask::ListAt(..)
            | Ask::Get(_)
            | Ask::Put(_)
            | Ask::Has(_)
            | Ask::Promise(_)
            | Ask::Ages(_)) => self.blocks(&log, &from, ask).await,
            ask => self.members(&log, from, ask).await.map_err(io::Error::other),
        };
        answered.unwrap_or_else(|error| Reply::Refused(error.to_string()))
    }
}

#[async_trait]
impl LineSource for Answers {
    async fn prepare(&self, from: &NodeId) -> io::Result<()> {
        let came = || self.came();
        persist(came, |tries| async move {
            let log = self.log()?;
            let (together, node) = (together(&log)?, one_of(&log, from, tries));
            crate::copies::fetch_all(&log, (&together.store, &together.level), &node, None)
                .await
                .map(drop)
        })
        .await
    }

    async fn lines(&self, from: &NodeId, tenant: &Tenant, after: Position) -> io::Result<Vec<Bytes>> {
        let came = || self.came();
        persist(came, |tries| async move {
            let log = self.log()?;
            let (mesh, node) = (log.mesh().map_err(io::Error::other)?, one_of(&log, from, tries));
            let ask = Ask::Lines(tenant.clone(), after);
            match mesh.ask(&node, &ask, LINES_WAIT).await {
                Ok(Reply::Lines(lines)) if lines.is_empty() => Err(io::Error::other(format!(
                    "{node} has no line of {tenant} after {after}"
                ))),
                Ok(Reply::Lines(lines)) => Ok(lines),
                Ok(other) => Err(other.unexpected()),
                Err(error) => Err(io::Error::other(error)),
            }
        })
        .await
    }
}

/// Whom to ask this time for a log that `from` has offered: that one first, then the others, for all have the same lines.
fn one_of(log: &RaftLog, from: &NodeId, tries: usize) -> NodeId {
    let others = crate::copies::others(log).into_iter();
    let mut all = vec![from.clone()];
    all.extend(others.filter(|node| node != from));
    all.swap_remove(tries % all.len())
}

/// Tries until nothing has come for a while: what fails here ends this node's consensus, and a connection is lost now and
/// then. `came` counts what comes, and answers nothing when this node stops; `once` is told how often it was tried.
async fn persist<T, F>(came: impl Fn() -> Option<u64>, mut once: impl FnMut(usize) -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let (mut until, mut tries) = (Instant::now() + PERSIST, 0);
    while let Some(before) = came() {
        let began = Instant::now();
        let error = match once(tries).await {
            Err(error) => error,
            done => return done,
        };
        if began.elapsed() > ANSWERED || came().is_some_and(|now| now != before) {
            until = Instant::now() + PERSIST;
        }
        if Instant::now() >= until {
            return Err(error);
        }
        tracing::warn!(%error, "taking over another node's log is tried again");
        tokio::time::sleep(PAUSE).await;
        tries += 1;
    }
    Err(io::Error::other("this node is stopping"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    fn lost<T>() -> io::Result<T> {
        Err(io::Error::other("connection lost"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_is_lost_ends_no_takeover_and_one_that_stays_away_does() {
        let third = persist(
            || Some(0),
            |tries| std::future::ready(if tries < 2 { lost() } else { Ok(tries) }),
        );
        assert_eq!(third.await.ok(), Some(2));
        let began = Instant::now();
        let never: io::Result<()> = persist(|| Some(0), |_| std::future::ready(lost())).await;
        assert!(never.is_err() && began.elapsed() >= PERSIST);
        let stopping = persist(|| None, |tries| std::future::ready(Ok(tries))).await;
        assert!(stopping.is_err(), "it goes on while the node stops");
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_time_counts_in_which_nothing_came() {
        // Names are compared for long before a block is missing.
        let compared = persist(
            || Some(0),
            |tries| async move {
                tokio::time::sleep(PERSIST * 2).await;
                if tries < 3 { lost() } else { Ok(tries) }
            },
        );
        assert_eq!(compared.await.ok(), Some(3));
        // A few blocks come between two losses.
        let blocks = Cell::new(0);
        let fetched = persist(
            || Some(blocks.get()),
            |tries| {
                blocks.set(blocks.get() + 1);
                async move {
                    tokio::time::sleep(PERSIST / 4).await;
                    if tries < 10 { lost() } else { Ok(tries) }
                }
            },
        );
        assert_eq!(fetched.await.ok(), Some(10));
    }
}
