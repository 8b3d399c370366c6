//! Opens a target's backups from any node, wherever its directory is.

use crate::kit::Kit;
use crate::relay::RelayedStorage;
use crate::repository::Purpose;
use std::sync::Arc;
use stead_backup::Repository;
use stead_event::NodeId;
use stead_module::{Failure, Host};
use stead_remote::Storage;

/// Connects to the storage of one target, with any of its kits.
pub struct Connector {
    pub host: Host,
    /// The member that has the target's directory. Without one, this node opens the storage itself.
    pub holder: Option<NodeId>,
}

impl Connector {
    pub async fn connect(&self, kit: &Kit, purpose: Purpose) -> Result<Arc<dyn Storage>, Failure> {
        let host = &self.host;
        let Some((holder, path)) = self.holder.as_ref().zip(kit.backup_directory()) else {
            return kit.connect(purpose, host.tasks()).await;
        };

        if *holder != host.context().node {
            let storage = RelayedStorage::open(host, holder, &path, purpose == Purpose::Create).await;
            return Ok(Arc::new(storage.map_err(|error| kit.failure(error))?));
        }

        // All members show the error of a job, so it must say whose disk is meant.
        kit.connect(purpose, host.tasks()).await.map_err(|mut failure| {
            if !host.cluster().peer_ids().is_empty() {
                failure.message =
                    format!("node {}: {}", host.cluster().display_name(holder), failure.message);
            }
            failure
        })
    }

    /// Opens a kit's backup for reading.
    pub async fn read(&self, kit: &Kit) -> Result<Repository, Failure> {
        let storage = self.connect(kit, Purpose::Use).await?;
        Ok(kit.open(storage, None, self.host.tasks()).await?.repository)
    }
}
