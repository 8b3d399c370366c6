//! Mirrors an apt repository over HTTP. Every staged file is covered by a verified signature.

use crate::attempt::Attempt;
use crate::dates::check_order;
use crate::download::Downloader;
use crate::error::{EMPTY, Error, INCONSISTENT, LOCAL, NO_SPACE, Result, TIMEOUT, UPSTREAM, bail};
use crate::index::{Entry, Format, MAX_RECORD_BYTES, Release};
use crate::manifest::{Lookup, Record, hash_path, is_same, sha256};
use crate::repository::{is_record_wanted, is_wanted};
use crate::store::{Store, create_public_dir, link, remove};
use crate::trees::Trees;
use futures::{TryStreamExt, stream};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use stead_mirror_fleet::Apt;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const CONNECTIONS: usize = 4;
const BATCH: usize = 1024;

/// The verified Release files of the configured suites. The files are in the scratch directory.
pub struct Suites {
    releases: Vec<(String, Result<Release>)>,
    /// Changes whenever one of the files changes.
    marker: u64,
}

/// Whether an error concerns only one suite.
fn is_confined(error: &Error) -> bool {
    ![UPSTREAM, TIMEOUT, NO_SPACE, LOCAL].iter().any(|page| error.is(page))
}

impl Suites {
    /// Fails if no suite has a valid Release file.
    pub fn fetch(attempt: &Attempt, store: &Store, apt: &Apt, url: &str) -> Result<Self> {
        let downloader = Downloader::new(attempt, &store.scratch);
        let (mut releases, mut marker) = (Vec::new(), 0);
        for suite in &apt.suites {
            let directory = format!("dists/{suite}");
            if !is_record_wanted(&attempt.job.project, directory.as_ref(), true) {
                continue;
            }
            for path in Release::FILES.map(|name| format!("{directory}/{name}")) {
                if let Some(file) = attempt.wait(downloader.get(url, &path, MAX_RECORD_BYTES))? {
                    marker = xxh3_64_with_seed(&sha256(file.path())?, marker);
                    remove(&store.scratch.join(&path))?;
                    link(file.path(), &store.scratch, &path)?;
                }
            }
            match load_release(attempt, store, apt, &directory).map_err(|error| error.context(&directory)) {
                Err(error) if !is_confined(&error) => return Err(error),
                release => releases.push((directory, release)),
            }
        }
        match releases.first() {
            Some((_, Err(error))) if releases.iter().all(|(_, release)| release.is_err()) => {
                Err(error.clone())
            }
            _ => Ok(Self { releases, marker }),
        }
    }

    /// `None` if a suite is invalid, which may change although its files do not.
    pub fn marker(&self) -> Option<u64> {
        self.releases.iter().all(|(_, release)| release.is_ok()).then_some(self.marker)
    }

    /// Makes the source tree a copy of the selected parts of the suites. Returns the suites that failed.
    pub fn transfer(
        &self,
        attempt: &Attempt,
        store: &Store,
        url: &str,
        trees: &mut Trees,
    ) -> Result<Vec<(PathBuf, Error)>> {
        create_public_dir(&store.source)?;
        // An earlier rsync transfer may have left links.
        prune(&store.source, |_| true)?;
        let transfer = Transfer {
            attempt,
            store,
            url,
            downloader: Downloader::new(attempt, &store.scratch),
            trees: RefCell::new(trees),
            staged: RefCell::default(),
            sibling: Cell::new(0),
        };
        let mut failed: Vec<(PathBuf, Error)> = Vec::new();
        for (directory, release) in &self.releases {
            let release = release.as_ref().map_err(Error::clone);
            match release.and_then(|release| transfer.stage_suite(directory, release)) {
                Err(error) if is_confined(&error) => failed.push((directory.into(), error)),
                result => result?,
            }
        }
        if let Some((_, error)) = failed.first().filter(|_| failed.len() == self.releases.len()) {
            return Err(error.clone());
        }
        let staged = transfer.staged.take();
        prune(&store.source, |path| staged.contains_key(&hash_path(path, 0)))?;
        for (directory, release) in &self.releases {
            match release {
                Ok(release) if failed.iter().all(|(path, _)| path != Path::new(directory)) => {
                    transfer.link_aliases(directory, release, false)?;
                }
                // A suite that keeps its last good copy, if it has one, keeps its links too.
                _ => {
                    if let Ok(published) = Release::load(&store.live.join(directory), None, &store.scratch) {
                        transfer.link_aliases(directory, &published, true)?;
                    }
                }
            }
        }
        Ok(failed)
    }
}

