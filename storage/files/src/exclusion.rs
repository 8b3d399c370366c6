//! Tells the object service which changes conflict with SMB's open files, WebDAV's locks and byte-range locks.
//!
//! Protocols declare their state in their manifests, so a node that runs none of them gives the same answer.

mod share_modes;

pub use share_modes::{ChangedFile, FileInUse, SmbFileInUse, SmbOpenFiles};

use crate::attributes::Posix;
use crate::state::{FolderPreconditionsUsed, RANGE_LOCKED, RangeLocksUsed};
use crate::tree::{Entry, Tree};
use crate::{Error, ErrorKind, Files, Result, Share};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use stead_event::{NodeId, Via};
use stead_module::auth::access::HOME_BUCKET;
use stead_module::auth::scope::is_at_or_below;
use stead_module::auth::{Caller, Identity};
use stead_module::state::{EventKind, Table, feature};
use stead_module::{Host, async_trait};
use stead_objects::file_protocols::{BucketUsage, Changes, Effect, FileProtocols, Hold, HoldKind};
use stead_objects::{ObjectError, ReadContext};

/// The subject of the [`FolderPreconditionsUsed`] event. No bucket has this name.
const MARKER_SUBJECT: &str = "/folder-preconditions";

type BucketQuery<T> = fn(&ReadContext, &str) -> Result<T>;

/// Declared by the module of a file protocol. Each function takes a bucket's name.
#[derive(Clone, Copy)]
pub enum FileProtocol {
    /// Whether the bucket has an SMB share. The module handles [`SmbOpenFiles`].
    Smb(BucketQuery<bool>),
    /// Whether the bucket has an NFS export.
    Nfs(BucketQuery<bool>),
    /// The bucket's unexpired locks.
    WebDav(BucketQuery<Vec<PathLock>>),
}

/// A WebDAV lock.
pub struct PathLock {
    /// `/BUCKET/KEY`.
    pub path: String,
    /// Whether it includes everything below the path.
    pub deep: bool,
    /// Whether the holders of other shared locks may write too.
    pub shared: bool,
    /// The key that took it.
    pub access_key: String,
}

/// Whether a path is the ancestor or lies below it.
pub fn is_within(path: &str, ancestor: &str) -> bool {
    is_at_or_below(path.trim_end_matches('/'), ancestor.trim_end_matches('/'))
}

/// Whether two paths overlap. Each includes everything below it if its flag is set.
pub fn overlaps((first, first_is_deep): (&str, bool), (second, second_is_deep): (&str, bool)) -> bool {
    match (is_within(second, first), is_within(first, second)) {
        (true, true) => true,
        (true, false) => first_is_deep,
        (false, true) => second_is_deep,
        (false, false) => false,
    }
}

/// Whether a module's table has a row for the bucket's id. Events of the type `V` add those rows.
pub fn has_bucket_row<V: EventKind + DeserializeOwned>(
    context: &ReadContext,
    module: &str,
    table: &Table<V>,
    bucket: &str,
) -> Result<bool> {
    let tables = context.views.module(module, &context.tenant)?;
    if !tables.has_kind(V::KIND) {
        return Ok(false);
    }

    let Some(bucket) = context.views.names()?.bucket(bucket)? else {
        return Ok(false);
    };
    Ok(tables.get(table, bucket.id.to_be_bytes())?.is_some())
}

/// The declared protocols.
pub struct Protocols {
    declared: Vec<FileProtocol>,
    /// The member that last answered as the SMB server.
    smb_server: Mutex<Option<NodeId>>,
}

impl Protocols {
    pub fn new(host: &Host) -> Self {
        let declared = host.registry().declared::<FileProtocol>().map(|(_, protocol)| *protocol);
        Self { declared: declared.collect(), smb_server: Mutex::default() }
    }
}

/// How a change affects the programs that use a file.
#[derive(Clone, Copy, PartialEq)]
enum Impact {
    /// It adds a name.
    Create,
    /// It changes bytes of the file, which keeps its inode.
    Write,
    /// It commits writes that were checked when they arrived.
    Commit,
    /// It replaces, moves or deletes a file.
    Replace,
    /// It replaces, moves or deletes everything in a folder.
    Folder,
    /// Like `Folder`, but the files in it have their own changes.
    FolderName,
}

