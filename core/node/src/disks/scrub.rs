//! Verifies the sealed log segments in the copies of the data directory. A start renews all other files.

use super::Disks;
use super::member::Member;
use super::register::copy_path;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use stead_runtime::mirror;

const CHUNK_BYTES: u64 = 2 << 20;

impl Disks {
    /// Rewrites the copies that differ, and returns them. The caller has verified the originals. Blocking.
    pub(crate) fn scrub_copies(&self) -> io::Result<Vec<PathBuf>> {
        let mut restored = Vec::new();
        for member in self.members().iter().filter(|member| member.has_copy()) {
            let register = self.register.lock().clone();
            let Some(entry) = register.disks.iter().find(|entry| entry.id == member.id) else {
                continue;
            };
            for name in mirror::essential_files(&self.data)? {
                let original = self.data.join(&name);
                // Sealing deletes the plain segment after it has written the copies.
                let is_sealed =
                    mirror::is_sealed_segment(&name) && !original.with_extension("").try_exists()?;
                let copy = copy_path(&member.path, entry.copy).join(&name);
                if is_sealed && !is_equal(&original, member, &copy)? {
                    self.mirror.replaced(&original)?;
                    // A failed write has retired the copy, which the health checks report.
                    if !member.has_copy() {
                        break;
                    }
                    restored.push(copy);
                }
            }
        }
        Ok(restored)
    }
}

/// An unreadable copy counts as different.
fn is_equal(original: &Path, member: &Member, copy: &Path) -> io::Result<bool> {
    let mut offset = 0;
    loop {
        let expected = read_chunk(original, offset)?;
        let copy = copy.to_owned();
        if !member.run(move |_| read_chunk(&copy, offset)).is_ok_and(|found| found == expected) {
            return Ok(false);
        }
        if expected.is_empty() {
            return Ok(true);
        }
        offset += CHUNK_BYTES;
    }
}

fn read_chunk(path: &Path, offset: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    file.seek(io::SeekFrom::Start(offset))?;
    let mut chunk = Vec::new();
    file.take(CHUNK_BYTES).read_to_end(&mut chunk)?;
    Ok(chunk)
}
