//! Backups of a running node from within its process.
// Backup errors carry a CID, which makes them large.
#![allow(clippy::result_large_err)]

use crate::state::NodeState;
use crate::{Node, key_files, last_backup, module_state, restore};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_backup::{BackupError, Repository, Root, Source};
use stead_block::{BlockError, ReadGuard};
use stead_client::wire::LastBackup;
use stead_event::{ChainHead, Cid, Position, Tenant};
use stead_module::health::with_names;
use stead_module::text::count;
use stead_module::{Failure, codes};
use stead_objects::{ObjectError, WriteContext};
use stead_runtime::blocking;
use stead_view::names::Reference;
use tokio::runtime::Handle;

pub use stead_backup::{Created, Totals};

impl Node {
    /// Adds a snapshot of the whole cluster to the backup in `dir`, like `stead backup create`.
    ///
    /// # Errors
    /// If there is no quorum, if this program lacks a module that has state, or if the snapshot is incomplete. Also if
    /// `dir` held a backup before and has none now; see [`Self::new_backup`].
    pub async fn backup(&self, dir: impl Into<PathBuf>) -> Result<Created, Failure> {
        self.backup_to(dir.into(), false).await
    }

    /// Like [`Self::backup`], but begins a backup in an empty or missing `dir`, even if that held one before.
    pub async fn new_backup(&self, dir: impl Into<PathBuf>) -> Result<Created, Failure> {
        self.backup_to(dir.into(), true).await
    }

    async fn backup_to(&self, dir: PathBuf, is_new: bool) -> Result<Created, Failure> {
        let backups = Backups(self.state.clone());
        blocking(move || {
            let repository = open_directory(&dir, &backups.0.data, is_new)?;
            let paths = paths_of(&dir)?;
            let at = backups.0.read.now();

            let created = backups.create(&repository, &|_| {});
            let created = created.and_then(|created| require_complete(&created).map(|()| created));

            let outcome = LastBackup { at, complete: created.is_ok(), paths };
            if let Err(error) = last_backup::record(&backups.0, outcome) {
                tracing::warn!(%error, "cannot record the outcome of the backup");
            }
            created
        })
        .await
    }
}

/// Opens or begins a backup directory for the node in `data`. Blocking.
///
/// A path whose backup has vanished is probably a bare mount point, so it is refused unless `is_new` is set.
pub fn open_directory(dir: &Path, data: &Path, is_new: bool) -> Result<Repository, Failure> {
    check_separate(dir, data)?;

    let shown = dir.display();
    let has_backup = Repository::exists(dir)?;
    if !has_backup && !is_new && last_backup::has_used(data, &paths_of(dir)?) {
        let message = format!("{shown} held a backup before, but has none now");
        let next = "mount the backup disk; to begin a new backup there, such as on another disk, add --new";
        return Err(Failure::new(codes::BACKUP_REFUSED, message).next(next));
    }
    // In a script, the option would otherwise turn the check off permanently.
    if has_backup && is_new {
        let message = format!("{shown} already holds a backup");
        return Err(Failure::new(codes::BACKUP_REFUSED, message).next("omit --new to add a snapshot to it"));
    }

    Ok(Repository::open_or_init(dir)?)
}

/// The paths by which a node remembers a backup directory, which need not exist. Its links can lead to a disk or lie on
/// one, so both the given and the resolved path count.
pub fn paths_of(dir: &Path) -> Result<Vec<String>, Failure> {
    let absolute = std::path::absolute(dir).map_err(|error| Failure::io(dir.display(), &error))?;
    let resolved = absolute
        .ancestors()
        .find_map(|ancestor| Some(ancestor.canonicalize().ok()?.join(absolute.strip_prefix(ancestor).ok()?)));

    // Collecting the components removes a trailing slash.
    let text = |path: PathBuf| PathBuf::from_iter(path.components()).display().to_string();
    Ok([absolute].into_iter().chain(resolved).map(text).collect())
}

/// The service through which modules back up the cluster.
pub struct Backups(pub(crate) Arc<NodeState>);

impl Backups {
    /// Adds a snapshot, which may be [incomplete](require_complete). Blocking; call it within the node's runtime.
    pub fn create(
        &self,
        repository: &Repository,
        progress: stead_backup::Progress,
    ) -> Result<Created, Failure> {
        let node = &self.0;
        node.registry.require_promoted("make backups")?;
        let running = node
            .running
            .as_ref()
            .ok_or_else(|| Failure::new(codes::NOT_RUNNING, "the node is not running"))?;
        let mut source = LocalSource {
            data: node.data.clone(),
            context: running.write.clone(),
            runtime: Handle::current(),
            guard: ReadGuard::default(),
            roots: Box::new(std::iter::empty()),
            missing: Vec::new(),
        };
        // A lagging node would otherwise appear older than the previous snapshot.
        source.catch_up()?;
        key_files::check_shared(node)?;
        source.missing = source.runtime.block_on(stead_module::backup::prepare(&node.registry));
        let files = restore::node_files(&node.data, &node.registry)?;
        Ok(repository.create(&mut source, files, node.read.now(), progress)?)
    }
}

