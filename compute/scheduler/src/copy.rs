//! The archives of `stead app cp`. Both functions stay below a root directory that a container may be changing.

use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxAttributes, StatxFlags};
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, fchown};
use std::path::{Component, Path, PathBuf};
use stead_engine::archive::{locate, proc_path};
use stead_engine::context;
use tar::{EntryType, Header};

const MAX_DEPTH: usize = 100;

fn append(builder: &mut tar::Builder<impl Write>, file: &File, name: &Path) -> io::Result<()> {
    let (metadata, mut header) = (file.metadata()?, Header::new_gnu());
    header.set_metadata(&metadata);
    if metadata.is_file() {
        // A file that shrinks meanwhile must still have the size in its header.
        builder.append_data(
            &mut header,
            name,
            File::open(proc_path(file))?.chain(io::repeat(0)).take(metadata.len()),
        )
    } else if metadata.is_symlink() {
        builder.append_link(
            &mut header,
            name,
            &*rustix::fs::readlinkat(file, "", Vec::new())?.to_string_lossy(),
        )
    } else if !metadata.is_dir() {
        // Sockets, pipes and devices have no content.
        Ok(())
    } else if name.components().count() > MAX_DEPTH {
        Err(io::Error::other(format!("the limit is {MAX_DEPTH} levels of directories")))
    } else {
        builder.append_data(&mut header, name, io::empty())?;
        fs::read_dir(proc_path(file))?.try_for_each(|child| {
            let child = child?.file_name();
            let opened = rustix::fs::openat(
                file,
                &child,
                OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
                Mode::empty(),
            )?;
            append(builder, &opened.into(), &name.join(child))
        })
    }
}

/// Packs a file or directory under its own name.
pub fn pack(root: &Path, path: &Path, output: impl Write) -> io::Result<()> {
    let mut builder = tar::Builder::new(io::BufWriter::new(output));
    let name = path.file_name().ok_or_else(|| io::Error::other("name a file or directory below /"))?;
    let file = locate(root, path).and_then(refuse_kernel_files).map_err(context(path.display()))?;
    append(&mut builder, &file, name.as_ref()).map_err(context(path.display()))?;
    builder.into_inner()?.flush()
}

/// This process has privileges that the container lacks.
fn refuse_kernel_files(file: File) -> io::Result<File> {
    match rustix::fs::fstatfs(&file)?.f_type {
        rustix::fs::PROC_SUPER_MAGIC => Err(io::Error::other("files in /proc cannot be copied")),
        _ => Ok(file),
    }
}

/// Replacing a mount point from outside its container would detach the mount.
fn is_mount_point(path: &Path) -> bool {
    let status = rustix::fs::statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Replaces a file once all of its content has arrived. A file that is a mount point is overwritten.
fn write_file(
    entry: &mut tar::Entry<'_, impl Read>,
    directory: &Path,
    path: &Path,
    owner: Option<(u32, u32)>,
) -> io::Result<()> {
    let (size, mode, modified) = (entry.size(), entry.header().mode()?, entry.header().mtime()?);
    let mut receive = |file: &mut File| match io::copy(entry, file)? == size {
        true => file.rewind(),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    };
    if is_mount_point(path) {
        let mut content = tempfile::tempfile()?;
        receive(&mut content)?;
        let flags = OFlags::WRONLY | OFlags::TRUNC | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut mounted = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        return io::copy(&mut content, &mut mounted).and_then(|_| mounted.sync_all());
    }
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    receive(file.as_file_mut())?;
    owner.map_or(Ok(()), |(uid, gid)| fchown(file.as_file(), Some(uid), Some(gid)))?;
    file.as_file().set_permissions(Permissions::from_mode(mode & 0o777))?;
    file.as_file()
        .set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(modified.min(1 << 40)))?;
    // The content must be durable before it replaces the old file. The caller syncs the directory.
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

fn unpack_entry(entry: &mut tar::Entry<'_, impl Read>, root: &Path, path: &Path) -> io::Result<()> {
    let parent = refuse_kernel_files(locate(root, path.parent().unwrap_or(path))?)?;
    let (directory, metadata) = (proc_path(&parent), parent.metadata()?);
    let target = directory.join(path.file_name().unwrap_or_default());
    // New files belong to the owner of their directory, so that an app without root can use them.
    let owner = rustix::process::geteuid().is_root().then(|| (metadata.uid(), metadata.gid()));
    match entry.header().entry_type() {
        EntryType::Regular => write_file(entry, &directory, &target, owner)?,
        EntryType::Symlink if is_mount_point(&target) => {
            return Err(io::Error::other("a link cannot replace a mount"));
        }
        EntryType::Symlink => {
            stead_engine::ignore_missing(fs::remove_file(&target))?;
            std::os::unix::fs::symlink(entry.link_name()?.unwrap_or_default(), &target)?;
        }
        EntryType::Directory if locate(root, path).is_ok_and(|old| proc_path(&old).is_dir()) => return Ok(()),
        EntryType::Directory => {
            fs::create_dir(&target)?;
            let new = locate(root, path)?;
            owner.map_or(Ok(()), |(uid, gid)| chown(proc_path(&new), Some(uid), Some(gid)))?;
            fs::set_permissions(
                proc_path(&new),
                Permissions::from_mode(entry.header().mode()? & 0o777 | 0o700),
            )?;
        }
        _ => return Err(io::Error::other("not a file, directory or symbolic link")),
    }
    File::open(directory)?.sync_all()
}

/// Unpacks the result of [`pack`] into `destination` if that is a directory, and else under that name.
pub fn unpack(input: impl Read, root: &Path, destination: &Path) -> io::Result<()> {
    let is_directory = locate(root, destination).is_ok_and(|file| proc_path(&file).is_dir());
    if !is_directory && destination.as_os_str().as_encoded_bytes().ends_with(b"/") {
        return Err(io::Error::other(format!("{} is not a directory", destination.display())));
    }
    for entry in tar::Archive::new(input).entries()? {
        let mut entry = entry?;
        let name = entry.path()?.into_owned();
        if !name.components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(io::Error::other("the archive has an invalid path"));
        }
        let path = PathBuf::from_iter(
            destination.components().chain(name.components().skip(usize::from(!is_directory))),
        );
        unpack_entry(&mut entry, root, &path).map_err(context(path.display()))?;
    }
    Ok(())
}
