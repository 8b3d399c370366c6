//! Applies the small files of a project to a volume.
//!
//! A changed seed replaces the volume's content while that still equals the previous seed, as dpkg treats configuration
//! files. Otherwise, its new and changed files are copied if the app has touched none of them. Whatever an app has
//! written therefore stays.

use super::format::{DATA, STATE, only_entry};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use stead_engine::if_present;
use stead_engine::{archive, ignore_missing};
use stead_workload::Seed;

/// A seed that expands to more is refused.
const MAX_BYTES: u64 = 16 << 20;
const RECORD: &str = "seed";

fn decompress(seed: &Seed) -> io::Result<Vec<u8>> {
    let compressed = BASE64_STANDARD.decode(&seed.archive).map_err(io::Error::other)?;
    let decoder = flate2::read::GzDecoder::new(&compressed[..]);
    let mut tar = Vec::new();
    match decoder.take(MAX_BYTES).read_to_end(&mut tar)? as u64 {
        MAX_BYTES => Err(io::Error::other("a seed expands to more than 16 MiB")),
        _ => Ok(tar),
    }
}

/// Unpacks a seed into a new directory, and returns its file or directory.
pub fn unpack(seed: &Seed, directory: &Path) -> io::Result<PathBuf> {
    ignore_missing(fs::remove_dir_all(directory))?;
    fs::create_dir_all(directory)?;
    archive::unpack(&decompress(seed)?[..], directory, false)?;
    only_entry(directory)
}

/// The escaped path of each file and link of a seed at `target`, with a hash of its content.
pub fn files(seed: &Seed, target: &Path) -> io::Result<BTreeSet<(String, String)>> {
    let mut files = BTreeSet::new();
    for entry in tar::Archive::new(&decompress(seed)?[..]).entries()? {
        let mut entry = entry?;
        let path = PathBuf::from_iter(target.iter().chain(entry.path()?.iter().skip(1)));
        let mut content = entry.link_name_bytes().unwrap_or_default().into_owned();
        match entry.header().entry_type() {
            tar::EntryType::Directory => continue,
            // Only these are read, because a sparse entry could expand without limit.
            tar::EntryType::Regular => _ = entry.read_to_end(&mut content)?,
            _ => {}
        }
        let name = path.to_string_lossy().escape_debug().to_string();
        files.insert((name, hex::encode(Sha256::digest(content))));
    }
    Ok(files)
}

/// The last seed, and the [fingerprints](fingerprint) of its entries by their paths.
#[derive(Serialize, Deserialize)]
struct Record {
    seed: String,
    entries: Entries,
}

type Entries = BTreeMap<String, String>;

