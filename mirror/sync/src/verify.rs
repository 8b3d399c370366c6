//! Checks that every index in the stage names only files that are present and intact.

use crate::error::{Result, bail};
use crate::index::{Entry, Format, Release, uncompressed_name};
use crate::store::Store;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use stead_mirror_fleet::Project;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// How far a Release file may be ahead of this node's clock.
const MAX_CLOCK_SKEW_SECS: i64 = 86_400;

pub fn sha256(path: &Path) -> io::Result<[u8; 32]> {
    let (mut file, mut hasher) = (
        BufReader::with_capacity(1 << 16, File::open(path)?),
        Sha256::new(),
    );
    while !file.fill_buf()?.is_empty() {
        hasher.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hasher.finalize().into())
}

/// Resets a file's modification time, so that neither rsync nor the [`HashCache`] takes it as up to date.
pub fn invalidate(path: &Path) {
    let _ = File::open(path).and_then(|file| file.set_modified(UNIX_EPOCH));
}

/// Remembers which files matched which digests, so that each file is hashed once.
#[derive(Default)]
pub struct HashCache {
    /// Sorted fingerprints from the last complete sync.
    previous: Vec<[u8; 8]>,
    current: HashSet<[u8; 8]>,
}

impl HashCache {
    const FILE: &str = "verified";

    pub fn load(store: &Store) -> Self {
        let bytes = fs::read(store.work.join(Self::FILE)).unwrap_or_default();
        Self {
            previous: bytes.as_chunks().0.to_vec(),
            current: HashSet::new(),
        }
    }

    /// Saves the cache. A complete sync has seen all files, so it drops the other fingerprints.
    pub fn save(self, store: &Store, complete: bool) -> io::Result<()> {
        let mut all = if complete { Vec::new() } else { self.previous };
        all.extend(self.current);
        all.sort_unstable();
        all.dedup();
        store.write(Self::FILE, all.as_flattened())
    }

    fn fingerprint(metadata: &Metadata, digest: &[u8; 32]) -> [u8; 8] {
        let identity = [
            metadata.ino(),
            metadata.len(),
            metadata.mtime().cast_unsigned(),
            metadata.mtime_nsec().cast_unsigned(),
        ];
        // The creation time distinguishes files that reuse an inode.
        let created = metadata
            .created()
            .ok()
            .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let seed = xxh3_64_with_seed(digest, created.unwrap_or_default().as_nanos() as u64);
        xxh3_64_with_seed(identity.map(u64::to_le_bytes).as_flattened(), seed).to_le_bytes()
    }

    /// Whether the file exists, with the entry's size and digest.
    pub fn matches(&mut self, path: &Path, entry: &Entry) -> io::Result<bool> {
        let has_size = |file: &Metadata| file.is_file() && entry.size.is_none_or(|size| size == file.len());
        let Some(metadata) = path.metadata().ok().filter(has_size) else {
            return Ok(false);
        };
        if let Some(digest) = &entry.sha256 {
            let key = Self::fingerprint(&metadata, digest);
            if !self.current.contains(&key)
                && self.previous.binary_search(&key).is_err()
                && sha256(path)? != *digest
            {
                return Ok(false);
            }
            self.current.insert(key);
        }
        Ok(true)
    }
}

/// The top-level indexes, which clients request by a fixed name.
#[derive(Clone, Copy)]
pub enum IndexKind {
    AptSuite,
    Repomd,
    PacmanDatabase,
}

impl IndexKind {
    /// Recognizes an index by its path. A suite has several files, so its directory identifies it.
    pub fn detect(path: &Path) -> Option<(PathBuf, Self)> {
        match path.file_name()?.to_str()? {
            "InRelease" | "Release" => Some((parent(path).into(), Self::AptSuite)),
            _ if path.ends_with("repodata/repomd.xml") => Some((path.into(), Self::Repomd)),
            name if uncompressed_name(name).ends_with(".db.tar") => Some((path.into(), Self::PacmanDatabase)),
            _ => None,
        }
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Rejects a Release file that is older than the published one in the directory `suite`, or dated in the future.
///
/// If both files are in the future, this node's clock is probably behind, and only their order counts.
pub fn check_date(store: &Store, suite: &Path, release: &Release, now: i64) -> Result {
    let Ok(published) = Release::load(&store.live.join(suite), None, &store.scratch) else {
        return Ok(());
    };
    let is_future = |release: &Release| release.time("Date") > Some(now + MAX_CLOCK_SKEW_SECS);
    let (new, old) = (release.value("Date"), published.value("Date"));
    match (is_future(release), is_future(&published)) {
        (true, false) => bail!(OUTDATED, "the Release file is dated in the future ({new})"),
        // The publisher has corrected its clock.
        (false, true) => Ok(()),
        _ if release.time("Date") < published.time("Date") => bail!(
            OUTDATED,
            "the Release file ({new}) is older than the published one ({old})"
        ),
        _ => Ok(()),
    }
}

pub struct Verifier<'a> {
    store: &'a Store,
    project: &'a Project,
    cache: &'a mut HashCache,
    now: i64,
    first_problem: Option<String>,
    problems: u64,
}

impl<'a> Verifier<'a> {
    pub fn new(store: &'a Store, project: &'a Project, cache: &'a mut HashCache, now: i64) -> Self {
        Self {
            store,
            project,
            cache,
            now,
            first_problem: None,
            problems: 0,
        }
    }

