//! The file of a state checkpoint.
//!
//! It is a series of zstd frames, each a page of the views, or some lines of one log with their line feeds. A skippable
//! frame follows, so that `zstdcat` can read the file. It holds the [`Manifest`] in DAG-CBOR, the SHA-256 of the frame up
//! to there, the length of that part in four big-endian bytes, and `STEADCP1`.

use super::{Span, Spans, position_of};
use crate::{Line, SegmentError};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteArray;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_event::{Position, Tenant};

const MAGIC: &[u8; 8] = b"STEADCP1";
const TRAILER_BYTES: u64 = 32 + 4 + 8;
/// Reading one line decompresses about this much.
const LINE_FRAME_BYTES: usize = 128 << 10;
/// The limit of a frame, and of the manifest.
const MAX_BYTES: u32 = 64 << 20;
const ZSTD_LEVEL: i32 = 3;

#[derive(Clone, Serialize, Deserialize)]
struct Frame {
    digest: ByteArray<32>,
    /// The position of its last line, or 0 for a page.
    last: Position,
    length: u32,
    offset: u64,
    /// The length of its content.
    size: u32,
}

/// The description of a checkpoint.
#[derive(Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The format of the views.
    pub format: u8,
    /// The positions and heads.
    pub logs: Spans,
    /// The modules of which some events are not among the lines, each with the schema version of its rows.
    pub partial: BTreeMap<String, u32>,
    pages: Vec<Frame>,
    lines: BTreeMap<Tenant, Vec<Frame>>,
}

/// Writes a checkpoint.
pub struct StateWriter {
    /// The caller fills in its public fields.
    pub manifest: Manifest,
    file: File,
    offset: u64,
    /// The lines that have no frame yet, with their log and last position.
    pending: Option<(Tenant, Position, Vec<u8>)>,
}

impl StateWriter {
    /// Starts in an empty file.
    pub fn new(file: File) -> Self {
        Self { manifest: Manifest::default(), file, offset: 0, pending: None }
    }

    fn write_frame(&mut self, content: &[u8], last: Position) -> io::Result<Frame> {
        if content.len() > MAX_BYTES as usize {
            return Err(io::Error::other("a part of the checkpoint is too large"));
        }
        let compressed = zstd::bulk::compress(content, ZSTD_LEVEL)?;
        self.file.write_all(&compressed)?;
        let frame = Frame {
            digest: ByteArray::new(Sha256::digest(&compressed).into()),
            last,
            length: compressed.len() as u32,
            offset: self.offset,
            size: content.len() as u32,
        };
        self.offset += compressed.len() as u64;
        Ok(frame)
    }

    /// Adds a page of the views.
    pub fn page(&mut self, page: &[u8]) -> io::Result<()> {
        let frame = self.write_frame(page, 0)?;
        self.manifest.pages.push(frame);
        Ok(())
    }

    /// Adds a line. The lines of each log must ascend.
    pub fn line(&mut self, tenant: &Tenant, line: &Line) -> io::Result<()> {
        if let Some((log, _, bytes)) = &self.pending
            && (log != tenant || bytes.len() >= LINE_FRAME_BYTES)
        {
            self.flush_lines()?;
        }
        let (_, last, bytes) = self.pending.get_or_insert_with(|| (tenant.clone(), 0, Vec::new()));
        *last = line.seq;
        bytes.extend_from_slice(&line.bytes);
        bytes.push(b'\n');
        Ok(())
    }

    fn flush_lines(&mut self) -> io::Result<()> {
        if let Some((tenant, last, bytes)) = self.pending.take() {
            let frame = self.write_frame(&bytes, last)?;
            self.manifest.lines.entry(tenant).or_default().push(frame);
        }
        Ok(())
    }

    /// Completes the file, without syncing it.
    pub fn finish(mut self) -> io::Result<Manifest> {
        self.flush_lines()?;
        let bytes = serde_ipld_dagcbor::to_vec(&self.manifest).map_err(io::Error::other)?;
        if bytes.len() > MAX_BYTES as usize {
            return Err(io::Error::other("the checkpoint's manifest is too large"));
        }
        let size = (bytes.len() as u32 + TRAILER_BYTES as u32).to_le_bytes();
        let bytes = [&crate::frames::SKIPPABLE.to_le_bytes()[..], &size, &bytes].concat();
        let length = (bytes.len() as u32).to_be_bytes();
        self.file.write_all(&[&bytes[..], &Sha256::digest(&bytes), &length, MAGIC].concat())?;
        Ok(self.manifest)
    }
}

/// An open checkpoint. Every read is checked against the manifest's hashes.
pub struct StateFile {
    file: File,
    path: PathBuf,
    manifest: Manifest,
    /// The lines of the frame that was read last, by its offset.
    cached: Mutex<Option<(u64, Arc<[Line]>)>>,
}

fn invalid(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}

fn read_manifest(file: &File) -> io::Result<Manifest> {
    let end = file.metadata()?.len().checked_sub(TRAILER_BYTES);
    let end = end.ok_or_else(|| invalid("the checkpoint is truncated"))?;
    let mut trailer = [0; TRAILER_BYTES as usize];
    file.read_exact_at(&mut trailer, end)?;
    let length = u32::from_be_bytes([trailer[32], trailer[33], trailer[34], trailer[35]]);
    if !trailer.ends_with(MAGIC) || length > MAX_BYTES || u64::from(length) > end {
        return Err(invalid("the checkpoint is truncated, or has an unknown format"));
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, end - u64::from(length))?;
    if Sha256::digest(&bytes)[..] != trailer[..32] {
        return Err(invalid("the checkpoint's manifest is damaged"));
    }
    serde_ipld_dagcbor::from_slice(bytes.get(crate::frames::HEADER..).unwrap_or_default()).map_err(invalid)
}

