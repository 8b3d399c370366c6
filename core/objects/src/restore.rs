//! The steps that all restores share: who may read the result, which parent folders are missing, and which blocks are
//! readable.

mod audience;
pub(crate) mod cover;
mod documents;
mod plan;

pub use audience::{Audience, ListAudiences};
pub use documents::documents_for_copy;
pub(crate) use plan::has_same_content;
pub use plan::{Backup, RestorePlan};

use crate::{ObjectError, ReadContext};
use bytes::Bytes;
use std::collections::HashSet;
use stead_block::{BlockError, ipld};
use stead_event::{Cid, cids};
use stead_runtime::blocking;
use stead_view::{ListQuery, ObjectRecord};

/// The `via.protocol` of the events that return a path or a bucket to an earlier state.
pub const PROTOCOL: &str = "restore";

/// A restore from history copies no data, so its check must not download whole files from peers.
const MAX_FETCHED_LEAVES: usize = 2;

/// The folders above a key that have neither a marker nor any content, outermost first.
pub fn missing_parents(context: &ReadContext, bucket: &str, key: &str) -> Result<Vec<String>, ObjectError> {
    let names = context.views.names()?;
    let path = key.strip_suffix('/').unwrap_or(key);
    let mut missing = Vec::new();
    for (slash, _) in path.rmatch_indices('/') {
        let query = ListQuery { prefix: path[..=slash].to_owned(), max: 1, ..ListQuery::default() };
        if !names.list(bucket, &query)?.objects.is_empty() {
            break;
        }
        missing.push(query.prefix);
    }
    missing.reverse();
    Ok(missing)
}

/// Whether a folder's marker holds attributes. Without any, the folder is the same as an implicit one.
pub fn has_attributes(folder: &ObjectRecord) -> bool {
    !folder.metadata.is_empty()
}

/// Looks for an unavailable block. It trusts the index for local leaves and samples the others, so it can miss one.
pub async fn has_lost_block(context: &ReadContext, record: &ObjectRecord) -> Result<bool, ObjectError> {
    let mut stack = Vec::from_iter(record.cid);
    // Reads never load the empty block.
    let mut seen = HashSet::from([cids::raw(&[]).to_bytes()]);
    let mut fetched_leaves = 0;
    while let Some(cid) = stack.pop() {
        if !seen.insert(cid.to_bytes()) {
            continue;
        }
        let mut links = local_links(context, cid, true).await?;
        if links.is_none() {
            links = remote_links(context, cid).await?;
            fetched_leaves += usize::from(cid.codec() == cids::RAW);
        }
        let Some(links) = links else {
            return Ok(true);
        };
        if fetched_leaves == MAX_FETCHED_LEAVES {
            break;
        }
        if !links.is_empty() {
            stack.extend(without_local_leaves(context, links).await);
        }
    }
    Ok(false)
}

/// Looks up all links in one blocking task, because a large file has thousands of leaves.
async fn without_local_leaves(context: &ReadContext, mut links: Vec<Cid>) -> Vec<Cid> {
    let store = context.store.clone();
    blocking(move || {
        links.retain(|cid| cid.codec() != cids::RAW || !store.contains(cid));
        links
    })
    .await
}

/// Returns the links of a block that is on this node or in an external store.
pub async fn local_links(
    context: &ReadContext,
    cid: Cid,
    trust_index: bool,
) -> Result<Option<Vec<Cid>>, ObjectError> {
    let store = context.store.clone();
    blocking(move || {
        if let Some(bytes) = ipld::inline(&cid) {
            return links_of(&cid, Ok(bytes));
        }
        // External stores hold only leaves, and downloading them may cost money.
        let is_external = store.external_size(&cid)?.is_some();
        let is_indexed_leaf = trust_index && cid.codec() == cids::RAW && store.contains(&cid);
        if is_external || is_indexed_leaf {
            return Ok(Some(Vec::new()));
        }
        links_of(&cid, store.read_local(&cid))
    })
    .await
}

/// Returns the links of a block that peers or parity can supply.
pub async fn remote_links(context: &ReadContext, cid: Cid) -> Result<Option<Vec<Cid>>, ObjectError> {
    let read = context.store.or_fetch(&cid, Err(BlockError::NotFound(cid))).await;
    links_of(&cid, read)
}

/// Returns `None` if the read found the block missing or damaged.
#[allow(clippy::result_large_err)] // The closure returns the block store's error.
fn links_of(cid: &Cid, read: Result<Bytes, BlockError>) -> Result<Option<Vec<Cid>>, ObjectError> {
    match read.and_then(|bytes| ipld::links(cid, &bytes)) {
        Ok(links) => Ok(Some(links)),
        Err(BlockError::NotFound(_) | BlockError::Damaged { .. } | BlockError::Io { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
