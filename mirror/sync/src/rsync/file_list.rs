//! Finds changes by comparing two versions of Fedora's `fullfiletimelist`, so that the upstream lists no directory.

use super::{Rsync, Stamps};
use crate::error::Result;
use crate::index::{FileListLine, has_checksum, parse_file_list};
use crate::manifest::{Key, Listing, Lookup, parent, parents};
use crate::repository::{is_record_wanted, is_wanted};
use crate::store::{Store, remove};
use crate::trees::Trees;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use stead_mirror_fleet::Project;
use xxhash_rust::xxh3::xxh3_64;

const NAME: &str = "fullfiletimelist";
/// Beyond this, a complete transfer is about as cheap.
const MAX_CHANGES: usize = 200_000;

/// The paths that one transfer must cover.
#[derive(Default)]
pub struct FileChanges {
    pub changed: BTreeSet<Key>,
    removed: BTreeSet<Key>,
    /// The listed sizes of changed, public files.
    sizes: BTreeMap<Key, u64>,
    pub has_links: bool,
    /// A list without an end marker may be truncated.
    is_complete: bool,
}

impl FileChanges {
    pub fn is_file_list(path: &Path) -> bool {
        path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(NAME))
    }

    /// Compares the files `old` and `new`, which are versions of `list`. Returns `None` if that is not possible.
    pub fn compare(project: &Project, list: &Path, old: &Path, new: &Path) -> Option<Self> {
        let read = |file: &Path, visit: &mut dyn FnMut(u64, &[u8])| {
            let input = BufReader::with_capacity(1 << 20, File::open(file).ok()?);
            parse_file_list(input, &mut |line| visit(xxh3_64(line), line)).ok()
        };
        let (mut before, mut after) = (Vec::new(), Vec::new());
        read(old, &mut |hash, _| before.push(hash))?;
        before.sort_unstable();
        let (mut this, mut is_valid) = (Self::default(), true);
        let mut note = |this: &mut Self, line: &[u8], is_new: bool| match FileListLine::parse(line) {
            Some(line) if this.changed.len() + this.removed.len() < MAX_CHANGES => {
                let path = Key::from(parent(list).join(line.path));
                if *path == *list || !is_record_wanted(project, &path, line.is_dir) {
                    return;
                }
                this.has_links |= line.is_link;
                if is_new {
                    this.sizes.extend(line.size.map(|size| (path.clone(), size)));
                    this.changed.insert(path);
                } else if !line.is_checksum && !this.changed.contains(&path) {
                    this.removed.insert(path);
                }
            }
            _ => is_valid = false,
        };
        this.is_complete = read(new, &mut |hash, line| {
            after.push(hash);
            if before.binary_search(&hash).is_err() {
                note(&mut this, line, true);
            }
        })?;
        after.sort_unstable();
        before.retain(|hash| after.binary_search(hash).is_err());
        read(old, &mut |hash, line| {
            if before.binary_search(&hash).is_ok() {
                note(&mut this, line, false);
            }
        })?;
        // The list omits the other files that are generated with it.
        let image_list = list.file_name()?.to_str()?.replacen(NAME, "imagelist", 1);
        let generated = ["fullfilelist", "filelist.gz", "DIRECTORY_SIZES.txt", &image_list];
        this.changed.extend(generated.map(|name| Key::from(list.with_file_name(name))));
        // A list that never names a file says nothing about the tree.
        (is_valid && !after.is_empty()).then_some(this)
    }

    /// Adds the files that an earlier list named before the source had them.
    pub fn add_late(&mut self, late: &BTreeMap<String, u64>) {
        for (path, size) in late {
            let path = Key::from(Path::new(path));
            if !self.removed.contains(&path) && self.changed.insert(path.clone()) {
                self.sizes.insert(path, *size);
            }
        }
    }

    /// Adds the files that earlier lists named without effect. Returns all requested paths, and when each was named.
    pub fn add_awaited(&mut self, awaited: &BTreeMap<String, i64>, now: i64) -> BTreeMap<Key, i64> {
        let mut requested: BTreeMap<_, _> = self.changed.iter().map(|path| (path.clone(), now)).collect();
        for (path, since) in awaited {
            let path = Key::from(Path::new(path));
            if !self.removed.contains(&path) && self.changed.insert(path.clone()) {
                requested.insert(path, *since);
            }
        }
        requested
    }

    pub fn retain(&mut self, keep: impl Fn(&Path) -> bool) {
        self.changed.retain(|path| keep(path));
        self.removed.retain(|path| keep(path));
        self.sizes.retain(|path, _| keep(path));
    }
}

