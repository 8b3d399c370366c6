//! The service's user, and the owners of its directories.
//!
//! The files under `compute/` belong to the users of containers, so their owners must never change.

use super::{error, execute};
use crate::directory;
use crate::failure::Failure;
use crate::service::unit;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_node::disks::pool_directories;

pub(super) const USER: &str = "stead";

/// Creates the user and any new directories. Returns those that a service which runs as root must take over.
pub(super) fn prepare<'a>(directories: &[&'a Path], as_root: bool) -> Result<Vec<&'a Path>, Failure> {
    let uid: Option<u32> = execute("id", &["-u", USER]).ok().and_then(|uid| uid.trim().parse().ok());
    let owner =
        |path: &Path| path.metadata().ok().filter(fs::Metadata::is_dir).map(|metadata| metadata.uid());
    let mut new = Vec::new();
    for path in directories {
        if owner(path).is_some_and(|owner| Some(owner) == uid || (as_root && owner == 0)) {
            continue;
        }
        let unreadable = |error| Failure::io(format_args!("cannot read {}", path.display()), &error);
        if path.is_file() || has_files(path).map_err(unreadable)? {
            let message = format!("{} is not empty and belongs to another user", path.display());
            return Err(error(message).next(advice(path, as_root, uid.is_some())?));
        }
        new.push(*path);
    }
    if uid.is_none() {
        let home = format!("--home-dir={}", unit::STATE_DIRECTORY);
        execute("useradd", &["--system", "--user-group", &home, "--shell=/usr/sbin/nologin", USER])?;
    }
    for path in new {
        create(path)?;
    }
    Ok(Vec::from_iter(directories.iter().copied().filter(|path| as_root && owner(path) != Some(0))))
}

/// Creates a private directory for the service's user, or gives that user an existing one.
pub(super) fn create(path: &Path) -> Result<(), Failure> {
    execute("install", &["-d", "-m", "0700", "-o", USER, "-g", USER, &path.to_string_lossy()]).map(drop)
}

/// Runs a restore by root into `data`. If the service's user owns that directory, the user gets the restored files.
///
/// Unlike other commands, a restore cannot switch to that user, because usually only root can read a backup or a kit.
pub(in crate::commands) async fn restore_as_root<T>(
    data: &Path,
    restore: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let is_service = rustix::process::geteuid().is_root()
        && unit::data_directory().is_some_and(|service| service == data)
        && !unit::runs_as_root();
    // The package's unit alone does not show that the service is in use.
    let is_in_use = Path::new(unit::PATH).exists() || data.exists() && !directory::is_own(data);
    if !is_service || !is_in_use {
        return restore.await;
    }

    if data.exists() {
        // A directory that holds a node must keep its owner.
        directory::Directory::check_restorable(data)?;
        give_to_root(&[data])?;
    }
    let result = restore.await;

    if data.exists() {
        let owned = with_pool(data)?;
        return_to_user(&Vec::from_iter(owned.iter().map(PathBuf::as_path)))?;
    }
    result
}

/// A data directory, and the node's directories on the mounted disks of its pool.
fn with_pool(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut paths = vec![data.to_owned()];
    paths.extend(pool_directories(data)?.into_iter().filter(|path| path.exists()));
    Ok(paths)
}

/// Whether a directory exists and contains more than a new file system does.
fn has_files(path: &Path) -> io::Result<bool> {
    if !path.try_exists()? {
        return Ok(false);
    }
    for entry in fs::read_dir(path)? {
        if entry?.file_name() != "lost+found" {
            return Ok(true);
        }
    }
    Ok(false)
}

fn advice(path: &Path, as_root: bool, has_user: bool) -> Result<String, Failure> {
    let has = |name| path.join(name).exists();
    if !(directory::is_stead(path)? || has("stead.toml") || has("stead-blocks.json") || has("stead-disk")) {
        return Ok("choose a new or empty directory".into());
    }
    let command = match (as_root, has_user) {
        (true, _) => "chown root:",
        _ if has("compute") => {
            return Ok(
                "it has the files of containers, so add `--enable apps` to run the node as root".into()
            );
        }
        (false, true) => "chown -R stead:",
        (false, false) => "useradd --system --user-group stead; chown -R stead:",
    };
    let paths = Vec::from_iter(with_pool(path)?.iter().map(|path| format!("'{}'", path.display())));
    Ok(format!("stop any node that uses it, then run: {command} {}", paths.join(" ")))
}

/// Root can use the files inside as they are. systemd also leaves them alone if the directory has the right owner.
pub(super) fn give_to_root(directories: &[&Path]) -> Result<(), Failure> {
    directories.iter().try_for_each(|path| {
        std::os::unix::fs::chown(path, Some(0), Some(0)).map_err(|error| {
            Failure::io(format_args!("cannot change the owner of {}", path.display()), &error)
        })
    })
}

/// Undoes [`give_to_root`], also for the files that root has created since.
pub(super) fn return_to_user(directories: &[&Path]) -> Result<(), Failure> {
    let owner = format!("{USER}:");
    for path in directories {
        let (top, compute) = (path.to_string_lossy(), path.join("compute"));
        let below = ["-H", &top, "-mindepth", "1", "-path", &compute.to_string_lossy(), "-prune", "-o"];
        // A hard link could name a file of root's outside the directory.
        let of_root = ["-user", "root", "(", "-type", "d", "-o", "-links", "1", ")"];
        let chown = ["-exec", "chown", "--no-dereference", &owner, "{}", "+"];
        execute("find", &[&below[..], &of_root, &chown].concat())?;
        execute("chown", &[&owner, &top])?;
    }
    Ok(())
}