/// A change that open files or locks can forbid.
struct Affected {
    key: String,
    impact: Impact,
    inode: Option<u64>,
}

impl Affected {
    /// Returns `None` for a change that keeps every name and all content.
    fn new(tree: &Tree<'_>, changes: &Changes<'_>, key: &str, effect: Effect<'_>) -> Result<Option<Self>> {
        // WebDAV claims a path, which can have substitute names.
        let key = match effect {
            Effect::Claim => tree.key_of_path(key)?,
            _ => key.to_owned(),
        };
        let entry = tree.get(&key)?;
        let impact = match (effect, &entry) {
            (Effect::Delete(_) | Effect::Claim, None) => None,
            (Effect::MoveFolder { is_itemized: false }, _) => Some(Impact::Folder),
            (Effect::MoveFolder { .. } | Effect::ReceiveFolder, _) => Some(Impact::FolderName),
            (_, None) => Some(Impact::Create),
            (effect, Some(entry)) => impact_on(entry, effect, changes.is_from_mount()),
        };

        let inode = entry.filter(|entry| !entry.is_directory()).map(|entry| entry.inode);
        Ok(impact.map(|impact| Self { key, impact, inode }))
    }

    fn is_deep(&self) -> bool {
        matches!(self.impact, Impact::Folder | Impact::FolderName)
    }

    fn hold(&self, kind: HoldKind, user: Option<String>) -> Hold {
        Hold { key: self.key.clone(), kind, user }
    }
}

fn impact_on(entry: &Entry, effect: Effect<'_>, is_from_mount: bool) -> Option<Impact> {
    let record = entry.record.as_ref();
    match effect {
        Effect::Delete(Some(version)) if record.is_none_or(|record| record.version_id() != version) => None,
        Effect::Claim if entry.is_directory() => Some(Impact::Folder),
        // A marker holds only the attributes of its directory.
        Effect::Put(_) | Effect::Replace if entry.is_directory() => None,
        Effect::Write => Some(Impact::Write),
        Effect::Put(put) => {
            let keeps_inode =
                Posix::unverified(&put.metadata).is_some_and(|posix| posix.inode == Some(entry.inode));
            let keeps_content = record.is_some_and(|record| record.cid == Some(put.cid));
            match keeps_inode {
                true if keeps_content => None,
                true if is_from_mount => Some(Impact::Commit),
                _ => Some(Impact::Replace),
            }
        }
        _ => Some(Impact::Replace),
    }
}

fn node() -> Caller {
    Caller::new(Identity::local("node"), Via::default())
}

/// A write must fail if its check does.
fn unchecked(error: Error) -> ObjectError {
    ObjectError::Behind(format!("cannot check for open and locked files: {error}"))
}

impl Files {
    fn bucket_usage(&self, bucket: &str) -> Result<BucketUsage> {
        let context = self.host.context();
        let mut usage = BucketUsage { is_file_system: bucket == HOME_BUCKET, ..BucketUsage::default() };

        for protocol in &self.protocols.declared {
            match protocol {
                FileProtocol::Smb(is_shared) => usage.has_share = is_shared(context, bucket)?,
                FileProtocol::Nfs(is_exported) => usage.is_file_system |= is_exported(context, bucket)?,
                FileProtocol::WebDav(locks) => usage.has_locks = !locks(context, bucket)?.is_empty(),
            }
        }

        usage.is_file_system |= usage.has_share;
        usage.may_have_range_locks =
            usage.is_file_system || has_bucket_row(context, self.host.name(), &RANGE_LOCKED, bucket)?;
        Ok(usage)
    }

