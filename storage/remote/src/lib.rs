//! Packs of blocks on remote object storage.
//!
//! A [`Storage`] maps names to immutable objects. Many blocks share one object, a pack, and each is checksummed or
//! encrypted by itself so that it can be read with one range request. [`PackedBackend`] adds an index, which makes any
//! storage a block backend.

// Block errors carry a CID, which makes them large.
#![allow(clippy::result_large_err)]

mod codec;
mod conformance;
mod packed;
mod storage;

pub use codec::{Codec, PackBuilder, PackId};
pub use conformance::{MemoryStorage, storage_conformance};
pub use packed::{NameTag, PackedBackend, fuzz_index};
pub use storage::{MAX_OBJECT_BYTES, PROBE_PACK_BYTES, Status, Storage, StorageError, probe, timeout_for};
