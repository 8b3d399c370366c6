//! Reads one table of object states in the order of their keys, following renamed directories.

use super::locations::{Index, Layout};
use super::rows;
use crate::error::ViewError;
use crate::tables::{Read, Row, Rows, TableId, successor};

/// The start of a scan.
#[derive(Clone, Debug)]
pub(super) enum Start {
    /// At this key, or at the next one.
    At(String),
    /// After every state of this key.
    After(String),
    /// After every key with this prefix.
    AfterPrefix(String),
    /// At the states of this key that are older than this position.
    Within(String, u64),
}

impl Start {
    /// The least key that can be included.
    fn bound(&self) -> Option<Vec<u8>> {
        match self {
            Self::At(key) | Self::Within(key, _) => Some(key.as_bytes().to_vec()),
            Self::After(key) => Some([key.as_bytes(), &[0]].concat()),
            Self::AfterPrefix(prefix) => successor(prefix.as_bytes()),
        }
    }
}

/// A directory's key and location.
#[derive(Clone, Default)]
pub(super) struct Directory {
    pub key: String,
    pub location: String,
}

/// Keys and their rows. Between two redirects, consecutive keys are consecutive rows.
pub(super) struct Scan<'a, R> {
    layout: Layout<'a, R>,
    table: TableId,
    root: Directory,
    /// The directory whose location the open rows start with.
    base: Directory,
    rows: Option<Rows<'a>>,
    /// The least key after the open rows.
    next: Option<Vec<u8>>,
    /// The least key after the scan.
    end: Option<Vec<u8>>,
}

impl<'a, R: Read> Scan<'a, R> {
    /// Scans the keys with a prefix. `start` must not be before it.
    pub fn new(
        layout: Layout<'a, R>,
        table: TableId,
        prefix: &str,
        start: &Start,
    ) -> Result<Self, ViewError> {
        Self::below(Directory::default(), layout, table, prefix, start)
    }

    /// Like [`Self::new`], within a directory that the root may no longer lead to.
    pub fn below(
        root: Directory,
        layout: Layout<'a, R>,
        table: TableId,
        prefix: &str,
        start: &Start,
    ) -> Result<Self, ViewError> {
        let ends = [prefix, &root.key].map(|prefix| successor(prefix.as_bytes()));
        // Locations that start with a NUL are reached only through redirects.
        let least = match root.key.as_bytes() {
            [] if layout.is_redirected => vec![1],
            key => key.to_vec(),
        };
        let mut scan = Self {
            layout,
            table,
            root,
            base: Directory::default(),
            rows: None,
            next: None,
            end: ends.into_iter().flatten().min(),
        };
        match (start.bound(), start) {
            (Some(from), _) if from < least => scan.open(&least, None)?,
            (Some(from), Start::Within(_, position)) => scan.open(&from, Some(*position))?,
            (Some(from), _) => scan.open(&from, None)?,
            (None, _) => {}
        }
        Ok(scan)
    }

    /// The innermost redirected directory that contains a key, or the root.
    fn base_of(&self, key: &[u8]) -> Result<Directory, ViewError> {
        let (mut base, mut path) = (self.root.clone(), self.root.clone());
        let segments = key[self.root.key.len()..].split_inclusive(|byte| *byte == b'/');
        for segment in segments.filter(|segment| self.layout.is_redirected && segment.ends_with(b"/")) {
            let segment = String::from_utf8_lossy(segment);
            path.key.push_str(&segment);
            path.location.push_str(&segment);
            if let Some((target, _)) = self.layout.find(Index::Redirects, &path.location)? {
                path.location = target;
                base = path.clone();
            }
        }
        Ok(base)
    }

    /// Opens the rows from a key up to the next redirect. With `before`, it skips that key's newer states.
    fn open(&mut self, from: &[u8], before: Option<u64>) -> Result<(), ViewError> {
        if self.end.as_ref().is_some_and(|end| from >= &end[..]) {
            return Ok(());
        }
        let (base, bucket) = (self.base_of(from)?, self.layout.bucket);
        let first = [base.location.as_bytes(), &from[base.key.len()..]].concat();
        let redirect = match self.layout.is_redirected {
            true => self.layout.next_redirect(&base.location, &first)?,
            false => None,
        };
        let row = |location: &[u8]| match self.table {
            TableId::Current => [&bucket.to_be_bytes(), location].concat(),
            _ => rows::escaped(bucket, location),
        };
        let start = match before.filter(|_| self.table != TableId::Current) {
            Some(position) => {
                [&rows::state(bucket, &String::from_utf8_lossy(&first), position)[..], &[0]].concat()
            }
            None => row(&first),
        };
        let end;
        (end, self.next) = match redirect {
            Some(entry) => (
                Some(row(entry.as_bytes())),
                Some([&base.key, &entry[base.location.len()..]].concat().into_bytes()),
            ),
            None => (successor(&row(base.location.as_bytes())), successor(base.key.as_bytes())),
        };
        self.rows = Some(self.layout.read.rows(self.table, &start, end.as_deref())?);
        self.base = base;
        Ok(())
    }

    pub fn next(&mut self) -> Result<Option<(String, Row<'a>)>, ViewError> {
        while let Some(rows) = &mut self.rows {
            let Some(row) = rows.next().transpose()? else {
                self.rows = None;
                if let Some(next) = self.next.take() {
                    self.open(&next, None)?;
                }
                continue;
            };
            let mut key = match self.table {
                TableId::Current => rows::key_of_current(row.key())?.to_owned(),
                _ => rows::key_of_escaped(row.key(), 8)?,
            };
            key.replace_range(..self.base.location.len(), &self.base.key);
            if self.end.as_ref().is_none_or(|end| key.as_bytes() < &end[..]) {
                return Ok(Some((key, row)));
            }
            self.rows = None;
        }
        Ok(None)
    }
}
