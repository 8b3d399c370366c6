//! Applies the small files of a project to a volume.
//!
//! A changed seed replaces the volume's content only while that still equals the previous seed, as dpkg treats
//! configuration files. Whatever an app has written therefore stays.

use super::format::{DATA, STATE, only_entry};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, renameat_with};
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use stead_engine::{archive, ignore_missing, list, logs};
use stead_workload::Seed;

/// A seed that expands to more is refused, and larger content cannot equal one.
const MAX_BYTES: u64 = 16 << 20;
/// Holds the digests of the last seed and of the content that it produced.
const RECORD: &str = "seed";

/// Unpacks a seed into a new directory, and returns its file or directory.
pub fn unpack(seed: &Seed, directory: &Path) -> io::Result<PathBuf> {
    ignore_missing(fs::remove_dir_all(directory))?;
    fs::create_dir_all(directory)?;
    let (compressed, mut tar) = (
        BASE64_STANDARD.decode(&seed.archive).map_err(io::Error::other)?,
        Vec::new(),
    );
    match flate2::read::GzDecoder::new(&compressed[..])
        .take(MAX_BYTES)
        .read_to_end(&mut tar)? as u64
    {
        MAX_BYTES => Err(io::Error::other("a seed expands to more than 16 MiB")),
        _ => archive::unpack(&tar[..], directory, false).and_then(|()| only_entry(directory)),
    }
}

/// Covers names, links and content. Apps often change owners and times when they start.
fn digest(content: &Path) -> io::Result<String> {
    let (mut hash, mut budget) = (Sha256::new(), MAX_BYTES);
    for entry in walkdir::WalkDir::new(content)
        .follow_root_links(false)
        .sort_by_file_name()
    {
        let (entry, mut bytes) = (entry?, Vec::new());
        if entry.file_type().is_file() {
            let file = rustix::fs::open(
                entry.path(),
                OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC,
                Mode::empty(),
            )?;
            File::from(file).take(budget).read_to_end(&mut bytes)?;
        } else if entry.file_type().is_symlink() {
            bytes = fs::read_link(entry.path())?.into_os_string().into_encoded_bytes();
        }
        let name = entry.path().strip_prefix(content).unwrap_or(entry.path());
        hash.update(format!(
            "{name:?} {} {} ",
            entry.file_type().is_dir(),
            bytes.len()
        ));
        hash.update(&bytes);
        // Each entry of a tar archive has a header of this size.
        budget = budget.saturating_sub(bytes.len() as u64 + 512);
        if budget == 0 {
            return Ok(String::new());
        }
    }
    Ok(hex::encode(hash.finalize()))
}

fn record(root: &Path, seed: &Seed) -> io::Result<()> {
    let text = format!(
        "{} {}",
        hex::encode(Sha256::digest(&seed.archive)),
        digest(&root.join(DATA))?
    );
    fs::write(root.join(STATE).join(RECORD), text)
}

/// Fills the root of a new file system.
pub fn install(root: &Path, seed: &Seed) -> io::Result<()> {
    fs::rename(unpack(seed, &root.join(STATE).join("other"))?, root.join(DATA))?;
    record(root, seed)
}

/// Applies a changed seed to a mounted file system. The content that it replaces stays until the next change.
pub fn refresh(root: &Path, seed: &Seed, log: &Path) -> io::Result<()> {
    let recorded = fs::read_to_string(root.join(STATE).join(RECORD)).unwrap_or_default();
    let Some((_, content)) = recorded
        .split_once(' ')
        .filter(|(old, _)| *old != hex::encode(Sha256::digest(&seed.archive)))
    else {
        return Ok(());
    };
    let (current, new) = (
        digest(&root.join(DATA))?,
        unpack(seed, &root.join(STATE).join("other"))?,
    );
    let wanted = digest(&new)?;
    // An emptied source directory means that its user has cleaned up after the import.
    if new.is_dir() && list(&new).is_empty() {
        return Ok(());
    }
    if current != content && current != wanted {
        if wanted != content {
            logs::Writer::open(log)?
                .line("stead: files have changed in the project and in their volume; keeping the volume's");
        }
        return Ok(());
    }
    let sync = || Ok::<_, io::Error>(rustix::fs::syncfs(File::open(root)?)?);
    sync()?;
    renameat_with(CWD, &new, CWD, root.join(DATA), RenameFlags::EXCHANGE)?;
    record(root, seed).and_then(|()| sync())
}
