//! Copies the blocks of objects from a backup: data blocks to their external store, if any, and the rest to the nodes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use stead_block::extents::{self, Extent};
use stead_block::unixfs::DagBuilder;
use stead_block::{Block, BlockWriter, Written, ipld};
use stead_event::{Body, Cid, cids};
use stead_module::codes::BACKUP_DAMAGED;
use stead_module::resources::{Restore, Result, View};
use stead_objects::stores::DataUpload;
use stead_objects::{ObjectError, ReadContext, Rekey};
use stead_view::ObjectRecord;

pub struct Content {
    context: ReadContext,
    backup: View,
    bucket: String,
    writer: BlockWriter,
    /// By storage class. `None` is the bucket's own store.
    uploads: BTreeMap<Option<String>, Option<Box<dyn DataUpload>>>,
}

impl Content {
    pub fn new(context: &ReadContext, backup: &View, bucket: &str) -> Self {
        Self {
            context: context.clone(),
            backup: backup.clone(),
            bucket: bucket.to_owned(),
            writer: context.store.writer(),
            uploads: BTreeMap::new(),
        }
    }

    /// The storage class of an object in the backup, if this cluster has it too.
    pub fn class_of(&self, record: &ObjectRecord) -> Option<String> {
        let (class, stores) = (self.backup.stores.as_ref()?.class_of(record.seq)?, self.context.stores()?);
        stores.has_class(&class).then_some(class)
    }

    /// Returns false if the object is damaged. One that the tenant's key cannot read is encrypted again, and gets a new root.
    pub async fn copy(&mut self, record: &mut ObjectRecord, restore: &Restore) -> Result<bool> {
        let Ok(rekey) = Rekey::new(record, &self.backup.context.secrets, &self.context.secrets) else {
            return Ok(false);
        };
        let tree = record.cid.filter(extents::is_tree);
        if let Some((rekey, root)) = rekey.as_ref().zip(tree) {
            return self.rekey_extents(record, root, rekey, restore).await;
        }
        // An extent tree has many slices of one block.
        let mut copied = HashSet::new();
        let (mut rekey, class) = (rekey.map(|rekey| (rekey, DagBuilder::new())), self.class_of(record));
        let (mut stack, mut parents): (Vec<Cid>, _) = (Vec::from_iter(record.cid), Vec::new());
        while let Some(cid) = stack.pop() {
            if let Some(bytes) = ipld::inline(&cid) {
                stack.extend(ipld::links(&cid, &bytes).map_err(ObjectError::from)?);
                continue;
            }
            if tree.is_some() && cid.codec() == cids::RAW && !copied.insert(cid) {
                continue;
            }
            let Some(mut block) = Self::read(&self.backup, cid).await? else {
                return Ok(false);
            };
            if cid.codec() != cids::RAW {
                let links = ipld::links(&cid, &block.bytes).map_err(ObjectError::from)?;
                stack.extend(links.iter().rev());
                if !links.is_empty() || rekey.is_some() {
                    parents.extend(rekey.is_none().then_some(block));
                    continue;
                }
            }
            if let Some((rekey, tree)) = &mut rekey {
                block = Block::raw(rekey.convert(block.bytes));
                parents.extend(tree.push(block.cid, block.bytes.len() as u64));
            }
            restore.count(block.bytes.len() as u64);
            self.write(block, &class).await?;
        }
        // Children come first, because GC follows the links of pinned blocks.
        match rekey.map(|(_, tree)| tree.finish()) {
            Some(tree) if tree.size != record.size => return Ok(false),
            Some(tree) => {
                record.cid = Some(tree.root);
                parents.extend(tree.blocks);
            }
            None => parents.reverse(),
        }
        for block in parents {
            self.write(block, &class).await?;
        }
        Ok(true)
    }

    /// Encrypts the blocks of an extent tree again, and builds a tree of the same shape over them.
    async fn rekey_extents(
        &mut self,
        record: &mut ObjectRecord,
        root: Cid,
        rekey: &Rekey,
        restore: &Restore,
    ) -> Result<bool> {
        let mut stack = vec![Extent::tree(&root, record.size).map_err(ObjectError::from)?];
        let (class, mut converted, mut done) = (self.class_of(record), HashMap::new(), Vec::new());
        while let Some(extent) = stack.pop() {
            if let Some(node) = extent.node() {
                let block = Self::read(&self.backup, node).await?;
                let Some(children) = block.and_then(|block| extent.children(&block.bytes).ok()) else {
                    return Ok(false);
                };
                stack.extend(children.into_iter().rev());
                continue;
            }
            let Some((cid, key)) = extent.slice().map(|slice| (slice.cid(), slice.key)) else {
                done.push(extent);
                continue;
            };
            let new = match converted.get(&(cid, key)) {
                Some(new) => *new,
                None => {
                    let Some((block, stream)) = Self::read(&self.backup, cid).await?.zip(key) else {
                        return Ok(false);
                    };
                    let block = Block::raw(rekey.convert_block(stream, block.bytes));
                    let new = block.cid;
                    restore.count(block.bytes.len() as u64);
                    self.write(block, &class).await?;
                    converted.insert((cid, key), new);
                    new
                }
            };
            done.push(extent.with_block(&new).map_err(ObjectError::from)?);
        }
        let (root, nodes) = extents::build(done).map_err(ObjectError::from)?;
        for node in nodes {
            self.write(node, &class).await?;
        }
        record.cid = Some(root);
        Ok(true)
    }

    /// Returns `None` if the block is damaged.
    pub async fn read(backup: &View, cid: Cid) -> Result<Option<Block>> {
        // Folder markers are empty. Damage to this block must not let files return without their folders.
        if cid == cids::raw(&[]) {
            return Ok(Some(Block::raw(bytes::Bytes::new())));
        }
        let backup = backup.clone();
        match crate::jobs::THREADS.run(move || Restore::read(&backup, cid)).await {
            Err(error) if error.body.code == BACKUP_DAMAGED.to_string() => Ok(None),
            block => block.map(Some),
        }
    }

    async fn write(&mut self, block: Block, class: &Option<String>) -> std::result::Result<(), ObjectError> {
        let upload = match self.uploads.entry(class.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(match (self.context.stores(), class) {
                (None, _) => None,
                (Some(stores), None) => stores.upload(&self.bucket)?,
                (Some(stores), Some(class)) => stores.upload_to_class(class)?,
            }),
        };
        let Some(upload) =
            upload.as_mut().filter(|_| block.cid.codec() == cids::RAW && !block.bytes.is_empty())
        else {
            return Ok(self.writer.write(block).await?);
        };
        upload.ready().await?;
        Ok(tokio::task::block_in_place(|| upload.write(&block))?)
    }

    /// Returns the pins of the local blocks, and the events that record the uploaded ones.
    pub async fn finish(self) -> std::result::Result<(Written, Vec<Body>), ObjectError> {
        let mut events = Vec::new();
        for upload in self.uploads.into_values() {
            let Some(mut upload) = upload else { continue };
            events.push(upload.finish().await?);
        }
        Ok((self.writer.finish().await?, events))
    }
}
