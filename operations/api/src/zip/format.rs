//! Zip records for uncompressed entries, written by `rawzip`, with ZIP64 where needed.
//!
//! Object data bypasses the writer, which only counts placeholder bytes. Blocks are therefore sent without a copy, and
//! the same code computes `Content-Length` before any object is read.

use bytes::Bytes;
use parking_lot::Mutex;
use rawzip::extra_fields::ExtraFieldId;
use rawzip::time::UtcDateTime;
use rawzip::{DataDescriptorOutput, Header, ZipArchiveWriter, ZipEntryWriter};
use std::io::{self, Write};
use std::sync::{Arc, LazyLock};
use stead_event::Timestamp;

const INFALLIBLE: &str = "the output is in memory and names are shorter than 64 KiB";
static PLACEHOLDER: LazyLock<Vec<u8>> = LazyLock::new(|| vec![0; 1 << 20]);

/// The metadata of one file.
#[derive(Clone)]
pub(super) struct Entry {
    name: String,
    size: u64,
    modified: Timestamp,
}

impl Entry {
    pub(super) fn new(name: String, size: u64, modified: Timestamp) -> Self {
        // The format has 32 bits for the seconds since 1970.
        let modified = Timestamp::from_micros(modified.as_secs().clamp(0, u32::MAX.into()) * 1_000_000);
        Self { name, size, modified }
    }

    fn start<'a, W: Write>(&self, archive: &'a mut ZipArchiveWriter<W>) -> ZipEntryWriter<'a, W> {
        let mut file = archive
            .new_file(self.name.as_str())
            .unix_permissions(0o100_644)
            .last_modified(UtcDateTime::from_unix(self.modified.as_secs()));
        if self.size >= u64::from(u32::MAX) {
            let sizes = self.size.to_le_bytes().repeat(2);
            file = file.extra_field(ExtraFieldId::ZIP64, &sizes, Header::LOCAL).expect(INFALLIBLE);
        }
        file.start().expect(INFALLIBLE).0
    }
}

/// Discards all writes except those made during [`Self::capture`].
#[derive(Clone, Default)]
struct Output(Arc<Mutex<Option<Vec<u8>>>>);

impl Output {
    fn capture<T>(&self, write: impl FnOnce() -> Result<T, rawzip::Error>) -> Bytes {
        *self.0.lock() = Some(Vec::new());
        write().expect(INFALLIBLE);
        self.0.lock().take().unwrap_or_default().into()
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(buffer) = &mut *self.0.lock() {
            buffer.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The central directory of an archive in progress.
pub(super) struct Directory {
    archive: ZipArchiveWriter<Output>,
    output: Output,
}

impl Default for Directory {
    fn default() -> Self {
        let output = Output::default();
        Self { archive: ZipArchiveWriter::new(output.clone()), output }
    }
}

impl Directory {
    /// Returns the local header, which precedes the entry's data.
    pub(super) fn begin(&mut self, entry: &Entry) -> Bytes {
        let mut header = Vec::new();
        entry.start(&mut ZipArchiveWriter::new(&mut header));
        // rawzip leaves both sizes zero. Readers that cannot seek use them to find the end of uncompressed data.
        let size = u32::try_from(entry.size).unwrap_or(u32::MAX);
        header[18..26].copy_from_slice(&size.to_le_bytes().repeat(2));
        header.into()
    }

    /// Records the entry and returns the descriptor that follows its data.
    pub(super) fn finish(&mut self, entry: Entry, crc: u32) -> Bytes {
        let mut file = entry.start(&mut self.archive);
        while file.compressed_bytes() < entry.size {
            let count = (entry.size - file.compressed_bytes()).min(PLACEHOLDER.len() as u64);
            file.write_all(&PLACEHOLDER[..count as usize]).expect(INFALLIBLE);
        }
        self.output.capture(|| file.finish(DataDescriptorOutput::new(crc, entry.size)))
    }

    /// Returns the central directory and the end records.
    pub(super) fn end(&mut self) -> Bytes {
        let Self { archive, output } = std::mem::take(self);
        output.capture(|| archive.finish())
    }
}

/// The size in bytes of an archive with these names and file sizes.
pub(super) fn length<'a>(entries: impl Iterator<Item = (&'a str, u64)>) -> u64 {
    let mut directory = Directory::default();
    for (name, size) in entries {
        let entry = Entry::new(name.to_owned(), size, Timestamp::from_micros(0));
        directory.finish(entry, 0);
    }
    directory.archive.stream_offset() + directory.end().len() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_announced_is_what_comes() {
        for sizes in [vec![], vec![0, 5], vec![u64::from(u32::MAX) + 7, 3]] {
            let mut directory = Directory::default();
            let mut sum = 0;
            for size in &sizes {
                let entry = Entry::new(format!("n{size}"), *size, Timestamp::from_micros(0));
                sum += directory.begin(&entry).len() as u64 + size;
                sum += directory.finish(entry, 1).len() as u64;
            }
            sum += directory.end().len() as u64;
            let names: Vec<_> = sizes.iter().map(|size| format!("n{size}")).collect();
            let entries = names.iter().map(String::as_str).zip(sizes.iter().copied());
            assert_eq!(length(entries), sum);
        }
    }
}
