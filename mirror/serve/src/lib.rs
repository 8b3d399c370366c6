//! Serves mirror trees over HTTP, HTTPS and rsync, and counts traffic.
//!
//! A [`Server`] only reads the trees, and exposes only the projects of its assignment. It stores client
//! addresses only in the optional access log.

mod access_log;
mod digest;
mod dscp;
mod http;
mod limits;
mod rsync;
#[cfg(test)]
mod tests;
mod throttle;
mod traffic;
mod trees;

pub use self::http::{HEALTH_PATH, Hook, PROBE_USER_AGENT, check_request_parser};
pub use digest::Lookup;
pub use traffic::{Counters, History};

use access_log::AccessLog;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_mirror_fleet::Assignment;
use stead_mirror_fleet::options::Options;
use stead_net::Runtime;
use trees::Trees;

/// The state that all listeners of one node share.
pub struct Server {
    assignment: ArcSwap<Assignment>,
    options: Arc<ArcSwap<Options>>,
    access_log: Arc<AccessLog>,
    buckets: Mutex<throttle::Buckets>,
    lookup: Mutex<Option<Lookup>>,
    trees: Arc<Trees>,
    rsync: rsync::Daemon,
    traffic: Counters,
    runtime: Runtime,
}

impl Server {
    /// Creates a server for `trees/PROJECT`. The rsync listener writes its configuration to `rsync_config`.
    /// The access log is in the directory `logs` beside that file.
    pub fn new(trees: &Path, rsync_config: PathBuf, runtime: Runtime) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            assignment: ArcSwap::default(),
            options: Arc::default(),
            access_log: AccessLog::new(rsync_config.with_file_name("logs").join("access.log")),
            buckets: Mutex::default(),
            lookup: Mutex::default(),
            trees: Arc::new(Trees::new(trees)?),
            rsync: rsync::Daemon::new(rsync_config),
            traffic: Counters::new(runtime.clock.clone()),
            runtime,
        }))
    }

    /// Replaces the assignment for new requests.
    pub fn assign(&self, assignment: Assignment) {
        self.assignment.store(Arc::new(assignment));
    }

    /// Replaces the options. Rate limits also apply to transfers in progress.
    pub fn configure(&self, options: Options) {
        self.options.store(Arc::new(options));
    }

    /// The assignment in effect.
    pub fn assignment(&self) -> Arc<Assignment> {
        self.assignment.load_full()
    }

    /// The traffic of all listeners.
    pub fn traffic(&self) -> &Counters {
        &self.traffic
    }
}
