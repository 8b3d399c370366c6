//! Runs the real takeover, writer and replicas in virtual time, under seeded crashes, partitions and lost messages.
//!
//! Every node keeps trying to become the writer of one resource. Only the log is a model.

use super::id;
use crate::rpc::Operation;
use crate::{Attachment, JournalError, Journals, LEASE, Ownership, Resource, Writer, WriterStatus};
use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::{Clock, Rng, Space, TaskKind, Tasks};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

struct World {
    seed: u64,
    started: Instant,
    rng: Rng,
    dir: tempfile::TempDir,
    members: Vec<NodeId>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: BTreeMap<NodeId, (Arc<Journals>, WriterStatus)>,
    /// Links that drop messages in one direction.
    cut: BTreeSet<(NodeId, NodeId)>,
    healed: bool,
    attachment: Option<Attachment>,
    checkpoint: Vec<Bytes>,
    /// The content as of the last acknowledged write.
    acknowledged: Vec<Bytes>,
    takeovers: usize,
}

fn lost() -> JournalError {
    JournalError::unavailable("lost")
}

impl World {
    async fn send(&self, from: &NodeId, to: &NodeId) -> Result<(), JournalError> {
        // Tokio wakes a writer's senders in a random order, so the fate of a message must not depend on that order.
        let message = (self.seed, self.started.elapsed(), &from.0, &to.0);
        let rng = Rng::seeded(BuildHasherDefault::<DefaultHasher>::new().hash_one(message));
        let is_unlucky = || !self.state.lock().healed && rng.below(40) == 0;
        sleep(Duration::from_millis(1 + rng.below(if is_unlucky() { 9000 } else { 30 }))).await;
        let dropped = is_unlucky() || self.state.lock().cut.contains(&(from.clone(), to.clone()));
        if dropped { Err(lost()) } else { Ok(()) }
    }

    fn start(self: &Arc<Self>, node: &NodeId) -> AbortOnDropHandle<()> {
        let (world, from) = (self.clone(), node.clone());
        let journals = Arc::new(Journals {
            node: node.clone(),
            lease: LEASE,
            restored_at: 0,
            threads: None,
            dir: self.dir.path().join(&node.0),
            space: Space::new(self.dir.path(), 0),
            mirror: stead_runtime::Mirror::NONE,
            clock: Clock::from_source(stead_runtime::ManualTime::new(0)),
            rng: self.rng.clone(),
            tasks: Tasks::new(),
            loaded: Mutex::default(),
            transport: Box::new(move |to, id, operation| {
                let (world, from) = (world.clone(), from.clone());
                async move {
                    world.send(&from, &to).await?;
                    let (target, _) = world.state.lock().running.get(&to).cloned().ok_or_else(lost)?;
                    let outcome = target.request(&to, &id, operation).await;
                    world.send(&to, &from).await.and(outcome)
                }
                .boxed()
            }),
        });
        self.state.lock().running.insert(node.clone(), (journals.clone(), WriterStatus::Stopped));
        let node = Node { world: self.clone(), journals: journals.clone() };
        AbortOnDropHandle::new(journals.tasks.spawn(TaskKind::Core, "node", node.run()))
    }
}

struct Node {
    world: Arc<World>,
    journals: Arc<Journals>,
}

impl Node {
    fn set_status(&self, status: WriterStatus) {
        self.world.state.lock().running.get_mut(&self.journals.node).unwrap().1 = status;
    }

    /// A round trip to the log, in which the request or the response may be lost.
    async fn log<T>(&self, operation: impl FnOnce(&mut State) -> Option<T>) -> Result<T, JournalError> {
        self.world.send(&self.journals.node, &id(9)).await?;
        let result = operation(&mut self.world.state.lock()).ok_or_else(lost);
        self.world.send(&id(9), &self.journals.node).await.and(result)
    }

    async fn commit(
        &self,
        from: Option<&Attachment>,
        records: &[Bytes],
        to: Option<&Attachment>,
    ) -> Result<Vec<Bytes>, JournalError> {
        let commit = |state: &mut State| {
            (state.attachment.as_ref() == from).then(|| {
                state.checkpoint.extend_from_slice(records);
                state.attachment = to.cloned();
                state.checkpoint.clone()
            })
        };
        self.log(commit).await
    }

    async fn run(mut self) {
        loop {
            sleep(Duration::from_millis(self.world.rng.below(3000))).await;
            if self.journals.clone().take_over(&mut self, false).await == Ok(Ownership::Detached) {
                let _ = self.serve().await;
            }
            self.set_status(WriterStatus::Stopped);
        }
    }

