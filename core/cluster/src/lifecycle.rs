//! Tasks and callbacks that are released when the node stops.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stead_runtime::{TaskKind, Tasks};
use tokio::sync::watch;

/// How long a cancelled task may take to reach its next await point.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);

/// Tasks that are cancelled together. They ignore the node's shutdown signal, because draining clients need them.
#[derive(Clone)]
pub(crate) struct TaskScope {
    tasks: Tasks,
    cancelled: watch::Sender<bool>,
}

impl TaskScope {
    pub fn new(tasks: Tasks) -> Self {
        Self { tasks, cancelled: watch::Sender::new(false) }
    }

    /// The node's task list.
    pub fn parent(&self) -> &Tasks {
        &self.tasks
    }

    pub fn spawn(&self, kind: TaskKind, name: &str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(kind, name, Box::pin(task));
    }

    /// Not generic, so that Tokio's task code is compiled once.
    fn spawn_boxed(&self, kind: TaskKind, name: &str, task: BoxFuture<'static, ()>) {
        let mut cancelled = self.cancelled.subscribe();
        self.tasks.spawn(kind, name, async move {
            tokio::select! {
                biased;
                _ = cancelled.wait_for(|cancelled| *cancelled) => {}
                () = task => {}
            }
        });
    }

    /// Cancels all current and future tasks, and waits until they are dropped.
    pub async fn cancel(&self) {
        self.cancelled.send_replace(true);
        if tokio::time::timeout(CANCEL_TIMEOUT, self.cancelled.closed()).await.is_err() {
            tracing::warn!("a cluster task did not stop in time");
        }
    }
}

/// A callback that is set once. It may hold the cluster handle, so stopping clears it to break the reference cycle.
pub(crate) struct Hook<T>(OnceLock<Mutex<Option<Arc<T>>>>);

impl<T> Default for Hook<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<T> Hook<T> {
    /// Has no effect if the hook was already set or cleared.
    pub fn set(&self, callback: T) {
        self.0.get_or_init(|| Mutex::new(Some(Arc::new(callback))));
    }

    pub fn get(&self) -> Option<Arc<T>> {
        self.0.get()?.lock().clone()
    }

    pub fn clear(&self) {
        let callback = self.0.get_or_init(Mutex::default).lock().take();
        // Dropped outside the lock, because it runs the caller's destructors.
        drop(callback);
    }
}
