//! The volume service: shared state, reads of the tables, and conditional changes.

use crate::attach::Claims;
use crate::disk::CHECKPOINT_BYTES;
use crate::group::Freezes;
use crate::monitor::Monitor;
use crate::overlay::Overlay;
use crate::state::{Image, SNAPSHOTS, VOLUMES, Volume, snapshot_key};
use crate::tree::{Link, Tree};
use crate::{NOT_FOUND, worker};
use futures::FutureExt;
use std::sync::Arc;
use stead_block::BlockError;
use stead_journal::Journals;
use stead_module::auth::{Caller, Identity};
use stead_module::backup::BeforeBackup;
use stead_module::state::{Position, Reader, StateError, Transaction};
use stead_module::{Failure, Host, codes};

/// Volumes and snapshots. Gateways get it with [`Host::require`].
pub struct Volumes {
    pub(crate) host: Host,
    pub(crate) journals: Arc<Journals>,
    pub(crate) claims: Claims,
    pub(crate) freezes: Freezes,
    pub(crate) monitor: Monitor,
    /// The caller of background work.
    pub(crate) system: Caller,
}

/// A volume as of one linearizable read.
pub(crate) struct Current {
    pub name: String,
    pub volume: Volume,
    pub revision: Position,
    pub tables: Reader,
}

impl Current {
    /// The image of a snapshot, or the volume's last checkpoint.
    pub fn image(&self, snapshot: Option<&str>) -> Result<Image, Failure> {
        let Some(snapshot) = snapshot else {
            return Ok(self.volume.image);
        };
        let key = snapshot_key(&self.name, snapshot);
        let found = self.tables.get(&SNAPSHOTS, &key)?.map(|snapshot| snapshot.image);
        found.ok_or_else(|| Failure::new(NOT_FOUND, format!("snapshot {key:?} does not exist")))
    }

    /// Lets a transaction link to `root`, which must consist of this volume's blocks and of pinned ones.
    pub fn reuse(&self, transaction: &mut Transaction, root: Option<Link>) {
        transaction.reuse(&self.name, self.revision, root.map(|root| root.cid));
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(codes::INVALID, message).next("see `stead volume --help`")
}

pub(crate) fn block_failure(error: BlockError) -> Failure {
    StateError::from(error).into()
}

impl Volumes {
    pub(crate) fn start(host: &Host) {
        let volumes = Arc::new(Self {
            host: host.clone(),
            journals: Journals::start(host, stead_journal::LEASE),
            claims: Claims::default(),
            freezes: Freezes::default(),
            monitor: Monitor::new(host),
            system: Caller::new(Identity::local(host.name()), Default::default()),
        });
        volumes.serve_peers();
        volumes.serve_freezes();
        let this = volumes.clone();
        host.health_check(move || this.checks());
        let this = volumes.clone();
        host.provide(Arc::new(BeforeBackup(Box::new(move || this.clone().sync_all().boxed()))));
        host.spawn("volumes", worker::run(volumes.clone()));
        host.provide(volumes);
    }

    pub(crate) fn tree(&self) -> Arc<Tree> {
        Arc::new(Tree::new(self.host.context().store.clone()))
    }

    pub(crate) async fn current(&self, name: &str) -> Result<Current, Failure> {
        let tables = self.host.state().read(&self.system).await?;
        let volume = tables.get(&VOLUMES, name)?;
        Ok(Current {
            name: name.to_owned(),
            volume: volume.ok_or_else(|| match name.contains('@') {
                true => Failure::new(NOT_FOUND, format!("{name:?} names a snapshot"))
                    .next("use `stead volume snapshot`"),
                false => Failure::new(NOT_FOUND, format!("volume {name:?} does not exist")),
            })?,
            revision: tables.revision(name)?,
            tables,
        })
    }

    /// All volumes as this node knows them. After a read barrier, the list is current.
    pub(crate) fn list(&self) -> Result<Vec<(String, Volume)>, Failure> {
        let rows = self.host.state().read_local(&self.system)?.scan(&VOLUMES, &[], None, usize::MAX)?;
        Ok(rows
            .into_iter()
            .map(|(name, volume)| (String::from_utf8_lossy(&name).into_owned(), volume))
            .collect())
    }

    /// Commits the events that `decide` appends. If another event of the volume came first, it decides again.
    pub(crate) async fn change<T>(
        &self,
        caller: &Caller,
        name: &str,
        decide: impl Fn(&Current, &mut Transaction) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        loop {
            let current = self.current(name).await?;
            let mut transaction = self.host.state().transaction(caller);
            transaction.expect(name, current.revision);
            let decision = decide(&current, &mut transaction)?;
            drop(current);
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(|_| decision)?),
            }
        }
    }

    /// Stores journal records on top of `root`. Hold the result until the commit, because it pins the new blocks.
    pub(crate) async fn store(
        &self,
        tree: Arc<Tree>,
        root: Option<Link>,
        overlay: Overlay,
    ) -> Result<(Option<Link>, Arc<stead_block::Written>), Failure> {
        let mut result = tree.clone().checkpoint(root, overlay.clone()).await;
        if matches!(result, Err(BlockError::Full)) {
            // This also waits for a GC run that is using the reserve.
            self.host.context().make_space(CHECKPOINT_BYTES as u64).await;
            result = tree.checkpoint(root, overlay).await;
        }
        result.map(|(root, pins)| (root, Arc::new(pins))).map_err(block_failure)
    }
}