    /// Reads, writes and checkpoints until the first failure.
    async fn serve(&self) -> Result<(), JournalError> {
        let (world, seed) = (&self.world, self.world.seed);
        self.set_status(WriterStatus::Busy);
        let journal =
            self.journals.create_on(Operation::Create, &world.members, 2, world.members.len()).await?;
        let mut attachment = Attachment::new(journal.clone(), 0, 1);
        let mut content = self.commit(None, &[], Some(&attachment)).await?;
        let (writer, base) = (Writer::start(self.journals.clone(), journal), content.len());
        self.set_status(WriterStatus::Active);
        loop {
            sleep(Duration::from_millis(world.rng.below(1000))).await;
            timeout(3 * LEASE, writer.lease()).await.map_err(|_| lost())??;
            assert!(
                content.starts_with(&world.state.lock().acknowledged),
                "seed {seed}: a read lacks acknowledged writes"
            );
            match world.rng.below(12) {
                0 => {
                    let next = Attachment { sequence: writer.pending().end, ..attachment.clone() };
                    self.commit(
                        Some(&attachment),
                        &content[base + attachment.sequence as usize..],
                        Some(&next),
                    )
                    .await?;
                    writer.truncate(next.sequence);
                    attachment = next;
                }
                1..6 => {
                    content.push(writer.append(&[&world.rng.bytes::<8>()]).1);
                    timeout(3 * LEASE, writer.flush(writer.pending().end)).await.map_err(|_| lost())??;
                    // The acknowledgement may arrive after those of the next writer.
                    let acknowledged = &mut world.state.lock().acknowledged;
                    if !acknowledged.starts_with(&content) {
                        assert!(content.starts_with(acknowledged), "seed {seed}: two writers diverged");
                        acknowledged.clone_from(&content);
                    }
                }
                _ => {}
            }
        }
    }
}

#[stead_module::async_trait]
impl Resource for Node {
    type Error = JournalError;

    async fn attachment(&mut self) -> Result<Option<Attachment>, JournalError> {
        self.log(|state| Some(state.attachment.clone())).await
    }

    async fn probe(&mut self, writer: &NodeId) -> WriterStatus {
        let sent = self.world.send(&self.journals.node, writer).await;
        let status = self.world.state.lock().running.get(writer).map(|(_, status)| *status);
        let received = self.world.send(writer, &self.journals.node).await;
        sent.and(received).ok().and(status).unwrap_or(WriterStatus::Unknown)
    }

    fn claim(&mut self) -> bool {
        self.set_status(WriterStatus::Busy);
        true
    }

    async fn replay(&mut self, attachment: &Attachment, records: Vec<Bytes>) -> Result<(), JournalError> {
        self.commit(Some(attachment), &records, None).await?;
        self.world.state.lock().takeovers += 1;
        Ok(())
    }

    fn unrecoverable(&self, error: JournalError) -> JournalError {
        error
    }
}

/// Stops a node, and passes on a failed assertion.
async fn crash(world: &World, node: &NodeId, task: AbortOnDropHandle<()>) {
    task.abort();
    assert!(task.await.is_err_and(|error| error.is_cancelled()), "seed {}", world.seed);
    world.state.lock().running.remove(node);
}

/// Returns the number of takeovers and the final content.
async fn simulate(seed: u64) -> (usize, Vec<Bytes>) {
    let world = Arc::new(World {
        seed,
        started: Instant::now(),
        rng: Rng::seeded(seed),
        dir: tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap(),
        members: (0..2 + seed as usize % 4).map(id).collect(),
        state: Mutex::default(),
    });
    let mut tasks: BTreeMap<_, _> =
        world.members.iter().map(|node| (node.clone(), world.start(node))).collect();
    let any = || world.members[world.rng.below(world.members.len() as u64) as usize].clone();
    for _ in 0..30 {
        sleep(Duration::from_millis(world.rng.below(12_000))).await;
        let writer = world.state.lock().attachment.clone().map(|attachment| attachment.journal.writer);
        let node = writer.filter(|_| world.rng.below(2) == 0).unwrap_or_else(any);
        match (world.rng.below(6), tasks.contains_key(&node)) {
            (_, false) => drop(tasks.insert(node.clone(), world.start(&node))),
            (0, _) => crash(&world, &node, tasks.remove(&node).unwrap()).await,
            (1, _) => {
                world.state.lock().cut.extend(world.members.iter().map(|peer| (node.clone(), peer.clone())))
            }
            (2, _) => _ = world.state.lock().cut.insert((any(), node)),
            _ => world.state.lock().cut.clear(),
        }
    }
    world.state.lock().cut.clear();
    world.state.lock().healed = true;
    for node in &world.members {
        tasks.entry(node.clone()).or_insert_with(|| world.start(node));
    }
    sleep(6 * LEASE).await;
    let before = world.state.lock().acknowledged.len();
    sleep(3 * LEASE).await;
    for (node, task) in tasks {
        crash(&world, &node, task).await;
    }
    let state = world.state.lock();
    assert!(state.acknowledged.len() > before, "seed {seed}: writes did not resume");
    (state.takeovers, state.acknowledged.clone())
}

/// `TAKEOVER_SEEDS` sets the number of runs.
#[tokio::test(start_paused = true)]
async fn takeovers_keep_acknowledged_writes_and_allow_no_stale_reads() {
    let seeds = std::env::var("TAKEOVER_SEEDS").map_or(40, |seeds| seeds.parse().unwrap());
    let mut takeovers = 0;
    for seed in 0..seeds {
        takeovers += simulate(seed).await.0 as u64;
    }
    assert!(takeovers >= 2 * seeds, "only {takeovers} takeovers");
}

#[tokio::test(start_paused = true)]
async fn a_seed_repeats_its_run() {
    assert_eq!(simulate(7).await, simulate(7).await);
}
