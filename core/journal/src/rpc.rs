//! The replicas on this node, and requests to those on any member.

use crate::replica::Replica;
use crate::{Descriptor, JournalError};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::{Clock, Mirror, Rng, Space, Tasks, Threads};

/// An empty journal that the state does not name is kept this long, because its descriptor may yet be committed.
const CREATION_GRACE: Duration = Duration::from_secs(600);
const ID_BYTES: usize = 16;

/// Separate from the shared pool, so that syncs and other blocking work do not delay each other.
pub(crate) static THREADS: Threads = Threads::new(16);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Operation {
    Create,
    /// Creates a replica even on a full disk. It grants leases, which reads need, but takes no records until there is space.
    CreateInReserve,
    Append {
        first: u64,
        frames: Bytes,
        checkpoint: u64,
    },
    Seal {
        ignore_lease: bool,
    },
    Read {
        from: u64,
    },
    Remove,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Response {
    pub end: u64,
    pub frames: Bytes,
}

pub(crate) type Outcome = Result<Response, JournalError>;
pub(crate) type Transport = dyn Fn(NodeId, String, Operation) -> BoxFuture<'static, Outcome> + Send + Sync;

/// One module's journals. Every member must run it, so that it can store replicas.
pub struct Journals {
    pub(crate) node: NodeId,
    pub(crate) dir: PathBuf,
    pub(crate) lease: Duration,
    /// The log position of the backup that the data directory was restored from, or 0.
    pub(crate) restored_at: u64,
    /// Runs local requests. The simulation has none, and runs them inline.
    pub(crate) threads: Option<&'static Threads>,
    pub(crate) space: Space,
    pub(crate) mirror: Mirror,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
    pub(crate) tasks: Tasks,
    pub(crate) transport: Box<Transport>,
    pub(crate) loaded: Mutex<HashMap<String, Arc<Mutex<Replica>>>>,
}

impl Journals {
    /// Like [`Clock::shared_instant`], but follows the simulation's virtual time.
    pub(crate) fn now(&self) -> std::time::Instant {
        let slept = self.clock.slept();
        tokio::time::Instant::now().into_std() + slept
    }

    pub(crate) async fn request(self: &Arc<Self>, node: &NodeId, id: &str, operation: Operation) -> Outcome {
        if *node != self.node {
            return (self.transport)(node.clone(), id.to_owned(), operation).await;
        }
        let (this, id) = (self.clone(), id.to_owned());
        let handle = move || this.handle(&id, operation);
        match self.threads {
            Some(threads) => threads.run(handle).await,
            None => handle(),
        }
    }

    pub(crate) async fn request_each(
        self: &Arc<Self>,
        nodes: &[NodeId],
        id: &str,
        operation: Operation,
    ) -> Vec<Outcome> {
        join_all(nodes.iter().map(|node| self.request(node, id, operation.clone()))).await
    }

    /// Only `Create` and `CreateInReserve` make a replica. A fenced writer therefore cannot revive one that was removed.
    fn handle(&self, id: &str, operation: Operation) -> Outcome {
        if hex::decode_to_slice(id, &mut [0; ID_BYTES]).is_err() {
            return Err(JournalError::unavailable("invalid journal id"));
        }
        if let Operation::Create | Operation::CreateInReserve = operation {
            if matches!(operation, Operation::Create) && !self.space.admits(0) {
                return Err(JournalError::Full);
            }
            Replica::create(&self.dir.join(id), &self.mirror)?;
        }
        let replica = self.replica(id)?;
        let (mut replica, mut response) = (replica.lock(), Response::default());
        let now = self.now();
        match operation {
            Operation::Create | Operation::CreateInReserve => {}
            Operation::Append { first, frames, checkpoint } => {
                response.end = replica.append(first, frames, checkpoint, &self.space, now)?;
            }
            Operation::Seal { ignore_lease } => {
                response.end = replica.seal((!ignore_lease).then_some(self.lease), now)?
            }
            Operation::Read { from } => response.frames = replica.read(from)?,
            Operation::Remove => self.unload(id, &mut replica)?,
        }
        Ok(response)
    }

    pub(crate) fn replica(&self, id: &str) -> Result<Arc<Mutex<Replica>>, JournalError> {
        let mut loaded = self.loaded.lock();
        if let Some(replica) = loaded.get(id) {
            return Ok(replica.clone());
        }
        let replica =
            Arc::new(Mutex::new(Replica::load(self.dir.join(id), &self.space, &self.mirror, self.now())?));
        loaded.insert(id.to_owned(), replica.clone());
        Ok(replica)
    }

    fn unload(&self, id: &str, replica: &mut Replica) -> std::io::Result<()> {
        let result = replica.remove();
        self.loaded.lock().remove(id);
        result
    }

    /// Creates an empty journal on up to `wanted` of the candidates, in order of preference.
    /// `operation` is `Create` or `CreateInReserve`.
    pub(crate) async fn create_on(
        self: &Arc<Self>,
        operation: Operation,
        mut candidates: &[NodeId],
        required: usize,
        wanted: usize,
    ) -> Result<Descriptor, JournalError> {
        let mut journal = Descriptor {
            id: hex::encode(self.rng.bytes::<ID_BYTES>()),
            writer: self.node.clone(),
            replicas: Vec::new(),
        };
        let mut full = false;
        while journal.replicas.len() < wanted && !candidates.is_empty() {
            let (nodes, rest) = candidates.split_at(candidates.len().min(wanted - journal.replicas.len()));
            for (node, outcome) in
                nodes.iter().zip(self.request_each(nodes, &journal.id, operation.clone()).await)
            {
                match outcome {
                    Ok(_) => journal.replicas.push(node.clone()),
                    Err(error) => full |= error == JournalError::Full,
                }
            }
            candidates = rest;
        }
        let created = journal.replicas.len();
        if created >= required {
            return Ok(journal);
        }
        self.remove(journal);
        Err(match full {
            true => JournalError::Full,
            false => JournalError::Unavailable(format!(
                "{created} of {required} required journal replicas are online"
            )),
        })
    }

    /// Deletes a journal in the background. The module's state must no longer name it, nor name it later.
    pub fn remove(self: &Arc<Self>, journal: Descriptor) {
        let (this, mut shutdown) = (self.clone(), self.tasks.shutdown_signal());
        self.tasks.spawn(stead_runtime::TaskKind::Background, "journal-remove", async move {
            // The sweep deletes the replicas that this misses.
            tokio::select! {
                _ = this.request_each(&journal.replicas, &journal.id, Operation::Remove) => {}
                () = shutdown.wait() => {}
            }
        });
    }

    /// Deletes this node's replicas of obsolete journals, and returns how many remain.
    ///
    /// `current` runs only if there are replicas. It must list the journal ids in the module's state with a
    /// linearizable read.
    pub async fn sweep<E: From<JournalError>>(
        self: &Arc<Self>,
        current: impl Future<Output = Result<BTreeSet<String>, E>>,
    ) -> Result<usize, E> {
        // A journal with records was committed before this point, so `current` names it unless it is obsolete.
        let this = self.clone();
        let mut stored = THREADS.run(move || this.list()).await;
        let total = stored.len();
        if total == 0 {
            return Ok(0);
        }
        let current = current.await?;
        stored.retain(|(id, _)| !current.contains(id));
        let this = self.clone();
        let remove = move || {
            let mut remaining = total;
            for (id, had_records) in stored {
                let Ok(replica) = this.replica(&id) else { continue };
                let mut replica = replica.lock();
                if had_records || this.now() > replica.renewed + CREATION_GRACE {
                    this.unload(&id, &mut replica)?;
                    remaining -= 1;
                }
            }
            Ok::<_, JournalError>(remaining)
        };
        Ok(THREADS.run(remove).await?)
    }

    /// The id of each local replica, and whether it has ever had records.
    fn list(&self) -> Vec<(String, bool)> {
        let entries = std::fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let ids = entries.filter_map(|entry| entry.file_name().into_string().ok());
        ids.filter_map(|id| {
            let had_records = self.replica(&id).ok()?.lock().end > 0;
            Some((id, had_records))
        })
        .collect()
    }
}
