//! Tasks: each has a kind, can be listed, and ends by the bound that a drain sets.

use crate::SyncFuture;
use parking_lot::Mutex;
use std::any::Any;
use std::future::Future;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

/// What a task is for, and so how it drains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TaskKind {
    /// Answers one client; is given the drain's time to finish.
    Connection,
    /// Accepts clients; ends at once on shutdown.
    Listener,
    /// Runs as long as the node; stopped after the connections.
    Core,
    /// Scrub, collection, sealing: may be stopped between steps at any time.
    Background,
}

/// One running task, for the operator's list.
#[derive(Clone, Debug)]
pub struct TaskInfo {
    /// What it is for.
    pub kind: TaskKind,
    /// Its name.
    pub name: String,
    /// When it began.
    pub since: Instant,
}

/// Tells a task to end. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    /// Whether shutdown has been asked for.
    pub fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    /// Returns when shutdown has been asked for.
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
    /// None running.
    pub fn new() -> Self {
        Self {
            running: Arc::default(),
            stop: Arc::new(watch::Sender::new(false)),
        }
    }

    /// A group that can be shut down by itself. The parent also lists, shuts down and drains the group's tasks.
    #[must_use]
    pub fn group(&self) -> Self {
        let group = Self::new();
        let mut running = self.running.lock();
        running
            .groups
            .retain(|group| Arc::strong_count(&group.running) > 1);
        running.groups.push(group.clone());
        group.stop.send_replace(*self.stop.borrow());
        group
    }

    #[allow(clippy::disallowed_methods)] // this is the one place
    fn enter(&self, kind: TaskKind, name: &str) -> Entry {
        let mut running = self.running.lock();
        running.next += 1;
        let id = running.next;
        running.tasks.push((
            id,
            TaskInfo {
                kind,
                name: name.to_owned(),
                since: Instant::now(),
            },
        ));
        Entry {
            id,
            running: self.running.clone(),
        }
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

    /// A handle that tells when to end.
    pub fn shutdown_signal(&self) -> Shutdown {
        Shutdown(self.stop.subscribe())
    }

    /// Asks every task to end; does not wait.
    pub fn shutdown(&self) {
        self.stop.send_replace(true);
        self.running.lock().groups.iter().for_each(Self::shutdown);
    }

    /// What runs now.
    pub fn list(&self) -> Vec<TaskInfo> {
        let running = self.running.lock();
        let own = running.tasks.iter().map(|(_, info)| info.clone());
        own.chain(running.groups.iter().flat_map(Self::list)).collect()
    }

    /// Waits until no task of `kind` runs, at most `bound`. Answers how many still do.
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

/// How many threads of the runtime's pool one sort of blocking work may hold at once; more of it waits, and holds none.
///
/// So no sort waits for a thread that another one holds. The pool itself has to be larger than all sorts together: an
/// async thread that blocks in place needs one of it to hand its tasks to.
#[derive(Debug)]
pub struct Threads(Semaphore);

/// Those of [`blocking`].
static USUAL: Threads = Threads::new(32);

impl Threads {
    /// So many.
    pub const fn new(most: usize) -> Self {
        Self(Semaphore::const_new(most))
    }

    /// As [`blocking`], on these.
    pub async fn run<T, F>(&'static self, work: F) -> T
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let result = SyncFuture::new(self.run_boxed(Box::new(move || Box::new(work())))).await;
        *result.downcast().expect("the work returns this type")
    }

    /// Not generic, so that hundreds of callers share one copy of Tokio's task code.
    #[allow(clippy::disallowed_methods)] // this is the one place
    async fn run_boxed(&'static self, work: Box<dyn FnOnce() -> AnyResult + Send>) -> AnyResult {
        // Nobody closes it. The place goes with the work, which ends also where nobody waits for it any more.
        let place = self.0.acquire().await.ok();
        let placed = move || {
            let _place = place;
            work()
        };
        match tokio::task::spawn_blocking(crate::logging::inherit_request(placed)).await {
            Ok(value) => value,
            Err(failed) if failed.is_panic() => resume_unwind(failed.into_panic()),
            // Only a runtime that is shutting down cancels blocking work; then nobody waits for this either.
            Err(_) => std::future::pending().await,
        }
    }
}

/// Runs CPU-bound or file work off the async threads and waits for it. A panic inside is passed on.
pub async fn blocking<T, F>(work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    USUAL.run(work).await
}

/// Runs CPU-bound or file work off the async threads; nobody waits for it. Must be called within a Tokio
/// runtime.
#[allow(clippy::disallowed_methods)] // this is the one place
pub fn blocking_behind<F: FnOnce() + Send + 'static>(work: F) {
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
        assert_eq!(
            tasks.drain(TaskKind::Connection, Duration::from_millis(20)).await,
            1
        );
        tasks.shutdown();
        assert_eq!(tasks.drain(TaskKind::Connection, Duration::from_secs(5)).await, 0);
    }

    #[tokio::test]
    async fn who_waits_for_a_thread_keeps_none_from_other_work() {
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
