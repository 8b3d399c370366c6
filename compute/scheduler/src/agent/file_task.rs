//! Work on the files of a mounted volume, in a process of its own.
//!
//! A volume's I/O needs the node, and cannot be interrupted. If a thread of the node were waiting for it during a
//! crash, the process could never exit, and so never start again.

use super::format::{copy_access, copy_from_image};
use super::seeds;
use crate::copy;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use stead_engine::archive;
use stead_engine::programs::{command, output, run};
use stead_workload::Seed;
use tokio::process::Command;

#[derive(Serialize, Deserialize)]
pub enum FileTask {
    /// Applies the seed on standard input, and prints the name of a file that prevents it.
    Refresh { root: PathBuf },
    /// Mounts a path while it is open, so that a container cannot replace it with a link before the runtime uses it.
    Bind { root: PathBuf, subpath: String, point: PathBuf },
    /// Creates a directory with the image's files at `target`, unless it exists.
    CopyFromImage { directory: PathBuf, rootfs: PathBuf, target: String },
    /// Writes an archive to standard output.
    Pack { root: PathBuf, path: PathBuf },
    /// Reads an archive from standard input.
    Unpack { root: PathBuf, path: PathBuf },
}

/// Opens a path below `root`, and creates missing directories. No link leads outside the root.
fn open_inside(root: &Path, path: &str) -> io::Result<File> {
    let (mut current, mut walked) = (archive::locate(root, "".as_ref())?, PathBuf::new());
    for part in path.split('/') {
        walked.push(part);
        let is_new = fs::create_dir(archive::proc_path(&current).join(part)).is_ok();
        let next = archive::locate(root, &walked)?;
        if is_new {
            copy_access(&current.metadata()?, &archive::proc_path(&next))?;
        }
        current = next;
    }
    Ok(current)
}

impl FileTask {
    /// The command that performs it.
    pub fn command(&self) -> io::Result<Command> {
        Ok(command("/proc/self/exe", ["compute", "file-task", &serde_json::to_string(self)?]))
    }

    pub async fn spawn(&self) -> io::Result<()> {
        output(&mut self.command()?, "").await.map(drop)
    }

    /// See [`seeds::refresh`].
    pub async fn refresh(root: PathBuf, seed: &Seed) -> io::Result<Option<String>> {
        let printed = output(&mut Self::Refresh { root }.command()?, &serde_json::to_string(seed)?).await?;
        Ok(serde_json::from_str(&printed)?)
    }

    /// Performs the task of a [command](Self::command) in this process.
    pub async fn perform(text: &str) -> io::Result<()> {
        match serde_json::from_str(text)? {
            Self::Refresh { root } => {
                let conflict = seeds::refresh(&root, &serde_json::from_reader(io::stdin().lock())?)?;
                Ok(serde_json::to_writer(io::stdout(), &conflict)?)
            }
            Self::Bind { root, subpath, point } => {
                let source = open_inside(&root, &subpath)?;
                if source.metadata()?.is_dir() { fs::create_dir(&point) } else { fs::write(&point, "") }?;
                let path = format!("/proc/{}/fd/{}", std::process::id(), source.as_raw_fd());
                run("mount", &[&"--no-canonicalize", &"--bind", &path, &point]).await.map(drop)
            }
            Self::CopyFromImage { directory, .. } if directory.exists() => Ok(()),
            Self::CopyFromImage { directory, rootfs, target } => {
                let partial = directory.with_extension("partial");
                copy_from_image(&rootfs, &target, &partial, true).await?;
                fs::rename(partial, directory)
            }
            Self::Pack { root, path } => copy::pack(&root, &path, io::stdout().lock()),
            Self::Unpack { root, path } => copy::unpack(io::stdin().lock(), &root, &path),
        }
    }
}
