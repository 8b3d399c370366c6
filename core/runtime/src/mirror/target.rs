//! Writes to one copy, through the owner of its disk.

use super::Manifest;
use crate::durable::{PRIVATE, sync_parent};
use crate::owner::Owner;
use bytes::Bytes;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once, OnceLock};

const CHUNK_BYTES: u64 = 2 << 20;

/// One copy of a data directory.
pub struct Target {
    root: PathBuf,
    owner: Owner,
    failure: OnceLock<io::Error>,
    on_retire: Box<dyn Fn() + Send + Sync>,
    retired: Once,
}

/// A change to one file. Each is durable when it returns.
#[derive(Clone)]
pub(super) enum Change {
    CreateDirectory,
    CreateFile,
    Write { offset: u64, bytes: Bytes },
    Truncate(u64),
    RenameFrom(PathBuf),
    Manifest(Arc<Manifest>),
    Remove,
}

impl Target {
    /// `root` must exist. `on_retire` must record that the copy is outdated: no write proceeds without the copy until
    /// it returns, so it must not write mirrored files itself.
    pub fn new(root: PathBuf, owner: Owner, on_retire: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            root,
            owner,
            failure: OnceLock::new(),
            on_retire: Box::new(on_retire),
            retired: Once::new(),
        })
    }

    /// Whether the copy has received every change.
    pub fn is_current(&self) -> bool {
        self.failure.get().is_none()
    }

    /// Fails with the reason why the copy was retired.
    pub fn check(&self) -> io::Result<()> {
        match self.failure.get() {
            Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
            None => Ok(()),
        }
    }

    /// Stops updating the copy.
    pub fn retire(&self, reason: io::Error) {
        let reason = self.failure.get_or_init(|| reason);
        self.retired.call_once(|| {
            tracing::warn!(copy = %self.root.display(), %reason, "stopped updating a copy of the log");
            (self.on_retire)();
        });
    }
}

impl Change {
    /// Opens the file by its path each time, so that it fails if the disk was unmounted.
    fn make(self, root: &Path, name: &Path) -> io::Result<()> {
        let path = root.join(name);
        let parent = name.parent().unwrap_or(Path::new(""));
        let mut options = File::options();
        options.write(true).mode(PRIVATE);
        match self {
            Self::Remove | Self::Truncate(_) if !path.try_exists()? => return fs::metadata(root).map(drop),
            Self::Write { offset, bytes } => {
                let file = options.open(&path)?;
                file.write_all_at(&bytes, offset)?;
                return file.sync_data();
            }
            Self::Truncate(length) => {
                let file = options.open(&path)?;
                file.set_len(length.min(file.metadata()?.len()))?;
                return file.sync_data();
            }
            Self::CreateDirectory => return create_directories(root, name),
            Self::CreateFile => {
                create_directories(root, parent)?;
                options.create(true).open(&path)?;
            }
            Self::Manifest(manifest) => return manifest.write(root),
            Self::RenameFrom(old) => fs::rename(root.join(old), &path)?,
            Self::Remove if path.is_dir() => fs::remove_dir_all(&path)?,
            Self::Remove => fs::remove_file(&path)?,
        }
        sync_parent(&path)
    }
}

/// Never creates `root`, which would write to a bare mount point.
fn create_directories(root: &Path, name: &Path) -> io::Result<()> {
    let mut path = root.to_owned();
    for part in name {
        path.push(part);
        match DirBuilder::new().mode(0o700).create(&path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            // Another thread may have created it without having synced yet.
            _ => sync_parent(&path)?,
        }
    }
    Ok(())
}

/// Makes a change in all copies at once, and runs `meanwhile` on this thread.
pub(super) fn apply<T>(
    targets: &[Arc<Target>],
    name: &Path,
    change: Change,
    meanwhile: impl FnOnce() -> T,
) -> T {
    let mut running = Vec::new();
    for target in targets.iter().filter(|target| !target.retired.is_completed()) {
        let change = change.clone();
        let root = target.root.clone();
        let name = name.to_owned();
        // A copy that missed one change must not get later ones.
        let pending = target.check().map(|()| target.owner.submit(move || change.make(&root, &name)));
        running.push((target, pending));
    }
    let result = meanwhile();
    for (target, pending) in running {
        if let Err(error) = pending.and_then(|pending| pending.wait()?) {
            target.retire(error);
        }
    }
    result
}

/// Copies a file from `offset` to its end, and returns that end.
pub(super) fn send_tail(
    targets: &[Arc<Target>],
    source: &Path,
    name: &Path,
    mut offset: u64,
) -> io::Result<u64> {
    let mut file = File::open(source)?;
    let end = file.metadata()?.len();
    if end < offset {
        return Err(io::Error::other(format!("{} was truncated", source.display())));
    }
    if targets.is_empty() {
        return Ok(end);
    }

    file.seek(io::SeekFrom::Start(offset))?;
    if offset == 0 {
        apply(targets, name, Change::CreateFile, || ());
    }
    loop {
        let mut chunk = Vec::new();
        let length = (&file).take(CHUNK_BYTES).read_to_end(&mut chunk)?;
        if length == 0 {
            return apply(targets, name, Change::Truncate(offset), || Ok(offset));
        }
        let bytes = chunk.into();
        apply(targets, name, Change::Write { offset, bytes }, || ());
        offset += length as u64;
    }
}