/// Verifies a downloaded Release file, and keeps only its selected entries.
fn load_release(attempt: &Attempt, store: &Store, apt: &Apt, directory: &str) -> Result<Release> {
    let now = attempt.shared.now();
    let mut release = Release::load(&store.scratch.join(directory), Some(&apt.signing_key), &store.scratch)?;
    let published = Release::load(&store.live.join(directory), None, &store.scratch);
    // Failing here would prevent the sync from replacing a damaged file.
    if let Err(error) = &published
        && !error.is(&EMPTY)
    {
        tracing::warn!(
            project = attempt.name,
            %error,
            "cannot read the published Release file; skipping the rollback check"
        );
    }
    let recorded = store.published_date(directory.as_ref());
    let published = recorded.or_else(|| published.ok()?.time("Date"));
    if let Some(published) = published.filter(|_| !attempt.allows_rollback(store)) {
        check_order("the Release file", release.time("Date").unwrap_or(0), published, now)?;
    }
    let valid_until = release.value("Valid-Until");
    if !valid_until.is_empty() && release.time("Valid-Until") < Some(now) {
        bail!(OUTDATED, "the Release file expired on {valid_until}");
    }
    release.entries.retain(|entry| is_selected(apt, &entry.path));
    let indexes = release.package_indexes();
    if indexes.is_empty() {
        bail!(EMPTY, "the suite has no SHA-256 index for the selected components and architectures");
    }
    for name in apt.components.iter().chain(&apt.architectures).filter(|name| *name != "all") {
        if !indexes.keys().any(|path| Path::new(path).starts_with(name) || architecture(path) == Some(name)) {
            bail!(EMPTY, "the suite has no component or architecture {name:?}");
        }
    }
    let is_kept = |entry: &Entry| is_wanted(&attempt.job.project, &Path::new(directory).join(&entry.path));
    release.entries.retain(is_kept);
    Ok(release)
}

/// The architecture that a file in a suite belongs to, if any.
fn architecture(path: &str) -> Option<&str> {
    let prefixes =
        ["binary-", "installer-", "Contents-udeb-", "Contents-", "Components-", "Commands-", "CID-Index-"];
    path.split('/').find_map(|part| match part {
        "source" => Some(part),
        _ => prefixes.iter().find_map(|prefix| part.strip_prefix(prefix))?.split('.').next(),
    })
}

fn is_selected(apt: &Apt, path: &str) -> bool {
    let in_component = apt.components.is_empty()
        || !path.contains('/')
        || apt.components.iter().any(|component| Path::new(path).starts_with(component));
    let in_architecture = apt.architectures.is_empty()
        || architecture(path)
            .is_none_or(|name| name == "all" || apt.architectures.iter().any(|own| own == name));
    // These indexes name patches and installer images, which are not mirrored.
    let is_unsupported = path.ends_with(".diff/Index") || path.contains("/installer-");
    in_component && in_architecture && !is_unsupported && !Release::FILES.contains(&path)
}

