//! Named tasks with graceful shutdown, and limits on blocking work.

use parking_lot::Mutex;
use std::any::Any;
use std::future::Future;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

/// The purpose of a task, which determines how it is drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TaskKind {
    /// Serves one client, and may finish within the drain timeout.
    Connection,
    /// Accepts clients, and ends immediately on shutdown.
    Listener,
    /// Runs as long as the node; stopped after the connections.
    Core,
    /// Scrub, GC or sealing. It can be stopped between any two steps.
    Background,
}

/// One running task, for the operator's list.
#[derive(Clone, Debug)]
pub struct TaskInfo {
    /// Its kind.
    pub kind: TaskKind,
    /// Its name.
    pub name: String,
    /// Its start time.
    pub since: Instant,
}

/// Tells a task to end. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    /// Whether shutdown was requested.
    pub fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until shutdown is requested.
    pub async fn wait(&mut self) {
        // The sender lives as long as any `Tasks`; if all are gone, it is time to end as well.
        let _ = self.0.wait_for(|set| *set).await;
    }
}

#[derive(Debug, Default)]
struct Running {
    next: u64,
    tasks: Vec<(u64, TaskInfo)>,
    groups: Vec<Tasks>,
}

/// Spawns, lists and ends tasks; cheap to clone.
#[derive(Clone, Debug)]
pub struct Tasks {
    running: Arc<Mutex<Running>>,
    stop: Arc<watch::Sender<bool>>,
}

struct Entry {
    id: u64,
    running: Arc<Mutex<Running>>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut running = self.running.lock();
        if let Some(at) = running.tasks.iter().position(|(id, _)| *id == self.id) {
            running.tasks.swap_remove(at);
        }
    }
}

impl Default for Tasks {
    fn default() -> Self {
        Self::new()
    }
}

impl Tasks {
    /// An empty set of tasks.
    pub fn new() -> Self {
        Self { running: Arc::default(), stop: Arc::new(watch::Sender::new(false)) }
    }

    /// A group that can be shut down by itself. The parent also lists, shuts down and drains the group's tasks.
    #[must_use]
    pub fn group(&self) -> Self {
        let group = Self::new();
        let mut running = self.running.lock();
        running.groups.retain(|group| Arc::strong_count(&group.running) > 1);
        running.groups.push(group.clone());
        group.stop.send_replace(*self.stop.borrow());
        group
    }

    #[allow(clippy::disallowed_methods)] // this is the one place
    fn enter(&self, kind: TaskKind, name: &str) -> Entry {
        let mut running = self.running.lock();
        running.next += 1;
        let id = running.next;
        running.tasks.push((id, TaskInfo { kind, name: name.to_owned(), since: Instant::now() }));
        Entry { id, running: self.running.clone() }
    }

    /// Runs a future as a task. Must be called within a Tokio runtime.
    pub fn spawn<F>(&self, kind: TaskKind, name: &str, future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let entry = self.enter(kind, name);
        // Tokio's task code is compiled for each type of future.
        let future: Pin<Box<dyn Future<Output = F::Output> + Send>> = Box::pin(future);
        spawn_boxed(entry, future)
    }

