//! Lets modules prepare for a backup.

use crate::Registry;
use futures::future::BoxFuture;

/// A service that moves a module's recent writes into the log and blocks, which are all that a backup copies.
/// It logs its own failures, because one module must not prevent the backup of everything else.
pub struct BeforeBackup(pub Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>);

/// Runs every [`BeforeBackup`] service.
pub async fn prepare(registry: &Registry) {
    for hook in registry.services::<BeforeBackup>() {
        hook.0().await;
    }
}
