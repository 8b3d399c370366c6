//! Forced recovery after the permanent loss of a quorum. Only an operator can request it.
//!
//! A marker file in the Raft directory records the request. The next start appends a membership entry that makes this
//! node the only member. Writes that this node never received are lost, and the other nodes must join again with
//! empty directories.

use crate::error::ClusterError;
use crate::integrity::Quarantine;
use crate::options::ClusterOptions;
use crate::types::{Entry, Payload, log_id, term};
use crate::wal::Wal;
use openraft::Membership;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use stead_runtime::{Mirror, durable};
use tokio::sync::oneshot;

/// The marker file.
const FILE: &str = "recover";

fn path(dir: &Path) -> PathBuf {
    dir.join(FILE)
}

/// Makes the next start form a single-node cluster, and ends a quarantine.
///
/// # Errors
/// Where the Raft directory cannot be written.
pub fn decide_to_recover(dir: &Path, mirror: &Mirror) -> Result<(), ClusterError> {
    let path = path(dir);
    durable::replace(mirror, &path, durable::DEFAULT, b"go on alone\n")
        .map_err(ClusterError::io(format!("cannot write {}", path.display())))?;
    Quarantine::clear(dir, mirror).map_err(ClusterError::io("cannot remove the quarantine marker"))
}

/// Makes this node the only member, if that was decided. Nothing of what it has is lost.
pub(crate) async fn recover(options: &ClusterOptions, wal: &Wal) -> Result<(), ClusterError> {
    let path = path(&options.dir);
    if !path.exists() {
        return Ok(());
    }
    let (purged, last) = wal.bounds();
    let last = last.or(purged);
    let voted = wal.vote().map_or(0, |vote| vote.leader_id.term);
    let next = last.map_or(0, |id| id.index + 1);
    let in_term = voted.max(last.as_ref().map_or(0, term));
    let alone = Membership::new(
        vec![BTreeSet::from([options.number])],
        BTreeMap::from([(options.number, options.member())]),
    );
    let alone = alone.map_err(|error| ClusterError::Raft(error.to_string()))?;
    let entry = Entry { log_id: log_id(in_term, next), payload: Payload::Membership(alone) };
    let (done, written) = oneshot::channel();
    let failed = || ClusterError::io("cannot record the forced recovery");
    let append = wal.append(
        [entry],
        Box::new(move |result| {
            // The send cannot fail, because the receiver is awaited below.
            let _ = done.send(result);
        }),
    );
    append.map_err(failed())?;
    let written = written.await.map_err(std::io::Error::other);
    written.and_then(|result| result).map_err(failed())?;
    durable::remove_if_present(&options.mirror, &path)
        .map_err(ClusterError::io(format!("cannot remove {}", path.display())))?;
    tracing::warn!(entry = next, "recovered as a single-node cluster; other nodes must join again");
    Ok(())
}
