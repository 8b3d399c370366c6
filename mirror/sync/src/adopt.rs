//! Takes over a tree that another program has mirrored, with hard links instead of a copy.

use crate::directory::Directory;
use crate::manifest::{Listing, Record, is_safe_link};
use crate::materialize::materialize;
use crate::store::{adopted, remove};
use serde::Serialize;
use std::collections::HashSet;
use std::fs;
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_runtime::durable;

/// The result of [`adopt`].
#[derive(Debug, Default, Serialize)]
pub struct Adopted {
    /// The number of files and links.
    pub files: u64,
    /// Their size, with hard links counted once.
    pub bytes: u64,
    /// The paths that will not be served, each with the reason.
    pub skipped: Vec<(String, &'static str)>,
}

/// Links `tree` into the mirror directory `root`, whose node publishes it as `project`. The node may be running.
pub fn adopt(root: &Path, project: &str, tree: &Path) -> Result<Adopted> {
    let tree = tree.canonicalize()?;
    let user = rustix::process::geteuid();
    let existing = root.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    let refuse = |message: String| Err(Error::new(ErrorKind::InvalidInput, message));
    if !tree.is_dir() {
        return refuse("it is not a directory".into());
    } else if Record::read(&tree)?.is_some_and(|record| !record.is_public()) {
        return refuse("it is not world-readable; run `chmod o+rx` on it if it should become public".into());
    } else if existing.canonicalize()?.starts_with(&tree) {
        return refuse(format!("it contains the mirror directory {}", root.display()));
    } else if root.join("trees").join(project).exists() {
        return refuse(format!("{} already has a published tree of {project}", root.display()));
    } else if existing.metadata()?.dev() != tree.metadata()?.dev() {
        return refuse(format!(
            "it is not on the file system of {}; put the mirror directory on its disk",
            root.display()
        ));
    } else if root.metadata().is_ok_and(|root| root.uid() != user.as_raw()) {
        return refuse(format!("{} belongs to another user; run the command as that user", root.display()));
    }
    let mut listing = Listing::default();
    listing.scan(&tree)?;
    let result = select(&mut listing)?;
    for row in listing.iter().take_while(|_| !user.is_root()) {
        // Linking a file and setting its time need ownership.
        let file = tree.join(row?.0);
        if file.symlink_metadata()?.uid() != user.as_raw() {
            return refuse(format!(
                "{} belongs to another user; change the tree's owner with `chown -R`",
                file.display()
            ));
        }
    }
    if result.files == 0 {
        return refuse("it has no world-readable files".into());
    }
    Directory::open(root)?;
    let target = adopted(root, project);
    let temporary = target.with_extension("new");
    remove(&temporary)?;
    let linked = materialize(&temporary, &Listing::default(), &listing, &[&tree]);
    linked.inspect_err(|_| drop(remove(&temporary)))?;
    // The operator may delete the original as soon as this returns.
    crate::store::flush(root)?;
    remove(&target)?;
    fs::rename(temporary, &target)?;
    durable::sync_parent(&target)?;
    Ok(result)
}

/// Removes the paths that a sync would not publish. Private ones stay, because they may open later.
fn select(listing: &mut Listing) -> Result<Adopted> {
    let (mut result, mut inodes, mut private) = (Adopted::default(), HashSet::new(), None::<PathBuf>);
    for row in listing.clone().iter() {
        let (path, record) = row?;
        if !listing.contains(&path)? {
            continue;
        }
        if record.is_dir() {
            listing.set(&path, Some(record.made_writable().into()))?;
        }
        let reason = match record.target() {
            Some(target) if !is_safe_link(&path, target) => "a link that could leave the tree",
            None if !record.is_file() && !record.is_dir() => "a special file",
            None if path.ends_with(".~tmp~") => "unfinished downloads of rsync",
            _ if private.as_ref().is_some_and(|private| path.starts_with(private)) => continue,
            _ if !record.is_public() => {
                result.skipped.push((path.to_string_lossy().into(), "not world-readable"));
                private = Some(path.to_path_buf());
                continue;
            }
            _ => {
                result.files += u64::from(!record.is_dir());
                result.bytes += if record.is_file() && inodes.insert(record.inode) { record.size } else { 0 };
                continue;
            }
        };
        result.skipped.push((path.to_string_lossy().into(), reason));
        listing.set(&path, None)?;
    }
    Ok(result)
}
