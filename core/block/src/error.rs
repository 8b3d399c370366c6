//! Errors of the block store.

use std::io;
use stead_event::Cid;

/// Pack numbers start at 1.
pub(crate) const NO_PACK: u32 = 0;
pub(crate) const HASH_MISMATCH: &str = "the data does not match its CID";

/// The reason why a block could not be stored or read.
#[derive(Debug, thiserror::Error)]
pub enum BlockError {
    /// The block is not stored.
    #[error("block {0} is not stored on this node")]
    NotFound(Cid),
    /// The stored bytes are corrupt. Other blocks are not affected.
    #[error("block {cid} is damaged{}: {why}", location(*pack, *offset))]
    Damaged {
        /// The block. It is boxed to keep results small.
        cid: Box<Cid>,
        /// The pack's number, or 0 on a backend without packs.
        pack: u32,
        /// The offset of its record.
        offset: u64,
        /// The failed check.
        why: &'static str,
    },
    /// The supplied bytes do not match the supplied CID.
    #[error("the data does not match CID {0}")]
    Mismatch(Cid),
    /// The CID is not supported. It needs a 32-byte sha2-256 digest, and a codec below 65,536.
    #[error("{0} is not a sha2-256 CID")]
    Unsupported(Cid),
    /// Larger than [`crate::MAX_BLOCK_BYTES`].
    #[error("a block of {0} bytes exceeds the size limit")]
    TooLarge(u64),
    /// The range does not lie within the block.
    #[error("range {start}..{end} is outside block {cid} ({len} bytes)")]
    Range {
        /// The block.
        cid: Box<Cid>,
        /// The start of the range.
        start: u64,
        /// The exclusive end of the range.
        end: u64,
        /// The block's size.
        len: u64,
    },
    /// The disk is full. Nothing was stored.
    #[error("the disk is full")]
    Full,
    /// The write quorum was not reached. GC removes the local copy.
    #[error("too few replicas: {0}")]
    TooFewReplicas(String),
    /// The block index is damaged and is being rebuilt from the packs. Retry later.
    #[error("the block index is being rebuilt")]
    IndexRebuilding,
    /// The block is not a UnixFS file, or its sizes are inconsistent.
    #[error("{cid} is not a readable UnixFS file: {why}")]
    NotAFile {
        /// The block.
        cid: Cid,
        /// The reason.
        why: &'static str,
    },
    /// A stripe is malformed, or cannot be restored.
    #[error("erasure coding: {0}")]
    Stripe(String),
    /// A file could not be read or written.
    #[error("{what}: {source}")]
    Io {
        /// The operation and its target.
        what: String,
        /// The underlying error.
        source: io::Error,
    },
}

fn location(pack: u32, offset: u64) -> String {
    match pack {
        NO_PACK => String::new(),
        _ => format!(" in pack {pack:06} at byte {offset}"),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unavailable(String);

impl BlockError {
    /// A remote storage system failed a request. It says nothing about the stored blocks.
    pub fn unavailable(what: impl Into<String>, why: impl ToString) -> Self {
        Self::io(what, io::Error::other(Unavailable(why.to_string())))
    }

    /// Whether the error came from [`Self::unavailable`].
    pub fn is_unavailable(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.get_ref().is_some_and(|inner| inner.is::<Unavailable>()))
    }

    /// A damaged block on a backend without packs.
    pub fn damaged(cid: Cid, why: &'static str) -> Self {
        Self::Damaged { cid: Box::new(cid), pack: NO_PACK, offset: 0, why }
    }

    /// Wraps a system error; a full disk or quota becomes [`BlockError::Full`].
    pub fn io(what: impl Into<String>, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full,
            _ => Self::Io { what: what.into(), source },
        }
    }
}
