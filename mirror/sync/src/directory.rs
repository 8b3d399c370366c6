//! Checks that the mirror directory belongs to Stead and is still in place.

use crate::error::LOCAL;
use crate::store::create_public_dir;
use std::fs::{self, File, Metadata};
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_mirror_fleet::{ProjectReport, SyncError};
use stead_runtime::durable;

/// The empty file that marks a mirror directory. It permits deleting anything in `trees` and `work`.
pub const DIRECTORY_MARKER: &str = "STEAD_MIRROR";

pub struct Directory {
    trees: PathBuf,
    /// Stays open, so that a new directory cannot reuse the inode number.
    opened: File,
}

impl Directory {
    /// Opens or creates a mirror directory. Refuses one in which syncs could delete unrelated files.
    pub fn open(root: &Path) -> Result<Self> {
        let [trees, work, marker] = ["trees", "work", DIRECTORY_MARKER].map(|name| root.join(name));
        if !marker.try_exists()? {
            for path in [&trees, &work] {
                if has_entries(path)? {
                    return Err(Error::other(format!(
                        "{} already has files, which syncs could delete; use an empty directory, \
                         or create {} to allow that",
                        path.display(),
                        marker.display()
                    )));
                }
            }
            fs::create_dir_all(root)?;
            File::create(&marker)?.sync_all()?;
            durable::sync_parent(&marker)?;
        }
        create_public_dir(&trees)?;
        fs::create_dir_all(work)?;
        Ok(Self { opened: File::open(&trees)?, trees: root.canonicalize()?.join("trees") })
    }

    /// Fails if the path no longer leads to the directory that the HTTP server has open.
    pub fn check(&self) -> Result<()> {
        let id = |metadata: Metadata| (metadata.dev(), metadata.ino());
        let cause = match self.trees.metadata().map(id) {
            Ok(current) if current == id(self.opened.metadata()?) => return Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => format!("is unreadable: {error}"),
            _ => "was deleted, replaced or unmounted".into(),
        };
        Err(Error::other(format!("{} {cause}", self.trees.display())))
    }

    /// Why a project cannot be served, whatever the result of its last sync.
    pub fn problem(&self, project: &str, report: &ProjectReport) -> Option<SyncError> {
        let tree = self.trees.join(project);
        let (message, next) = match self.check() {
            Err(error) => {
                (error.to_string(), "check that the disk is mounted, then restart Stead on that node".into())
            }
            Ok(()) if report.revision.is_none() || has_entries(&tree).unwrap_or(true) => return None,
            // The failed sync explains why the tree has not been restored.
            Ok(()) if report.error.is_some() => return report.error.clone(),
            Ok(()) => (
                format!("{} is missing or empty", tree.display()),
                "wait for the node to restore it; `stead mirror status` shows the progress".into(),
            ),
        };
        Some(SyncError { code: LOCAL.code.0, message, next })
    }
}

pub fn has_entries(directory: &Path) -> Result<bool> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        entries => Ok(entries?.next().is_some()),
    }
}