impl StateFile {
    /// Reads the manifest.
    pub fn open(path: &Path) -> Result<Self, SegmentError> {
        let file = File::open(path).map_err(SegmentError::io("open", path))?;
        Ok(Self {
            manifest: read_manifest(&file).map_err(SegmentError::io("read", path))?,
            file,
            path: path.to_owned(),
            cached: Mutex::default(),
        })
    }

    /// Its description.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Its place.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The span of a log, which is empty if the log is newer than the checkpoint.
    pub fn span(&self, tenant: &Tenant) -> Span {
        self.manifest.logs.get(tenant).copied().unwrap_or_default()
    }

    /// An error that names the file.
    pub fn invalid(&self, reason: impl ToString) -> SegmentError {
        SegmentError::io("read", &self.path)(invalid(reason))
    }

    fn read_compressed(&self, frame: &Frame) -> Result<Vec<u8>, SegmentError> {
        if frame.length.max(frame.size) > 2 * MAX_BYTES {
            return Err(self.invalid("a part of the checkpoint is too large"));
        }
        let mut bytes = vec![0; frame.length as usize];
        let read = self.file.read_exact_at(&mut bytes, frame.offset);
        read.map_err(SegmentError::io("read", &self.path))?;
        if Sha256::digest(&bytes)[..] != frame.digest[..] {
            return Err(self.invalid(format!("the checkpoint is damaged after byte {}", frame.offset)));
        }
        Ok(bytes)
    }

    fn read(&self, frame: &Frame) -> Result<Bytes, SegmentError> {
        let content = zstd::bulk::decompress(&self.read_compressed(frame)?, frame.size as usize);
        content.map(Bytes::from).map_err(|error| self.invalid(error))
    }

    /// Checks every frame.
    pub fn verify(&self) -> Result<(), SegmentError> {
        let mut frames = self.manifest.pages.iter().chain(self.manifest.lines.values().flatten());
        frames.try_for_each(|frame| self.read_compressed(frame).map(drop))
    }

    /// The pages of the views.
    pub fn pages(&self) -> impl Iterator<Item = Result<Bytes, SegmentError>> {
        self.manifest.pages.iter().map(|frame| self.read(frame))
    }

    /// The uncompressed size of the pages and lines.
    pub fn content_bytes(&self) -> u64 {
        let frames = self.manifest.pages.iter().chain(self.manifest.lines.values().flatten());
        frames.map(|frame| u64::from(frame.size)).sum()
    }

    /// The compressed size of the lines that stand in for a log's archived segments.
    pub fn kept_bytes(&self, tenant: &Tenant) -> u64 {
        let archived = self.span(tenant).archived.seq;
        let frames = self.manifest.lines.get(tenant).into_iter().flatten();
        let kept = frames.filter(|frame| frame.last <= archived);
        kept.map(|frame| u64::from(frame.length)).sum()
    }

    /// Up to `max` of a log's lines in a range. None only if it has none.
    pub fn lines(
        &self,
        tenant: &Tenant,
        range: RangeInclusive<Position>,
        max: usize,
    ) -> Result<Vec<Line>, SegmentError> {
        let frames = self.manifest.lines.get(tenant).map_or(&[][..], Vec::as_slice);
        let index = frames.partition_point(|frame| frame.last < *range.start());
        let Some(frame) = frames.get(index).filter(|_| !range.is_empty()) else {
            return Ok(Vec::new());
        };
        let lines = self.lines_of(frame)?;
        let wanted = lines.iter().filter(|line| range.contains(&line.seq));
        Ok(wanted.take(max).cloned().collect())
    }

    fn lines_of(&self, frame: &Frame) -> Result<Arc<[Line]>, SegmentError> {
        if let Some((_, lines)) = self.cached.lock().as_ref().filter(|(offset, _)| *offset == frame.offset) {
            return Ok(lines.clone());
        }
        let content = self.read(frame)?;
        let mut lines = Vec::new();
        for bytes in content.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            lines.push(Line {
                seq: position_of(bytes).ok_or_else(|| self.invalid("a line has no position"))?,
                bytes: content.slice_ref(bytes),
            });
        }
        let lines: Arc<[Line]> = lines.into();
        *self.cached.lock() = Some((frame.offset, lines.clone()));
        Ok(lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_or_missing_byte_is_found() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoint");
        let line = |seq| Line {
            seq,
            bytes: format!(r#"{{"body":{{"a":1,"seq":1,"b":2}},"seq":{seq},"v":1}}"#).into(),
        };
        let mut writer = StateWriter::new(File::create(&path).unwrap());
        writer.page(b"rows").unwrap();
        for seq in [3, 70, 71] {
            writer.line(&Tenant::main(), &line(seq)).unwrap();
        }
        writer.finish().unwrap();
        let file = StateFile::open(&path).unwrap();
        assert_eq!(file.pages().next().unwrap().unwrap(), &b"rows"[..]);
        assert_eq!(file.lines(&Tenant::main(), 4..=70, 9).unwrap(), [line(70)]);
        assert_eq!(file.lines(&Tenant::main(), 72..=99, 9).unwrap(), []);

        let good = std::fs::read(&path).unwrap();
        assert!(zstd::decode_all(&good[..]).unwrap().starts_with(b"rows{"));
        for index in 0..good.len() {
            let mut changed = good.clone();
            changed[index] ^= 1;
            for bytes in [&changed[..], &good[..index]] {
                std::fs::write(&path, bytes).unwrap();
                assert!(StateFile::open(&path).and_then(|file| file.verify()).is_err());
            }
        }
    }
}
