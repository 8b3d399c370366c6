//! Combines concurrent transactions into one append, because most of the cost of a small one is per append.
//!
//! Each event keeps its own actor and origin. If the log refuses a group, its members commit one by one, so a
//! transaction fails only for its own reasons.

use super::transaction::{admit, commit};
use super::{Position, Reader, State, StateError, Transaction};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use stead_log::Append;
use stead_runtime::TaskKind;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// One group can be applied while the next is synced.
const IN_FLIGHT: usize = 2;
/// A group takes no more transactions once it has this many, or this many events.
const MAX_MEMBERS: usize = 32;
const MAX_EVENTS: usize = 64;
/// After this long in the queue, a transaction commits alone, so that the log's own limits and timeouts apply to it.
const MAX_WAIT: Duration = Duration::from_millis(100);

/// The position of a transaction's last event, and tables that include it.
type Committed = Result<(Position, Arc<Reader>), StateError>;

struct Member {
    /// Its address identifies the member.
    ticket: Arc<()>,
    append: Append,
    kinds: BTreeSet<String>,
    changed: Vec<String>,
    expected: Vec<String>,
    result: oneshot::Sender<Committed>,
}

/// Commits the transactions of one module. Cheap to clone.
#[derive(Clone)]
pub struct Appender {
    waiting: Arc<Mutex<VecDeque<Member>>>,
    workers: Arc<Semaphore>,
}

impl Default for Appender {
    fn default() -> Self {
        Self { waiting: Arc::default(), workers: Arc::new(Semaphore::new(IN_FLIGHT)) }
    }
}

impl Appender {
    /// Like [`Transaction::commit_and_read`].
    pub async fn commit(&self, mut transaction: Transaction) -> Committed {
        if !transaction.is_plain() {
            let (last, tables) = transaction.commit_and_read().await?;
            return Ok((last, Arc::new(tables)));
        }
        let ((result, mut receiver), ticket) = (oneshot::channel(), Arc::new(()));
        let ((changed, expected), kinds) = (transaction.subjects(), transaction.kinds());
        let append = transaction.take_append()?;
        let member = Member { ticket: ticket.clone(), append, kinds, changed, expected, result };
        self.waiting.lock().push_back(member);
        if let Ok(permit) = self.workers.clone().try_acquire_owned() {
            let work = self.clone().work(transaction.state.clone(), permit);
            let tasks = &transaction.state.host.context().tasks;
            tasks.spawn(TaskKind::Connection, "module-appender", work);
        }
        let stopped = |_| Err(StateError::Unavailable("the appender has stopped".into()));
        if let Ok(result) = tokio::time::timeout(MAX_WAIT, &mut receiver).await {
            return result.unwrap_or_else(stopped);
        }
        if let Some(member) = self.withdraw(&ticket) {
            commit_group(&transaction.state, vec![member]).await;
        }
        receiver.await.unwrap_or_else(stopped)
    }

    /// Takes a member back, unless its group has started. Also drops the members whose callers have gone.
    fn withdraw(&self, ticket: &Arc<()>) -> Option<Member> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|member| !member.result.is_closed());
        let index = waiting.iter().position(|member| Arc::ptr_eq(&member.ticket, ticket))?;
        waiting.remove(index)
    }

    async fn work(self, state: State, permit: OwnedSemaphorePermit) {
        loop {
            let group = {
                let mut waiting = self.waiting.lock();
                let group = take_group(&mut waiting);
                if group.is_empty() {
                    // With the queue locked, so that the next transaction finds the permit free.
                    return drop(permit);
                }
                group
            };
            let refused = commit_group(&state, group).await;
            let alone = refused
                .into_iter()
                .filter(|member| !member.result.is_closed())
                .map(|member| commit_group(&state, vec![member]));
            futures::future::join_all(alone).await;
        }
    }
}

fn take_group(waiting: &mut VecDeque<Member>) -> Vec<Member> {
    let (mut group, mut events) = (Vec::<Member>::new(), 0);
    while group.len() < MAX_MEMBERS && events < MAX_EVENTS {
        // Expected revisions are checked before the first event of an append, so they would miss an earlier member's.
        let fits = |next: &mut Member| {
            group.iter().all(|earlier| {
                earlier.append.tenant == next.append.tenant
                    && !next.expected.iter().any(|subject| earlier.changed.contains(subject))
            })
        };
        let Some(member) = waiting.pop_front_if(fits) else {
            break;
        };
        // A caller that gave up may have written something newer through another node.
        if !member.result.is_closed() {
            events += member.append.events.len();
            group.push(member);
        }
    }
    group
}

/// Returns the members if nothing was written, and only some of them may be at fault.
async fn commit_group(state: &State, group: Vec<Member>) -> Vec<Member> {
    let (mut append, mut kinds) = (group[0].append.clone(), group[0].kinds.clone());
    for member in &group[1..] {
        append.events.extend_from_slice(&member.append.events);
        kinds.extend(member.kinds.iter().cloned());
    }
    let count = append.events.len() as u64;
    let committed = match admit(state, &append, &kinds).await {
        Ok(()) => commit(state, append, Vec::new()).await,
        Err(error) => Err(error),
    };
    // Sending fails only if the caller is gone.
    match committed {
        Ok((last, tables)) => {
            let (mut position, tables) = (last - count, Arc::new(tables));
            for member in group {
                position += member.append.events.len() as u64;
                let _ = member.result.send(Ok((position, tables.clone())));
            }
        }
        Err(StateError::Conflict | StateError::Invalid(_) | StateError::Unsupported(_))
            if group.len() > 1 =>
        {
            return group;
        }
        Err(error) => {
            for member in group {
                let _ = member.result.send(Err(copy(&error)));
            }
        }
    }
    Vec::new()
}

fn copy(error: &StateError) -> StateError {
    match error {
        StateError::Conflict => StateError::Conflict,
        StateError::Rebuilding => StateError::Rebuilding,
        StateError::Invalid(reason) => StateError::Invalid(reason.clone()),
        StateError::Unsupported(reason) => StateError::Unsupported(reason.clone()),
        StateError::Log(error) => StateError::Log(error.clone()),
        other => StateError::Unavailable(other.to_string()),
    }
}
