//! Reads the source of an import, with GNU tar. An import fails if the source changes meanwhile.

use base64::prelude::{BASE64_STANDARD, Engine};
use futures::TryStreamExt;
use http::Method;
use sha2::{Digest, Sha256};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::process::{Output, Stdio};
use stead_cli::client::{self, Url};
use stead_cli::progress;
use stead_module::{Failure, codes};
use stead_runtime::blocking;
use stead_scheduler::cli::Remote;
use stead_workload::Seed;
use tokio::process::Command;
use tokio_util::io::ReaderStream;

/// Larger sources are not worth compressing to see whether they fit into a revision.
const MAX_SEED_BYTES: u64 = 2 << 20;
/// The least space that an entry takes.
const ENTRY_BYTES: u64 = 512;

/// A summary of a file or a directory tree.
#[derive(Default, PartialEq)]
pub struct Listing {
    pub bytes: u64,
    /// Changes with any name, size, owner, mode or modification time.
    pub fingerprint: String,
    entries: u64,
    /// It has pipes, devices or extended attributes, which only an upload keeps.
    is_special: bool,
}

pub fn short_hash(bytes: &[u8]) -> String {
    hex::encode(&Sha256::digest(bytes)[..4])
}

fn unreadable(path: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::new(codes::LOCAL_FILE, format!("cannot import {}: {error}", path.display()))
        .next("stop the programs that write there, and run the command as a user who can read all of it; nothing was changed")
}

fn has_attributes(path: &Path) -> bool {
    let mut names = vec![0; 1024];
    let length = rustix::fs::llistxattr(path, &mut names[..]).unwrap_or(0);
    // Labels belong to the machine's policy.
    names[..length].split(|byte| *byte == 0).any(|name| !name.is_empty() && name != b"security.selinux")
}

impl Listing {
    fn walk(path: &Path, only_if_small: bool) -> io::Result<Option<Self>> {
        let (mut listing, mut hash) = (Self::default(), Sha256::new());
        if !path.metadata().map(|own| own.is_dir() || own.is_file())? {
            return Err(io::Error::other("it is not a file or directory; use --keep"));
        }
        for entry in walkdir::WalkDir::new(path.canonicalize()?).sort_by_file_name() {
            let entry = entry?;
            let (own, kind) = (entry.metadata()?, entry.file_type());
            let times = (!kind.is_dir()).then(|| (own.len(), own.mtime(), own.mtime_nsec()));
            hash.update(format!(
                "{:?}",
                (entry.depth(), entry.file_name(), own.mode(), own.uid(), own.gid(), times)
            ));
            listing.bytes += if kind.is_file() { own.len().min(own.blocks() * 512 + 4096) } else { 0 };
            listing.entries += 1;
            let is_sparse = kind.is_file() && own.len() > MAX_SEED_BYTES;
            listing.is_special = listing.is_special
                || is_sparse
                || kind.is_fifo()
                || kind.is_block_device()
                || kind.is_char_device()
                || has_attributes(entry.path());
            if only_if_small && !listing.suits_a_seed() {
                return Ok(None);
            }
        }
        listing.fingerprint = short_hash(&hash.finalize());
        Ok(Some(listing))
    }

    /// `None` if the path does not exist, or if it is too large for a seed and `only_if_small` is set.
    pub async fn read(path: &Path, only_if_small: bool) -> Result<Option<Self>, Failure> {
        // A broken link may lead to a disk that is not mounted.
        if path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            return Ok(None);
        }
        let own = path.to_owned();
        blocking(move || Self::walk(&own, only_if_small)).await.map_err(|error| unreadable(path, error))
    }

    pub fn suits_a_seed(&self) -> bool {
        !self.is_special && self.bytes + self.entries * ENTRY_BYTES <= MAX_SEED_BYTES
    }
}

/// The command that writes an archive with one top-level entry.
fn tar(path: &Path, options: &str) -> Result<Command, Failure> {
    let (source, mut tar) =
        (path.canonicalize().map_err(|error| unreadable(path, error))?, Command::new("tar"));
    let (parent, name) = source
        .parent()
        .zip(source.file_name())
        .ok_or_else(|| unreadable(path, "it is the root directory"))?;
    tar.args(
        "--create --file=- --numeric-owner --warning=no-file-ignored --no-unquote"
            .split(' ')
            .chain(options.split(' ')),
    );
    tar.arg("--").arg(name).current_dir(parent).env_remove("TAR_OPTIONS").env_remove("GZIP");
    tar.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    Ok(tar)
}

fn finished(path: &Path, output: io::Result<Output>) -> Result<Vec<u8>, Failure> {
    let output = output.map_err(|error| unreadable(path, format_args!("cannot run GNU tar: {error}")))?;
    match output.status.success() {
        true => Ok(output.stdout),
        false => {
            Err(unreadable(path, format_args!("{:.400}", String::from_utf8_lossy(&output.stderr).trim())))
        }
    }
}

pub async fn seed(path: &Path) -> Result<Seed, Failure> {
    let output = tar(path, "--format=gnu --sort=name --gzip")?.output().await;
    let archive = BASE64_STANDARD.encode(finished(path, output)?);
    Ok(Seed { archive })
}

/// A seed with an empty directory.
pub fn empty_seed() -> Result<Seed, Failure> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Directory);
    header.set_mode(0o755);
    header.set_size(0);
    header.set_uid(0);
    header.set_gid(0);

    let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), Default::default()));
    let packed = archive
        .append_data(&mut header, "empty", io::empty())
        .and_then(|()| archive.into_inner()?.finish())
        .map_err(|error| Failure::io("cannot pack a directory", &error))?;
    Ok(Seed { archive: BASE64_STANDARD.encode(packed) })
}

pub async fn upload(remote: &Remote<'_>, url: Url, path: &Path) -> Result<(), Failure> {
    let before = Listing::read(path, false).await?;
    let mut command = tar(
        path,
        "--format=posix --sparse --acls --xattrs --xattrs-include=* --xattrs-exclude=security.selinux",
    )?;
    let mut child =
        command.spawn().map_err(|error| unreadable(path, format_args!("cannot run GNU tar: {error}")))?;
    let archive = child.stdout.take().ok_or_else(|| unreadable(path, "tar has no output"))?;
    let bar =
        progress::bytes("importing", before.as_ref().map_or(0, |listing| listing.bytes), remote.global.json);
    let counter = bar.clone();
    let body = client::streamed(
        ReaderStream::with_capacity(archive, 1 << 20)
            .inspect_ok(move |chunk| counter.inc(chunk.len() as u64)),
    );
    let send = remote.client.send(client::request(Method::PUT, url, body)?);
    let (sent, output) = tokio::join!(send, child.wait_with_output());
    bar.finish_and_clear();

    // A refusal closes the pipe, and SIGPIPE then kills tar. If tar exits by itself, its error is the cause.
    let was_killed = output.as_ref().is_ok_and(|output| output.status.code().is_none());
    let read = finished(path, output);
    if was_killed {
        sent.and(read)?;
    } else {
        read.and(sent)?;
    }

    match Listing::read(path, false).await? == before {
        true => Ok(()),
        false => Err(unreadable(path, "it has changed during the import")),
    }
}
