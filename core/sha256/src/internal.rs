//! Shared by Stead's own crates. These items are not public API, and can change in any release.

use crate::{FASTEST, digests_with};

/// A SHA-256 digest.
pub type Digest = [u8; 32];

/// How many messages of one size [`digests`] hashes at once. With 1, batches gain nothing.
pub fn lanes() -> usize {
    FASTEST.as_ref().map_or(1, |kernel| kernel.lanes)
}

/// The digest of each message.
pub fn digests(messages: &[&[u8]]) -> Vec<Digest> {
    digests_with(FASTEST.as_ref(), messages)
}
