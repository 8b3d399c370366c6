//! Reads, sends and stores batches of blocks.

use super::Replication;
use crate::mesh::{Reply, Request};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use stead_block::hash;
use stead_block::{Block, BlockError, BlockStore, BlockWriter};
use stead_event::{Cid, NodeId};
use stead_runtime::{Threads, blocking};

/// Target message size.
pub(crate) const SEND_BYTES: usize = 4 * 1024 * 1024;
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Threads that serve block requests. They never wait for another node.
pub(crate) static RPC_THREADS: Threads = Threads::new(16);

/// The peers that store data.
pub(crate) fn others(replication: &Replication) -> Vec<NodeId> {
    let consensus = &replication.consensus;
    consensus.select_members(|number, member| {
        (number != consensus.number && !member.witness).then(|| consensus.link.reachable(member))
    })
}

/// Stores blocks durably on a peer. Returns the number skipped because they are unreadable locally.
pub(crate) async fn send(
    replication: &Replication,
    store: &BlockStore,
    node: &NodeId,
    names: &[Cid],
) -> io::Result<usize> {
    send_as(Request::Put, replication, store, node, names).await
}

/// [`Request::Put`] or [`Request::PutInReserve`].
pub(super) type Put = fn(Vec<(Cid, Bytes)>) -> Request;

pub(super) async fn send_as(
    put: Put,
    replication: &Replication,
    store: &BlockStore,
    node: &NodeId,
    names: &[Cid],
) -> io::Result<usize> {
    let mesh = replication.consensus.mesh().map_err(io::Error::other)?;
    let (mut rest, mut sent) = (names.to_vec(), 0);
    while !rest.is_empty() {
        let (store, batch) = (store.clone(), rest);
        let (blocks, left) = blocking(move || read_some(&store, batch)).await;
        rest = left;
        sent += blocks.len();
        match mesh.request(node, &put(blocks), REQUEST_TIMEOUT).await {
            Ok(Reply::Done) => {}
            Ok(other) => return Err(other.unexpected()),
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Ok(names.len() - sent)
}

/// Reads about [`SEND_BYTES`] of blocks, skipping unreadable ones. Also returns the remaining CIDs.
pub(crate) fn read_some(store: &BlockStore, mut names: Vec<Cid>) -> (Vec<(Cid, Bytes)>, Vec<Cid>) {
    let (mut blocks, mut bytes, mut taken) = (Vec::new(), 0, 0);
    for cid in &names {
        taken += 1;
        if let Ok(block) = store.read_local(cid) {
            bytes += block.len();
            blocks.push((*cid, block));
        }
        if bytes >= SEND_BYTES {
            break;
        }
    }
    names.drain(..taken);
    (blocks, names)
}

/// Stores blocks durably. A hash mismatch is an error, but the other blocks are stored.
pub(crate) fn keep(mut writer: BlockWriter, blocks: Vec<(Cid, Bytes)>) -> Result<(), BlockError> {
    let wrong = write_verified(&mut writer, blocks, &BTreeMap::new())?;
    writer.finish_blocking()?;
    match wrong.first() {
        Some(wrong) => Err(BlockError::Mismatch(*wrong)),
        None => Ok(()),
    }
}

/// Writes the blocks that match their CIDs, and returns the other CIDs. A block without an entry in `ages` counts as
/// new even if it existed, because an event is about to reference it.
pub(crate) fn write_verified(
    writer: &mut BlockWriter,
    blocks: Vec<(Cid, Bytes)>,
    ages: &BTreeMap<Cid, Duration>,
) -> Result<Vec<Cid>, BlockError> {
    let mut wrong = Vec::new();
    let matches = hash::verify_each(blocks.iter().map(|(cid, bytes)| (cid, &bytes[..])));
    for ((cid, bytes), matches) in blocks.into_iter().zip(matches) {
        if !matches {
            wrong.push(cid);
            continue;
        }
        writer.set_age(ages.get(&cid).copied().unwrap_or_default());
        writer.write_blocking(&Block { cid, bytes })?;
    }
    Ok(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_block::LocalOptions;
    use stead_event::cids;
    use stead_runtime::Space;

    #[test]
    fn blocks_that_are_not_what_they_are_called_are_not_kept_and_keep_no_others_away() {
        let dir = tempfile::tempdir().expect("a directory");
        let (packs, state) = (dir.path().join("blocks"), dir.path().join("state"));
        let space = Space::new(dir.path(), 0);
        let store = BlockStore::open(&packs, &state, LocalOptions::default(), space).expect("opens");
        let [first, wrong, last] = [&b"first"[..], b"wrong", b"last"].map(cids::raw);
        let sent = || {
            vec![
                (first, Bytes::from_static(b"first")),
                (wrong, Bytes::from_static(b"other")),
                (last, Bytes::from_static(b"last")),
            ]
        };
        assert_eq!(
            write_verified(&mut store.local_writer(), sent(), &BTreeMap::new()).expect("is stored"),
            [wrong]
        );
        let here = [first, wrong, last].map(|cid| store.contains(&cid));
        assert_eq!(here, [true, false, true]);
        assert!(matches!(keep(store.local_writer(), sent()), Err(BlockError::Mismatch(cid)) if cid == wrong));
    }
}