    /// Runs `work` on a thread of its own, for state that one thread owns.
    #[allow(clippy::disallowed_methods)] // this is the one place
    pub fn thread<F>(&self, kind: TaskKind, name: &str, work: F) -> std::io::Result<()>
    where
        F: FnOnce() + Send + 'static,
    {
        let entry = self.enter(kind, name);
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _entry = entry;
            work();
        })?;
        Ok(())
    }

    /// A handle that signals shutdown.
    pub fn shutdown_signal(&self) -> Shutdown {
        Shutdown(self.stop.subscribe())
    }

    /// Asks every task to end; does not wait.
    pub fn shutdown(&self) {
        self.stop.send_replace(true);
        self.running.lock().groups.iter().for_each(Self::shutdown);
    }

    /// The running tasks.
    pub fn list(&self) -> Vec<TaskInfo> {
        let running = self.running.lock();
        let own = running.tasks.iter().map(|(_, info)| info.clone());
        own.chain(running.groups.iter().flat_map(Self::list)).collect()
    }

    /// Waits up to `bound` for the tasks of `kind` to end. Returns how many are still running.
    #[allow(clippy::disallowed_methods)] // this is the one place
    pub async fn drain(&self, kind: TaskKind, bound: Duration) -> usize {
        let until = Instant::now() + bound;
        loop {
            let left = self.list().iter().filter(|info| info.kind == kind).count();
            if left == 0 || Instant::now() >= until {
                return left;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

#[allow(clippy::disallowed_methods)] // this is the one place
fn spawn_boxed<T: Send + 'static>(
    entry: Entry,
    future: Pin<Box<dyn Future<Output = T> + Send>>,
) -> JoinHandle<T> {
    tokio::spawn(async move {
        let _entry = entry;
        future.await
    })
}

type AnyResult = Box<dyn Any + Send>;

/// Limits how many threads of Tokio's blocking pool one class of work may use. Further jobs wait without a thread.
///
/// One class therefore cannot starve another. The pool must be larger than the sum of all limits, because
/// `block_in_place` needs a spare thread.
#[derive(Debug)]
pub struct Threads(Semaphore);

/// Those of [`blocking`].
static DEFAULT_THREADS: Threads = Threads::new(32);

impl Threads {
    /// Allows `limit` concurrent jobs.
    pub const fn new(limit: usize) -> Self {
        Self(Semaphore::const_new(limit))
    }

    /// Like [`blocking`], within this limit.
    pub async fn run<T, F>(&'static self, work: F) -> T
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let result = self.run_boxed(Box::new(move || Box::new(work()))).await;
        *result.downcast().expect("the work returns this type")
    }

    /// Not generic, so that hundreds of callers share one copy of Tokio's task code.
    #[allow(clippy::disallowed_methods)] // this is the one place
    async fn run_boxed(&'static self, work: Box<dyn FnOnce() -> AnyResult + Send>) -> AnyResult {
        // The semaphore is never closed. The job owns the permit, because it keeps running if this future is dropped.
        let permit = self.0.acquire().await.ok();
        let job = move || {
            let _permit = permit;
            work()
        };
        match tokio::task::spawn_blocking(crate::logging::inherit_request(job)).await {
            Ok(value) => value,
            Err(failed) if failed.is_panic() => resume_unwind(failed.into_panic()),
            // Only a runtime that is shutting down cancels blocking work, and it drops this future too.
            Err(_) => std::future::pending().await,
        }
    }
}

/// Runs CPU-bound or file work off the async threads, and waits for it. Panics are propagated.
pub async fn blocking<T, F>(work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    DEFAULT_THREADS.run(work).await
}

/// Runs CPU-bound or file work off the async threads, without waiting. Must be called within a Tokio runtime.
#[allow(clippy::disallowed_methods)] // this is the one place
pub fn blocking_detached<F: FnOnce() + Send + 'static>(work: F) {
    tokio::task::spawn_blocking(work);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tasks_are_listed_told_to_stop_and_waited_for() {
        let tasks = Tasks::new();
        let mut stop = tasks.shutdown_signal();
        tasks.spawn(TaskKind::Connection, "one", async move { stop.wait().await });
        assert_eq!(tasks.list()[0].name, "one");
        assert_eq!(tasks.drain(TaskKind::Connection, Duration::from_millis(20)).await, 1);
        tasks.shutdown();
        assert_eq!(tasks.drain(TaskKind::Connection, Duration::from_secs(5)).await, 0);
    }

    #[tokio::test]
    async fn a_queued_job_holds_no_thread() {
        static ONE: Threads = Threads::new(1);
        let (go, gone) = std::sync::mpsc::channel::<()>();
        let done = tokio::join!(
            ONE.run(move || gone.recv().is_ok()),
            ONE.run(|| true),
            // Runs although the first holds the only place of its sort, and waits for this.
            blocking(move || go.send(()).is_ok()),
        );
        assert_eq!(done, (true, true, true));
    }

    #[tokio::test]
    #[should_panic(expected = "inside")]
    async fn a_panic_in_blocking_work_is_passed_on() {
        blocking(|| panic!("inside")).await
    }
}
