//! The names of a tree's entries. Most are their key segments. The others are the
//! [short paths](stead_module::auth::access::ShortPath) of shared folders, and the [substitutes](Substitute) for:
//!
//! - a segment that is empty, `.`, `..` or too long;
//! - a file that has the name of a directory;
//! - the content of a directory's marker, which is a file with the empty segment in that directory.
//!
//! A key takes precedence over a substitute, so every object has exactly one listed name.

use super::{Entry, Tree};
use crate::names::{Substitute, check_name};
use crate::{ErrorKind, Result};
use stead_module::auth::access::ShortPath;

const SEARCH_PAGE: usize = 1000;

impl Tree<'_> {
    /// The entry with a name in a directory.
    pub fn child(&self, directory: &Entry, name: &str) -> Result<Option<Entry>> {
        self.named(&directory.key, name)
    }

    /// Like [`Self::child`], for the key of a directory.
    pub fn named(&self, directory: &str, name: &str) -> Result<Option<Entry>> {
        check_name(name)?;
        let name = self.stored_name(directory, name)?;

        match self.under_other_name(directory, &name)? {
            None => self.find(&format!("{directory}{name}")),
            found => Ok(found),
        }
    }

    /// The key of the directory at a path, which need not exist.
    pub fn directory_key(&self, path: &[&str]) -> Result<String> {
        let mut key = String::new();
        for name in path {
            check_name(name)?;
            key = match self.under_other_name(&key, name)?.filter(Entry::is_directory) {
                Some(directory) => directory.key,
                None => format!("{key}{name}/"),
            };
        }
        Ok(key)
    }

    /// The key to which a write of the file at a path goes.
    pub fn file_key(&self, path: &[&str]) -> Result<String> {
        let Some((name, parents)) = path.split_last() else {
            return Ok(String::new());
        };
        check_name(name)?;
        let directory = self.directory_key(parents)?;

        match self.under_other_name(&directory, name)?.filter(|entry| !entry.is_directory()) {
            Some(file) => file.check_changeable().map(|()| file.key),
            None => Ok(format!("{directory}{name}")),
        }
    }

    /// The key for which a path stands. It need not exist.
    pub fn key_of_path(&self, path: &str) -> Result<String> {
        let mut key = String::new();
        for segment in path.split_inclusive('/') {
            let entry = self.under_other_name(&key, segment.trim_end_matches('/'))?;
            match entry.filter(|entry| !entry.is_content) {
                Some(entry) => key = entry.key,
                None => key.push_str(segment),
            }
        }
        Ok(key)
    }

    /// The caller's short path that ends with this name in this directory.
    pub fn short_path(&self, directory: &str, name: &str) -> Option<&ShortPath> {
        let has_name =
            |short: &str| short.strip_prefix(directory).and_then(|rest| rest.strip_suffix('/')) == Some(name);
        let mut paths = self.share.caller.identity.short_paths().iter();

        paths.find(|path| path.bucket == self.share.bucket && has_name(&path.short))
    }

    /// The entry for which a name stands, if that name is not its key segment.
    fn under_other_name(&self, directory: &str, name: &str) -> Result<Option<Entry>> {
        if let Some(path) = self.short_path(directory, name) {
            return self.get(&path.real);
        }
        let Some(substitute) = Substitute::parse(name) else {
            return Ok(None);
        };
        if self.find(&format!("{directory}{name}"))?.is_some() {
            return Ok(None);
        }

        // An error about the real key would tell a stranger that it exists.
        Ok(self.substituted(directory, substitute)?.filter(|entry| self.authorize_stat(entry).is_ok()))
    }

    /// A file also answers to its substitute after the directory of its name is gone, because `rm -r` lists both first.
    fn substituted(&self, directory: &str, substitute: Substitute<'_>) -> Result<Option<Entry>> {
        let whole = [substitute.stem, substitute.extension].concat();
        if substitute.stands_for(&whole, true) && check_name(&whole).is_err() {
            return self.get(&format!("{directory}{whole}/"));
        }
        if substitute.stands_for(&whole, false) {
            return match whole.is_empty() {
                true => Ok(self.get(directory)?.and_then(|directory| directory.content())),
                false => self.get(&format!("{directory}{whole}")),
            };
        }
        if !substitute.may_be_cut() {
            return Ok(None);
        }

        let is_wanted = |key: &String| {
            let segment = &key[directory.len()..];
            substitute.stands_for(segment.trim_end_matches('/'), segment.ends_with('/'))
        };
        let mut after = None;
        loop {
            let page = self.list(&format!("{directory}{}", substitute.stem), after, true, SEARCH_PAGE)?;
            let files = page.objects.into_iter().map(|(key, _)| key);
            if let Some(key) = files.chain(page.prefixes).find(is_wanted) {
                return self.get(&key);
            }

            after = page.next;
            if after.is_none() {
                return Ok(None);
            }
        }
    }

    /// The name of an entry in the listing of its directory.
    pub fn listed_name(&self, entry: &Entry) -> Result<String> {
        let directory = entry.directory();
        let segment = entry.name();
        let is_hidden = || -> Result<bool> {
            Ok(!entry.is_directory()
                && !self.list(&format!("{}/", entry.key), None, false, 1)?.objects.is_empty())
        };
        if check_name(segment).is_ok() && !is_hidden()? {
            return self.client_name(directory, segment);
        }

        for substitute in Substitute::all(segment, entry.is_directory()) {
            let name = substitute.to_string();
            if self.find(&format!("{directory}{name}"))?.is_none() {
                return self.client_name(directory, &name);
            }
        }
        Err(ErrorKind::Exists.with(format!("other keys have taken every name for {:?}", entry.key)))
    }

    /// The names and entries that lead to the caller's folders, if a directory shows it nothing else.
    pub fn ways_to_folders(&self, directory: &str) -> Result<Option<Vec<(String, Entry)>>> {
        let folders = match self.is_filtered_snapshot() {
            true => self.share.local_tree(0)?.shows_only_folders(directory),
            false => self.shows_only_folders(directory),
        };
        if !folders {
            return Ok(None);
        }

        let mut ways: Vec<(String, Entry)> = Vec::new();
        for (shown, real) in self.share.caller.identity.listed_folders(&self.share.bucket, directory) {
            let Some((name, rest)) = shown[directory.len()..].split_once('/') else {
                continue;
            };
            let is_short = rest.is_empty() && shown != real;
            let key = if is_short { real.to_owned() } else { format!("{directory}{name}/") };
            if ways.last().is_some_and(|(_, last)| last.key == key) {
                continue;
            }

            if let Some(entry) = self.get(&key)? {
                let name =
                    if is_short { self.client_name(directory, name)? } else { self.listed_name(&entry)? };
                ways.push((name, entry));
            }
        }
        Ok(Some(ways))
    }
}
