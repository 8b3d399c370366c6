//! Reading one version of a file, and replacing a file as a whole.

use crate::edit::writable;
use crate::namespace::claim;
use crate::pending::MAX_DIRTY_LEAVES;
use crate::tree::{Entry, Tree};
use crate::windows::WINDOW;
use crate::{Change, ErrorKind, MAX_IO_BYTES, NewFile, Node, Result, Share, Stat, Time};
use bytes::Bytes;
use md5::{Digest, Md5};
use stead_event::Position;
use stead_objects::{Editor, Reservation, Version};
use stead_view::ObjectRecord;

/// Smaller files are read directly, so that they do not evict the windows of large ones.
const SMALL_BYTES: u64 = 64 << 10;

/// The committed version of a file.
pub struct Download {
    /// Its attributes.
    pub stat: Stat,
    share: Share,
    key: String,
    pub(crate) record: ObjectRecord,
    /// GC may run between two reads.
    _guard: stead_objects::ReadGuard,
}

/// New content for a path. Nothing changes until it [finishes](Self::finish).
pub struct Upload {
    share: Share,
    path: Vec<String>,
    editor: Editor,
    reservation: Reservation,
    /// The position of the version to replace, if the upload depends on it.
    expected: Option<Option<Position>>,
    /// Hashes the content while it arrives in order.
    md5: Option<Md5>,
    mtime: Time,
}

impl Share {
    /// Opens the committed version of a file.
    pub async fn download(&self, node: Node) -> Result<Download> {
        if node == Node::SNAPSHOTS {
            return Err(ErrorKind::IsDirectory.into());
        }
        let tree = self.tree(node.at).await?;
        let entry = tree.inode(node.inode)?;
        tree.authorize_read(&entry)?;
        self.files.objects.check_key(entry.file()?, None)?;
        Ok(Download {
            _guard: self.files.host.context().store.guard(entry.file()?.roots()),
            stat: tree.stat(&entry)?,
            share: self.clone(),
            record: entry.file()?.clone(),
            key: entry.key,
        })
    }

    /// Starts an upload. With `patch` it begins with the current content. With `patch` or `exclusive`, it fails if the
    /// file changes meanwhile.
    pub async fn upload(&self, path: &[&str], patch: bool, exclusive: bool) -> Result<Upload> {
        if let [".snapshots", ..] = path {
            writable(self.resolve(&path[..1]).await?.node)?;
        }
        let tree = self.tree(0).await?;
        let key = tree.file_key(path)?;
        stead_objects::rules::path(&key)?;
        tree.authorize_write(&key)?;
        let (_, _, current) = destination(&tree, path)?;
        let base = current.as_ref().and_then(|entry| entry.record.as_ref());
        Ok(Upload {
            share: self.clone(),
            editor: self.files.objects.editor(&self.bucket, base.filter(|_| patch)).await?,
            reservation: self.files.objects.reservation(&self.bucket, &key),
            expected: (patch || exclusive).then(|| base.map(|record| record.seq)),
            md5: (!patch).then(Md5::new),
            mtime: Time::Now,
            path: path.iter().map(|name| (*name).to_owned()).collect(),
        })
    }

    /// Copies a file, from this bucket or another, by sharing its blocks.
    pub async fn copy(&self, source: Download, path: &[&str], replace: bool) -> Result<()> {
        self.upload(path, false, false).await?;
        self.copy_object(source, path, replace).await
    }

    /// Like [`Self::copy`], and atomically replaces the directory at the path with everything in it.
    pub async fn copy_over_directory(&self, source: Download, path: &[&str]) -> Result<()> {
        let (name, parents) = path.split_last().ok_or(ErrorKind::NotPermitted)?;
        let directory = self.resolve(parents).await?.node;
        writable(self.resolve(path).await?.node)?;

        // A file and a folder never share a name, so the copy starts under another one.
        let temporary = format!(".copy-{}", hex::encode(self.files.host.context().rng.bytes::<8>()));
        let temporary_path = [parents, &[temporary.as_str()]].concat();
        self.copy_object(source, &temporary_path, false).await?;

        let renamed = self.rename_over((directory, &temporary), (directory, name)).await;
        if renamed.is_err()
            && let Err(error) = self.remove(directory, &temporary, false).await
        {
            tracing::warn!(%error, temporary, "cannot remove the temporary file of a failed copy");
        }
        renamed
    }

    /// Fails unless the caller may delete this file.
    pub async fn check_delete(&self, path: &[&str]) -> Result<()> {
        writable(self.resolve(path).await?.node)?;
        let key = self.local_tree(0)?.file_key(path)?;
        Ok(self.files.objects.batch(&self.bucket, &self.caller).delete(&key)?)
    }

