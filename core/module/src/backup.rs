//! Lets modules prepare for a backup.

use crate::Registry;
use futures::future::BoxFuture;
use stead_event::{Cid, cids};

/// A service that moves a module's recent writes into the log and blocks, which are all that a backup copies.
/// It returns the names of what it could not move, and does not prevent the backup of everything else.
pub struct BeforeBackup(pub Box<dyn Fn() -> BoxFuture<'static, Vec<String>> + Send + Sync>);

/// Runs every [`BeforeBackup`] service. Each failure becomes a named root that no block has, so the snapshot is
/// recorded and reported as incomplete.
pub async fn prepare(registry: &Registry) -> Vec<(String, Cid)> {
    let mut missing = Vec::new();
    let own = registry
        .services::<BeforeBackup>()
        .into_iter()
        .map(|hook| (String::new(), hook));
    let tenants = registry
        .tenant_services()
        .into_iter()
        .map(|(tenant, hook)| (format!(" of tenant {tenant}"), hook));
    for (suffix, hook) in Vec::from_iter(own.chain(tenants)) {
        missing.extend(hook.0().await.into_iter().map(|name| {
            let name = name + &suffix;
            let absent = cids::raw(&cids::raw(name.as_bytes()).to_bytes());
            (name, absent)
        }));
    }
    missing
}
