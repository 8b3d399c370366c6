//! The manifest of the published tree. Only a sync writes it, and the files on disk are checked against it.

use crate::attempt::Attempt;
use crate::error::Result;
use crate::manifest::pages::{Root, Scope, hash_of, starts_page};
use crate::manifest::{Key, Listing, Lookup, Resolution, is_same, resolve, sha256};
use crate::repository::{Kind, Repository, View};
use crate::store::{Store, Tree};
use crate::trees::Trees;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::Included;
use std::path::{Path, PathBuf};

/// Each sync hashes a freshness file up to this size.
const MAX_STAMP_BYTES: u64 = 4096;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Published {
    pub hash: String,
    pub root: Root,
    pub scope: Scope,
    /// The stated date and the hash of each Release file, `repomd.xml` and small freshness file.
    pub indexes: BTreeMap<PathBuf, (i64, String)>,
    /// The path of the freshness file.
    pub stamp: Option<String>,
    pub stamp_date: Option<i64>,
    pub from_upstream: bool,
    /// The hash of the sibling's manifest, after a fill.
    pub filled_from: Option<String>,
    pub created_at: i64,
}

impl Published {
    /// Describes the listing that replaces `trees.live`. With a current checkpoint, it reads only changes.
    pub fn new(
        attempt: &Attempt,
        store: &Store,
        trees: &Trees,
        listing: &Listing,
        tree: &Tree,
    ) -> Result<Self> {
        let project = &attempt.job.project;
        let now = attempt.shared.now();
        let mut scope = Scope {
            has_times: project.apt.is_none(),
            omitted: tree.superseded.keys().chain(&tree.held_deletion).map(PathBuf::from).collect(),
        };
        for row in listing.below(crate::trace::DIRECTORY.as_ref()) {
            let (path, record) = row?;
            if !is_same(Some(&record), trees.source.get(&path)?.as_deref()) {
                scope.omitted.extend(path.to_str().map(PathBuf::from));
            }
        }
        let previous = trees.manifest(store);
        let previous = previous.filter(|previous| previous.scope.has_times == scope.has_times);
        let mut this = previous.cloned().unwrap_or_default();
        let mut changed = BTreeSet::from([Key::from(Path::new(""))]);
        if previous.is_some() {
            changed.extend(listing.differences(&trees.live)?);
            let toggled = scope.omitted.symmetric_difference(&this.scope.omitted);
            changed.extend(toggled.map(|path| Key::from(&**path)));
        } else {
            for row in listing.iter() {
                changed.extend(Some(row?.0).filter(|path| starts_page(path) || dated(path).is_some()));
            }
        }
        this.root.update(listing, &scope, &changed)?;
        this.hash = hash_of(&this.root.encode()?);
        this.scope = scope;
        this.created_at = now;

        let origins = &[&*store.source, &store.live];
        let view = View { listing, origins };
        let known = std::mem::take(&mut this.indexes);
        // An index may be a link whose target has changed.
        changed.extend(known.keys().map(|path| Key::from(&**path)));
        for path in changed.iter().map(|path| &**path) {
            if let Some(repository) = dated(path)
                && let Some(hash) = resolve(listing, path)?.file().and_then(|file| file.sha256)
            {
                let hash = hex::encode(hash);
                let date = match known.get(path) {
                    Some((date, known_hash)) if *known_hash == hash => Some(*date),
                    // The plan has already reported an invalid index.
                    _ => repository.date(view).ok().flatten().map(|date| date.0),
                };
                this.indexes.extend(date.map(|date| (path.into(), (date, hash))));
            }
        }
        this.stamp.clone_from(&project.freshness.file);
        this.stamp_date = None;
        if let Some(path) = project.freshness.file.as_deref().map(Path::new)
            && let Some(file) = resolve(listing, path)?.file()
        {
            let is_held = !is_same(Some(file), resolve(&trees.source, path)?.file());
            let root = if is_held { &store.live } else { &store.source };
            this.stamp_date = crate::rsync::stamp_date(root, project, now)?;
            let hash = file.sha256.filter(|_| file.size <= MAX_STAMP_BYTES);
            let entry = this.stamp_date.zip(hash.map(hex::encode));
            this.indexes.extend(entry.map(|entry| (path.into(), entry)));
        }
        Ok(this)
    }

    /// Encodes the page that would contain a path. Returns `None` if it differs from the manifest.
    pub fn page(&self, listing: &Listing, path: &Path) -> std::io::Result<Option<Vec<u8>>> {
        let start = self.root.last_start(Included(path));
        let page = self.root.encode_page(start, listing, &self.scope)?;
        Ok((self.root.page_of(path) == Some(&hash_of(&page))).then_some(page))
    }

    /// Whether the manifest confirms that a path is missing. The listing alone may be outdated or lost.
    pub fn lacks(&self, listing: &Listing, missing: &Resolution) -> bool {
        let mut paths = missing.steps().flat_map(Path::ancestors);
        paths
            .all(|path| !self.scope.omitted.contains(path) && matches!(self.page(listing, path), Ok(Some(_))))
    }

    /// Whether the disk differs from the manifest at a path. Reads the file.
    pub fn is_damaged(&self, store: &Store, listing: &Listing, path: &Path) -> Result<bool> {
        let expected = resolve(listing, path)?;
        let found = resolve(&store.live, path)?;
        for step in expected.steps().chain(found.steps()).chain([path]) {
            if self.scope.omitted.contains(step) {
                return Ok(false);
            } else if self.page(listing, step)?.is_none() {
                // After an interrupted sync, the listing is only outdated.
                return Ok(store.state.checkpoint.is_some());
            }
        }
        let file = store.live.join(&found.path);
        let hash = found.file().map(|_| sha256(&file)).transpose()?;
        Ok(found.path != expected.path || hash != expected.file().and_then(|file| file.sha256))
    }
}

/// The repository whose date a file states.
fn dated(path: &Path) -> Option<Repository> {
    path.to_str()?;
    Repository::detect(path).filter(|repository| matches!(repository.kind, Kind::Apt | Kind::Rpm))
}
