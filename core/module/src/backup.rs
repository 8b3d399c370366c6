//! Lets modules prepare for a backup, and gives scrub access to the blocks in backup targets.

use crate::{Failure, Registry};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::time::Duration;
use stead_block::{BlockStore, ReadGuard};
use stead_event::{Cid, Timestamp, cids};
use stead_objects::ReadContext;
use stead_view::{Names, ViewError};
use tokio::time::Instant;

/// A service that moves a module's recent writes into the log and blocks, which are all that a backup copies.
/// It returns the names of what it could not move, and does not prevent the backup of everything else.
pub struct BeforeBackup(pub Box<dyn Fn() -> BoxFuture<'static, Vec<String>> + Send + Sync>);

/// The declaration of a module that makes backups: it reads the time of the last complete one.
pub struct LastBackup(pub fn(&ReadContext) -> Option<Timestamp>);

/// A service that names the backups which have run since a time, and may thus hold what was stored then.
pub struct BackupsSince(pub Box<dyn Fn(Timestamp) -> Result<Vec<String>, Failure> + Send + Sync>);

/// The core's service that applies all committed events, and starts the modules of every tenant.
pub struct CatchUp(pub Box<dyn Fn() -> BoxFuture<'static, Result<(), Failure>> + Send + Sync>);

/// The service that lists the backups to repair from, in order of preference.
pub struct BackupSources(pub Box<dyn Fn() -> Vec<BackupSource> + Send + Sync>);

/// A backup that has not been contacted yet.
pub struct BackupSource {
    /// The name of its target.
    pub target: String,
    /// Connects and loads the index. The store is only for reading.
    pub open: BoxFuture<'static, Result<BlockStore, Failure>>,
}

/// Runs every [`BeforeBackup`] service. Each failure becomes a named root that no block has, so the snapshot is
/// recorded and reported as incomplete.
pub async fn prepare(registry: &Registry) -> Vec<(String, Cid)> {
    let catch_up = async || match registry.service::<CatchUp>() {
        Some(service) => service.0().await,
        None => Ok(()),
    };
    // Another member may have written to a tenant or a database that this one does not know yet.
    let mut current = catch_up().await;
    let mut missing = Vec::new();
    let own = registry.services::<BeforeBackup>().into_iter().map(|hook| (String::new(), hook));
    let tenants =
        registry.tenant_services().into_iter().map(|(tenant, hook)| (format!(" of tenant {tenant}"), hook));
    for (suffix, hook) in Vec::from_iter(own.chain(tenants)) {
        missing.extend(hook.0().await.into_iter().map(|name| name + &suffix));
    }
    // The checkpoints were committed by the members that serve the data.
    if current.is_ok() {
        current = catch_up().await;
    }
    missing.extend(current.err().map(|failure| format!("recent writes ({})", failure.message)));
    let absent = |name: String| {
        let cid = cids::raw(&cids::raw(name.as_bytes()).to_bytes());
        (name, cid)
    };
    missing.into_iter().map(absent).collect()
}

/// Takes the snapshot that a backup copies. The guard keeps what is rewritten, discarded or erased in the meantime.
pub fn guarded_snapshot(context: &ReadContext) -> Result<(Names, ReadGuard), ViewError> {
    let guard = context.store.guard([]);
    context.views.released_roots().guard_erased(&guard);

    let names = context.views.names()?;
    guard.add(crate::bucket_history::backup_roots(&names)?);
    Ok((names, guard))
}

/// A service that protects the volumes and databases which another process is backing up.
#[derive(Default)]
pub struct BackupLease(Mutex<Option<(Vec<ReadGuard>, Instant)>>);

impl BackupLease {
    const TIMEOUT: Duration = Duration::from_secs(300);
    /// The number of concurrent backups that are protected.
    const MAX_GUARDS: usize = 4;

    /// Keeps a guard while any backup reads blocks.
    pub fn acquire(&self, guard: ReadGuard) {
        let mut lease = self.0.lock();
        let mut guards = lease.take().map(|(guards, _)| guards).unwrap_or_default();
        guards.insert(0, guard);
        guards.truncate(Self::MAX_GUARDS);
        *lease = Some((guards, Instant::now()));
    }

    /// Records that a backup is still reading.
    pub fn renew(&self) {
        if let Some((_, renewed)) = &mut *self.0.lock() {
            *renewed = Instant::now();
        }
    }

    /// Ends the lease after a backup, unless it is shared with another.
    pub fn finish(&self) {
        self.0.lock().take_if(|(guards, _)| guards.len() == 1);
    }

    /// Ends a lease that was not renewed.
    pub fn expire(&self) {
        self.0.lock().take_if(|(_, renewed)| renewed.elapsed() > Self::TIMEOUT);
    }
}