/// Removes links, empty directories and the files that `keep` rejects.
fn prune(root: &Path, keep: impl Fn(&Path) -> bool) -> Result {
    for entry in walkdir::WalkDir::new(root).min_depth(1).contents_first(true) {
        let entry = entry.map_err(std::io::Error::from)?;
        if entry.file_type().is_dir() {
            let _ = fs::remove_dir(entry.path());
        } else if entry.path_is_symlink() || !entry.path().strip_prefix(root).is_ok_and(&keep) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

struct Transfer<'a> {
    attempt: &'a Attempt,
    store: &'a Store,
    url: &'a str,
    downloader: Downloader<'a>,
    trees: RefCell<&'a mut Trees>,
    /// The hash of each path in the new tree, and a hash of its expected digest.
    staged: RefCell<HashMap<u64, u64>>,
    /// The index of the first sibling that has not failed.
    sibling: Cell<usize>,
}

impl Transfer<'_> {
    fn is_wanted(&self, path: &str) -> bool {
        is_wanted(&self.attempt.job.project, path.as_ref())
    }

    /// Links a suite's other name to it, such as `dists/trixie` to `stable`.
    fn link_aliases(&self, directory: &str, release: &Release, is_held: bool) -> Result {
        let suite = directory.trim_start_matches("dists/");
        let is_plain = |name: &str| name.starts_with(char::is_alphanumeric) && !name.contains(['/', '\0']);
        for name in release.names() {
            let path = format!("dists/{name}");
            let mut configured = self.attempt.job.project.apt.iter().flat_map(|apt| &apt.suites);
            let is_taken = configured.any(|other| Path::new(other).starts_with(name))
                || self.store.source.join(&path).symlink_metadata().is_ok();
            if is_taken || !is_plain(name) || !is_plain(suite) || !self.is_wanted(&path) {
                continue;
            }
            let published = self.store.live.join(&path);
            if published.read_link().is_ok_and(|target| target == Path::new(suite)) {
                // A new inode would count as a change.
                link(&published, &self.store.source, &path)?;
            } else if !is_held {
                match self.serves_suite(&path, release) {
                    Ok(true) => std::os::unix::fs::symlink(suite, self.store.source.join(&path))?,
                    Ok(false) => {}
                    Err(error) => tracing::warn!(path, %error, "cannot check the suite's alias"),
                }
            }
        }
        Ok(())
    }

    /// Asks the source, because a name can belong to another suite: `noble-updates` has the codename `noble`.
    fn serves_suite(&self, directory: &str, release: &Release) -> Result<bool> {
        for name in ["Release", "InRelease"] {
            let path = format!("{directory}/{name}");
            let download = self.downloader.get(self.url, &path, MAX_RECORD_BYTES);
            if let Some(file) = self.attempt.wait(download)? {
                return Ok(Release::read(None, Some(file.path()))?.names() == release.names());
            }
        }
        Ok(false)
    }

    fn stage_suite(&self, directory: &str, release: &Release) -> Result {
        let in_suite = |path: &str| format!("{directory}/{path}");
        for entry in &release.entries {
            let aliases: Vec<_> = release.by_hash(entry).iter().map(|path| in_suite(path)).collect();
            let entry = Entry { path: in_suite(&entry.path), ..entry.clone() };
            if self.attempt.wait(self.stage_file(&entry, aliases.first()))? {
                for alias in aliases.iter().filter(|alias| self.is_wanted(alias)) {
                    self.install(&self.store.source.join(&entry.path), alias)?;
                }
            }
        }
        let (mut has_index, mut elsewhere) = (false, None);
        for (name, variants) in release.package_indexes() {
            let mut files = variants.iter().map(|entry| self.store.source.join(in_suite(&entry.path)));
            let Some(index) = files.find(|file| file.exists()) else {
                let missing =
                    Error::new(&INCONSISTENT, format!("{directory}/Release names {name}, which is missing"));
                // Ubuntu lists the architectures that it serves from its ports archive.
                let is_named = self.attempt.job.project.apt.iter().any(|apt| !apt.architectures.is_empty());
                if is_named || self.store.live.join(in_suite(name)).with_file_name("").exists() {
                    return Err(missing);
                }
                elsewhere.get_or_insert(missing);
                continue;
            };
            has_index = true;
            let mut batch = Vec::new();
            Format::Apt.read(&index, &mut |entry| {
                batch.push(entry);
                if batch.len() < BATCH { Ok(()) } else { self.stage_packages(std::mem::take(&mut batch)) }
            })?;
            self.stage_packages(batch)?;
        }
        if let Some(missing) = elsewhere.filter(|_| !has_index) {
            return Err(missing);
        }
        for path in Release::FILES.map(in_suite) {
            let file = self.store.scratch.join(&path);
            if file.exists() && self.is_wanted(&path) {
                self.install(&file, &path)?;
            }
        }
        Ok(())
    }

    fn stage_packages(&self, entries: Vec<Entry>) -> Result {
        let stage = |entry: Entry| async move {
            if self.is_wanted(&entry.path) && !self.stage_file(&entry, None).await? {
                bail!(INCONSISTENT, "the index names {}, which is missing", entry.path);
            }
            Ok(())
        };
        self.attempt
            .wait(stream::iter(entries.into_iter().map(Ok)).try_for_each_concurrent(CONNECTIONS, stage))
    }

    /// Takes a file from the source tree, the published tree, a sibling or the upstream. Returns false if none has it.
    async fn stage_file(&self, entry: &Entry, by_hash: Option<&String>) -> Result<bool> {
        let path = &entry.path;
        let (Some(size), Some(digest)) = (entry.size, entry.sha256) else {
            bail!(INCONSISTENT, "the index has no size or SHA-256 hash for {path}");
        };
        let digest = xxh3_64_with_seed(&digest, 0);
        if *self.staged.borrow_mut().entry(hash_path(path.as_ref(), 0)).or_insert(digest) != digest {
            bail!(INCONSISTENT, "two indexes have different hashes for {path}");
        }
        let staged = self.store.source.join(path);
        if self.matches(&staged, entry)? || self.adopt(&self.store.live.join(path), entry)? {
            return Ok(true);
        }
        remove(&staged)?;
        if self.stage_from_sibling(entry, size).await? {
            return self.attempt.admit(size).map(|()| true);
        }
        for remote in by_hash.into_iter().chain([path]) {
            if let Some(file) = self.downloader.get(self.url, remote, size).await? {
                if !self.adopt(file.path(), entry)? {
                    bail!(INCONSISTENT, "{path} does not match the hash in the signed index");
                }
                return self.attempt.admit(size).map(|()| true);
            }
        }
        Ok(false)
    }

    async fn stage_from_sibling(&self, entry: &Entry, size: u64) -> Result<bool> {
        let index = self.sibling.get();
        // An index changes under the same name, so a sibling's copy is often outdated.
        let Some(sibling) = self.attempt.siblings().nth(index).filter(|_| !entry.path.starts_with("dists/"))
        else {
            return Ok(false);
        };
        match self.downloader.get(&sibling.http, &entry.path, size).await {
            Ok(Some(file)) => return self.adopt(file.path(), entry),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(sibling = sibling.name, %error, "cannot fill from the sibling");
                self.sibling.set(self.sibling.get().max(index + 1));
            }
        }
        Ok(false)
    }

    /// Whether a regular file has the entry's size and hash.
    fn matches(&self, file: &Path, entry: &Entry) -> Result<bool> {
        let has_size = |record: &Record| record.is_file() && entry.size == Some(record.size);
        let Some(record) = Record::read(file)?.filter(has_size) else {
            return Ok(false);
        };
        let mut trees = self.trees.borrow_mut();
        let published = trees.live.get(entry.path.as_ref())?;
        Ok(match published.filter(|published| is_same(Some(published), Some(&record))) {
            Some(published) => published.sha256 == entry.sha256,
            None => Some(trees.hashes.of(file, &record)?) == entry.sha256,
        })
    }

    /// Stages `file` if it matches the entry.
    fn adopt(&self, file: &Path, entry: &Entry) -> Result<bool> {
        let matches = self.matches(file, entry)?;
        if matches {
            self.install(file, &entry.path)?;
        }
        Ok(matches)
    }

    fn install(&self, file: &Path, path: &str) -> Result {
        self.staged.borrow_mut().entry(hash_path(path.as_ref(), 0)).or_default();
        remove(&self.store.source.join(path))?;
        Ok(link(file, &self.store.source, path)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_select_indexes_by_component_and_architecture() {
        let apt = Apt {
            components: vec!["non-free".into()],
            architectures: vec!["amd64".into()],
            ..Apt::default()
        };
        for (path, selected) in [
            ("non-free/binary-amd64/Packages.xz", true),
            ("non-free/binary-all/Packages.xz", true),
            ("non-free/i18n/Translation-en.xz", true),
            ("non-free/Contents-udeb-amd64.gz", true),
            ("Contents-amd64.gz", true),
            ("non-free/dep11/Components-arm64.yml.gz", false),
            ("non-free/binary-hurd-amd64/Packages.xz", false),
            ("non-free/source/Sources.xz", false),
            ("non-free-firmware/binary-amd64/Packages.xz", false),
        ] {
            assert_eq!(is_selected(&apt, path), selected, "{path}");
        }
    }
}
