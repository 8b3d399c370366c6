//! Offers the targets to scrub, which fetches lost blocks from them.

use crate::service::Backups;
use std::sync::Arc;
use stead_module::BackupSource;

impl Backups {
    /// Lists the backup of every kit. Directories come first, because downloads are slower and may cost money.
    pub fn sources(self: &Arc<Self>) -> Vec<BackupSource> {
        let targets = self
            .targets()
            .inspect_err(|error| tracing::warn!(%error, "cannot list the backup targets"))
            .unwrap_or_default();
        let mut kits = Vec::new();
        for (name, _) in targets {
            match self.kits_with_snapshots(&name) {
                Ok(found) => kits.extend(found.into_iter().rev().map(|(kit, _)| (name.clone(), kit))),
                Err(failure) => {
                    tracing::warn!(%name, error = %failure.message, "cannot read a backup target")
                }
            }
        }
        kits.sort_by_key(|(_, kit)| kit.directory().is_none());

        let mut sources = Vec::new();
        for (target, kit) in kits {
            let backups = self.clone();
            let name = target.clone();
            let open = async move {
                let repository = backups.connector(&name).await?.read(&kit).await;
                repository.map(|repository| repository.blocks().clone())
            };
            sources.push(BackupSource { target, open: Box::pin(open) });
        }
        sources
    }
}