    /// Removes the changes that WebDAV locks decide, and returns the holds of those that are forbidden.
    ///
    /// A lock's holder came first, so a client that has opened the file since cannot keep it from saving.
    fn apply_webdav_locks(
        &self,
        locks: &[PathLock],
        changes: &Changes<'_>,
        affected: &mut Vec<Affected>,
    ) -> Vec<Hold> {
        // The WebDAV server has checked the token, which is valid only with the key that took the lock.
        let is_own =
            |lock: &PathLock| changes.protocol == "webdav" && lock.access_key == changes.who.access_key;
        let is_claim = changes.keys.iter().all(|(_, effect)| matches!(effect, Effect::Claim));
        let mut holds = Vec::new();

        affected.retain(|change| {
            let path = format!("/{}/{}", changes.bucket, change.key);
            let covers = |lock: &PathLock, is_deep| overlaps((&lock.path, lock.deep), (&path, is_deep));
            let covering = || locks.iter().filter(|lock| covers(lock, change.is_deep()));
            let holds_shared = covering().any(|lock| lock.shared && is_own(lock));
            let forbidding =
                covering().find(|lock| !(is_claim || is_own(lock) || lock.shared && holds_shared));

            if let Some(lock) = forbidding {
                let holder = self.host.context().credentials().find(&lock.access_key).ok();
                holds
                    .push(change.hold(HoldKind::WebDavLock, holder.map(|holder| holder.principal.0.clone())));
                return false;
            }
            !locks.iter().any(|lock| is_own(lock) && covers(lock, false))
        });

        holds
    }

    /// Byte-range locks are advisory between mounts. Other clients cannot take them, so they must not replace the file.
    async fn range_lock_holds(&self, tree: &Tree<'_>, affected: &[Affected]) -> Result<Vec<Hold>> {
        let is_exposed = |change: &Affected| change.inode.is_some() || change.impact == Impact::Folder;
        if !affected.iter().any(is_exposed) {
            return Ok(Vec::new());
        }

        let locked = self.exclusively_locked(tree.bucket.id).await;
        let mut locked_keys = Vec::new();
        if affected.iter().any(|change| change.impact == Impact::Folder) {
            for inode in &locked {
                match tree.links(*inode) {
                    Err(error) if error.kind == ErrorKind::Stale => {}
                    links => locked_keys.extend(links?.into_iter().map(|link| link.key)),
                }
            }
        }

        let held = affected.iter().filter(|change| match change.inode {
            Some(inode) => locked.contains(&inode),
            None => {
                change.impact == Impact::Folder && locked_keys.iter().any(|key| key.starts_with(&change.key))
            }
        });
        Ok(held.map(|change| change.hold(HoldKind::RangeLock, None)).collect())
    }

    fn only_creates(&self, changes: &Changes<'_>) -> Result<bool> {
        let [(key, Effect::Put(_))] = &changes.keys[..] else {
            return Ok(false);
        };
        Ok(self.host.context().views.names()?.object(&changes.bucket, key)?.is_none())
    }

    async fn find_holds(self: &Arc<Self>, changes: &Changes<'_>, usage: BucketUsage) -> Result<Vec<Hold>> {
        // Samba enforces share modes between its own clients.
        let checks_share_modes = usage.has_share && changes.protocol != "smb";
        let checks_range_locks = usage.may_have_range_locks && !changes.is_from_mount();
        // Nobody has a new file open, so most uploads need no tree.
        let checks_open_files = (checks_share_modes || checks_range_locks) && !self.only_creates(changes)?;
        if !usage.has_locks && !checks_open_files {
            return Ok(Vec::new());
        }

        let share = self.internal_share(&changes.bucket, node());
        let tree = match share.local_tree(0) {
            // The append reports the missing bucket.
            Err(error) if error.kind == ErrorKind::NotFound => return Ok(Vec::new()),
            tree => tree?,
        };
        let mut affected = Vec::new();
        for (key, effect) in &changes.keys {
            affected.extend(Affected::new(&tree, changes, key, *effect)?);
        }

        let locks = if usage.has_locks { tree.webdav_locks()? } else { Vec::new() };
        let mut holds = self.apply_webdav_locks(&locks, changes, &mut affected);
        if checks_share_modes {
            holds.extend(self.share_mode_holds(&changes.bucket, &affected).await?);
        }
        if checks_range_locks {
            holds.extend(self.range_lock_holds(&tree, &affected).await?);
        }
        Ok(holds)
    }

    /// Records the first use in the log. A node of an older release then refuses to join, or to open the log.
    async fn record_folder_preconditions(&self) -> Result<bool> {
        if self.host.state().read_local(&node())?.has_kind(FolderPreconditionsUsed::KIND) {
            return Ok(true);
        }
        self.record_use(MARKER_SUBJECT, &FolderPreconditionsUsed {}).await
    }

