//! The state that the routes, workers and health checks of a node share.

mod status;
mod verify;

use super::clock::ClusterClock;
use super::scrub;
use crate::config::Live;
use crate::directory::Directory;
use ed25519_dalek::SigningKey;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use stead_client::wire;
use stead_cluster::RaftLog;
use stead_event::Timestamp;
use stead_module::api::ApiError;
use stead_module::{Host, Registry};
use stead_objects::{ReadContext, WriteContext};

/// The parts of a node that exist only while it runs.
pub struct Running {
    /// Consensus.
    pub raft: Arc<RaftLog>,
    /// Writes.
    pub write: WriteContext,
    /// Signs.
    pub key: SigningKey,
    /// The core's own module handle.
    pub host: Host,
}

/// The work, over a running node or a directory that is only read.
pub struct NodeState {
    pub(super) data: PathBuf,
    pub(super) read: ReadContext,
    pub(super) disks: Arc<crate::disks::Disks>,
    pub(super) clock: Arc<ClusterClock>,
    /// The settings, as it was started with them and as they are now.
    pub(super) live: Arc<Live>,
    pub(super) running: Option<Running>,
    pub(super) registry: Registry,
    held: Option<(Directory, SigningKey)>,
    began: Instant,
    pub(super) started: Timestamp,
    /// The root access key, if any.
    pub(super) root_key: Option<String>,
    /// The results of the last scrub and the last GC run.
    pub(super) found: Mutex<wire::Upkeep>,
    /// When blocks were read back, and whether they are now.
    pub(super) scrubs: Arc<scrub::Scrubs>,
    /// Results of the expensive health checks.
    pub(super) findings: super::health::Findings,
    /// Held while segments are sealed, archived or replaced by a checkpoint.
    pub(super) log_upkeep: tokio::sync::Mutex<()>,
    /// The reason why the log cannot be archived.
    pub(super) archive_problem: parking_lot::Mutex<Option<String>>,
    /// Cached size of the history.
    history_size: super::history_size::HistorySize,
}

impl NodeState {
    pub(super) fn new(
        data: &Path,
        ambient: &super::Ambient,
        read: ReadContext,
        live: Arc<Live>,
        registry: Registry,
        running: Option<Running>,
    ) -> Self {
        let (began, started) = (read.clock.instant(), read.now());
        let scrubs = scrub::Scrubs::load(data, &ambient.mirror, started);
        let found = wire::Upkeep { scrub: scrubs.last(), ..wire::Upkeep::default() };
        Self {
            data: data.to_owned(),
            findings: super::health::Findings::load(data, &ambient.mirror, running.is_some()),
            clock: ambient.cluster_clock.clone(),
            disks: ambient.disks.clone(),
            read,
            live,
            running,
            registry,
            held: None,
            began,
            started,
            root_key: None,
            log_upkeep: Default::default(),
            archive_problem: Default::default(),
            history_size: Default::default(),
            found: Mutex::new(found),
            scrubs,
        }
    }

    /// Keeps the directory locked as long as this lives.
    pub(super) fn with_directory(mut self, directory: Directory, key: SigningKey) -> Self {
        self.held = Some((directory, key));
        self
    }

    /// Lets the owner use the root access key on the control socket.
    pub(super) fn with_root_key(mut self, access_key: &str) -> Self {
        self.root_key = Some(access_key.to_owned());
        self
    }

    /// The endpoints as clients reach them.
    pub fn public_endpoints(&self) -> BTreeMap<String, String> {
        match self.running {
            Some(_) => self.live.initial().proxy.public_endpoints(&self.registry.reachable_endpoints()),
            None => BTreeMap::new(),
        }
    }

    pub(super) fn uptime(&self) -> Duration {
        self.read.clock.instant().saturating_duration_since(self.began)
    }

    pub(super) fn log_dir(&self) -> PathBuf {
        self.data.join("log")
    }

    pub(super) fn key(&self) -> Option<&SigningKey> {
        self.running.as_ref().map(|running| &running.key).or(self.held.as_ref().map(|(_, key)| key))
    }

    /// The error for an operation that needs a running node.
    pub(super) fn needs_node(&self) -> ApiError {
        ApiError::not_running(&self.data)
    }

    /// The running node, or an error if the directory is offline.
    pub(super) fn running(&self) -> Result<&Running, ApiError> {
        self.running.as_ref().ok_or_else(|| self.needs_node())
    }
}
