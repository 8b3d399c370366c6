//! View snapshots: a new node copies the leader's views instead of folding the whole log.
//!
//! They are an optimization. If anything fails, the node folds the log.

use super::{Job, LineSource, MachineThread, SnapshotContent, gone};
use crate::types::TypeConfig;
use bytes::Bytes;
use openraft::storage::Snapshot;
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;
use stead_event::NodeId;
use stead_log::StatePages;
use stead_runtime::blocking;
use tokio::sync::oneshot;

/// An export keeps old database pages in use, so it is released if the receiver stops reading.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The views as of a snapshot. They can be read once.
#[derive(Clone, Default)]
pub(crate) struct ViewExport(Arc<Mutex<(Option<StatePages>, u64)>>);

impl std::fmt::Debug for ViewExport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ViewExport")
    }
}

impl ViewExport {
    pub fn new(pages: Option<StatePages>) -> Self {
        Self(Arc::new(Mutex::new((pages, 0))))
    }

    /// Reads a page, which must be the next one. Blocking.
    pub fn page(&self, number: u64) -> io::Result<Bytes> {
        let (pages, next) = &mut *self.0.lock();
        let read = pages.as_mut().filter(|_| *next == number);
        let page = read.ok_or_else(|| io::Error::other("the view snapshot has expired"))?();
        *next += 1;
        pages.take_if(|_| !page.as_ref().is_ok_and(|page| !page.is_empty()));
        page
    }

    /// Releases the views once they are no longer read. Never returns.
    pub async fn expire(&self) -> std::convert::Infallible {
        let mut last = 0;
        loop {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            if let Some(mut export) = self.0.try_lock()
                && std::mem::replace(&mut last, export.1) == export.1
            {
                export.0 = None;
            }
        }
    }
}

impl MachineThread {
    /// The applied state as a snapshot with its views.
    pub(super) async fn export(&self) -> io::Result<SnapshotOf<TypeConfig, SnapshotContent>> {
        let (send, exported) = oneshot::channel();
        self.jobs.send(Job::Export(send)).map_err(|_| gone())?;
        let (progress, heads, views) = exported.await.map_err(|_| gone())?;
        let meta = SnapshotMetaOf::<TypeConfig> {
            last_log_id: progress.applied,
            last_membership: progress.membership,
        };
        Ok(Snapshot { meta, snapshot: SnapshotContent { from: None, heads, views } })
    }

    /// Fetches the views of the snapshot that `from` is offering.
    pub(super) async fn stage_views(&self, source: &dyn LineSource, from: &NodeId) -> io::Result<()> {
        let ((feed, pages), (done, staged)) = (sync_channel(1), oneshot::channel());
        let pages = Box::new(move || pages.recv().unwrap_or_else(|_| Err(gone())));
        self.jobs.send(Job::Stage(pages, done)).map_err(|_| gone())?;
        for number in 0.. {
            let (page, feed) = (source.views(from, number).await, feed.clone());
            let is_last = !page.as_ref().is_ok_and(|page| !page.is_empty());
            if blocking(move || feed.send(page)).await.is_err() || is_last {
                break;
            }
        }
        staged.await.map_err(|_| gone())?.map_err(io::Error::other)
    }
}
