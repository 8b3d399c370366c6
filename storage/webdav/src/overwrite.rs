//! Postpones the deletion of the destination of a `COPY` or `MOVE`.
//!
//! `dav-server` deletes the destination first, so a request that then failed would destroy it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// Paths, starting with the bucket, and whether each is a directory. A directory sorts just before its contents.
pub type Deletions = BTreeMap<Vec<String>, bool>;

#[derive(Default)]
pub struct Overwrite {
    destination: OnceLock<Vec<String>>,
    postponed: Mutex<Deletions>,
}

impl Overwrite {
    pub fn protect(&self, destination: &[String]) {
        self.destination.get_or_init(|| destination.to_vec());
    }

    /// Returns false for a path outside the destination.
    pub fn postpone(&self, path: &[String], is_directory: bool) -> bool {
        let path = path.to_vec();
        let is_protected = self.destination.get().is_some_and(|destination| path.starts_with(destination));
        self.postponed().extend(is_protected.then_some((path, is_directory)));
        is_protected
    }

    /// Cancels the deletion of an entry of this type, so that it is replaced in place. Returns whether there was one.
    pub fn reuse(&self, path: &[String], is_directory: bool) -> bool {
        let (path, mut postponed) = (path.to_vec(), self.postponed());
        postponed.get(&path) == Some(&is_directory) && postponed.remove(&path).is_some()
    }

    pub fn contains(&self, path: &[String]) -> bool {
        self.postponed().contains_key(path)
    }

    /// Also deletes this file once the request has succeeded.
    pub fn add_file(&self, path: &[String]) {
        self.postponed().insert(path.to_vec(), false);
    }

    pub fn take(&self) -> Deletions {
        std::mem::take(&mut self.postponed())
    }

    fn postponed(&self) -> MutexGuard<'_, Deletions> {
        self.postponed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
