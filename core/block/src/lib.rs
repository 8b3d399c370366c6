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
mod index;
#[doc(hidden)]
pub mod internal;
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
    BlockStore, BlockWriter, CollectOptions, CollectReport, Evicted, External, ExternalRead, Holds, InUse,
    Mark, Marks, Need, Pin, ReadGuard, WriteGuard, Written,
};
pub use checked_file::CheckedFile;
pub use conformance::{backend_conformance, store_conformance};
pub use error::BlockError;
pub use key::{PARTITIONS, partition};
pub use local::{Directory, DirectoryState, Emptied, LocalOptions, PackStore};
pub use overlay::Overlay;
pub use replicator::{Batch, Fetched, Replication, Replicator};
pub use scrub::{Damage, ScrubOptions, ScrubProgress, ScrubReport};
pub use store::{Block, MAX_BLOCK_BYTES, Stat, Store};
pub use stripe::{Durability, Keep, Quorum};

// Released names.
pub use block_store::{BlockStore as LocalStore, Evicted as GivenUp};
pub use replicator::{Batch as Lot, Replication as Copying, Replicator as Elsewhere};
