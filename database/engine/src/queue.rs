//! Lets one thread run several waiting requests in turn, because waking a thread costs more than a short statement.

use crate::Error;
use crate::primary::{Primary, WriteLock};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use stead_runtime::Threads;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// Queries may wait for peers, so they do not use the shared pool.
pub static THREADS: Threads = Threads::new(48);
/// For requests of transactions that hold a write lock, so that slow queries cannot hold all writers back.
pub static WRITERS: Threads = Threads::new(16);
/// Reads start a thread each until this many are running.
static PARALLEL_READS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)));
/// A read waits for a running thread only if one has started a request this recently.
const RECENT: Duration = Duration::from_micros(200);
/// After this long in the queue, a read gets its own thread.
const MAX_READ_WAIT: Duration = Duration::from_millis(1);
/// A thread releases the write lock after this many requests, so that a handover can take it.
const MAX_WRITES: usize = 64;
/// The longest wait for other writes, to share a thread or a sync with them.
const MAX_GROUP_WAIT: Duration = Duration::from_millis(1);

/// A request. It sends its own result.
pub type Job = Box<dyn FnOnce(Option<WriteLock>) + Send>;

#[derive(Default)]
pub struct Queue {
    state: Mutex<State>,
    /// Whether a thread is running the queue's writes.
    is_writing: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    next: u64,
    jobs: BTreeMap<u64, Job>,
    readers: usize,
    last_start: Option<Instant>,
}

/// A job's place in a queue. Dropping it withdraws the job.
pub struct Ticket<'a>(&'a Arc<Queue>, u64);

/// Counts a thread that runs reads.
struct Reader(Arc<Queue>);

impl Queue {
    pub fn push(self: &Arc<Self>, job: Job) -> Ticket<'_> {
        let mut state = self.state.lock();
        state.next += 1;
        let number = state.next;
        state.jobs.insert(number, job);
        Ticket(self, number)
    }

    /// Waits briefly for the running group of writes, so that one record and one sync cover all of their commits.
    pub async fn finish_group(&self) {
        if *self.is_writing.borrow() {
            let mut is_writing = self.is_writing.subscribe();
            let finished = async { is_writing.wait_for(|is_writing| !is_writing).await.is_ok() };
            let _ = timeout(MAX_GROUP_WAIT, finished).await;
        }
    }

    fn pop(&self) -> Option<Job> {
        let mut state = self.state.lock();
        let job = state.jobs.pop_first().map(|(_, job)| job);
        state.last_start = job.is_some().then(Instant::now);
        job
    }
}

impl Ticket<'_> {
    /// Takes the job back, unless it has started.
    pub fn withdraw(&self) -> Option<Job> {
        self.0.state.lock().jobs.remove(&self.1)
    }

    /// Makes sure that the job runs, without a lock. Returns at any time after it has started.
    pub async fn run_read(&self) {
        let is_moving = {
            let state = self.0.state.lock();
            state.readers >= *PARALLEL_READS && state.last_start.is_some_and(|at| at.elapsed() < RECENT)
        };
        if is_moving {
            tokio::time::sleep(MAX_READ_WAIT).await;
        }
        let Some(job) = self.withdraw() else { return };
        let reader = Reader::new(self.0.clone());
        let run = move || {
            job(None);
            while let Some(job) = reader.0.pop() {
                job(None);
            }
        };
        THREADS.run(run).await;
    }

    /// Takes the write lock and runs the queue's jobs with it, for as long as it is polled. Returns only on failure.
    pub async fn run_writes(&self, primary: &Arc<Primary>) -> Error {
        loop {
            // No response can be sent before the running sync ends, so the next group forms meanwhile.
            let _ = timeout(MAX_GROUP_WAIT, primary.journal.flush(primary.journal.pending().end)).await;
            let (lock, queue, primary) = match primary.lock().await {
                Ok(lock) => (lock, self.0.clone(), primary.clone()),
                Err(error) => return error,
            };
            let run = move || {
                queue.is_writing.send_replace(true);
                for job in std::iter::from_fn(|| queue.pop()).take(MAX_WRITES) {
                    job(Some(lock.clone()));
                    // A transaction that stays open keeps the lock.
                    if Arc::strong_count(&lock) > 1 || primary.is_behind(2) || primary.stopped.is_cancelled()
                    {
                        break;
                    }
                }
                primary.seal(&mut primary.state.lock());
                queue.is_writing.send_replace(false);
            };
            WRITERS.run(run).await;
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl Reader {
    fn new(queue: Arc<Queue>) -> Self {
        let mut state = queue.state.lock();
        (state.readers, state.last_start) = (state.readers + 1, Some(Instant::now()));
        drop(state);
        Self(queue)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.0.state.lock().readers -= 1;
    }
}
