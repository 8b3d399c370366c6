//! The interface to external stores, which hold the data blocks of some buckets. A module implements it.

use crate::ObjectError;
use async_trait::async_trait;
use stead_block::backend::Key;
use stead_block::{Block, BlockError, CollectReport, External, RequiredCopy, ScrubOptions, ScrubReport};
use stead_event::{Body, Cid, Position, Timestamp};
use stead_view::names::Reference;

/// All external stores of a cluster. Objects are identified by the log position that stored them.
#[async_trait]
pub trait Stores: External + std::any::Any {
    /// Starts an upload, if the bucket is in an external store. Fails if that store cannot accept writes.
    fn upload(&self, bucket: &str) -> Result<Option<Box<dyn DataUpload>>, ObjectError>;

    /// Like [`Self::upload`], into the store of a storage class. [Transition](Self::transition) the objects afterwards.
    fn upload_to_class(&self, _class: &str) -> Result<Option<Box<dyn DataUpload>>, ObjectError> {
        Ok(None)
    }

    /// Whether an object belongs in an external store.
    fn is_external(&self, bucket: &str, object: Position) -> bool;

    /// Whether a store has this storage class.
    fn has_class(&self, class: &str) -> bool;

    /// The storage class of an object that a lifecycle rule has moved.
    fn class_of(&self, object: Position) -> Option<String>;

    /// Moves objects, given with their roots, to the store of a class. Returns how many were not there yet.
    async fn transition(&self, class: &str, objects: Vec<(Position, Cid)>) -> Result<u64, ObjectError>;

    /// A snapshot for GC on this node, or `None` without stores. Take it before reading the roots.
    fn placement(&self) -> Result<Option<Box<dyn DataPlacement>>, ObjectError>;

    /// Changes when GC on the nodes can free a significant amount of moved data.
    fn move_generation(&self) -> u64;

    /// Deletes the data that no reference needs from all stores. The leader does the work.
    async fn collect(&self, options: StoreCollection) -> Result<CollectReport, ObjectError>;

    /// Verifies every block of every store, and records the damaged ones.
    async fn scrub(&self, options: ScrubOptions) -> Result<ScrubReport, ObjectError>;
}

/// The options of [`Stores::collect`].
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub struct StoreCollection {
    /// History that was superseded earlier is garbage.
    pub since: Timestamp,
    /// Packs that the log does not know are kept this long. They may belong to a newer copy of the cluster.
    pub grace_secs: u64,
    /// Packs with a larger share of garbage are rewritten.
    pub compact_percent: u8,
    /// Only count.
    pub dry_run: bool,
}

/// The assigned store of each reference, and the blocks that it holds.
pub trait DataPlacement: Send {
    /// The reference's retention requirement for the nodes' disks.
    fn need(&self, reference: &Reference) -> Result<RequiredCopy, BlockError>;

    /// Whether a store holds the block. Before deleting a copy, `confirm` it with the store, which blocks.
    fn holds(&self, store: u64, key: &Key, confirm: bool) -> Result<bool, BlockError>;
}

/// Writes the data blocks of one object. If it is dropped, GC removes them.
#[async_trait]
pub trait DataUpload: Send {
    /// Waits for buffer space for one block. Hold no lease of the transfer budget's work pool meanwhile.
    async fn ready(&mut self) -> Result<(), BlockError>;

    /// Queues a block, after [`Self::ready`]. Uses the CPU but does not wait.
    fn write(&mut self, block: &Block) -> Result<(), BlockError>;

    /// Waits until the blocks are durable. Returns the event that records them, which must be in the same append as
    /// the object.
    async fn finish(&mut self) -> Result<Body, BlockError>;
}
