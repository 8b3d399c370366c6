//! Content-addressed blocks, and the UnixFS files built from them.
//!
//! Services hold a [`BlockStore`]. It implements streaming writes, erasure coding, replication, read repair, pins and
//! GC marking on top of a [`Backend`], which only stores bytes. [`PackStore`] is the default backend.
//!
//! Every read is verified, and damaged data is never served. The caller supplies the GC roots and a [`Replicator`]:
//! this crate knows nothing of buckets or the network.

pub mod backend;
mod block_store;
pub mod checked_file;
pub mod conformance;
pub mod error;
pub mod extents;
pub mod hash;
mod index;
pub mod ipld;
mod key;
pub mod local;
mod overlay;
pub mod pack;
mod pool;
mod replicator;
mod scrub;
pub mod store;
pub mod stripe;
pub mod unixfs;

pub use backend::{Backend, MemoryBackend};
pub use block_store::{
    BlockStore, BlockWriter, CollectOptions, CollectReport, Evicted, External, ExternalRead, InUse, Mark,
    Marks, Pin, ReadGuard, RequiredCopy, StoreContains, WeakReadGuard, WriteGuard, Written,
};
pub use checked_file::CheckedFile;
pub use conformance::{backend_conformance, store_conformance};
pub use error::BlockError;
pub use key::{PARTITIONS, partition};
pub use local::{Directory, DirectoryState, LocalOptions, PackStore};
pub use overlay::Overlay;
pub use pool::{Disk, Layout, MAX_PARITY, Pass, Pool, Repair};
pub use replicator::{Batch, Fetched, PendingReplication, Replicator};
pub use scrub::{Damage, ScrubOptions, ScrubProgress, ScrubReport};
pub use store::{Block, MAX_BLOCK_BYTES, Stat, Store};
pub use stripe::{Durability, Quorum, Redundancy};
