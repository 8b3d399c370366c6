//! Copies or moves the single files and folders of a transfer.

use super::attributes::Original;
use super::transfer::FileTransfer;
use crate::tree::{Entry, parent};
use crate::{ErrorKind, Kind, MAX_IO_BYTES, Result, Share};
use bytes::Bytes;
use md5::{Digest, Md5};
use stead_module::auth::access::Action;
use stead_objects::{Batch, Content, ENCRYPTION, Editor, Expect, Version};
use stead_view::ObjectRecord;

pub struct Copier {
    pub source: Share,
    pub target: Share,
    pub request: FileTransfer,
}

impl Copier {
    fn target_key(&self, entry: &Entry) -> String {
        format!("{}{}", self.request.to, &entry.key[self.request.from.len()..])
    }

    fn existing_target(&self, entry: &Entry) -> Result<Option<Entry>> {
        self.target.local_tree(0)?.get(&self.target_key(entry))
    }

    /// Checks the files together, because concurrent copies do not count each other.
    pub fn check_quota(&self, files: &[Entry]) -> Result<()> {
        let mut added = Vec::new();
        for file in files {
            if self.existing_target(file)?.is_none() {
                added.push((self.target_key(file), file.file()?.size));
            }
        }
        let sizes = added.iter().map(|(key, size)| (key.as_str(), Some(*size)));
        self.target.files.objects.check_quota(&self.target.bucket, sizes)?;
        Ok(())
    }

    pub async fn create_folder(&self, folder: &Entry) -> Result<()> {
        if self.existing_target(folder)?.is_some() {
            return Ok(());
        }
        let (empty, _) = self.target.store(&[]).await?;
        self.create(folder, Version::new(empty)).await
    }

    pub async fn transfer_file(&self, file: &Entry) -> Result<()> {
        if !self.request.delete_source {
            return self.copy_file(file).await;
        }
        // This authorizes the deletion, so that a forbidden move leaves no copy.
        let deletion = self.deletion(&file.key, file.file()?)?;
        self.copy_file(file).await?;
        deletion.commit().await?;
        Ok(())
    }

    /// A batch that deletes a source key if it still has this version.
    fn deletion(&self, key: &str, record: &ObjectRecord) -> Result<Batch> {
        let source = &self.source;
        let mut batch = source.files.objects.batch(&source.bucket, &source.caller);
        batch.expect(key, Expect::Event(record.event));
        batch.delete(key)?;
        Ok(batch)
    }

    async fn copy_file(&self, file: &Entry) -> Result<()> {
        let record = file.file()?;
        let context = self.source.files.host.context();
        // These protect the blocks from GC only if the version still exists afterwards, which is checked next.
        let _pin = context.store.pin(record.cid.as_slice());
        let _guard = context.store.guard(record.cid);
        self.check_source(file)?;
        if let Some(existing) = self.existing_target(file)? {
            if self.has_same_content(file, &existing).await? {
                return Ok(());
            }
            return Err(ErrorKind::Exists.into());
        }
        let mut private = record.clone();
        private.acl.clear();
        let mut version = Version::of(&private)?;
        version.source = Some(format!("{}/{}", self.source.bucket, file.key));
        let target_encrypts = context.views.names()?.config(&self.target.bucket, ENCRYPTION)?.is_some();
        if record.encryption.is_some() || !target_encrypts {
            return self.create(file, version).await;
        }
        let (content, _editor) = self.encrypt(record).await?;
        version.content = content;
        self.create(file, version).await
    }

    /// Fails unless a file is unchanged, and the caller may copy it.
    fn check_source(&self, file: &Entry) -> Result<()> {
        let source = &self.source;
        let record = file.file()?;
        source.authorize_get(0, &file.key, record)?;
        if !record.tags.is_empty() {
            let context = source.files.host.context();
            let who = &source.caller.identity;
            context.authorize_object(who, Action::GetObjectTagging, &source.bucket, &file.key, None)?;
        }
        source.files.objects.check_key(record, None)?;
        if !matches!(file.posix.kind, Kind::File | Kind::Symlink) {
            return Err(ErrorKind::Invalid.with("devices, sockets and pipes cannot be copied"));
        }
        let current = source.local_tree(0)?.get(&file.key)?;
        if current.is_none_or(|current| current.event != file.event) {
            return Err(ErrorKind::Conflict.into());
        }
        Ok(())
    }

    async fn has_same_content(&self, file: &Entry, existing: &Entry) -> Result<bool> {
        let original = file.file()?;
        let copy = existing.file()?;
        self.target.authorize_get(0, &existing.key, copy)?;
        if original.size != copy.size || file.posix.kind != existing.posix.kind {
            return Ok(false);
        }
        if original.cid == copy.cid && original.encryption == copy.encryption {
            return Ok(true);
        }
        for offset in (0..original.size).step_by(MAX_IO_BYTES) {
            if self.read(original, offset).await? != self.read(copy, offset).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn read(&self, record: &ObjectRecord, offset: u64) -> Result<Bytes> {
        let range = offset..offset + MAX_IO_BYTES as u64;
        Ok(self.source.files.objects.read_range(record, range, None).await?)
    }

    /// Stores the bytes with the target bucket's encryption. The editor protects them from GC until it is dropped.
    async fn encrypt(&self, record: &ObjectRecord) -> Result<(Content, Editor)> {
        let mut editor = self.target.files.objects.editor(&self.target.bucket, None).await?;
        let mut md5 = Md5::new();
        for offset in (0..record.size).step_by(MAX_IO_BYTES) {
            let bytes = self.read(record, offset).await?;
            md5.update(&bytes);
            editor.write(offset, &bytes).await?;
            editor.spill(1).await?;
        }
        let mut content = editor.finish().await?;
        content.etag = hex::encode(md5.finalize());
        Ok((content, editor))
    }

    /// Commits the copy of an entry if its name is free.
    async fn create(&self, entry: &Entry, version: Version) -> Result<()> {
        let key = self.target_key(entry);
        let folder = parent(&key);
        let name = key[folder.len()..].trim_end_matches('/');
        let original = Original::new(&self.source.local_tree(0)?, entry)?;
        self.target
            .edit(|edit| {
                let Some(folder) = edit.tree.get(folder)? else {
                    return Err(ErrorKind::NotFound.with("its folder is missing in the destination"));
                };
                original.create_copy(edit, &folder, name, version.clone())
            })
            .await
    }

    /// Deletes the marker of a source folder. A folder that still has entries keeps it, and thus its permissions.
    pub async fn remove_if_empty(&self, folder: &Entry) -> Result<()> {
        let Some(marker) = &folder.record else {
            return Ok(());
        };
        if marker.size > 0 {
            return Err(ErrorKind::Invalid.with("the folder's marker object has content"));
        }
        let after = Some(folder.key.clone());
        let rest = self.source.local_tree(0)?.list(&folder.key, after, false, 1)?;
        if rest.objects.is_empty() {
            let deletion = self.deletion(&folder.key, marker)?;
            deletion.commit().await?;
        }
        Ok(())
    }

    /// A folder without a marker would vanish with its last entry.
    pub async fn keep_source_parent(&self) -> Result<()> {
        let key = parent(&self.request.from);
        self.source
            .edit(|edit| {
                if edit.tree.get(key)?.is_some() {
                    return Ok(());
                }
                let marker = Version::new(edit.empty.clone());
                edit.put(key, marker)
            })
            .await
    }
}
