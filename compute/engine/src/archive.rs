//! Packs and unpacks tar archives whose contents are untrusted, without leaving their directory.

use crate::ignore::Rules;
use crate::stack::Stack;
use rustix::fs::{CWD, FileType, Mode, OFlags, ResolveFlags, XattrFlags, mknodat, openat2, setxattr};
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tar::{EntryType, Header};

const MAX_BYTES: u64 = 64 << 30;
const MAX_ENTRIES: usize = 2_000_000;
const MAX_DEPTH: usize = 100;
/// Unpacking stops before it fills the disk.
const RESERVE_BYTES: u64 = 512 << 20;

/// A path that leads to an open file, whatever happens to its name.
pub fn proc_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Finds `path` as if `root` were the root directory, so that no link or `..` leaves it. Use it with [`proc_path`].
pub fn locate(root: &Path, path: &Path) -> io::Result<File> {
    let (flags, resolve) =
        (OFlags::PATH | OFlags::CLOEXEC, ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS);
    loop {
        // The kernel asks for a retry if anything was renamed or mounted meanwhile.
        match openat2(File::open(root)?, Path::new(".").join(path), flags, Mode::empty(), resolve) {
            Err(rustix::io::Errno::AGAIN) => {}
            opened => return Ok(opened?.into()),
        }
    }
}

/// Reads a regular file of at most `limit` bytes below `root`.
pub fn read_text(root: &Path, path: &Path, limit: u64) -> io::Result<String> {
    let file = locate(root, path)?;
    match file.metadata()? {
        metadata if metadata.is_file() && metadata.len() <= limit => {
            io::read_to_string(File::open(proc_path(&file))?.take(limit))
        }
        _ => Err(io::Error::other(format!("not a regular file of at most {} KiB", limit >> 10))),
    }
}

/// Creates a directory that everybody may read, whatever the umask.
pub fn create_public(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o755))
}

/// Creates a directory below `root` that every user may write to, unless the path exists.
pub(crate) fn create_sticky(root: &Path, name: &Path) -> io::Result<()> {
    if locate(root, name).is_ok() {
        return Ok(());
    }
    let path = Stack::new(root).destination(name)?;
    fs::create_dir(&path)?;
    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o1777))
}

fn unpack_entry(entry: &mut tar::Entry<'_, impl Read>, stack: &mut Stack, is_layer: bool) -> io::Result<()> {
    let path = stack.destination(&entry.path()?)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match (name.strip_prefix(".wh.").filter(|_| is_layer), path.parent()) {
        _ if path == stack.root => return Ok(()),
        (Some(".wh..opq"), Some(parent)) => {
            return Ok(setxattr(parent, "trusted.overlay.opaque", b"y", XattrFlags::empty())?);
        }
        (Some("" | "." | ".."), _) => return Err(io::Error::other("invalid whiteout")),
        // A whiteout hides only lower layers, so an entry of this layer stays.
        (Some(hidden), _) => {
            match mknodat(CWD, path.with_file_name(hidden), FileType::CharacterDevice, Mode::empty(), 0) {
                Ok(()) | Err(rustix::io::Errno::EXIST) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
        _ => {}
    }
    if path.symlink_metadata().is_ok_and(|old| !old.is_dir()) {
        fs::remove_file(&path)?;
    }
    match entry.header().entry_type() {
        EntryType::Link => fs::hard_link(stack.link_target(&entry.link_name()?.unwrap_or_default())?, &path),
        EntryType::Char | EntryType::Block | EntryType::Fifo => Ok(()),
        EntryType::Regular if is_layer => {
            // Changing the owner clears the capabilities, so they come last.
            entry.unpack(&path)?;
            crate::capabilities::unpack(entry, &stack.root, &path)
        }
        _ => entry.unpack(&path).map(drop),
    }
}

/// Unpacks into a new directory that no other process writes to. For an image layer, whiteouts get overlayfs's form.
pub fn unpack(input: impl Read, root: &Path, is_layer: bool) -> io::Result<()> {
    unpack_onto(input, &mut Stack::new(root), is_layer)
}

pub(crate) fn unpack_onto(input: impl Read, stack: &mut Stack, is_layer: bool) -> io::Result<()> {
    let (mut archive, mut bytes) = (tar::Archive::new(input), 0u64);
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(rustix::process::geteuid().is_root());
    for (count, entry) in archive.entries()?.enumerate() {
        let mut entry = entry?;
        bytes = bytes.saturating_add(entry.size());
        if bytes > MAX_BYTES || count > MAX_ENTRIES {
            return Err(io::Error::other("the archive exceeds 64 GiB or two million entries"));
        }
        if stead_runtime::free_bytes(&stack.root)? < entry.size() + RESERVE_BYTES {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "unpacking must leave 512 MiB of the disk free",
            ));
        }
        let name = format!("{:.200}", entry.path()?.to_string_lossy());
        unpack_entry(&mut entry, stack, is_layer).map_err(crate::context(name))?;
    }
    Ok(())
}

