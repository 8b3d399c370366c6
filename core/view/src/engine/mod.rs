//! The machine that committed appends are applied to.
//!
//! One lock holds all that an apply changes. It is free but for a repair or the end of a rebuild, when
//! another thread than the driver's holds it.

pub(crate) mod checkpoint;
pub(crate) mod compact;
mod core;
mod install;
mod open;
mod preconditions;
pub(crate) mod purge;
mod rebuild;
mod replay;
#[cfg(test)]
mod testing;
mod transfer;

pub(crate) use self::checkpoint::fold_all;
pub(crate) use self::core::Core;
pub(crate) use self::open::Paths;
pub(crate) use self::rebuild::{begin, compare, fold, rebuild, swap_in};
pub use self::replay::PendingReplay;

use crate::modules::Modules;
use crate::{ViewError, Views};
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use stead_block::BlockStore;
use stead_event::{NodeId, Position, Tenant};
use stead_log::{Committed, Machine, MachineError, Marker, NextLines, Outcome, Tail};
use stead_runtime::{Mirror, Space, Tasks};

/// The options of an engine.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// The data directory: `log/` and `state/` are in it.
    pub data: PathBuf,
    /// This node, named in each line that it writes.
    pub node: NodeId,
    /// Memory for pages of the view database, in bytes (32 MiB is plenty).
    pub cache_bytes: usize,
    /// The size at which a log segment is rotated (64 MiB).
    pub rotate_bytes: u64,
    /// The disk's free space.
    pub space: Space,
    /// Provides the thread that rebuilds damaged views.
    pub tasks: Tasks,
    /// Copies the log to the disks of the pool.
    pub mirror: Mirror,
}

/// Evaluates preconditions, writes lines and inline blocks, folds views.
pub struct Engine {
    core: Arc<Mutex<Core>>,
}

impl Engine {
    /// Opens or creates the log and the views of a data directory. Rebuilds the views if the state of `modules` is out
    /// of date.
    ///
    /// # Errors
    /// If files cannot be read or written, or if the views are missing and the log is damaged.
    pub fn open(
        options: EngineOptions,
        store: BlockStore,
        modules: Modules,
    ) -> Result<(Self, Views, Tail), ViewError> {
        let core = open::open(options, store, modules)?;
        let shared = core.shared.clone();
        let core = Arc::new(Mutex::new(core));
        shared.attach(Arc::downgrade(&core));
        let tail = shared.tail.clone();
        Ok((Self { core }, Views::new(shared), tail))
    }
}

impl Machine for Engine {
    fn applied(&self) -> Marker {
        self.core.lock().marker.clone()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Vec<Outcome>>, MachineError> {
        Ok(self.core.lock().apply(&entries)?)
    }

    fn checkpoint(&mut self) -> Result<Marker, MachineError> {
        Ok(self.core.lock().checkpoint()?)
    }

    fn heads(&self) -> Vec<(Tenant, Position)> {
        let points = self.core.lock().points();
        points.into_iter().map(|(tenant, point)| (tenant, point.head.seq)).collect()
    }

    fn export(&self) -> Option<stead_log::StatePages> {
        let pages = self.core.lock().export();
        pages.inspect_err(|error| tracing::warn!(%error, "cannot export the views for a snapshot")).ok()
    }

    fn stage(&mut self, pages: stead_log::StatePages) -> Result<(), MachineError> {
        Ok(self.core.lock().stage(pages)?)
    }

    fn install_snapshot(&mut self, next: NextLines<'_>, marker: Marker) -> Result<(), MachineError> {
        Ok(self.core.lock().install_snapshot(next, marker)?)
    }
}