    /// Checks all files before it fails, so that one retry replaces all damaged ones.
    pub fn run(mut self, indexes: &BTreeMap<PathBuf, IndexKind>) -> Result {
        let stage = &self.store.stage;
        for (path, kind) in indexes.iter().filter(|(path, _)| stage.join(path).exists()) {
            match kind {
                IndexKind::AptSuite => self.check_suite(path),
                IndexKind::Repomd => self.check_repomd(path),
                IndexKind::PacmanDatabase => self.check_packages(Format::Pacman, path, parent(path)),
            }
            .map_err(|error| error.context(path.display()))?;
        }
        match (self.first_problem, self.problems) {
            (None, _) => Ok(()),
            (Some(problem), 1) => bail!(INCONSISTENT, "{problem}"),
            (Some(problem), count) => bail!(INCONSISTENT, "{problem} ({count} files are affected)"),
        }
    }

    fn check_file(&mut self, index: &Path, base: &Path, entry: &Entry) -> Result<bool> {
        let file = self.store.stage.join(base).join(&entry.path);
        let intact = self.cache.matches(&file, entry)?;
        if !intact {
            let problem = if file.exists() {
                "has the wrong size or hash"
            } else {
                "is missing"
            };
            self.first_problem
                .get_or_insert_with(|| format!("{} names {}, which {problem}", index.display(), entry.path));
            self.problems += 1;
            // rsync notices a wrong size by itself.
            if file
                .metadata()
                .is_ok_and(|file| entry.size.is_none_or(|size| size == file.len()))
            {
                invalidate(&file);
            }
        }
        Ok(intact)
    }

    fn check_packages(&mut self, format: Format, index: &Path, base: &Path) -> Result {
        format.read(&self.store.stage.join(index), &mut |entry| {
            self.check_file(index, base, &entry).map(drop)
        })
    }

    fn check_repomd(&mut self, index: &Path) -> Result {
        let base = parent(parent(index));
        Format::Rpm.read(&self.store.stage.join(index), &mut |entry| {
            if self.check_file(index, base, &entry)?
                && uncompressed_name(&entry.path).ends_with("primary.xml")
            {
                self.check_packages(Format::Rpm, &base.join(&entry.path), base)?;
            }
            Ok(())
        })
    }

    fn check_suite(&mut self, suite: &Path) -> Result {
        let (staged, published) = (self.store.stage.join(suite), self.store.live.join(suite));
        let release = Release::load(&staged, None, &self.store.scratch)?;
        check_date(self.store, suite, &release, self.now)?;
        let mut intact = HashSet::new();
        for entry in &release.entries {
            // apt-ftparchive lists the incomplete Release file that it is writing.
            let is_present =
                !Release::FILES.contains(&entry.path.as_str()) && staged.join(&entry.path).exists();
            if is_present && self.check_file(&suite.join("Release"), suite, entry)? {
                intact.insert(&entry.path);
            }
        }
        let root = suite.ancestors().find(|path| path.ends_with("dists")).map(parent);
        for (name, variants) in release.package_indexes() {
            if let Some(entry) = variants.iter().find(|entry| intact.contains(&entry.path)) {
                let index = suite.join(&entry.path);
                Format::Apt.read(&self.store.stage.join(&index), &mut |entry| {
                    // In a flat repository, the client's configuration decides which ancestor is the root.
                    let contains = |base: &&Path| self.store.stage.join(base).join(&entry.path).exists();
                    let base = root.or_else(|| suite.ancestors().find(contains)).unwrap_or(suite);
                    self.check_file(&index, base, &entry).map(drop)
                })?;
                continue;
            }
            // Archives list architectures that they serve elsewhere, and filters remove others.
            let directory = parent(Path::new(name));
            let is_expected =
                intact.is_empty() || staged.join(directory).exists() || published.join(directory).exists();
            if is_expected && self.problems == 0 && !self.may_be_excluded(&suite.join(name)) {
                bail!(INCONSISTENT, "the Release file names {name}, which is missing");
            }
        }
        Ok(())
    }

    /// Whether the literal parts of an exclusion all occur in the path. This errs toward yes.
    fn may_be_excluded(&self, path: &Path) -> bool {
        let path = format!("/{}", path.display());
        self.project.exclude.iter().any(|pattern| {
            let before_class = pattern.split('[').next().unwrap_or_default();
            before_class
                .split(['*', '?'])
                .all(|literal| path.contains(literal))
        })
    }
}
