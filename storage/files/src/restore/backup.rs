//! Restores signed attributes, root permissions and hard links from a backup.

use super::compare::{Attributes, FileState};
use super::{SCAN_PAGE, without_inode};
use crate::attributes::{POSIX, Posix, Signer};
use crate::state::MOVED;
use crate::{ErrorKind, Result, Share};
use stead_event::{Position, TextMap};
use stead_module::auth::access::files::ROOTS;
use stead_objects::ReadContext;
use stead_view::ObjectRecord;

/// A cluster or a backup, and a bucket in it.
type Bucket<'a> = (&'a ReadContext, &'a str);

fn with_signer<T>(
    (context, bucket): Bucket<'_>,
    key: &str,
    action: impl FnOnce(&Signer<'_>) -> T,
) -> Result<T> {
    let names = context.views.names()?;
    let found = names.bucket(bucket)?.zip(names.locations(bucket, None)?);
    let (record, locations) = found.ok_or(ErrorKind::NotFound)?;
    Ok(action(&Signer { secrets: &context.secrets, bucket: record.id, key: &locations.locate(key)? }))
}

/// Signs the attributes of an object from a backup for the bucket that it is restored into. It becomes a new inode.
pub fn sign_restored(
    metadata: &mut TextMap,
    key: &str,
    source: Bucket<'_>,
    target: Bucket<'_>,
) -> Result<()> {
    if !metadata.contains_key(POSIX) {
        return Ok(());
    }
    let posix = with_signer(source, key, |signer| Posix::decode(metadata, signer))?;
    with_signer(target, key, |signer| without_inode(posix).encode(metadata, signer))
}

fn portable<'a>(bucket: Bucket<'_>, key: &str, metadata: &'a TextMap) -> Result<Attributes<'a>> {
    with_signer(bucket, key, |signer| Attributes::new(metadata, signer))
}

fn file_state<'a>(bucket: Bucket<'_>, key: &str, record: &'a ObjectRecord) -> Result<FileState<'a>> {
    let attributes = portable(bucket, key, &record.metadata)?;
    Ok(FileState { record, attributes })
}

/// Whether a key has the content and attributes that it has in a backup.
pub fn matches_backup(
    key: &str,
    source: Bucket<'_>,
    saved: &ObjectRecord,
    target: Bucket<'_>,
    current: &ObjectRecord,
) -> Result<bool> {
    Ok(file_state(source, key, saved)? == file_state(target, key, current)?)
}

/// Whether the root directory has the attributes that it has in a backup.
pub fn root_matches_backup(share: &Share, source: Bucket<'_>) -> Result<bool> {
    let target = (share.files.host.context().read_only(), &*share.bucket);
    let saved = share.root_metadata(source)?;
    let current = share.root_metadata(target)?;
    Ok(portable(source, "", &saved)? == portable(target, "", &current)?)
}

impl Share {
    fn root_metadata(&self, (context, name): Bucket<'_>) -> Result<TextMap> {
        let bucket = context.views.names()?.bucket(name)?.ok_or(ErrorKind::NotFound)?;
        let tables = context.views.module(self.files.host.name(), &context.tenant)?;
        let root = tables.get(&ROOTS, bucket.id.to_be_bytes())?;
        Ok(root.map(|(metadata, ..)| metadata).unwrap_or_default())
    }

    /// Gives the root directory the attributes that it has in a backup, unless they would add a reader.
    pub async fn restore_root_from(&self, source: Bucket<'_>) -> Result<()> {
        if root_matches_backup(self, source)? {
            return Ok(());
        }
        let target = (self.files.host.context().read_only(), &*self.bucket);
        let mut metadata = self.root_metadata(source)?;
        sign_restored(&mut metadata, "", source, target)?;
        self.edit(|edit| {
            edit.tree.authorize_write("")?;
            let current = self.root_metadata(target)?;
            edit.root = edit.tree.restored_root(metadata.clone(), &[&current])?;
            Ok(())
        })
        .await
    }

    /// Joins the keys that are hard links in a backup. Those that were last written at or before `since` are not changed.
    pub async fn restore_links_from(&self, source: Bucket<'_>, since: Position) -> Result<()> {
        let (backup, names, mut after) = (source.0, source.0.views.names()?, None);
        let found = names.bucket(source.1)?.zip(names.locations(source.1, None)?);
        let (bucket, locations) = found.ok_or(ErrorKind::NotFound)?;
        let tables = backup.views.module(self.files.host.name(), &backup.tenant)?;
        loop {
            let page = tables.scan(&MOVED, &bucket.id.to_be_bytes(), after.as_deref(), SCAN_PAGE)?;
            for (row, stored) in page.iter().filter(|(_, stored)| stored.len() > 1) {
                let (inode, mut keys) = (row.last_chunk().copied().map(u64::from_be_bytes), Vec::new());
                for location in stored {
                    // S3 may have replaced or deleted a name.
                    let key = locations.key(location)?;
                    if let Some(record) = names.object(source.1, &key)?
                        && with_signer(source, &key, |signer| Posix::decode(&record.metadata, signer).inode)?
                            == inode
                        && self.was_written_after(&key, since)?
                    {
                        keys.push(key);
                    }
                }
                self.join(&keys).await?;
            }
            after = page.into_iter().next_back().map(|(row, _)| row);
            if after.is_none() {
                return Ok(());
            }
        }
    }

    fn was_written_after(&self, key: &str, position: Position) -> Result<bool> {
        let names = self.files.host.context().views.names()?;
        Ok(names.object(&self.bucket, key)?.is_some_and(|record| record.seq > position))
    }
}
