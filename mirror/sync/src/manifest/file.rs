//! An immutable, sorted manifest file. Only its index and a few blocks are in memory.

use super::{Key, Record, StoredPath};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Error, Result, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

const BLOCK_RECORDS: usize = 64;
const CACHED_BLOCKS: usize = 256;

type Block = Vec<(Key, Arc<Record>)>;

/// Locates the blocks of a manifest file.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Index {
    /// The hash of the whole file.
    pub checksum: u64,
    /// The first path, offset and length of each block.
    blocks: Vec<(StoredPath, u64, usize)>,
}

/// The default is empty, and has no file.
#[derive(Default)]
pub struct Manifest {
    file: Option<File>,
    pub index: Index,
    cache: Mutex<HashMap<usize, Arc<Block>>>,
}

impl Manifest {
    /// Writes sorted records to an empty file, and makes it durable.
    pub fn write(file: File, mut records: impl Iterator<Item = Result<(Key, Arc<Record>)>>) -> Result<Self> {
        let (mut output, mut hasher) = (BufWriter::with_capacity(1 << 20, file), Xxh3::new());
        let (mut index, mut offset) = (Index::default(), 0);
        loop {
            let block: Block = records.by_ref().take(BLOCK_RECORDS).collect::<Result<_>>()?;
            let Some((first, _)) = block.first() else { break };
            let rows = block.iter().map(|(path, record)| (StoredPath(path.clone()), &**record));
            let bytes = postcard::to_stdvec(&rows.collect::<Vec<_>>()).map_err(Error::other)?;
            index.blocks.push((StoredPath(first.clone()), offset, bytes.len()));
            offset += bytes.len() as u64;
            hasher.update(&bytes);
            output.write_all(&bytes)?;
        }
        let file = output.into_inner()?;
        file.sync_all()?;
        index.checksum = hasher.digest();
        Ok(Self::new(file, index))
    }

    /// Fails unless the file has the checksum in its index.
    pub fn open(path: &Path, index: Index) -> Result<Self> {
        if index.blocks.is_empty() {
            return Ok(Self::default());
        }
        let (mut input, mut hasher) = (BufReader::with_capacity(1 << 20, File::open(path)?), Xxh3::new());
        while !input.fill_buf()?.is_empty() {
            hasher.update(input.buffer());
            input.consume(input.buffer().len());
        }
        match hasher.digest() == index.checksum {
            true => Ok(Self::new(input.into_inner(), index)),
            false => Err(Error::other("the manifest is damaged")),
        }
    }

    fn new(file: File, index: Index) -> Self {
        Self { file: Some(file), index, cache: Mutex::default() }
    }

    pub fn get(&self, path: &Path) -> Result<Option<Arc<Record>>> {
        let Some(number) = self.block_of(path) else {
            return Ok(None);
        };
        let block = self.cached(number)?;
        let found = block.binary_search_by(|(key, _)| (**key).cmp(path));
        Ok(found.ok().map(|row| block[row].1.clone()))
    }

    /// The records from `start` on.
    pub fn iter<'a>(&'a self, start: &'a Path) -> impl Iterator<Item = Result<(Key, Arc<Record>)>> + 'a {
        let numbers = self.block_of(start).unwrap_or(0)..self.index.blocks.len();
        let rows = numbers.flat_map(|number| {
            let (block, error) = match self.read(number) {
                Ok(block) => (block, None),
                Err(error) => (Block::new(), Some(Err(error))),
            };
            block.into_iter().map(Ok).chain(error)
        });
        rows.skip_while(move |row| row.as_ref().is_ok_and(|(path, _)| **path < *start))
    }

    fn block_of(&self, path: &Path) -> Option<usize> {
        let after = self.index.blocks.partition_point(|(first, ..)| *first.0 <= *path);
        after.checked_sub(1)
    }

    fn cached(&self, number: usize) -> Result<Arc<Block>> {
        if let Some(block) = self.cache.lock().get(&number) {
            return Ok(block.clone());
        }
        let block = Arc::new(self.read(number)?);
        let mut cache = self.cache.lock();
        if cache.len() >= CACHED_BLOCKS {
            cache.clear();
        }
        cache.insert(number, block.clone());
        Ok(block)
    }

    fn read(&self, number: usize) -> Result<Block> {
        let (_, offset, length) = self.index.blocks[number];
        let mut bytes = vec![0; length];
        if let Some(file) = &self.file {
            file.read_exact_at(&mut bytes, offset)?;
        }
        let rows: Vec<(StoredPath, Record)> = postcard::from_bytes(&bytes).map_err(Error::other)?;
        Ok(rows.into_iter().map(|(path, record)| (path.0, record.into())).collect())
    }
}
