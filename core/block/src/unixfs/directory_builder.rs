//! Builds a directory of any size in bounded memory.
//!
//! A large directory's entries spill to a temporary file, partitioned by their slot in the root shard. Each slot is then
//! built and stored by itself.

use super::directory::{BASIC_MAX, DirError, Directory, EMPTY_BYTES, Entry, Out};
use super::hamt::{Collision, FANOUT, Shard, path_of};
use crate::BlockError;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use stead_event::Cid;

/// Entries in memory. A directory with this many is always sharded.
const MAX_ENTRIES: usize = 16_384;

/// Collects the entries of one directory.
pub struct DirectoryBuilder<'a> {
    entries: BTreeMap<String, Entry>,
    temporary: &'a Path,
    file: Option<File>,
    file_bytes: u64,
    /// The offset and length of each spilled run, by slot.
    runs: BTreeMap<u8, Vec<(u64, usize)>>,
}

impl<'a> DirectoryBuilder<'a> {
    /// An empty directory, which spills into the directory `temporary`.
    pub fn new(temporary: &'a Path) -> Self {
        Self { entries: BTreeMap::new(), temporary, file: None, file_bytes: 0, runs: BTreeMap::new() }
    }

    /// Adds an entry, or replaces the one with its name.
    pub fn insert(&mut self, entry: Entry) -> Result<(), DirError> {
        self.entries.insert(entry.name.clone(), entry);
        if self.entries.len() >= MAX_ENTRIES {
            self.spill().map_err(failed)?;
        }
        Ok(())
    }

    fn spill(&mut self) -> io::Result<()> {
        let mut slots = vec![Vec::new(); FANOUT as usize];
        for (name, entry) in std::mem::take(&mut self.entries) {
            slots[usize::from(path_of(&name)[0])].push((name, entry.cid, entry.total_size));
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile_in(self.temporary)?),
        };
        for (slot, entries) in (0..=u8::MAX).zip(slots) {
            let bytes = serde_ipld_dagcbor::to_vec(&entries).map_err(io::Error::other)?;
            file.write_all(&bytes)?;
            self.runs.entry(slot).or_default().push((self.file_bytes, bytes.len()));
            self.file_bytes += bytes.len() as u64;
        }
        Ok(())
    }

    /// Writes the directory's blocks to `out`. The result is that of [`Directory::build`].
    pub fn finish(mut self, out: Out<'_>) -> Result<Directory, DirError> {
        if self.file.is_some() {
            self.spill().map_err(failed)?;
        }
        let Some(file) = self.file else {
            return Directory::build(self.entries, out);
        };
        let absent = |cid: &Cid| Err(DirError::from(BlockError::NotFound(*cid)));
        let (mut root, mut entries, mut left_out, mut basic_bytes) = (Shard::default(), 0, 0, EMPTY_BYTES);
        for runs in self.runs.values() {
            for entry in load(&file, runs).map_err(failed)?.into_values() {
                let bytes = entry.bytes();
                match root.set(&absent, entry)? {
                    Ok(_) => (entries, basic_bytes) = (entries + 1, basic_bytes + bytes),
                    Err(Collision) => left_out += 1,
                }
            }
            root.store_children(out)?;
        }
        let (cid, total_size) = root.encode(out)?;
        Ok(Directory { cid, total_size, entries, basic_bytes: basic_bytes.max(BASIC_MAX + 1), left_out })
    }
}

fn load(file: &File, runs: &[(u64, usize)]) -> io::Result<BTreeMap<String, Entry>> {
    let mut entries = BTreeMap::new();
    for &(offset, length) in runs {
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, offset)?;
        let run: Vec<(String, Cid, u64)> =
            serde_ipld_dagcbor::from_slice(&bytes).map_err(io::Error::other)?;
        entries.extend(
            run.into_iter().map(|(name, cid, total_size)| (name.clone(), Entry { name, cid, total_size })),
        );
    }
    Ok(entries)
}

fn failed(error: io::Error) -> DirError {
    BlockError::io("use a temporary file for a large directory", error).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spilled_directory_equals_one_built_in_memory() {
        let temporary = tempfile::tempdir().unwrap();
        let (mut builder, mut all) = (DirectoryBuilder::new(temporary.path()), BTreeMap::new());
        // The last hundred replace entries that have already spilled.
        for number in 0..MAX_ENTRIES as u64 + 200 {
            let name = format!("file-{}", number % (MAX_ENTRIES as u64 + 100));
            let entry = Entry {
                name: name.clone(),
                cid: stead_event::cids::raw(&number.to_be_bytes()),
                total_size: number,
            };
            all.insert(name, entry.clone());
            builder.insert(entry).unwrap();
        }
        assert!(builder.file.is_some());
        let (mut spilled, mut in_memory) = (Vec::new(), Vec::new());
        let built = builder
            .finish(&mut |block| {
                spilled.push(block.cid);
                Ok(())
            })
            .unwrap();
        assert_eq!(
            built,
            Directory::build(all, &mut |block| {
                in_memory.push(block.cid);
                Ok(())
            })
            .unwrap()
        );
        assert_eq!(spilled, in_memory);
    }
}