    /// Makes other protocols respect the byte-range locks of a bucket. Until then, its writes need not ask the leader.
    pub(crate) async fn record_range_locks(&self, name: &str, bucket: u64) -> Result<()> {
        if !self.bucket_usage(name)?.may_have_range_locks {
            self.record_use(name, &RangeLocksUsed { bucket }).await?;
        }
        Ok(())
    }

    /// Appends an event, unless a member is too old for it. Returns whether it did.
    async fn record_use<E: EventKind + Sync>(&self, subject: &str, event: &E) -> Result<bool> {
        if !self.host.cluster().members_lacking(&feature(self.host.name(), E::KIND)).is_empty() {
            return Ok(false);
        }

        let caller = node();
        let mut transaction = self.host.state().transaction(&caller);
        transaction.append(subject, event)?;
        transaction.commit().await?;
        Ok(true)
    }
}

#[async_trait]
impl FileProtocols for Files {
    fn usage(&self, bucket: &str) -> std::result::Result<BucketUsage, ObjectError> {
        self.bucket_usage(bucket).map_err(unchecked)
    }

    async fn holds(
        self: Arc<Self>,
        changes: &Changes<'_>,
        usage: BucketUsage,
    ) -> std::result::Result<Vec<Hold>, ObjectError> {
        self.find_holds(changes, usage).await.map_err(unchecked)
    }

    async fn enable_folder_precondition(&self) -> bool {
        // The write that follows reports a full disk or a lost quorum better than this could.
        self.record_folder_preconditions().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot enable the atomic check of file and folder names");
            false
        })
    }
}

impl Share {
    /// Refuses a write that another client forbids. The commit would be too late, because this node's readers see
    /// pending writes.
    pub(crate) async fn check_write(&self, links: &[Entry]) -> Result<()> {
        let changes = Changes {
            who: &self.caller.identity,
            protocol: self.caller.via.protocol.as_str().into(),
            bucket: self.bucket.as_str().into(),
            keys: links.iter().map(|link| (link.key.as_str().into(), Effect::Write)).collect(),
        };
        Ok(self.files.objects.check_conflicts(&changes).await?)
    }
}

impl Tree<'_> {
    /// The bucket's WebDAV locks, with keys in place of substitute names.
    fn webdav_locks(&self) -> Result<Vec<PathLock>> {
        let Share { files, bucket, .. } = self.share;
        let mut locks = Vec::new();
        for protocol in &files.protocols.declared {
            if let FileProtocol::WebDav(read) = protocol {
                locks = read(files.host.context(), bucket)?;
            }
        }

        let root = format!("/{bucket}/");
        for lock in &mut locks {
            let path = lock.path.strip_prefix(&root).unwrap_or_default();
            let key = self.key_of_path(path)?;
            if key != path {
                // The keys below a file's key belong to the folder that hides it.
                lock.deep &= key.ends_with('/') || self.get(&key)?.is_none();
                lock.path = format!("{root}{key}");
            }
        }
        Ok(locks)
    }

    /// Whether Samba must refuse to open the file for writing. Editors then offer a read-only copy.
    pub fn is_locked_for_samba(&self, key: &str) -> bool {
        let covers = |lock: &PathLock| {
            overlaps((&lock.path, lock.deep), (&format!("/{}/{key}", self.share.bucket), false))
        };

        // If the locks cannot be read, the write itself fails.
        self.share.samba.is_some() && self.webdav_locks().is_ok_and(|locks| locks.iter().any(covers))
    }
}

#[cfg(test)]
mod tests {
    use super::overlaps;

    #[test]
    fn paths_overlap_if_they_are_equal_or_the_upper_one_is_deep() {
        assert!(overlaps(("/box/a", false), ("/box/a/", false)));
        assert!(overlaps(("/box/a/", true), ("/box/a/b", false)));
        assert!(overlaps(("/box/a/b", false), ("/box/", true)));

        assert!(!overlaps(("/box/a", false), ("/box/a/b", true)));
        assert!(!overlaps(("/box/a", true), ("/box/ab", true)));
    }
}