fn append(
    builder: &mut tar::Builder<impl Write>,
    file: &File,
    name: &Path,
    times: bool,
    rules: Option<&Rules>,
) -> io::Result<()> {
    let (metadata, mut header) = (file.metadata()?, Header::new_gnu());
    header.set_mode(metadata.mode() & 0o777);
    header.set_mtime(if times { metadata.mtime().max(0) as u64 } else { 0 });
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(if metadata.is_file() { metadata.len() } else { 0 });
    if metadata.is_file() {
        // A file that shrinks meanwhile must still have the size in its header.
        let content = File::open(proc_path(file))?.chain(io::repeat(0)).take(metadata.len());
        builder.append_data(&mut header, name, content)
    } else if metadata.is_symlink() {
        header.set_entry_type(EntryType::Symlink);
        builder.append_link(
            &mut header,
            name,
            &*rustix::fs::readlinkat(file, "", Vec::new())?.to_string_lossy(),
        )
    } else if metadata.is_dir() && name.components().count() <= MAX_DEPTH {
        header.set_entry_type(EntryType::Directory);
        // An entry for the destination itself would change the owner and mode of a directory such as /tmp.
        let mut children = fs::read_dir(proc_path(file))?
            .map(|entry| Ok(entry?.file_name()))
            .collect::<io::Result<Vec<_>>>()?;
        children.sort();
        children.iter().try_for_each(|child| {
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let opened = File::from(rustix::fs::openat(file, child, flags, Mode::empty())?);
            let (metadata, name) = (opened.metadata()?, name.join(child));
            let (text, kind) = (name.to_string_lossy(), metadata.file_type());
            let is_special = !kind.is_dir() && !kind.is_file() && !kind.is_symlink();
            match rules.filter(|rules| is_special || rules.excludes(&text)) {
                Some(rules) if kind.is_dir() && rules.may_include_below(&text) => {}
                Some(_) => return Ok(()),
                None if kind.is_dir() => {
                    header.set_mode(metadata.mode() & 0o777);
                    builder.append_data(&mut header.clone(), &name, io::empty())?;
                }
                None => {}
            }
            append(builder, &opened, &name, times, rules)
        })
    } else {
        Err(io::Error::other(format!("{} is a special file, or nested too deeply", name.display())))
    }
}

/// Packs pairs of a path below `root` and its name in the archive, all owned by root. Without `times`, equal content
/// gives an equal archive.
pub fn pack(root: &Path, paths: &[(PathBuf, PathBuf)], output: impl Write, times: bool) -> io::Result<()> {
    let mut builder = tar::Builder::new(io::BufWriter::new(output));
    for (source, name) in paths {
        let name = name.strip_prefix("/").unwrap_or(name);
        locate(root, source)
            .and_then(|file| append(&mut builder, &file, name, times, None))
            .map_err(crate::context(source.display()))?;
    }
    builder.into_inner()?.flush()
}

/// Packs a build context like [`pack`], without times, special files and excluded paths. See [`locate`] for `directory`.
pub fn pack_context(directory: &File, rules: &Rules, output: impl Write) -> io::Result<()> {
    let mut builder = tar::Builder::new(io::BufWriter::new(output));
    append(&mut builder, directory, Path::new(""), false, Some(rules))?;
    builder.into_inner()?.flush()
}
