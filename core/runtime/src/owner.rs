//! Runs the operations of one disk on threads of its own, so that callers can stop waiting for a disk that hangs.

use crate::Clock;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

const MAX_THREADS: usize = 16;
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The threads of one disk. They start on demand. Cheap to clone.
#[derive(Clone)]
pub struct Owner(Arc<Shared>);

struct Shared {
    limit: Duration,
    clock: Clock,
    state: Mutex<State>,
    queued: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Box<dyn FnOnce() + Send>>,
    /// The start times of the running operations, oldest first.
    running: Vec<Instant>,
    threads: usize,
    /// Stays set until all operations have ended, so that an abandoned one never overlaps a later one.
    stalled: bool,
    recoveries: u64,
}

/// The result of a submitted operation.
#[must_use]
pub struct Pending<T>(Owner, Receiver<T>);

impl Owner {
    /// An operation that runs for `limit` stalls the disk.
    pub fn new(limit: Duration) -> Self {
        Self(Arc::new(Shared {
            limit,
            clock: Clock::system(),
            state: Mutex::default(),
            queued: Condvar::new(),
        }))
    }

    /// Whether the disk is stalled. It then refuses new operations.
    pub fn is_stalled(&self) -> bool {
        self.state().stalled
    }

    /// The number of stalls so far, including the current one.
    pub fn stalls(&self) -> u64 {
        let state = self.state();
        state.recoveries + u64::from(state.stalled)
    }

    /// Whether an operation has used half of its time.
    pub fn is_slow(&self) -> bool {
        self.state().running.first().is_some_and(|start| start.elapsed() >= self.0.limit / 2)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.state.lock();
        if state.running.first().is_some_and(|start| start.elapsed() >= self.0.limit) {
            state.stalled = true;
        }
        state
    }

    /// Starts an operation. Operations run concurrently.
    pub fn submit<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Pending<T> {
        let (sender, receiver) = sync_channel(1);
        // The caller may have stopped waiting.
        self.enqueue(Box::new(move || drop(sender.send(work()))));
        Pending(self.clone(), receiver)
    }

    /// Runs an operation and waits for it.
    pub fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.submit(work).wait()?
    }

    fn enqueue(&self, work: Box<dyn FnOnce() + Send>) {
        let mut state = self.state();
        if state.stalled {
            return;
        }
        let all_busy = state.running.len() + state.queue.len() >= state.threads;
        if all_busy && state.threads < MAX_THREADS {
            let shared = self.0.clone();
            // Not a listed task, because shutdown must not wait for a hung disk.
            match std::thread::Builder::new().name("disk".into()).spawn(move || shared.serve()) {
                Ok(_) => state.threads += 1,
                Err(error) => tracing::warn!(%error, "cannot start a disk thread"),
            }
        }
        if state.threads > 0 {
            state.queue.push_back(work);
            drop(state);
            self.0.queued.notify_one();
        }
    }
}

impl Shared {
    fn serve(&self) {
        let mut state = self.state.lock();
        loop {
            while let Some(work) = state.queue.pop_front() {
                let start = self.clock.instant();
                state.running.push(start);
                // The panic hook reports a panic, and the caller gets an error.
                MutexGuard::unlocked(&mut state, || drop(catch_unwind(AssertUnwindSafe(work))));
                let position = state.running.partition_point(|other| *other < start);
                state.running.remove(position);
            }
            if state.stalled && state.running.is_empty() {
                state.stalled = false;
                state.recoveries += 1;
            }
            if self.queued.wait_for(&mut state, IDLE_TIMEOUT).timed_out() && state.queue.is_empty() {
                state.threads -= 1;
                return;
            }
        }
    }
}

impl<T> Pending<T> {
    /// Waits for the result. Fails if the disk stalls; the operation may then still take effect.
    pub fn wait(self) -> io::Result<T> {
        loop {
            match self.1.recv_timeout(POLL_INTERVAL) {
                Ok(result) => return Ok(result),
                Err(RecvTimeoutError::Timeout) if !self.0.is_stalled() => {}
                Err(_) => {
                    return Err(io::Error::new(io::ErrorKind::TimedOut, "the disk does not respond"));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_disk_refuses_work_until_it_responds() {
        let owner = Owner::new(Duration::from_millis(500));
        let (release, released) = sync_channel::<()>(0);
        assert!(owner.submit(move || released.recv()).wait().is_err());
        assert_eq!(owner.run(|| Ok(1)).unwrap_err().kind(), io::ErrorKind::TimedOut);
        drop(release);
        while owner.is_stalled() {
            std::thread::yield_now();
        }
        assert_eq!(owner.run(|| Ok(2)).unwrap(), 2);
        assert!(owner.stalls() > 0);
    }
}
