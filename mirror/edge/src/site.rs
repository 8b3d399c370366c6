//! Combines the sync supervisor and the servers of one node.

use crate::store::Store;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::options::Options;
use stead_mirror_fleet::turns::Details;
use stead_mirror_fleet::{Assignment, Disk, Recorded, Report};
use stead_mirror_serve::{Hook, Server};
use stead_mirror_sync::{DOCUMENTS_PATH, Supervisor};
use stead_net::{ListenOptions, Listener, Runtime};
use stead_runtime::{TaskKind, blocking, free_bytes, total_bytes};
use tokio::sync::watch;
use tokio::time::timeout;

const TRAFFIC_FILE: &str = "traffic.json";
const TRAFFIC_SAVE_INTERVAL: Duration = Duration::from_secs(600);

/// Syncs and serves one assignment until its runtime's tasks shut down. Cheap to clone.
#[derive(Clone)]
pub struct Site {
    pub(crate) store: Store,
    pub(crate) runtime: Runtime,
    pub(crate) supervisor: Supervisor,
    changes: Arc<tokio::sync::Mutex<watch::Receiver<()>>>,
    server: Arc<Server>,
    errors: Arc<Mutex<BTreeMap<&'static str, String>>>,
}

impl Site {
    /// Opens or creates a site in `dir`. It has no projects until [`Self::apply`].
    pub fn open(dir: &Path, runtime: Runtime) -> io::Result<Self> {
        let supervisor = Supervisor::open(dir, &runtime.tasks, runtime.clock.clone())?;
        let dir = dir.canonicalize()?;
        let site = Self {
            server: Server::new(&supervisor.trees(), dir.join("stead-rsyncd.conf"), runtime.clone())?,
            changes: Arc::new(supervisor.subscribe().into()),
            supervisor,
            store: Store(dir),
            errors: Arc::default(),
            runtime,
        };
        let supervisor = site.supervisor.clone();
        site.server.set_lookup(Arc::new(move |project, path, file| {
            supervisor.recorded(project, path, file).unwrap_or(Recorded::Unknown)
        }));
        site.server.traffic().restore(site.store.load_or_default(TRAFFIC_FILE));
        site.runtime.tasks.spawn(TaskKind::Background, "mirror traffic", site.clone().save_traffic());
        Ok(site)
    }

    /// Sets the node's options. Call it before [`Self::apply`].
    pub fn configure(&self, options: &Options) {
        self.supervisor.configure(options);
        self.server.configure(options.clone());
    }

    /// Syncs and serves the assignment's projects, and no others.
    pub async fn apply(&self, assignment: &Assignment) {
        self.server.assign(assignment.clone());
        self.supervisor.apply(assignment);
    }

    /// Returns once a sync has started or ended since the previous call.
    pub async fn changed(&self) {
        // The supervisor holds the sender, so this cannot fail.
        let _ = self.changes.lock().await.changed().await;
    }

    /// The status that does not fit into [`Self::report`].
    pub fn details(&self) -> Details {
        self.supervisor.details()
    }

    /// The current status, without the certificate.
    pub async fn report(&self) -> Report {
        let site = self.clone();
        blocking(move || {
            let (assignment, trees) = (site.server.assignment(), site.supervisor.trees());
            let space = total_bytes(&trees).ok().zip(free_bytes(&trees).ok());
            let rsync_error = site.server.rsync_error().filter(|_| assignment.node.rsync_port != 0);
            let errors = site.errors.lock().values().cloned().chain(rsync_error).collect();
            Report {
                serial: assignment.serial,
                version: env!("CARGO_PKG_VERSION").to_owned(),
                disk: space.map(|(total_bytes, free_bytes)| Disk { total_bytes, free_bytes }),
                projects: site.supervisor.reports(),
                errors,
                ..site.server.traffic().report()
            }
        })
        .await
    }

    /// Serves HTTP until shutdown, with the listener's TLS and trusted proxies.
    pub async fn serve_http(self, listener: Listener, options: ListenOptions, hook: Option<Hook>) {
        let supervisor = self.supervisor;
        let hook: Hook = Arc::new(move |peer, request| {
            let path = request.uri().path().strip_prefix(DOCUMENTS_PATH).map(String::from);
            match (path, &hook) {
                (None, Some(hook)) => hook(peer, request),
                (path, _) => {
                    let supervisor = supervisor.clone();
                    Box::pin(async {
                        let path = path?;
                        let body = blocking(move || supervisor.document(&path)).await?;
                        Some(http::Response::new(Bytes::from_owner(body)))
                    })
                }
            }
        });
        self.server.serve_http(listener, options, Some(hook)).await;
    }

    /// The metadata and SHA-256 digest of a published file.
    pub async fn describe(
        &self,
        project: &str,
        path: &str,
    ) -> io::Result<(std::fs::Metadata, Option<[u8; 32]>)> {
        self.server.describe(project, path).await
    }

    /// Serves `rsync://` until shutdown.
    pub async fn serve_rsync(self, listener: Listener) {
        self.server.serve_rsync(listener).await;
    }

    /// Sets or clears a component's entry in [`Report::errors`]. A new error is also logged.
    pub(crate) fn set_error(&self, component: &'static str, error: Option<String>) {
        let mut errors = self.errors.lock();
        let previous = errors.remove(component);
        if let Some(error) = error {
            if previous.as_ref() != Some(&error) {
                tracing::warn!("{error}");
            }
            errors.insert(component, error);
        }
    }

    async fn save_traffic(self) {
        let mut shutdown = self.runtime.tasks.shutdown_signal();
        let mut stopping = false;
        while !stopping {
            stopping = timeout(TRAFFIC_SAVE_INTERVAL, shutdown.wait()).await.is_ok();
            if let Err(failure) = self.store.save(TRAFFIC_FILE, &self.server.traffic().history()).await {
                tracing::warn!("{}", failure.message);
            }
        }
    }
}
