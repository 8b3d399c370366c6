//! Recognizes repositories, and checks their indexes against a listing.

use crate::error::{Result, bail};
use crate::index::{self, ChecksumCache, Entry, Format, Release, uncompressed_name};
use crate::manifest::{Listing, Resolution, parent, resolve};
use crate::materialize::locate;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use stead_mirror_fleet::{Project, Selection};

/// An index and its detached signatures.
const SIGNED_SUFFIXES: [&str; 5] = ["", ".asc", ".gpg", ".sig", ".sign"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Apt,
    Rpm,
    Pacman,
    Alpine,
    /// A list of image checksums. It need not be complete, and it does not own its directory.
    Checksums,
}

/// An index that clients request by a fixed name, and the files that it names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Repository {
    /// The index file; for apt, the directory with the Release files.
    pub index: PathBuf,
    pub kind: Kind,
}

/// A file that is missing or differs from its index.
pub struct Fault {
    /// The path that clients request.
    pub path: PathBuf,
    pub entry: Entry,
    /// Empty unless the index uses another algorithm than SHA-256.
    pub checksum: Vec<u8>,
    pub message: String,
}

/// Whether the project's filters keep a path.
pub fn is_wanted(project: &Project, path: &Path) -> bool {
    Selection::default().covers(project, &path.to_string_lossy())
}

/// Like [`is_wanted`], but also applies the patterns that match only directories.
pub fn is_record_wanted(project: &Project, path: &Path, is_dir: bool) -> bool {
    match is_dir {
        true => is_wanted(project, &path.join("")),
        false => is_wanted(project, path),
    }
}

/// A listing, and the directories in which its files are.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub listing: &'a Listing,
    pub origins: &'a [&'a Path],
}

impl View<'_> {
    /// Whether a path leads to the file that an index describes. An empty `checksum` is ignored.
    pub fn matches(
        &self,
        found: &Resolution,
        entry: &Entry,
        checksum: &[u8],
        cache: &ChecksumCache,
    ) -> Result<bool> {
        let Some(record) = found.file() else {
            return Ok(false);
        };
        let file = || Ok(locate(self.origins, &found.path, record)?.0);
        Ok(entry.size.is_none_or(|size| size == record.size)
            && entry.sha256.is_none_or(|hash| Some(hash) == record.sha256)
            && (checksum.is_empty() || cache.verify(&record.sha256.unwrap_or_default(), checksum, file)?))
    }

    /// The place on disk of a regular file.
    pub fn file(&self, path: &Path) -> Result<Option<PathBuf>> {
        let found = resolve(self.listing, path)?;
        let file = found.file().map(|record| locate(self.origins, &found.path, record));
        Ok(file.transpose()?.map(|(file, _)| file))
    }

    fn release(&self, suite: &Path) -> Result<Option<Release>> {
        match [self.file(&suite.join("InRelease"))?, self.file(&suite.join("Release"))?] {
            [None, None] => Ok(None),
            [inline, plain] => Release::read(inline.as_deref(), plain.as_deref()).map(Some),
        }
    }
}

impl Repository {
    /// Recognizes an index by its path.
    pub fn detect(path: &Path) -> Option<Self> {
        let (name, directory) = (path.file_name()?.to_str()?, || parent(path));
        let (index, kind) = match name {
            "InRelease" | "Release" => (directory(), Kind::Apt),
            "repomd.xml" if directory().ends_with("repodata") => (path, Kind::Rpm),
            "APKINDEX.tar.gz" => (path, Kind::Alpine),
            "SHA256SUMS" | "sha256sums.txt" | "sha256sum.txt" => (path, Kind::Checksums),
            _ if name.ends_with("CHECKSUM") || name.ends_with(".iso.sha256") => (path, Kind::Checksums),
            _ if uncompressed_name(name).ends_with(".db.tar") => (path, Kind::Pacman),
            _ => return None,
        };
        Some(Self { index: index.into(), kind })
    }

