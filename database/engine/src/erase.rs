//! Removes deleted rows from a database's free pages and journal, for `gc --free-now`.

use crate::primary::Primary;
use crate::queue::THREADS;
use crate::routing::{Route, SYNC_TIMEOUT};
use crate::rpc::{Request, Response};
use crate::snapshot::Snapshot;
use crate::state::{Database, Image};
use crate::{Databases, Error, freelist};
use std::sync::Arc;
use stead_block::Written;
use stead_sparse_image::overlay::{Extent, Overlay};

/// An open transaction must not hold up GC.
const ERASE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

impl Databases {
    /// Stores a checkpoint again with zeros in its free pages. Returns `None` if that changes nothing.
    async fn without_free_pages(&self, snapshot: Snapshot) -> Result<Option<(Image, Written)>, Error> {
        let (tree, base) = (self.storage.tree.clone(), snapshot.base);
        let list = move || {
            let mut read = |offset, bytes: &mut [u8]| snapshot.read(&tree, offset, bytes);
            let mut header: freelist::Header = [0; _];
            read(0, &mut header)?;
            freelist::unused(&mut read, snapshot.size, &header)
        };
        let (unused, mut overlay) = (THREADS.run(list).await?, Overlay::default());
        if unused.is_empty() {
            return Ok(None);
        }
        unused.into_iter().for_each(|range| overlay.insert(Extent::new(range, None)));
        let (root, pins) = self.storage.tree.clone().store(base.root, overlay).await?;
        Ok((root != base.root).then_some((Image { root, ..base }, pins)))
    }

    /// Afterwards, only the history has the deleted rows.
    pub(crate) async fn erase(self: &Arc<Self>, name: &str, database: &Database) -> Result<(), Error> {
        self.storage.require_space(0)?;
        if database.attachment.is_none()
            && self.without_free_pages(self.storage.snapshot(database.image, 0)).await?.is_none()
        {
            return Ok(());
        }
        match self.route(name, database.id, None).await? {
            Route::Local(primary) => primary.erase().await,
            Route::Remote(node) => {
                match self.request(&node, &Request::Erase(database.id), SYNC_TIMEOUT).await? {
                    Response::Synced(result) => result,
                    _ => Err(Error::unavailable("the primary has changed")),
                }
            }
        }
    }
}

impl Primary {
    /// Runs as a task of its own, because a cancelled commit would leave the primary behind its checkpoint.
    pub async fn erase(self: Arc<Self>) -> Result<(), Error> {
        let tasks = self.databases.host.tasks().clone();
        let task = tasks.spawn(stead_runtime::TaskKind::Background, "database-erase", async move {
            let lock = self.lock().await?;
            self.checkpoint().await?;
            if let Some((image, pins)) = self.databases.without_free_pages(self.head().snapshot).await? {
                self.commit_image(image, &[Arc::new(pins)]).await?;
            }
            drop(lock);
            let journal = self.databases.journals.create(&self.databases.host, &self.name, None).await?;
            self.switch_journal(journal).await
        });
        tokio::time::timeout(ERASE_TIMEOUT, task)
            .await
            .map_err(Error::unavailable)?
            .map_err(Error::unavailable)?
    }
}