    async fn copy_object(&self, source: Download, path: &[&str], replace: bool) -> Result<()> {
        let key = self.local_tree(0)?.file_key(path)?;
        let request = stead_objects::CopyRequest {
            source_bucket: source.share.bucket,
            source_key: source.key,
            source_version: None,
            source_at: Some(source.stat.node.at).filter(|at| *at != 0),
            source_etag: None,
            bucket: self.bucket.clone(),
            key,
            metadata: None,
            tags: None,
            lock: Default::default(),
            acl: Default::default(),
            checksum_algorithm: None,
            encryption: Default::default(),
            source_customer_key: None,
            single_part: false,
            expect: (!replace).then_some(stead_objects::Expect::Absent),
            caller: self.caller.clone(),
        };
        Ok(self.files.objects.copy(request).await.map(drop)?)
    }
}

/// The directory of a path, the name in it, and the file that is there.
fn destination<'p>(tree: &Tree<'_>, path: &[&'p str]) -> Result<(Entry, &'p str, Option<Entry>)> {
    let (name, parents) = path.split_last().ok_or(ErrorKind::IsDirectory)?;
    let directory = tree.get(&tree.directory_key(parents)?)?.ok_or(ErrorKind::NotFound)?;

    let current = tree.child(&directory, name)?;
    current.as_ref().map(Entry::file).transpose()?;
    Ok((directory, name, current))
}

impl Download {
    /// Reads up to `len` bytes, if the caller is still authorized.
    pub async fn read(&self, offset: u64, len: usize) -> Result<Bytes> {
        self.share.authorize_get(self.stat.node.at, &self.key, &self.record)?;
        let bytes = concat(self.parts(offset, len).await?);
        self.read_ahead(offset.saturating_add(bytes.len() as u64));
        Ok(bytes)
    }

    /// Prepares the reads after one that has ended at an offset.
    pub(crate) fn read_ahead(&self, end: u64) {
        if (1..self.record.size).contains(&end) {
            let files = &self.share.files;
            files.windows.read_ahead(files, &self.record, end - 1);
        }
    }

    /// Reads a range in one part for each window, without authorizing the caller again.
    pub(crate) async fn parts(&self, offset: u64, len: usize) -> Result<Vec<Bytes>> {
        let end = offset.saturating_add(len as u64).min(self.record.size);
        let mut parts = Vec::new();
        for start in (offset - offset % WINDOW..end).step_by(MAX_IO_BYTES).filter(|_| offset < end) {
            let range = offset.saturating_sub(start) as usize..(end - start).min(WINDOW) as usize;
            parts.push(self.window(start).await?.slice(range));
        }
        Ok(parts)
    }

    async fn window(&self, start: u64) -> Result<Bytes> {
        let files = &self.share.files;
        if self.record.size > SMALL_BYTES
            && let Some(bytes) = files.windows.read(files, &self.record, start).await
        {
            return Ok(bytes);
        }
        // A failure may have been that of an old read-ahead.
        let range = start..start + WINDOW;
        Ok(files.objects.read_range(&self.record, range, None).await?)
    }
}

pub fn concat(mut parts: Vec<Bytes>) -> Bytes {
    if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() }
}

impl Upload {
    /// The size so far.
    pub fn size(&self) -> u64 {
        self.editor.size()
    }

    /// Reserves the announced size in the quotas, so that the upload fails before its body is sent.
    pub fn reserve(&mut self, size: u64) -> Result<()> {
        Ok(self.reservation.resize(size)?)
    }

    /// Sets the modification time that the file gets, in nanoseconds.
    pub fn set_mtime(&mut self, nanos: i64) {
        self.mtime = Time::At(nanos);
    }

    /// Writes bytes. After an error, drop the upload.
    pub async fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.reservation.advance(offset.saturating_add(bytes.len() as u64))?;
        match &mut self.md5 {
            Some(md5) if offset == self.editor.size() => md5.update(bytes),
            md5 => *md5 = None,
        }
        self.editor.write(offset, bytes).await?;
        Ok(self.editor.spill(if self.md5.is_some() { 1 } else { MAX_DIRTY_LEAVES }).await?)
    }

    /// Commits the content. An existing file keeps its inode and attributes.
    pub async fn finish(mut self) -> Result<Stat> {
        self.reserve(self.size())?;
        let mut content = self.editor.finish().await?;
        if let Some(md5) = self.md5.take() {
            content.etag = hex::encode(md5.finalize());
        }
        let path = Vec::from_iter(self.path.iter().map(String::as_str));
        let expected = self.expected;
        let key = self
            .share
            .edit(|edit| {
                let (directory, name, current) = destination(edit.tree, &path)?;
                if expected.is_some_and(|expected| expected != current.as_ref().map(|entry| entry.event.0)) {
                    return Err(ErrorKind::Conflict.with("the file changed during the upload"));
                }
                edit.mark_reserved();
                let change = Change { mtime: Some(self.mtime), ..Change::default() };
                let Some(current) = current else {
                    let key = claim(edit, &directory, name, false)?;
                    let new = NewFile { attributes: change, ..NewFile::default() };
                    let new = edit.inherit(&directory, &new)?;
                    return edit.create(&key, &new, Version::new(content.clone())).map(|()| key);
                };
                edit.update(&edit.tree.links(current.inode)?, &change, Some(&content))?;
                Ok(current.key)
            })
            .await?;
        self.share.committed(&key)
    }
}
