//! The contents of one tree, as differences from a shared manifest. Work on it is proportional to those differences.

use super::{Key, Lookup, Manifest, Record, is_same};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Result;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

/// `None` marks a path that the manifest has and the tree lacks.
pub type Changes = BTreeMap<Key, Option<Arc<Record>>>;

/// Every path's parent is a directory in the listing, so no path leads through a link.
#[derive(Clone, Default)]
pub struct Listing {
    pub base: Arc<Manifest>,
    pub changes: Changes,
}

impl Lookup for Listing {
    fn get(&self, path: &Path) -> Result<Option<Arc<Record>>> {
        match self.changes.get(path) {
            Some(change) => Ok(change.clone()),
            None => self.base.get(path),
        }
    }

    fn is_exact(&self) -> bool {
        true
    }
}

impl Listing {
    pub fn new(base: Arc<Manifest>) -> Self {
        Self { base, changes: Changes::new() }
    }

    pub fn contains(&self, path: &Path) -> Result<bool> {
        Ok(self.get(path)?.is_some())
    }

    /// The root is a directory too.
    pub fn is_dir(&self, path: &Path) -> Result<bool> {
        Ok(path == Path::new("") || self.get(path)?.is_some_and(|record| record.is_dir()))
    }

    /// Replaces one record. If a directory goes away, so do its contents.
    pub fn set(&mut self, path: &Path, record: Option<Arc<Record>>) -> Result<()> {
        if !record.as_ref().is_some_and(|record| record.is_dir()) && self.is_dir(path)? {
            let contents = self.below(path).map(|row| row.map(|(path, _)| path));
            for path in contents.collect::<Result<Vec<_>>>()? {
                self.put(path, None)?;
            }
        }
        self.put(path.into(), record)
    }

    fn put(&mut self, path: Key, record: Option<Arc<Record>>) -> Result<()> {
        match is_same(self.base.get(&path)?.as_deref(), record.as_deref()) {
            true => self.changes.remove(&path),
            false => self.changes.insert(path, record),
        };
        Ok(())
    }

    pub fn iter(&self) -> impl Iterator<Item = Result<(Key, Arc<Record>)>> {
        self.iter_from(Path::new(""))
    }

    /// Everything inside a directory, at any depth.
    pub fn below<'a>(&'a self, directory: &'a Path) -> impl Iterator<Item = Result<(Key, Arc<Record>)>> {
        self.iter_from(directory)
            .skip_while(move |row| row.as_ref().is_ok_and(|(path, _)| **path == *directory))
            .take_while(move |row| row.as_ref().map_or(true, |(path, _)| path.starts_with(directory)))
    }

    pub fn iter_from<'a>(&'a self, start: &'a Path) -> impl Iterator<Item = Result<(Key, Arc<Record>)>> {
        let mut base = self.base.iter(start).peekable();
        let range = (Bound::Included(start), Bound::Unbounded);
        let mut changes = self.changes.range::<Path, _>(range).peekable();
        std::iter::from_fn(move || {
            loop {
                let is_next = |(changed, _): &(&Key, _)| match base.peek() {
                    Some(Ok((path, _))) => *changed <= path,
                    row => row.is_none(),
                };
                let Some((changed, record)) = changes.next_if(is_next) else {
                    return base.next();
                };
                base.next_if(|row| row.as_ref().is_ok_and(|(path, _)| path == changed));
                if let Some(record) = record {
                    return Some(Ok((changed.clone(), record.clone())));
                }
            }
        })
    }

    /// The paths at which two listings differ.
    pub fn differences(&self, other: &Self) -> Result<BTreeSet<Key>> {
        let mut paths = BTreeSet::new();
        let mut compare = |path: &Key| -> Result<()> {
            if !is_same(self.get(path)?.as_deref(), other.get(path)?.as_deref()) {
                paths.insert(path.clone());
            }
            Ok(())
        };
        if Arc::ptr_eq(&self.base, &other.base) {
            self.changes.keys().chain(other.changes.keys()).try_for_each(compare)?;
        } else {
            self.iter().chain(other.iter()).try_for_each(|row| compare(&row?.0))?;
        }
        Ok(paths)
    }

    /// Expresses the same contents relative to `base`, which holds the contents of `written`.
    pub fn rebase(&mut self, written: &Self, base: &Arc<Manifest>) -> Result<()> {
        let mut rebased = Self::new(base.clone());
        for path in self.differences(written)? {
            let record = self.get(&path)?;
            rebased.changes.insert(path, record);
        }
        *self = rebased;
        Ok(())
    }
}
