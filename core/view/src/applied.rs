//! The file `log/applied`, which records the progress of the last checkpoint. It is outside `state/`, so that the
//! driver can resume after that directory is deleted.
//!
//! Format: eight magic bytes, the little-endian CRC-32C of the rest, and DAG-CBOR of the driver's index, its bytes,
//! each tenant's log point, and the purged tenants.

use crate::database::{Points, Progress};
use crate::error::ViewError;
use crate::purge::Purged;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::Path;
use stead_log::Marker;
use stead_runtime::{Mirror, durable};

const MAGIC: &[u8; 8] = b"steadap1";

#[derive(Serialize, Deserialize)]
struct Stored {
    driver: Bytes,
    index: u64,
    points: Points,
    #[serde(default, skip_serializing_if = "Purged::is_empty")]
    purged: Purged,
}

/// Reads the file. Returns `None` if it is missing or damaged.
pub(crate) fn read(path: &Path) -> Result<Option<Progress>, ViewError> {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(ViewError::io("read", path)(error)),
    };
    let progress = decode(&bytes);
    if progress.is_none() {
        tracing::warn!(path = %path.display(), "ignoring a damaged file");
    }
    Ok(progress)
}

fn decode(bytes: &[u8]) -> Option<Progress> {
    let rest = bytes.strip_prefix(MAGIC)?;
    let (crc, rest) = rest.split_first_chunk::<4>()?;
    if u32::from_le_bytes(*crc) != crc_fast::crc32_iscsi(rest) {
        return None;
    }
    let stored: Stored = serde_ipld_dagcbor::from_slice(rest).ok()?;
    Some(Progress {
        marker: Marker { index: stored.index, driver: stored.driver },
        points: stored.points,
        purged: stored.purged,
    })
}

fn encode(progress: &Progress) -> Result<Vec<u8>, ViewError> {
    let stored = Stored {
        driver: progress.marker.driver.clone(),
        index: progress.marker.index,
        points: progress.points.clone(),
        purged: progress.purged.clone(),
    };
    let rest = serde_ipld_dagcbor::to_vec(&stored)
        .map_err(|e| ViewError::Damaged(format!("cannot encode the applied state: {e}")))?;
    Ok([MAGIC, &crc_fast::crc32_iscsi(&rest).to_le_bytes()[..], &rest].concat())
}

/// Replaces the file: whole and durable when it returns, or as it was.
pub(crate) fn write(mirror: &Mirror, path: &Path, progress: &Progress) -> Result<(), ViewError> {
    let bytes = encode(progress)?;
    durable::replace(mirror, path, durable::DEFAULT, &bytes).map_err(ViewError::io("write", path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_event::{ChainHead, Tenant, cids};
    use stead_log::LogPoint;

    #[test]
    fn it_reads_back_and_any_flipped_bit_is_found() {
        let head = ChainHead { seq: 7, cid: Some(cids::dag_json(b"{}")) };
        let progress = Progress {
            marker: Marker { index: 9, driver: Bytes::from_static(b"raft") },
            points: [(Tenant::main(), LogPoint { head, segment: 1, offset: 700 })].into(),
            purged: [("acme".parse().unwrap(), 3)].into(),
        };
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("applied");
        assert_eq!(read(&path).unwrap(), None);
        write(&Mirror::NONE, &path, &progress).unwrap();
        assert_eq!(read(&path).unwrap(), Some(progress.clone()));
        let good = std::fs::read(&path).unwrap();
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&bad), None);
        }
    }
}