/// Omits the paths below a link or file that stays, because rsync would replace that with a directory.
fn reachable<'a>(paths: &'a BTreeSet<Key>, listing: &Listing) -> Result<Vec<&'a Key>> {
    let mut result = Vec::new();
    for path in paths {
        let mut is_blocked = false;
        for above in parents(path).filter(|above| !paths.contains(*above)) {
            is_blocked |= listing.get(above)?.is_some_and(|record| !record.is_dir());
        }
        result.extend((!is_blocked).then_some(path));
    }
    Ok(result)
}

impl Stamps {
    /// The files whose checksums differ from those in the file list, with their sizes.
    ///
    /// The list has checksums for each `repomd.xml`, because its size rarely changes.
    pub fn late_indexes(&self, store: &Store, source: &Listing) -> Result<BTreeMap<Key, u64>> {
        let mut late = BTreeMap::new();
        let Some(list) = self.file.as_ref().filter(|file| FileChanges::is_file_list(file)) else {
            return Ok(late);
        };
        let mut checksums = BTreeMap::new();
        let input = BufReader::with_capacity(1 << 20, File::open(self.directory.join(list))?);
        let parsed = parse_file_list(input, &mut |line| {
            // Only a checksum makes the first field this long. Other lines need no parsing.
            if let Some(end @ (32 | 40 | 64 | 128)) = line.iter().position(|byte| *byte == b'\t')
                && let Ok(checksum) = hex::decode(&line[..end])
                && let Some(line) = FileListLine::parse(line)
            {
                checksums.insert(parent(list).join(line.path), checksum);
            }
        });
        if let Err(error) = parsed {
            tracing::warn!(?list, %error, "cannot read the checksums in the file list");
        }
        for (path, checksum) in checksums {
            if let Some(record) = source.get(&path)?.filter(|record| record.is_file())
                && !has_checksum(&store.source.join(&path), &checksum)?
            {
                late.insert(path.into(), record.size);
            }
        }
        Ok(late)
    }
}

impl Rsync<'_> {
    /// Applies the changes to the source tree and its listing. Returns the files to request again.
    pub fn copy_changes(
        &mut self,
        store: &Store,
        trees: &mut Trees,
        mut changes: FileChanges,
        stamps: &Stamps,
    ) -> Result<BTreeMap<String, u64>> {
        changes.retain(|path| is_wanted(&self.attempt.job.project, path));
        // Removed files go last, because they may be the basis of a delta.
        self.copy_files(store, reachable(&changes.changed, &trees.source)?)?;
        trees.refresh_source(store, &changes.changed)?;
        for path in &changes.removed {
            if trees.source.contains(path)? {
                remove(&store.source.join(path))?;
            }
        }
        if !changes.is_complete {
            self.copy_files(store, reachable(&changes.removed, &trees.source)?)?;
        }
        trees.refresh_source(store, &changes.removed)?;
        // A mirror may publish the list before the files.
        let mut late = BTreeMap::new();
        let indexes = stamps.late_indexes(store, &trees.source)?;
        // While an index is late, files of unchanged size, such as its signature, may be late too.
        let is_updating = !indexes.is_empty();
        for (path, size) in indexes.into_iter().chain(changes.sizes) {
            if is_updating || trees.source.get(&path)?.is_none_or(|record| record.size != size) {
                late.extend(path.to_str().map(|path| (path.into(), size)));
            }
        }
        Ok(late)
    }
}
