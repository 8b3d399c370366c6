//! Random-access changes to an object's bytes. The result shares every unchanged block with the original.

mod extents;
mod leaves;
mod storage;
mod window;

use super::cipher::{self, EncryptionMode};
use super::{Content, ObjectError, Objects};
use crate::SizeLimit;
use extents::ExtentEditor;
use futures::FutureExt;
use leaves::LeafEditor;
use stead_block::extents::is_tree;
use stead_event::Cid;
use stead_view::ObjectRecord;
use storage::Storage;

/// An object's bytes with uncommitted changes. After an error or a cancelled call, drop it.
pub struct Editor(Form);

enum Form {
    Leaves(LeafEditor),
    Extents(ExtentEditor),
}

impl Objects {
    /// Opens a version that the caller may read and replace, or an empty object. Changes rewrite whole leaves, unless
    /// the version already has extents.
    pub async fn editor(&self, bucket: &str, base: Option<&ObjectRecord>) -> Result<Editor, ObjectError> {
        let has_extents = base.and_then(|base| base.cid).is_some_and(|root| is_tree(&root));
        self.open_editor(bucket, base, has_extents).boxed().await
    }

    /// Like [`Self::editor`], but stores small changes and holes as extents.
    pub async fn extent_editor(
        &self,
        bucket: &str,
        base: Option<&ObjectRecord>,
    ) -> Result<Editor, ObjectError> {
        self.open_editor(bucket, base, true).boxed().await
    }

    async fn open_editor(
        &self,
        bucket: &str,
        base: Option<&ObjectRecord>,
        use_extents: bool,
    ) -> Result<Editor, ObjectError> {
        let secret = match base.and_then(|base| base.encryption.as_ref()) {
            Some(encryption) => Some(cipher::open(encryption, &self.context().secrets, None)?),
            None => self.secret_for(bucket, EncryptionMode::BucketDefault)?,
        };
        let (mut storage, base) = (Storage::new(self, bucket), base.and_then(|base| Some((base, base.cid?))));
        if let Some((base, root)) = base {
            check_size(base.size)?;
            storage.pin(root);
            storage.keep_parity_of(base);
        }
        Ok(Editor(match use_extents {
            true => Form::Extents(ExtentEditor::open(storage, secret, base).await?),
            false => Form::Leaves(LeafEditor::open(storage, secret, base).await?),
        }))
    }
}

fn etag_prefix(root: &Cid) -> String {
    let digest = root.hash().digest();
    hex::encode(digest.get(..16).unwrap_or(digest)) + "-"
}

fn check_size(size: u64) -> Result<(), ObjectError> {
    match size <= Editor::MAX_BYTES {
        true => Ok(()),
        false => Err(ObjectError::TooLarge { what: SizeLimit::File, size, max: Editor::MAX_BYTES }),
    }
}

impl Editor {
    /// The largest object that can be edited. Its list of leaves takes about 100 MiB.
    pub const MAX_BYTES: u64 = 1 << 40;

    /// Whether an editor wrote the content of this version, and it has several blocks.
    pub fn wrote(record: &ObjectRecord) -> bool {
        record.cid.is_some_and(|root| record.etag.starts_with(&etag_prefix(&root)))
    }

    /// Keeps the parity of the current version, which may have been erasure-coded since it was opened.
    pub fn keep_parity_of(&mut self, current: &ObjectRecord) {
        match &mut self.0 {
            Form::Leaves(editor) => editor.storage.keep_parity_of(current),
            Form::Extents(editor) => editor.storage.keep_parity_of(current),
        }
    }

    /// The size in bytes.
    pub fn size(&self) -> u64 {
        match &self.0 {
            Form::Leaves(editor) => editor.size(),
            Form::Extents(editor) => editor.size(),
        }
    }

    /// The bytes of memory in use.
    pub fn memory(&self) -> usize {
        match &self.0 {
            Form::Leaves(editor) => editor.memory(),
            Form::Extents(editor) => editor.memory(),
        }
    }

    /// Reads up to `len` bytes.
    pub async fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>, ObjectError> {
        match &self.0 {
            Form::Leaves(editor) => editor.read(offset, len).boxed().await,
            Form::Extents(editor) => editor.read(offset, len).boxed().await,
        }
    }

    /// Writes bytes. A gap before them reads as zeros.
    pub async fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), ObjectError> {
        match &mut self.0 {
            Form::Leaves(editor) => editor.write(offset, bytes).boxed().await,
            Form::Extents(editor) => editor.write(offset, bytes).boxed().await,
        }
    }

    /// Replaces up to `len` bytes with zeros, and frees their space. The size does not change.
    pub async fn punch(&mut self, offset: u64, len: u64) -> Result<(), ObjectError> {
        let range = offset..offset.saturating_add(len).min(self.size());
        match &mut self.0 {
            _ if range.is_empty() => Ok(()),
            Form::Leaves(editor) => editor.punch(range).boxed().await,
            Form::Extents(editor) => editor.punch(range).boxed().await,
        }
    }

    /// Truncates the bytes, or extends them with zeros.
    pub async fn resize(&mut self, size: u64) -> Result<(), ObjectError> {
        match &mut self.0 {
            Form::Leaves(editor) => editor.resize(size).boxed().await,
            Form::Extents(editor) => editor.resize(size).boxed().await,
        }
    }

    /// Moves changed leaves to the block store, least recently written first, until at most `keep` are in memory.
    pub async fn spill(&mut self, keep: usize) -> Result<(), ObjectError> {
        match &mut self.0 {
            Form::Leaves(editor) => editor.spill(keep).boxed().await,
            Form::Extents(editor) => editor.spill(keep).boxed().await,
        }
    }

    /// Makes all blocks durable, except small ones that the content sends with its event. The editor protects them from
    /// GC, so keep it until the content is committed. The commit must require a version with the original's bytes.
    pub async fn finish(&mut self) -> Result<Content, ObjectError> {
        match &mut self.0 {
            Form::Leaves(editor) => editor.finish().boxed().await,
            Form::Extents(editor) => editor.finish().boxed().await,
        }
    }
}
