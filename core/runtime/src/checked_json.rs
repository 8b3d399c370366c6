//! Private JSON files that reveal damage. The last field of the object is `checksum`, the CRC-32 of all bytes before that
//! field's comma.

use crate::{Mirror, durable};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use std::{fs, io};

fn ending(fields: &[u8]) -> String {
    format!(",\n  \"checksum\": \"{:08x}\"\n}}\n", crc_fast::crc32_iso_hdlc(fields))
}

/// Replaces a file durably, without a mirror. `value` must be a struct.
pub fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let json = serde_json::to_vec_pretty(value)?;
    let fields = json.strip_suffix(b"\n}").ok_or_else(|| io::Error::other("the value is not an object"))?;
    durable::replace(&Mirror::NONE, path, durable::PRIVATE, &[fields, ending(fields).as_bytes()].concat())
}

/// Returns `None` for a missing file, and fails with [`io::ErrorKind::InvalidData`] for a damaged one.
/// `predates_checksums` recognises content from a release that wrote no checksum.
pub fn read<T: DeserializeOwned>(
    path: &Path,
    predates_checksums: impl FnOnce(&T) -> bool,
) -> io::Result<Option<T>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    let damaged = |reason: &dyn std::fmt::Display| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged: {reason}", path.display()))
    };

    let value = serde_json::from_slice(&bytes).map_err(|error| damaged(&error))?;
    let (fields, rest) = bytes.split_at(bytes.len().saturating_sub(ending(b"").len()));
    // Damage to the name of a field must not make a file look older.
    let is_unchecked = !rest.starts_with(b",\n  \"checksum\"") && predates_checksums(&value);
    if rest != ending(fields).as_bytes() && !is_unchecked {
        return Err(damaged(&"checksum mismatch"));
    }
    Ok(Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn every_flipped_bit_and_truncation_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.json");
        let read = || read(&path, |value: &Value| value.get("position").is_none());
        assert_eq!(read().unwrap(), None);

        fs::write(&path, r#"{"parity": 1}"#).unwrap();
        assert_eq!(read().unwrap().unwrap()["parity"], 1);

        write(&path, &json!({"parity": 1, "position": 7})).unwrap();
        assert_eq!(read().unwrap().unwrap()["position"], 7);

        let intact = fs::read(&path).unwrap();
        for bit in 0..intact.len() * 8 {
            let mut flipped = intact.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            for damaged in [&flipped[..], &intact[..bit / 8]] {
                fs::write(&path, damaged).unwrap();
                assert_eq!(read().unwrap_err().kind(), io::ErrorKind::InvalidData, "bit {bit}");
            }
        }
    }
}