    /// Whether its indexes may name files outside its directory.
    pub fn may_share_files(&self) -> bool {
        self.kind == Kind::Apt
    }

    /// The directory that clients are configured with.
    pub fn directory(&self) -> &Path {
        match self.kind {
            Kind::Apt => &self.index,
            Kind::Rpm => parent(parent(&self.index)),
            _ => parent(&self.index),
        }
    }

    /// The time of publication in Unix seconds, and the hash of an index that does not state it.
    pub fn date(&self, view: View) -> Result<Option<(i64, Option<[u8; 32]>)>> {
        if self.kind == Kind::Apt {
            return Ok(view.release(&self.index)?.and_then(|release| Some((release.time("Date")?, None))));
        }
        let stated = match view.file(&self.index)? {
            Some(file) if self.kind == Kind::Rpm => index::repomd_date(index::open(&file)?),
            _ => None,
        };
        let found = resolve(view.listing, &self.index)?;
        Ok(found.file().map(|file| (stated.unwrap_or(file.modified.0), file.sha256)))
    }
}

/// Follows the indexes of one repository. It checks all files, so that one more transfer can repair all of them.
pub struct Verifier<'a> {
    pub view: View<'a>,
    pub published: &'a Listing,
    pub project: &'a Project,
    pub checksums: &'a ChecksumCache,
    /// Receives each file that clients may need, and the links that lead to it.
    pub visit: &'a mut dyn FnMut(&Path),
    pub faults: Vec<Fault>,
}

