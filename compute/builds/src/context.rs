//! Reads a build's files on the client. Nothing is written to their directory.

use crate::encryption::EncryptedContext;
use crate::{digest_of, invalid};
use std::fs::File;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use stead_engine::archive;
use stead_engine::ignore::Rules;
use stead_module::Failure;
use stead_workload::Build;

const MAX_TEXT_BYTES: u64 = 256 << 10;

/// A packed context.
pub struct Context {
    pub dockerfile: String,
    /// A temporary file.
    pub archive: File,
    pub digest: String,
    pub bytes: u64,
    pub encrypted: EncryptedContext,
    /// A temporary file.
    pub encrypted_archive: File,
}

/// Finds a file. If the build has a root, neither `..` nor a link leads out of it.
fn locate(build: &Build, path: &Path) -> io::Result<File> {
    let root = Path::new(build.root.as_deref().unwrap_or("/"));
    let inside = path.strip_prefix(root).map_err(|_| io::Error::other("it is outside the workspace"))?;
    archive::locate(root, inside)
}

/// The first of these files that exists, with its text.
fn read_first(build: &Build, paths: Vec<PathBuf>) -> Result<Option<(PathBuf, String)>, Failure> {
    let read = |path: &Path| {
        let file = locate(build, path)?;
        match file.metadata()? {
            metadata if metadata.is_file() && metadata.len() <= MAX_TEXT_BYTES => {
                std::fs::read(archive::proc_path(&file))
            }
            _ => Err(io::Error::other("it is not a regular file of at most 256 KiB")),
        }
    };
    for path in paths {
        match read(&path) {
            Ok(bytes) => return Ok(Some((path, String::from_utf8_lossy(&bytes).into_owned()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Failure::io(path.display(), &error)),
        }
    }
    Ok(None)
}

/// Blocks.
pub fn pack(build: &Build) -> Result<Context, Failure> {
    let unreadable =
        |error| Failure::io(format_args!("cannot read the build context {}", build.context), &error);
    let path = std::path::absolute(&build.context).map_err(unreadable)?;
    let directory = locate(build, &path).map_err(unreadable)?;
    if !directory.metadata().map_err(unreadable)?.is_dir() {
        return Err(invalid(format!("the build context {} is not a directory", build.context)));
    }
    let mut ignore_files = vec![path.join(".dockerignore"), path.join(".containerignore")];
    let dockerfile = match &build.dockerfile_inline {
        Some(text) => text.clone(),
        None => {
            let names =
                build.dockerfile.as_deref().map_or(vec!["Dockerfile", "Containerfile"], |name| vec![name]);
            let found = read_first(build, names.iter().map(|name| path.join(name)).collect())?;
            let (file, text) =
                found.ok_or_else(|| invalid(format!("{} does not exist", path.join(names[0]).display())))?;
            ignore_files.insert(0, format!("{}.dockerignore", file.display()).into());
            text
        }
    };
    let (file, text) = read_first(build, ignore_files)?.unwrap_or_default();
    let rules = Rules::parse(&text).map_err(|problem| invalid(format!("{}: {problem}", file.display())))?;
    let pack = || {
        let mut archive = tempfile::tempfile()?;
        archive::pack_context(&directory, &rules, &archive)?;
        let bytes = archive.stream_position()?;
        archive.rewind()?;
        let digest = digest_of(&archive)?;
        archive.rewind()?;

        let (encrypted, encrypted_archive) = EncryptedContext::create(&archive)?;
        Ok(Context { dockerfile, archive, digest, bytes, encrypted, encrypted_archive })
    };
    pack().map_err(unreadable)
}