/// Fails if the cluster could not read all data for a new snapshot.
pub fn require_complete(created: &Created) -> Result<(), Failure> {
    let Some(first) = created.missing.names.first() else {
        return Ok(());
    };
    let items = count(created.missing.names.len() as u64, "item");
    let message = format!("the snapshot is incomplete: the cluster could not supply {items}");
    let message = with_names(message, [format!("{first:?}")], created.missing.names.len() as u64);
    let mut next = "bring offline nodes and disks back, free space on full ones, run `stead scrub`, and repeat the backup".to_owned();
    if created.missing.names.iter().any(|name| name.ends_with(" (segment)")) {
        next += "; `stead log checkpoint --state` replaces a lost checkpoint, and `stead log archive --drop` gives up lost segments";
    }
    Err(Failure::new(codes::BACKUP_DAMAGED, message).next(next))
}

/// Refuses a `target`, which need not exist yet, inside the directory that it is copied from.
pub fn check_separate(target: &Path, source: &Path) -> Result<(), Failure> {
    let absolute = std::path::absolute(target).unwrap_or_default();
    let existing = absolute.ancestors().find_map(|path| path.canonicalize().ok());
    if existing.zip(source.canonicalize().ok()).is_some_and(|(target, source)| target.starts_with(source)) {
        let message = format!("{} is inside {}", target.display(), source.display());
        return Err(Failure::new(codes::BACKUP_REFUSED, message)
            .next("keep the backup and the data directory apart, preferably on different disks"));
    }
    Ok(())
}

struct LocalSource {
    data: PathBuf,
    context: WriteContext,
    runtime: Handle,
    /// Volumes and databases are rewritten while the backup runs.
    guard: ReadGuard,
    /// The data that modules could not prepare.
    missing: Vec<(String, stead_event::Cid)>,
    roots: Box<dyn Iterator<Item = Result<Root, BackupError>> + Send>,
}

impl LocalSource {
    fn catch_up(&self) -> Result<(), BackupError> {
        self.runtime.block_on(self.context.caught_up()).map_err(source_error)
    }
}

impl Source for LocalSource {
    fn begin(&mut self) -> Result<BTreeMap<Tenant, ChainHead>, BackupError> {
        self.catch_up()?;
        // One read transaction provides both the heads and the roots.
        let (names, guard) = stead_module::backup::guarded_snapshot(&self.context).map_err(source_error)?;
        module_state::require_roots(&names, "backup")
            .map_err(|failure| BackupError::Source(failure.into()))?;
        self.guard = guard;
        let heads = names.heads().map_err(source_error)?;
        let missing =
            self.missing.clone().into_iter().map(|(name, cid)| Ok(Root { cid, name, partial: false }));
        // The cluster no longer has these, so a target keeps them only if it has them already.
        let archived = stead_view::segments_in_backups(&self.context.views).map_err(source_error)?;
        let archived = archived.into_iter().map(|(name, cid)| Ok(Root { cid, name, partial: true }));
        self.roots =
            Box::new(missing.chain(archived).chain(names.all_references().flat_map(
                |reference| match reference {
                    Ok(reference) => roots(&reference).map(Ok).collect(),
                    Err(error) => vec![Err(source_error(error))],
                },
            )));
        Ok(heads.into_iter().filter(|(_, head)| head.seq > 0).collect())
    }

    fn growing_files(&mut self) -> Result<BTreeMap<String, String>, BackupError> {
        restore::growing_files(&self.data).map_err(|failure| BackupError::Source(failure.into()))
    }

    fn next_root(&mut self) -> Result<Option<Root>, BackupError> {
        let root = self.roots.next();
        if root.is_none() {
            // Ends the read transaction before the blocks are copied.
            self.roots = Box::new(std::iter::empty());
        }
        root.transpose()
    }

    fn lines(&mut self, tenant: &Tenant, from: Position, limit: usize) -> Result<Vec<Bytes>, BackupError> {
        let lines =
            self.context.tail.read(tenant, from, limit).map_err(|error| BackupError::Source(error.into()))?;
        Ok(lines.into_iter().map(|line| line.bytes).collect())
    }

    fn blocks(&mut self, cids: &[Cid]) -> Result<Vec<Option<Bytes>>, BackupError> {
        if self.context.tasks.shutdown_signal().is_set() {
            return Err(BackupError::Source(Failure::new(codes::NOT_RUNNING, "the node is stopping").into()));
        }
        let read = |cid| match self.context.store.read(cid) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(BlockError::NotFound(_) | BlockError::Damaged { .. } | BlockError::Io { .. }) => Ok(None),
            Err(error) => Err(source_error(error)),
        };
        cids.iter().map(read).collect()
    }
}

fn roots(reference: &Reference) -> impl Iterator<Item = Root> {
    let cids = [reference.root].into_iter().chain(reference.stripes);
    cids.map(|cid| Root { cid, name: reference.label(), partial: reference.partial })
}

fn source_error(error: impl Into<ObjectError>) -> BackupError {
    BackupError::Source(Failure::from(error.into()).into())
}
