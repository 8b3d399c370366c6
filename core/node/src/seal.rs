//! Seals complete log segments: compresses them, stores them as blocks, signs them, and records that in the `system`
//! log.
//!
//! Every step can be repeated after a crash. A segment is deleted only after its compressed form is in place and
//! verified.

use super::root::append;
use ed25519_dalek::SigningKey;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use stead_block::unixfs::{DagBuilder, LEAF_BYTES};
use stead_block::{Block, BlockStore};
use stead_event::body::LogSealed;
use stead_event::{ChainHead, Cid, Tenant};
use stead_log::{Checkpoint, LogError, Precondition, SealCandidate};
use stead_objects::WriteContext;
use stead_runtime::blocking;

/// Any of the many reasons for which a segment stays unsealed until the next round.
type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Seals the complete segments of all tenants, and returns their number.
pub(super) async fn seal_all(data: &Path, write: &WriteContext, key: &SigningKey) -> Result<u64, BoxError> {
    let dir = data.join("log");
    let mut sealed = 0;
    for tenant in write.tail.tenants() {
        let (listed, whose) = (dir.clone(), tenant.clone());
        let mut candidates = blocking(move || stead_log::unsealed(&listed, &whose)).await?;
        // A member that has caught up past the archive has old files until it removes them.
        let archived = stead_log::archive::archived(&write.tail, &tenant);
        candidates.retain(|candidate| candidate.last > archived);
        if candidates.is_empty() {
            continue;
        }
        // Make the segments durable before compressing them, so that a crash cannot truncate them afterwards.
        write.log().checkpoint().await?;
        for candidate in candidates {
            seal(write, key, &tenant, candidate).await?;
            sealed += 1;
        }
    }
    Ok(sealed)
}

async fn seal(
    write: &WriteContext,
    key: &SigningKey,
    tenant: &Tenant,
    candidate: SealCandidate,
) -> Result<(), BoxError> {
    let (store, of) = (write.store.clone(), candidate.clone());
    let (compressed, kept) = blocking(move || -> Result<_, BoxError> {
        let compressed = stead_log::compress(&of)?;
        let kept = keep(&store, &compressed)?;
        store.sync()?;
        Ok((compressed, kept))
    })
    .await?;
    let head = ChainHead { seq: candidate.last, cid: Some(candidate.head) };
    let checkpoint = Checkpoint::sign(key, tenant, head, write.now()).ok_or("an empty segment")?;
    let event = LogSealed {
        cid: kept.root,
        first: candidate.first,
        head: candidate.head,
        last: candidate.last,
        node: checkpoint.node,
        signature: checkpoint.signature,
        signed_at: checkpoint.at,
        size: kept.size,
        tenant: tenant.clone(),
    };
    let unsealed = Precondition::SegmentUnsealed { tenant: tenant.clone(), first: candidate.first };
    match append(write, Tenant::system(), vec![unsealed], event.into()).await {
        // Said before a crash already: only the file is still to be put in place.
        Ok(()) | Err(LogError::Rejected(_)) => {}
        Err(error) => return Err(error.into()),
    }
    drop(kept);
    let (first, last) = (candidate.first, candidate.last);
    let mirror = write.mirror.clone();
    blocking(move || stead_log::install_sealed(&candidate, &compressed, &mirror)).await?;
    tracing::info!(%tenant, first, last, "sealed a segment of the log");
    Ok(())
}

/// A file that is stored as blocks.
pub(super) struct StoredFile {
    pub root: Cid,
    pub size: u64,
    // Held until the event that names the root is in the log.
    _pins: Box<dyn Send + Sync>,
}

/// Passes on the blocks of a file's UnixFS tree, and returns its root and size.
pub(super) fn file_tree(
    mut file: File,
    mut each: impl FnMut(Block) -> Result<(), BoxError>,
) -> Result<(Cid, u64), BoxError> {
    let mut builder = DagBuilder::new();
    loop {
        let mut leaf = Vec::with_capacity(LEAF_BYTES);
        file.by_ref().take(LEAF_BYTES as u64).read_to_end(&mut leaf)?;
        if leaf.is_empty() {
            break;
        }
        let size = leaf.len() as u64;
        let block = Block::raw(leaf.into());
        let nodes = builder.push(block.cid, size);
        std::iter::once(block).chain(nodes).try_for_each(&mut each)?;
    }
    let finished = builder.finish();
    finished.blocks.into_iter().try_for_each(each)?;
    Ok((finished.root, finished.size))
}

/// Stores a file on this node, without syncing it.
pub(super) fn keep(store: &BlockStore, path: &Path) -> Result<StoredFile, BoxError> {
    let mut pins = Vec::new();
    let (root, size) = file_tree(File::open(path)?, |block| {
        pins.push(store.append_unsynced(&[(block.cid, block.bytes)])?);
        Ok(())
    })?;
    Ok(StoredFile { root, size, _pins: Box::new(pins) })
}

/// Stores a file durably on the write quorum. Blocking.
pub(super) fn replicate(store: &BlockStore, path: &Path) -> Result<StoredFile, BoxError> {
    let mut writer = store.writer();
    // A checkpoint is what lets a full disk give up its segments.
    writer.use_reserve();
    let (root, size) = file_tree(File::open(path)?, |block| {
        writer.write_blocking(&block)?;
        Ok(tokio::runtime::Handle::current().block_on(writer.wait_for_replication())?)
    })?;
    Ok(StoredFile { root, size, _pins: Box::new(writer.finish_blocking()?) })
}
