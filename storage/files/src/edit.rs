//! Builds one atomic change to a tree, and retries it if another writer was first.

use crate::state::{Linked, Moved, RootChanged};
use crate::tree::{Entry, IMPLICIT, Tree};
use crate::versions::content_type;
use crate::{Change, ErrorKind, Node, Result, Share};
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_event::TextMap;
use stead_module::state::EventKind;
use stead_objects::{Batch, Content, Editor, Expect, Version};

pub const MAX_ATTEMPTS: u64 = 30;
/// Keeps an event of moved inodes below the size limit of a transaction.
const MOVED_BYTES_PER_EVENT: usize = 32 << 10;
/// A row with more locations is changed by a difference.
const MAX_REPEATED_LOCATIONS: usize = 4;

pub struct Edit<'a> {
    pub tree: &'a Tree<'a>,
    batch: Batch,
    /// The content of directory markers.
    pub empty: Content,
    /// The new keys of inodes.
    rows: BTreeMap<u64, Vec<String>>,
    pub root: Option<TextMap>,
    is_empty: bool,
}

/// Fails for snapshots and past states.
pub fn writable(node: Node) -> Result<()> {
    match node.at == 0 && node != Node::SNAPSHOTS {
        true => Ok(()),
        false => Err(ErrorKind::ReadOnly.into()),
    }
}

impl Share {
    /// Plans a change against the current tree and commits it.
    pub(crate) async fn edit<T>(&self, plan: impl Fn(&mut Edit<'_>) -> Result<T>) -> Result<T> {
        for attempt in 1..=MAX_ATTEMPTS {
            let tree = self.tree(0).await?;
            let mut edit = Edit::new(&tree).await?;
            let result = plan(&mut edit)?;
            match edit.commit().await {
                Err(error) if error.kind == ErrorKind::Conflict => self.back_off(attempt).await,
                committed => return committed.map(|()| result),
            }
        }
        Err(ErrorKind::Unavailable.with("too many concurrent changes"))
    }

    pub(crate) async fn back_off(&self, attempt: u64) {
        tokio::time::sleep(Duration::from_millis(self.files.host.context().rng.below(attempt * attempt)))
            .await;
    }

    /// Stores the content of a new file. Above 64 KiB, keep the editor until the commit: it protects the blocks from GC.
    pub(crate) async fn store(&self, bytes: &[u8]) -> Result<(Content, Editor)> {
        let mut editor = self.files.objects.editor(&self.bucket, None).await?;
        editor.write(0, bytes).await?;
        Ok((editor.finish().await?, editor))
    }
}

impl<'a> Edit<'a> {
    pub async fn new(tree: &'a Tree<'a>) -> Result<Self> {
        let share = tree.share;
        Ok(Self {
            tree,
            empty: share.store(&[]).await?.0,
            batch: share.files.objects.batch(&share.bucket, &share.caller),
            rows: BTreeMap::new(),
            root: None,
            is_empty: true,
        })
    }

    /// Declares that the caller has reserved the new content in the quotas.
    pub fn mark_reserved(&mut self) {
        self.batch.mark_reserved();
    }

    /// Requires that an entry is unchanged.
    pub fn expect(&mut self, entry: &Entry) {
        let expect = entry.record.as_ref().map_or(Expect::Absent, |record| Expect::Event(record.event));
        self.batch.expect(&entry.key, expect);
    }

    /// Requires that a directory still exists, and has neither a file nor a directory with this name.
    pub fn expect_free(&mut self, directory: &Entry, name: &str) -> Result<()> {
        if directory.record.is_some() {
            self.expect(directory);
        } else if !directory.key.is_empty()
            && let Some((first, _)) = self.tree.list(&directory.key, None, false, 1)?.objects.pop()
        {
            self.batch.expect(&first, Expect::Present);
        }
        for suffix in ["", "/"] {
            self.batch.expect(&format!("{}{name}{suffix}", directory.key), Expect::Absent);
        }
        Ok(())
    }

    /// Renames a directory with one event, if the bucket and the caller allow that. The `replaced` keys at the destination
    /// must already be deleted.
    pub fn redirect(&mut self, source: &Entry, to: &str, replaced: usize) -> Result<bool> {
        let (share, host) = (self.tree.share, &self.tree.share.files.host);
        for (_, follows) in host.registry().declared::<stead_module::FollowsKeys>() {
            if (follows.0)(host.context(), &share.bucket)? {
                return Ok(false);
            }
        }

        let is_renamed = self.batch.rename_directory(&source.key, to, replaced as u64)?;
        if is_renamed {
            self.expect(source);
            self.is_empty = false;
        }
        Ok(is_renamed)
    }

    /// Requires that no other client adds a key to either directory of a rename that moves `keys` one by one.
    pub fn expect_directories(&mut self, from: &str, to: &str, replaced: usize, keys: usize) -> Result<()> {
        self.batch.expect_directories(from, to, replaced as u64, keys as u64)?;
        Ok(())
    }

