//! Reads a block from its pieces.

use super::code::Code;
use super::plan::{Piece, Stored};
use super::{Layout, Pool};
use crate::BlockError;
use crate::backend::{Backend, Key};
use crate::error::HASH_MISMATCH;
use bytes::Bytes;
use std::collections::BTreeMap;
use stead_event::{Cid, cids};

impl Pool {
    /// Replaces the error of a failed read if an offline disk may have the block, which is then not known to be lost.
    pub(crate) fn explain(&self, cid: &Cid, error: BlockError) -> BlockError {
        let is_loss = matches!(error, BlockError::NotFound(_) | BlockError::Damaged { .. });
        let Some(layout) = self.layout().filter(|_| is_loss) else {
            return error;
        };
        let offline = layout.offline_disks();
        if offline.is_empty() {
            return error;
        }

        // Within the parity, every stored block has a piece on an online disk.
        let has_piece =
            Key::of(cid).and_then(|key| layout.find(&key)).is_ok_and(|block| !block.pieces.is_empty());
        if !has_piece && offline.len() <= layout.parity.into() {
            return error;
        }

        let paths: Vec<_> = offline.iter().map(|path| path.display().to_string()).collect();
        BlockError::unavailable(
            format!("block {cid} cannot be read while a disk is offline"),
            format!("mount {}", paths.join(" or ")),
        )
    }

    pub(super) fn read(&self, layout: &Layout, block: &Stored) -> Result<Bytes, BlockError> {
        let cid = block.key.cid();
        let mut error = BlockError::NotFound(cid);
        for code in block.codes() {
            let Some(pieces) = read_pieces(layout, block, code) else {
                error = BlockError::damaged(cid, "too few of its copies or shards are readable");
                continue;
            };
            if code == Code::COPIES {
                return Ok(pieces[&0].clone());
            }
            let mut buffer = self.buffers.take();
            code.decode(&pieces, &mut buffer)?;
            // The checksums of the shards cover a block that was only joined.
            let used_parity = pieces.keys().any(|index| *index >= code.data.into());
            if !used_parity || cids::verify(&cid, &buffer) {
                return Ok(buffer.share());
            }
            error = BlockError::damaged(cid, HASH_MISMATCH);
        }
        Err(error)
    }
}

/// Reads just enough pieces of one code, in parallel, and returns them by index.
fn read_pieces(layout: &Layout, block: &Stored, code: Code) -> Option<BTreeMap<usize, Bytes>> {
    let readable = block.pieces.iter().filter(|(piece, state)| piece.code == code && state.is_readable());
    let mut options: Vec<Piece> = readable.map(|(piece, _)| *piece).collect();
    // Data shards need no decoding, but a failed disk is the last resort.
    options.sort_by_cached_key(|piece| (!layout.disks[piece.disk].is_healthy(), piece.index));
    let mut options = options.into_iter();
    let mut found = BTreeMap::new();
    while found.len() < code.data.into() {
        let start =
            |piece: Piece| (piece, layout.disks[piece.disk].start(move |disk| disk.packs.get(&piece.key)));
        let reads: Vec<_> = options.by_ref().take(usize::from(code.data) - found.len()).map(start).collect();
        if reads.is_empty() {
            return None;
        }
        for (piece, read) in reads {
            match read.wait() {
                // Another shard has taken the slot since the lookup.
                Ok(bytes)
                    if code != Code::COPIES && Code::of_shard(bytes.len()) != Some((code, piece.index)) => {}
                Ok(bytes) => drop(found.insert(piece.index.into(), bytes)),
                Err(error) => {
                    let disk = layout.disks[piece.disk].path.display();
                    tracing::warn!(%disk, %error, "cannot read a copy or shard; trying the other disks");
                }
            }
        }
    }
    Some(found)
}
