//! The file system of an app's volume. Containers see its entry `data`, which is a directory or an imported file.

use super::seeds;
use bytes::Bytes;
use rustix::fs::{SeekFrom, seek};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use stead_engine::archive;
use stead_engine::programs::{command, output};
use stead_engine::{if_present, try_list};
use stead_module::Failure;
use stead_runtime::blocking;
use stead_volumes::Volumes;
use stead_workload::{Mount, Seed};

pub const DATA: &str = "data";
/// Holds what containers must not see.
pub const STATE: &str = "stead";
const DEFAULT_SIZE: u64 = 10 << 30;
const CHUNK_BYTES: u64 = 4 << 20;
/// From this size on, the default journal and superblock copies would take too much space.
const LARGE_BYTES: u64 = 100 << 30;

/// The files of a new volume.
pub struct Content {
    /// The container's root file system.
    pub rootfs: PathBuf,
    /// Whether the image's files are copied. A directory of the project hides them, as a bind mount does.
    pub copies_image: bool,
    pub seed: Option<Seed>,
    /// Replaces the user and group of its directory.
    pub owner: Option<u32>,
}

/// A file system that Stead did not create is used whole.
pub fn visible_path(root: PathBuf) -> io::Result<PathBuf> {
    let has_state = if_present(root.join(STATE).metadata())?.is_some_and(|state| state.is_dir());
    let is_own = if_present(root.join(DATA).symlink_metadata())?
        .is_some_and(|data| data.is_dir() || (data.is_file() && has_state))
        && try_list(&root)?.iter().all(|name| [DATA, STATE, "lost+found"].contains(&name.as_str()));
    Ok(if is_own { root.join(DATA) } else { root })
}

/// The file or directory that an archive has unpacked.
pub fn only_entry(directory: &Path) -> io::Result<PathBuf> {
    match &fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?[..] {
        [entry] if entry.file_type()?.is_dir() || entry.file_type()?.is_file() => Ok(entry.path()),
        _ => Err(io::Error::other("the archive must have one top-level file or directory")),
    }
}

/// Creates a sparse file with a file system, which has the files in `content`.
pub async fn create(image: &Path, size: u64, content: Option<&Path>) -> io::Result<()> {
    File::create(image)?.set_len(size)?;
    let mut mkfs = stead_engine::ext4::mkfs();
    mkfs.arg("-Elazy_journal_init=1,lazy_itable_init=1");
    if size >= LARGE_BYTES {
        mkfs.args(["-Jsize=128", "-Osparse_super2"]);
    }
    mkfs.args(content.into_iter().flat_map(|content| ["-d".as_ref(), content]));
    output(mkfs.arg(image), "").await.map(drop)
}

/// Creates a volume with its seed, or with the image's files at the mount's target, as Docker does. The volume appears
/// complete or not at all, so an existing one is never formatted.
pub async fn create_volume(
    volumes: &Volumes,
    directory: &Path,
    mount: &Mount,
    content: &Content,
) -> Result<(), Failure> {
    let size = mount.size_bytes.unwrap_or(DEFAULT_SIZE) & !4095;
    let format = async {
        let scratch = tempfile::tempdir_in(directory)?;
        let (files, image) = (scratch.path().join("files"), scratch.path().join("image"));
        archive::create_public(&files)?;
        match content.seed.clone() {
            Some(seed) => {
                let files = files.clone();
                blocking(move || seeds::install(&files, &seed)).await?;
            }
            None => {
                copy_from_image(&content.rootfs, &mount.target, &files.join(DATA), content.copies_image)
                    .await?
            }
        }
        std::os::unix::fs::lchown(files.join(DATA), content.owner, content.owner)?;
        create(&image, size, Some(&files)).await?;
        File::open(image)
    };
    let image = format
        .await
        .map_err(|error| Failure::io(format_args!("cannot create volume {}", mount.source), &error))?;
    volumes.create_sparse(&mount.source, size, extents(&image)).await
}

/// Gives a path the owner and mode of another.
pub fn copy_access(from: &Metadata, to: &Path) -> io::Result<()> {
    std::os::unix::fs::chown(to, Some(from.uid()), Some(from.gid()))?;
    fs::set_permissions(to, from.permissions())
}

/// Without `with_files`, it copies only the directory's owner and mode.
pub async fn copy_from_image(rootfs: &Path, target: &str, data: &Path, with_files: bool) -> io::Result<()> {
    archive::create_public(data)?;
    let Some(source) = if_present(archive::locate(rootfs, target.as_ref()))? else {
        return Ok(());
    };
    match source.metadata()? {
        metadata if !metadata.is_dir() => Ok(()),
        metadata if !with_files => copy_access(&metadata, data),
        _ => {
            let mut copy = command("cp", ["--archive", "--no-target-directory"]);
            output(copy.arg(fs::read_link(archive::proc_path(&source))?).arg(data), "").await.map(drop)
        }
    }
}

/// The data of a sparse file.
pub fn extents(file: &File) -> impl Iterator<Item = Result<(u64, Bytes), Failure>> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        let start = match seek(file, SeekFrom::Data(offset)) {
            Err(rustix::io::Errno::NXIO) => return None,
            start => start,
        };
        let read = start.map_err(io::Error::from).and_then(|start| {
            offset = seek(file, SeekFrom::Hole(start))?.min(start + CHUNK_BYTES);
            let mut data = vec![0; (offset - start) as usize];
            file.read_exact_at(&mut data, start).map(|()| (start, data.into()))
        });
        Some(read.map_err(|error| Failure::io("cannot read the new file system", &error)))
    })
}
