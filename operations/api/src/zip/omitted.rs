//! The note that names the closed files and folders which an archive lacks.

use super::format::{Directory, Entry};
use super::names::Names;
use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use std::collections::BTreeSet;
use stead_event::Timestamp;

const NAME: &str = "OMITTED FILES.txt";
const MAX_PATHS: usize = 1000;

/// The paths of closed files and folders. The caller can see each of them in a listing.
#[derive(Default)]
pub(super) struct Omitted {
    paths: BTreeSet<String>,
    has_more: bool,
}

impl Omitted {
    pub(super) fn add(&mut self, path: String) {
        self.paths.insert(path);
        if self.paths.len() > MAX_PATHS {
            self.paths.pop_last();
            self.has_more = true;
        }
    }

    /// Returns `None` if the archive is complete. Call it after all objects have got their names.
    pub(super) fn note(self, names: &mut Names) -> Option<Note> {
        if self.paths.is_empty() {
            return None;
        }

        let paths = Vec::from_iter(self.paths).join("\n");
        let more = if self.has_more { "and others\n" } else { "" };
        let text = format!(
            "This archive lacks these files and folders, because you may not read them:\n\n{paths}\n{more}"
        );
        Some(Note { name: names.unique(NAME), text })
    }
}

pub(super) struct Note {
    name: String,
    text: String,
}

impl Note {
    pub(super) fn name_and_size(&self) -> (&str, u64) {
        (&self.name, self.text.len() as u64)
    }

    /// Records the note as an entry, and returns all bytes of that entry.
    pub(super) fn write(self, directory: &mut Directory, now: Timestamp) -> Bytes {
        let text = self.text.as_bytes();
        let entry = Entry::new(self.name, text.len() as u64, now);
        let crc = crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, text) as u32;

        let header = directory.begin(&entry);
        let descriptor = directory.finish(entry, crc);
        [&header[..], text, &descriptor[..]].concat().into()
    }
}