/// Describes a link or a file's content, but not owners and times, which apps often change when they start. It is empty
/// for a directory, an empty file or a missing one.
fn fingerprint(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    match if_present(path.symlink_metadata())? {
        Some(own) if own.is_symlink() => return Ok(format!("link {:?}", fs::read_link(path)?)),
        Some(own) if own.is_file() => {
            let file =
                rustix::fs::open(path, OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
            File::from(file).take(MAX_BYTES).read_to_end(&mut bytes)?;
        }
        _ => {}
    }
    Ok(if bytes.is_empty() { String::new() } else { hex::encode(Sha256::digest(bytes)) })
}

/// Each path at or below `content`, parents first, with its name relative to that.
fn walk(content: &Path) -> impl Iterator<Item = io::Result<(PathBuf, String)>> {
    let entries = walkdir::WalkDir::new(content).follow_root_links(false).into_iter();
    entries.map(move |entry| {
        let path = entry?.into_path();
        let name = path
            .strip_prefix(content)
            .unwrap_or(&path)
            .as_os_str()
            .as_encoded_bytes()
            .escape_ascii()
            .to_string();
        Ok((path, name))
    })
}

impl Record {
    fn of(seed: &Seed, content: &Path) -> io::Result<Self> {
        let entries =
            walk(content).map(|entry| entry.and_then(|(path, name)| Ok((name, fingerprint(&path)?))));
        Ok(Self {
            seed: hex::encode(Sha256::digest(&seed.archive)),
            entries: entries.collect::<io::Result<_>>()?,
        })
    }

    fn get(&self, name: &str) -> &str {
        self.entries.get(name).map_or("", String::as_str)
    }

    fn store(&self, root: &Path) -> io::Result<()> {
        stead_module::files::write_private(
            &stead_module::Mirror::NONE,
            &root.join(STATE).join(RECORD),
            &serde_json::to_vec(self)?,
        )
    }

    /// Whether `content` has exactly the recorded files.
    fn matches(&self, content: &Path) -> io::Result<bool> {
        let mut count = 0;
        for entry in walk(content) {
            let (path, name) = entry?;
            if self.entries.get(&name) != Some(&fingerprint(&path)?) {
                return Ok(false);
            }
            count += 1;
        }
        Ok(count == self.entries.len())
    }

    /// Whether the app has changed an entry to something other than `wanted`, or keeps a journal beside it, as SQLite does.
    fn conflicts(&self, data: &Path, relative: &Path, name: &str, wanted: &str) -> io::Result<bool> {
        let Some(parent) = if_present(archive::locate(data, relative.parent().unwrap_or(relative)))? else {
            return Ok(!self.get(name).is_empty());
        };
        let beside = |suffix: &str| {
            let mut own = relative.file_name().unwrap_or_default().to_owned();
            own.push(suffix);
            fingerprint(&archive::proc_path(&parent).join(own))
        };
        Ok(![self.get(name), wanted].contains(&beside("")?.as_str())
            || !beside("-wal")?.is_empty()
            || !beside("-journal")?.is_empty())
    }
}

/// Fills the root of a new file system.
pub fn install(root: &Path, seed: &Seed) -> io::Result<()> {
    fs::rename(unpack(seed, &root.join(STATE).join("other"))?, root.join(DATA))?;
    Record::of(seed, &root.join(DATA))?.store(root)
}

/// Whether the volume has a file beside `file` that comes from neither seed, and may be of the same store.
fn has_app_files(data: &Path, file: &Path, is_binary: bool, seeds: [&Record; 2]) -> io::Result<bool> {
    let directory = file.parent().unwrap_or(file);
    let Some(handle) = if_present(archive::locate(data, directory))? else {
        return Ok(false);
    };
    let mut has_any = false;
    for entry in fs::read_dir(archive::proc_path(&handle))? {
        let entry = entry?;
        let path = directory.join(entry.file_name());
        let name = path.as_os_str().as_encoded_bytes().escape_ascii().to_string();
        let found = fingerprint(&entry.path())?;
        // The user has resolved the conflict with `stead app cp`.
        if path == file && seeds[1].get(&name) == found {
            return Ok(false);
        }
        let is_related = is_binary || path.extension() == file.extension();
        has_any |= is_related && seeds.iter().all(|seed| seed.get(&name) != found);
    }
    Ok(has_any)
}

/// Copies the entries that differ between two seeds. If the app has changed one, it copies none and returns its name.
fn merge(data: &Path, content: &Path, old: &Record, new: &Record) -> io::Result<Option<String>> {
    let mut changes = tar::Builder::new(Vec::new());
    changes.follow_symlinks(false);
    for entry in walk(content).skip(1) {
        let (path, name) = entry?;
        let relative = path.strip_prefix(content).unwrap_or(&path);
        if old.entries.get(&name) != new.entries.get(&name) {
            if old.conflicts(data, relative, &name, new.get(&name))? {
                return Ok(Some(relative.display().to_string()));
            }
            // A binary or new file may be a journal or segment from another copy of the app's database.
            let is_file = path.symlink_metadata()?.is_file();
            let is_binary = is_file && fs::read(&path)?.contains(&0);
            let is_new = is_file && !old.entries.contains_key(&name);
            if (is_binary || is_new) && has_app_files(data, relative, is_binary, [old, new])? {
                return Ok(Some(format!("the directory of {}", relative.display())));
            }
            changes.append_path_with_name(&path, relative)?;
        }
    }
    crate::copy::unpack(&changes.into_inner()?[..], data, ".".as_ref()).map(|()| None)
}

fn is_empty_directory(path: &Path) -> io::Result<bool> {
    Ok(path.is_dir() && fs::read_dir(path)?.next().is_none())
}

/// Applies a changed seed to a mounted file system. If the app has made a conflicting change, it returns that file's name.
pub fn refresh(root: &Path, seed: &Seed) -> io::Result<Option<String>> {
    let old = if_present(fs::read(root.join(STATE).join(RECORD)))?
        .and_then(|bytes| serde_json::from_slice::<Record>(&bytes).ok());
    if old.as_ref().is_some_and(|old| old.seed == hex::encode(Sha256::digest(&seed.archive))) {
        return Ok(None);
    }
    let (data, content) = (root.join(DATA), unpack(seed, &root.join(STATE).join("other"))?);
    let new = Record::of(seed, &content)?;
    let sync = || Ok::<_, io::Error>(rustix::fs::syncfs(File::open(root)?)?);
    // An emptied source directory means that its user has cleaned up after the import.
    if is_empty_directory(&content)? {
        return Ok(None);
    }
    // Without a record, the source was missing or large at first.
    let is_untouched = match &old {
        Some(old) => old.matches(&data)?,
        None => is_empty_directory(&data)?,
    };
    if is_untouched || new.matches(&data)? {
        sync()?;
        renameat_with(CWD, &content, CWD, &data, RenameFlags::EXCHANGE)?;
    } else if old.as_ref().is_none_or(|old| old.entries != new.entries) {
        let conflict = match old.filter(|_| content.is_dir() && data.is_dir()) {
            Some(old) => merge(&data, &content, &old, &new)?,
            None => Some(content.file_name().unwrap_or_default().display().to_string()),
        };
        if conflict.is_some() {
            return Ok(conflict);
        }
    }
    sync().and_then(|()| new.store(root)).map(|()| None)
}