impl Verifier<'_> {
    /// Returns false if the index is absent, or only has the name of one.
    pub fn run(&mut self, repository: &Repository) -> Result<bool> {
        let (index, base) = (&repository.index, repository.directory());
        if repository.kind == Kind::Apt {
            return self.check_suite(index);
        }
        let Some(file) = self.view.file(index)? else {
            return Ok(false);
        };
        for suffix in SIGNED_SUFFIXES {
            self.name(&with_suffix(index, suffix))?;
        }
        let mut count = 0;
        match repository.kind {
            Kind::Rpm => index::parse_rpm(index::open(&file)?, &mut |entry, checksum| {
                let primary = base.join(&entry.path);
                if self.check_with(index, base, &entry, checksum)?
                    && uncompressed_name(&entry.path).ends_with("primary.xml")
                    && let Some(file) = self.view.file(&primary)?
                {
                    index::parse_rpm(index::open(&file)?, &mut |entry, checksum| {
                        self.check_with(&primary, base, &entry, checksum).map(drop)
                    })?;
                }
                Ok(())
            })?,
            Kind::Pacman => Format::Pacman.read(&file, &mut |entry| {
                self.name(&with_suffix(&base.join(&entry.path), ".sig"))?;
                self.check(index, base, &entry).map(drop)
            })?,
            Kind::Alpine if !index::is_gzip(&file)? => return Ok(false),
            Kind::Alpine => {
                index::parse_alpine(index::open(&file)?, &mut |entry| {
                    self.check(index, base, &entry).map(drop)
                })?;
            }
            Kind::Apt | Kind::Checksums => {
                index::parse_checksums(index::open(&file)?, &mut |entry| {
                    // `sha256sum * > SHA256SUMS` lists the unfinished list, and any earlier signature of it.
                    if SIGNED_SUFFIXES
                        .iter()
                        .any(|suffix| base.join(&entry.path) == with_suffix(index, suffix))
                    {
                        return Ok(());
                    }
                    count += 1;
                    self.check_if_present(index, base, &entry).map(drop)
                })?;
                return Ok(count > 0);
            }
        }
        Ok(true)
    }

    /// Visits a path if it exists, and returns whether it does.
    fn name(&mut self, path: &Path) -> Result<bool> {
        let found = resolve(self.view.listing, path)?;
        if found.record.is_some() {
            found.steps().for_each(&mut *self.visit);
        }
        Ok(found.record.is_some())
    }

    fn check_if_present(&mut self, index: &Path, base: &Path, entry: &Entry) -> Result<bool> {
        let found = resolve(self.view.listing, &base.join(&entry.path))?;
        Ok(found.record.is_some() && self.check(index, base, entry)?)
    }

    /// Returns whether the file is intact. A file that the project's filters omit is no fault.
    fn check(&mut self, index: &Path, base: &Path, entry: &Entry) -> Result<bool> {
        self.check_with(index, base, entry, &[])
    }

    fn check_with(&mut self, index: &Path, base: &Path, entry: &Entry, checksum: &[u8]) -> Result<bool> {
        let path = base.join(&entry.path);
        let found = resolve(self.view.listing, &path)?;
        found.steps().for_each(&mut *self.visit);
        let problem = match found.file() {
            Some(_) if self.view.matches(&found, entry, checksum, self.checksums)? => return Ok(true),
            Some(_) => "has the wrong size or hash",
            None if !is_wanted(self.project, &found.path) => return Ok(false),
            None => "is missing",
        };
        let message = format!("{} names {}, which {problem}", index.display(), entry.path);
        self.faults.push(Fault { path, entry: entry.clone(), checksum: checksum.into(), message });
        Ok(false)
    }

    fn check_packages<'p>(&mut self, index: &Path, base: impl Fn(&Entry) -> Result<&'p Path>) -> Result {
        match self.view.file(index)? {
            Some(file) => {
                Format::Apt.read(&file, &mut |entry| self.check(index, base(&entry)?, &entry).map(drop))
            }
            None => Ok(()),
        }
    }

    fn check_suite(&mut self, suite: &Path) -> Result<bool> {
        for name in Release::FILES {
            self.name(&suite.join(name))?;
        }
        let Some(release) = self.view.release(suite)?.filter(|release| !release.entries.is_empty()) else {
            return Ok(false);
        };
        let (index, mut intact) = (suite.join("Release"), HashSet::new());
        // apt-ftparchive lists the incomplete Release file that it is writing.
        for entry in release.entries.iter().filter(|entry| !Release::FILES.contains(&entry.path.as_str())) {
            if self.check_if_present(&index, suite, entry)? {
                intact.insert(&entry.path);
                for path in release.by_hash(entry) {
                    self.check_if_present(&index, suite, &Entry { path, ..entry.clone() })?;
                }
            }
        }
        let root = suite.ancestors().find(|path| path.ends_with("dists")).map(parent);
        // Debian keeps its Release files in `zzz-dists`, and links to them from the suites.
        if root.is_none() && intact.is_empty() && self.faults.is_empty() {
            return Ok(false);
        }
        let listing = self.view.listing;
        // In a flat repository, the client's configuration decides which ancestor is the root.
        let base = |entry: &Entry| {
            for base in suite.ancestors().filter(|_| root.is_none()) {
                if resolve(listing, &base.join(&entry.path))?.record.is_some() {
                    return Ok(base);
                }
            }
            Ok(root.unwrap_or(suite))
        };
        for (name, variants) in release.package_indexes() {
            if let Some(entry) = variants.iter().find(|entry| intact.contains(&entry.path)) {
                self.check_packages(&suite.join(&entry.path), base)?;
                continue;
            }
            // Archives list architectures that they serve elsewhere, and filters remove others.
            let directory = suite.join(parent(name.as_ref()));
            let is_expected =
                intact.is_empty() || listing.is_dir(&directory)? || self.published.is_dir(&directory)?;
            let is_wanted = |entry: &&Entry| is_wanted(self.project, &suite.join(&entry.path));
            if is_expected && self.faults.is_empty() && variants.iter().all(is_wanted) {
                bail!(INCONSISTENT, "the Release file names {name}, which is missing");
            }
        }
        Ok(true)
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}