    /// Gives an inode another name.
    pub fn link(&mut self, entry: &Entry, key: &str) -> Result<()> {
        if let Some(record) = &entry.record {
            self.tree.share.authorize_get(0, &entry.key, record)?;
        }
        self.row(entry)?.push(key.to_owned());
        let mut version = self.version(entry, key, &self.tree.stored_stat(entry)?)?;
        version.source = Some(format!("{}/{}", self.tree.share.bucket, entry.key));
        // Programs write under a temporary name, whose extension says nothing.
        if !entry.is_directory() && version.headers.get("content-type") == content_type(&entry.key).as_ref() {
            version.headers.remove("content-type");
            version.headers.extend(content_type(key).map(|kind| ("content-type".into(), kind)));
        }
        self.put(key, version)
    }

    /// Removes a name from its inode. Unless another entry replaces it, also [delete](Self::delete) it.
    pub fn unlink(&mut self, entry: &Entry) -> Result<()> {
        if entry.keys.is_empty() && !self.rows.contains_key(&entry.inode) {
            self.expect(entry);
            return Ok(());
        }
        self.row(entry)?.retain(|key| *key != entry.key);
        Ok(())
    }

    pub fn delete(&mut self, entry: &Entry) -> Result<()> {
        if entry.is_content {
            // The object is also the marker of its directory, which stays.
            let directory = self.tree.get(&entry.key)?.ok_or(ErrorKind::Stale)?;
            let empty = self.empty.clone();
            return self.update(&[directory], &Change::default(), Some(&empty));
        }

        if entry.record.is_some() {
            self.is_empty = false;
            self.batch.delete(&entry.key)?;
        }
        Ok(())
    }

    /// The keys of an inode, for changing. Every change to them also changes one of its objects, so requiring those to be
    /// unchanged protects the row.
    fn row(&mut self, entry: &Entry) -> Result<&mut Vec<String>> {
        if !self.rows.contains_key(&entry.inode) {
            let links =
                if entry.keys.len() > 1 { self.tree.links(entry.inode)? } else { vec![entry.clone()] };
            links.iter().for_each(|link| self.expect(link));
            self.rows.insert(entry.inode, links.into_iter().map(|link| link.key).collect());
        }
        Ok(self.rows.entry(entry.inode).or_default())
    }

    /// Whether an inode has a row in the table of moved inodes, or gets one in this change.
    pub fn is_moved(&self, entry: &Entry) -> bool {
        !entry.keys.is_empty() || self.rows.contains_key(&entry.inode)
    }

    pub fn put(&mut self, key: &str, version: Version) -> Result<()> {
        self.is_empty = false;
        Ok(self.batch.put(key, version)?)
    }

    /// Writes another name of a file that this change has put.
    pub fn put_link(&mut self, key: &str, version: Version) -> Result<()> {
        Ok(self.batch.put_link(key, version)?)
    }

    pub fn commit(mut self) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (share, bucket) = (self.tree.share, self.tree.bucket.id);
            if let Some(metadata) = self.root.take() {
                let mut transaction = share.files.host.state().transaction(&share.caller);
                transaction.append(&share.bucket, &RootChanged { bucket, metadata })?;
                return Ok(transaction.commit().await.map(drop)?);
            }
            if self.is_empty {
                return Ok(());
            }
            self.attach_rows().await?;
            Ok(self.batch.commit().await.map(drop)?)
        })
    }

    async fn attach(&mut self, event: &impl EventKind) -> Result<()> {
        let share = self.tree.share;
        let mut transaction = share.files.host.state().transaction(&share.caller);
        transaction.append(&share.bucket, event)?;
        self.batch.attach(transaction.into_events().await?);
        Ok(())
    }

    async fn attach_rows(&mut self) -> Result<()> {
        let (tree, bucket) = (self.tree, self.tree.bucket.id);
        let (mut moved, mut bytes) = (Vec::new(), 0);
        for (inode, keys) in std::mem::take(&mut self.rows) {
            let mut locations = keys.iter().map(|key| tree.locate(key)).collect::<Result<Vec<_>>>()?;
            if locations.len() > MAX_REPEATED_LOCATIONS {
                let stored = tree.row(inode)?;
                let removed = Vec::from_iter(stored.iter().filter(|old| !locations.contains(old)).cloned());
                locations.retain(|new| !stored.contains(new));
                self.attach(&Linked { bucket, inode, added: locations, removed }).await?;
            // Removing the row of an implicit directory would renumber a later one at its original key.
            } else if inode & IMPLICIT == 0 || !locations.is_empty() {
                bytes += 32 + locations.iter().map(String::len).sum::<usize>();
                moved.push((inode, locations));
            }
            if bytes > MOVED_BYTES_PER_EVENT {
                bytes = 0;
                self.attach(&Moved { bucket, inodes: std::mem::take(&mut moved) }).await?;
            }
        }
        match moved.is_empty() {
            true => Ok(()),
            false => self.attach(&Moved { bucket, inodes: moved }).await,
        }
    }
}
