//! The facts that a node needs about a sibling's tree in order to copy it.

use crate::attempt::Attempt;
use crate::download::Downloader;
use crate::error::{Result, bail};
use crate::manifest::Key;
use crate::store::{Store, Tree, remove};
use crate::trees::Trees;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use stead_mirror_fleet::Sibling;

/// A node describes a project at this path, followed by the project's name.
pub const DESCRIPTION_PATH: &str = "/_stead/tree/";
const MAX_BYTES: u64 = 64 << 20;

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    pub revision: String,
    /// Files that the upstream no longer has. A copy of them would return to the sibling later, and never expire.
    superseded: Vec<String>,
    /// The indexes of the repositories that are held back.
    pub held: BTreeSet<PathBuf>,
}

impl Description {
    pub fn of(tree: &Tree) -> Self {
        Self {
            revision: tree.revision.clone(),
            superseded: tree.superseded.keys().cloned().collect(),
            held: tree.held.iter().map(PathBuf::from).collect(),
        }
    }

    /// Returns the default for a sibling of an earlier release.
    pub fn fetch(attempt: &Attempt, store: &Store, sibling: &Sibling) -> Result<Self> {
        let base = sibling.http.rsplit_once('/').map_or("", |(base, _)| base);
        let path = format!("{}{}", DESCRIPTION_PATH.trim_start_matches('/'), attempt.name);
        match attempt.wait(Downloader::new(attempt, &store.scratch).get(base, &path, MAX_BYTES))? {
            Some(file) => match serde_json::from_reader(BufReader::new(file.reopen()?)) {
                Ok(description) => Ok(description),
                Err(error) => bail!(
                    UPSTREAM,
                    "the sibling's description of its tree is invalid: {error}"
                ),
            },
            None => Ok(Self::default()),
        }
    }

    pub fn remove_superseded(&self, store: &Store, trees: &mut Trees) -> Result {
        let mut removed = Vec::new();
        for path in self.superseded.iter().map(Path::new) {
            // The listing has no path that leaves the tree.
            if trees.source.contains(path)? && !trees.source.is_dir(path)? {
                remove(&store.source.join(path))?;
                removed.push(Key::from(path));
            }
        }
        Ok(trees.refresh_source(store, &removed)?)
    }
}
