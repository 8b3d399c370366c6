//! The node's environment.

use crate::clock;
use crate::directory::Directory;
use crate::opening::reserve;
use crate::settings::Settings;
use std::path::Path;
use std::sync::Arc;
use stead_auth::SecretBox;
use stead_auth::keyring::Keyring;
use stead_block::BlockStore;
use stead_event::NodeId;
use stead_log::Tail;
use stead_metrics::Metrics;
use stead_module::stores::AttachStores;
use stead_module::{Failure, Registry};
use stead_objects::context::{Limits, Parts, ReadContext};
use stead_runtime::{Clock, Mirror, Rng, Space, TaskKind, Tasks};
use stead_view::Views;

/// The clock, randomness, tasks and disk space that all components share.
#[derive(Clone)]
pub(crate) struct Ambient {
    pub clock: Clock,
    /// The source of `clock`.
    pub cluster_clock: Arc<clock::ClusterClock>,
    pub rng: Rng,
    pub tasks: Tasks,
    pub space: Space,
    pub mirror: Mirror,
    pub disks: Arc<crate::disks::Disks>,
}

impl Ambient {
    pub fn new(directory: &Directory, settings: &Settings) -> Self {
        let data = directory.path();
        let mirror = directory.mirror();
        let space = Space::new(data, reserve(data, settings));
        let cluster_clock = clock::ClusterClock::open(data, mirror, Clock::system());

        Self {
            clock: Clock::from_source(cluster_clock.clone()),
            cluster_clock,
            rng: Rng::system(),
            tasks: Tasks::new(),
            space,
            disks: crate::disks::Disks::new(data, mirror),
            mirror: mirror.clone(),
        }
    }

    /// Recovers cluster time from the log, and builds the context that services read through.
    pub async fn context(
        &self,
        node: NodeId,
        store: BlockStore,
        views: Views,
        tail: Tail,
        secrets: SecretBox,
        (registry, data): (&Registry, &Path),
    ) -> Result<ReadContext, Failure> {
        self.cluster_clock.recover(&tail).await;
        let context = ReadContext::new(Parts {
            tenant: stead_view::DATA_TENANT.clone(),
            node,
            views,
            tail,
            store,
            clock: self.clock.clone(),
            rng: self.rng.clone(),
            tasks: self.tasks.clone(),
            space: self.space.clone(),
            mirror: self.mirror.clone(),
            metrics: Metrics::new(),
            secrets,
            limits: Limits::default(),
        });
        context
            .keyring()
            .apply(Keyring::parse(&crate::directory::read_keyring(data)?.unwrap_or_default()), &[]);
        if let Some((_, attach)) = registry.declared::<AttachStores>().next() {
            context.set_stores(attach.0(&context, data));
        }
        Ok(context)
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
