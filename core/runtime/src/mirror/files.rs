//! The files of a data directory that a node cannot rebuild from its blocks.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Directories whose whole content is essential.
const TREES: [&str; 5] = ["raft", "journal", "counters", "unfinished-restores", "upgrade-keys"];
/// Files at the top that describe one run or one disk. All others are copied, so that a new key file is never missed.
const TRANSIENT: [&str; 8] =
    ["lock", "ballast", "pool", "file-verifiers", "recent-log", "outage", "handover", "restore"];
/// A larger file at the top is the operator's, such as a GeoIP database.
const MAX_TOP_FILE_BYTES: u64 = 16 << 20;

/// How the node changes an essential file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// It replaces the whole file.
    None,
    /// It appends lines, and reports them before it relies on them.
    Lines,
    /// It writes consecutive records with checksums, which padding may follow.
    Records,
}

impl Growth {
    /// The growth of a file, by its path in the data directory.
    pub fn of(name: &Path) -> Self {
        match name.extension().and_then(|extension| extension.to_str()) {
            _ if name.iter().count() == 1 => Self::None,
            Some("jsonl") => Self::Lines,
            Some("wal" | "v1") => Self::Records,
            _ => Self::None,
        }
    }
}

/// Whether a file or directory, relative to the data directory, belongs in a copy.
pub(super) fn is_essential(name: &Path) -> bool {
    let parts: Option<Vec<&str>> = name.iter().map(|part| part.to_str()).collect();
    parts.is_some_and(|parts| matches(&parts))
}

fn matches(parts: &[&str]) -> bool {
    match parts {
        [.., file] if file.ends_with(".tmp") || file.starts_with(".tmp") || file.ends_with(".damaged") => {
            false
        }
        // It describes the disk that a linked directory is on.
        [.., "stead-owner.json"] => false,
        [] | ["log", _] | ["blocks", "directories.json"] => true,
        ["tenants", _, rest @ ..] => matches(rest),
        ["log", _, file] => file.ends_with(".jsonl") || file.ends_with(".jsonl.zst"),
        // A journal's watermark is optional, and must never be ahead of its segments.
        ["journal", .., "synced"] => false,
        [file] => !TRANSIENT.contains(&file.split('.').next().unwrap_or_default()),
        [tree, ..] => TREES.contains(tree),
    }
}

fn has_essential_content(name: &Path) -> bool {
    ["0.jsonl", "directories.json"].iter().any(|file| is_essential(&name.join(file)))
}

/// Whether a path below the data directory names a sealed log segment.
pub fn is_sealed_segment(name: &Path) -> bool {
    name.starts_with("log") && name.extension().is_some_and(|extension| extension == "zst")
}

/// The essential files and directories below `root`, relative to it. A directory sorts before its content.
pub fn essential_files(root: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let mut names = BTreeSet::new();
    list(root, Path::new(""), &mut names)?;
    Ok(names)
}

fn list(root: &Path, directory: &Path, names: &mut BTreeSet<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(root.join(directory))? {
        let name = directory.join(entry?.file_name());
        if !is_essential(&name) {
            continue;
        }
        // This follows links, because operators move `log` and `raft` to other disks.
        let listed = fs::metadata(root.join(&name)).and_then(|metadata| {
            let is_foreign = directory.as_os_str().is_empty() && metadata.len() > MAX_TOP_FILE_BYTES;
            if metadata.is_dir() && has_essential_content(&name) {
                list(root, &name, names)?;
                names.insert(name);
            } else if metadata.is_file() && !is_foreign {
                names.insert(name);
            }
            Ok(())
        });
        match listed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(())
}
