//! The small files from which projects and their checkers read a mirror's age.

use super::Rsync;
use crate::dates::is_future;
use crate::error::Result;
use crate::manifest::{Key, Lookup, hash_path, parent, resolve};
use crate::store::{Store, remove};
use crate::trace::is_trace;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use stead_mirror_fleet::Project;

/// Upstreams rewrite these even when the content is unchanged: Arch, Alpine, AlmaLinux, CentOS and Debian.
pub const HEARTBEATS: [&str; 6] =
    ["lastsync", "lastupdate", "last-updated", "TIME", "timestamp.txt", "project/trace/master"];
const MAX_NUMBER_BYTES: u64 = 64;
/// September 2001. A smaller number is a counter, not a time.
const MIN_TIME: i64 = 1_000_000_000;

/// Whether a file only states the age or origin of a copy. Such files change and differ without the content.
pub fn is_stamp(project: &Project, path: &Path) -> bool {
    let mut stamps = HEARTBEATS.into_iter().chain(project.freshness.file.as_deref());
    is_trace(path) || stamps.any(|stamp| path == Path::new(stamp))
}

/// The source's stamps, in a scratch directory.
#[derive(Default)]
pub struct Stamps {
    pub directory: PathBuf,
    /// Changes with the freshness file. `None` if the project or the source has none.
    pub marker: Option<u64>,
    /// The freshness file, after links.
    pub file: Option<PathBuf>,
    /// The heartbeats that differ from the published ones.
    pub changed: BTreeSet<Key>,
    /// Whether an embargoed directory has become readable. That changes no stamp.
    pub has_opened: bool,
}

impl Rsync<'_> {
    /// Downloads only the stamps that changed, and only their differences.
    pub fn fetch_stamps(&mut self, store: &Store) -> Result<Stamps> {
        let mut stamps = Stamps { directory: store.scratch.join("stamps"), ..Stamps::default() };
        let Some(file) = &self.attempt.job.project.freshness.file else {
            return Ok(stamps);
        };
        let mut paths: BTreeSet<Key> = resolve(&store.live, file.as_ref())?.steps().map(Key::from).collect();
        let mut heartbeats = Vec::new();
        for path in HEARTBEATS.map(Path::new) {
            let found = resolve(&store.live, path)?;
            heartbeats
                .extend(found.file().filter(|_| found.links.is_empty()).map(|old| (path, old.version())));
        }
        paths.extend(heartbeats.iter().map(|(path, _)| Key::from(*path)));
        let embargoed = store.state.tree.iter().flat_map(|tree| &tree.embargoed).map(Path::new);
        paths.extend(embargoed.clone().map(Key::from));
        fs::create_dir(&stamps.directory)?;
        self.copy_listed(store, &paths, &stamps.directory, &[])?;
        for path in embargoed {
            stamps.has_opened |= stamps.directory.get(path)?.is_some_and(|record| record.is_public());
        }
        for (path, (_, size, modified)) in heartbeats {
            if stamps.directory.get(path)?.is_some_and(|new| (new.size, new.modified) != (size, modified)) {
                stamps.changed.insert(path.into());
            }
        }
        let found = resolve(&stamps.directory, file.as_ref())?;
        if let Some(record) = found.file() {
            let version = record.size_and_time() ^ (record.modified.1.cast_unsigned() << 2);
            stamps.marker = Some(hash_path(&found.path, version));
            stamps.file = Some(found.path);
        } else if found.links.is_empty() {
            tracing::warn!(url = self.url(), file, "the freshness file is missing; comparing all files");
        }
        Ok(stamps)
    }
}

impl Stamps {
    /// Puts the freshness file into the source tree, so that a large one is not downloaded twice.
    pub fn keep(&self, store: &Store) -> Result {
        let Some(path) = &self.file else { return Ok(()) };
        let directory = resolve(&store.source, parent(path))?;
        if directory.links.is_empty() && store.source.join(directory.path).is_dir() {
            remove(&store.source.join(path))?;
            fs::hard_link(self.directory.join(path), store.source.join(path))?;
        }
        Ok(())
    }
}

/// The date of the freshness file in a tree: the Unix time that it contains, or else its modification time.
pub fn stamp_date(root: &PathBuf, project: &Project, now: i64) -> Result<Option<i64>> {
    let Some(path) = &project.freshness.file else {
        return Ok(None);
    };
    let found = resolve(root, path.as_ref())?;
    let Some(record) = found.file() else {
        return Ok(None);
    };
    let text =
        (record.size <= MAX_NUMBER_BYTES).then(|| fs::read_to_string(root.join(&found.path)).ok()).flatten();
    let stated = text.and_then(|text| text.trim().parse().ok());
    Ok(stated.filter(|time| *time >= MIN_TIME && !is_future(*time, now)).or(Some(record.modified.0)))
}
