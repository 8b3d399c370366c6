//! The list of a replica's essential files, with their checksums and the replica's position.

use crate::checked_json;
use crc_fast::{CrcAlgorithm, Digest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The name carries the format version. Files named `pool.*` are not essential, so no release copies this one as such.
pub(super) const FILE: &str = "pool.manifest-1.json";
const CHUNK_BYTES: u64 = 1 << 20;

/// The state of all essential files at one position.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Increases at each write of the manifest.
    pub position: u64,
    /// By their paths in the replica. A directory sorts before its content.
    pub files: BTreeMap<PathBuf, Listed>,
}

/// An entry of a [`Manifest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Listed {
    /// A directory, which can be empty.
    Directory,
    /// A file that only the node changes.
    File(Sum),
    /// A file that the operator may change in the data directory.
    Editable(Sum),
}

/// The CRC-64/NVME of the beginning of a file. Only a [growing](super::Growth) file can be longer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sum {
    /// The number of bytes that the checksum covers.
    pub length: u64,
    crc: u64,
}

impl Manifest {
    /// Reads the manifest of the replica in `root`.
    pub fn read(root: &Path) -> io::Result<Option<Self>> {
        checked_json::read(&root.join(FILE), |_| false)
    }

    pub(super) fn write(&self, root: &Path) -> io::Result<()> {
        checked_json::write(&root.join(FILE), self)
    }
}

impl Listed {
    /// `None` for a directory.
    pub fn sum(&self) -> Option<Sum> {
        match self {
            Self::Directory => None,
            Self::File(sum) | Self::Editable(sum) => Some(*sum),
        }
    }
}

impl Sum {
    /// Covers the next bytes of the file too.
    pub fn extend(&mut self, bytes: &[u8]) {
        // The state of this CRC is the complement of its result.
        let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc64Nvme, !self.crc);
        digest.update(bytes);
        self.crc = digest.finalize();
        self.length += bytes.len() as u64;
    }

    pub(super) fn extended_from(mut self, path: &Path, end: u64) -> io::Result<Self> {
        if self.length < end {
            let file = File::open(path)?;
            while self.length < end {
                let mut chunk = vec![0; CHUNK_BYTES.min(end - self.length) as usize];
                file.read_exact_at(&mut chunk, self.length)?;
                self.extend(&chunk);
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_does_not_depend_on_how_the_file_was_divided() {
        for split in 0..=9 {
            let (head, tail) = b"123456789".split_at(split);
            let mut sum = Sum::default();
            sum.extend(head);
            sum.extend(tail);
            assert_eq!(sum, Sum { length: 9, crc: 0xae8b_1486_0a79_9888 });
        }
    }
}
