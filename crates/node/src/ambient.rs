//! The node's environment.

use crate::clock;
use crate::opening::reserve;
use crate::settings::Settings;
use std::path::Path;
use std::sync::Arc;
use stead_runtime::{Clock, Rng, Space, TaskKind, Tasks};

/// The clock, randomness, tasks and disk space that all components share.
#[derive(Clone)]
pub(crate) struct Ambient {
    pub clock: Clock,
    /// The source of `clock`.
    pub cluster_clock: Arc<clock::ClusterClock>,
    pub rng: Rng,
    pub tasks: Tasks,
    pub space: Space,
}

impl Ambient {
    pub fn new(data: &Path, settings: &Settings) -> Self {
        let space = Space::new(data, reserve(data, settings));
        let cluster_clock = clock::ClusterClock::open(data, Clock::system());
        Self {
            clock: Clock::from_source(cluster_clock.clone()),
            cluster_clock,
            rng: Rng::system(),
            tasks: Tasks::new(),
            space,
        }
    }

    /// Runs `work` in the background. At shutdown it is dropped wherever it waits.
    pub fn until_stopped(&self, name: &str, work: impl Future<Output = ()> + Send + 'static) {
        let mut stop = self.tasks.shutdown_signal();
        self.tasks.spawn(TaskKind::Background, name, async move {
            tokio::select! {
                () = work => {}
                () = stop.wait() => {}
            }
        });
    }
}
