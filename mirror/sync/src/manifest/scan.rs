//! Reads a listing from a directory. Symbolic links are never followed.

use super::{Key, Listing, Record, is_absent, is_same, parent, parents};
use std::collections::BTreeSet;
use std::fs;
use std::io::Result;
use std::path::Path;

impl Listing {
    /// Reads the whole tree. A missing directory is empty. Changed files have no hash afterwards.
    pub fn scan(&mut self, root: &Path) -> Result<()> {
        self.changes.clear();
        let mut base = self.base.iter(Path::new("")).peekable();
        walk(root, Path::new(""), &mut |path, record| {
            let mut known = None;
            while let Some(row) = base.next_if(|row| row.as_ref().map_or(true, |(key, _)| **key <= *path)) {
                match row? {
                    (key, record) if *key == *path => known = Some(record),
                    (key, _) => drop(self.changes.insert(key, None)),
                }
            }
            if !is_same(known.as_deref(), Some(&record)) {
                self.changes.insert(path.into(), Some(record.into()));
            }
            Ok(())
        })?;
        for row in base {
            self.changes.insert(row?.0, None);
        }
        Ok(())
    }

    /// Reads only these paths and their parents again.
    pub fn refresh<'a>(&mut self, root: &Path, paths: impl IntoIterator<Item = &'a Key>) -> Result<()> {
        let paths = paths.into_iter().flat_map(|path| parents(path).chain([&**path]));
        for path in paths.collect::<BTreeSet<_>>() {
            let record = match self.is_dir(parent(path))? {
                true => Record::read(&root.join(path))?,
                false => None,
            };
            self.set(path, record.map(Into::into))?;
        }
        Ok(())
    }
}

/// Visits everything below `root/directory` in the order of a manifest.
pub fn walk(root: &Path, directory: &Path, visit: &mut dyn FnMut(&Path, Record) -> Result<()>) -> Result<()> {
    let entries = match fs::read_dir(root.join(directory)) {
        Err(error) if is_absent(&error) => return Ok(()),
        entries => entries?,
    };
    let mut records = Vec::new();
    for entry in entries {
        let entry = entry?;
        records.push((entry.file_name(), Record::new(&entry.metadata()?, || entry.path())?));
    }
    records.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    for (name, record) in records {
        let (path, is_dir) = (directory.join(name), record.is_dir());
        visit(&path, record)?;
        if is_dir {
            walk(root, &path, visit)?;
        }
    }
    Ok(())
}
