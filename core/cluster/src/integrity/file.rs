//! Small state files: a SHA-256 checksum followed by DAG-CBOR, replaced atomically.
//!
//! Without the checksum, one flipped bit could make a healthy member look rolled back.

use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use stead_runtime::{Mirror, durable};

/// Returns the default value if the file is missing, and `None` if it is corrupt.
pub(super) fn load<T: DeserializeOwned + Default>(path: &Path) -> io::Result<Option<T>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Some(T::default())),
        read => read?,
    };
    let value = bytes
        .split_first_chunk::<32>()
        .filter(|(checksum, body)| Sha256::digest(body)[..] == checksum[..])
        .and_then(|(_, body)| serde_ipld_dagcbor::from_slice(body).ok());
    if value.is_none() {
        tracing::warn!(file = %path.display(), "ignoring a corrupt file; an earlier rollback may go undetected");
    }
    Ok(value)
}

pub(super) fn save(mirror: &Mirror, path: &Path, value: &impl Serialize) -> io::Result<()> {
    let body = serde_ipld_dagcbor::to_vec(value).map_err(io::Error::other)?;
    let bytes = [&Sha256::digest(&body)[..], &body].concat();
    durable::replace(mirror, path, durable::DEFAULT, &bytes)
}

pub(super) fn write_synced(mirror: &Mirror, path: &Path, bytes: &[u8]) -> io::Result<()> {
    mirror.write(path, || {
        let mut file = fs::File::create(path)?;
        file.write_all(bytes)?;
        file.sync_all()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        let read = || load::<Vec<u64>>(&path).unwrap();
        assert_eq!(read(), Some(Vec::new()));
        save(&Mirror::NONE, &path, &vec![7, u64::MAX]).unwrap();
        assert_eq!(read(), Some(vec![7, u64::MAX]));
        let intact = fs::read(&path).unwrap();
        for bit in 0..intact.len() * 8 {
            let mut flipped = intact.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            for corrupt in [&flipped[..], &intact[..bit / 8]] {
                fs::write(&path, corrupt).unwrap();
                assert_eq!(read(), None, "bit {bit}");
            }
        }
    }
}
