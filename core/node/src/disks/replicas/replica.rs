//! Reads and writes the files of one replica. An operation fails if its disk stalls.

use crate::disks::member::STALL_LIMIT;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use stead_runtime::durable::{PRIVATE, sync_parent};
use stead_runtime::mirror::{self, Listed, Manifest, Sum};
use stead_runtime::owner::Owner;

const CHUNK_BYTES: u64 = 2 << 20;

/// The data directory, or one of its copies.
pub struct Replica {
    pub root: PathBuf,
    pub role: Role,
    /// As it was when the replica was opened.
    pub manifest: Option<Manifest>,
    owner: Owner,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Original,
    /// A copy that has received every change.
    Current,
    /// A copy that provides only bytes that match a newer manifest.
    Outdated,
    /// An empty directory that is being filled from the others.
    New,
}

/// The content of a file, as consecutive ranges of that file in any replicas.
#[derive(Clone, Default)]
pub struct Content<'a>(Vec<Piece<'a>>);

#[derive(Clone)]
struct Piece<'a> {
    replica: &'a Replica,
    name: PathBuf,
    range: Range<u64>,
}

impl Replica {
    pub fn original(data: &Path) -> Self {
        Self::open(data.to_owned(), Owner::new(STALL_LIMIT), Role::Original)
    }

    pub fn open(root: PathBuf, owner: Owner, role: Role) -> Self {
        let mut replica = Self { root, role, manifest: None, owner };
        match replica.run(Path::new(""), Manifest::read) {
            Ok(manifest) => replica.manifest = manifest,
            Err(error) => tracing::warn!(%error, "ignoring the manifest of a replica"),
        }
        replica
    }

    fn run<T: Send + 'static>(
        &self,
        name: &Path,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let path = self.root.join(name);
        self.owner.run(move || work(&path))
    }

    pub fn position(&self) -> Option<u64> {
        self.manifest.as_ref().map(|manifest| manifest.position)
    }

    /// The entry of the replica's own manifest.
    pub fn listed(&self, name: &Path) -> Option<Listed> {
        self.manifest.as_ref()?.files.get(name).copied()
    }

    pub fn names(&self) -> io::Result<BTreeSet<PathBuf>> {
        self.run(Path::new(""), mirror::essential_files)
    }

    pub fn is_directory(&self, name: &Path) -> bool {
        self.run(name, |path| Ok(path.is_dir())).unwrap_or(false)
    }

    /// `None` if the file is missing or inaccessible.
    pub fn size(&self, name: &Path) -> Option<u64> {
        let metadata = self.run(name, |path| path.metadata()).ok()?;
        metadata.is_file().then_some(metadata.len())
    }

    /// This replica's version of a file.
    pub fn file(&self, name: &Path) -> Option<Content<'_>> {
        Some(Content::default().followed_by(self, name, self.size(name)?))
    }

    /// Fails if the disk returns an error for a file. It may then be intact, unlike one that is missing or differs.
    pub fn check_readable(&self, name: &Path) -> io::Result<()> {
        let size = self.run(name, |path| Ok(path.metadata()?.len()));
        match size.and_then(|size| Content::default().followed_by(self, name, size).sum()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                let path = self.root.join(name);
                Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display())))
            }
            _ => Ok(()),
        }
    }

    /// Whether this replica's file begins with the bytes of `sum`.
    pub fn begins_with(&self, name: &Path, sum: Sum) -> bool {
        self.size(name).is_some() && Content::default().followed_by(self, name, sum.length).matches(sum)
    }

    /// Never creates the replica's root, which would write to a bare mount point.
    pub fn create_directory(&self, name: &Path) -> io::Result<()> {
        let mut directory = PathBuf::new();
        for part in name {
            directory.push(part);
            self.run(&directory, |path| match DirBuilder::new().mode(0o700).create(path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
                result => result.and_then(|()| sync_parent(path)),
            })?;
        }
        Ok(())
    }

    fn create_parent(&self, name: &Path) -> io::Result<()> {
        self.create_directory(name.parent().unwrap_or(Path::new("")))
    }

    /// Writes the pieces that come from elsewhere, durably. With `is_whole`, the file ends after them.
    ///
    /// It writes in place, which needs no free space and keeps a file that is open for appending. Those bytes are
    /// damaged or outdated, so an interruption loses nothing.
    pub fn write(&self, name: &Path, content: &Content, is_whole: bool) -> io::Result<()> {
        let open =
            |path: &Path| File::options().write(true).create(true).truncate(false).mode(PRIVATE).open(path);
        self.create_parent(name)?;

        for piece in content.0.iter().filter(|piece| !piece.is_of(self, name)) {
            piece.read(|offset, chunk| {
                // One sync of a large file could exceed the stall limit.
                self.run(name, move |path| {
                    let file = open(path)?;
                    file.write_all_at(&chunk, offset)?;
                    file.sync_data()
                })
            })?;
        }

        let length = content.length();
        self.run(name, move |path| {
            let file = open(path)?;
            if is_whole {
                file.set_len(length)?;
            }
            file.sync_all()?;
            sync_parent(path)
        })
    }

    /// Shares a file with an earlier copy on the same disk, which takes neither time nor space.
    pub fn link(&self, name: &Path, earlier: &Self) -> io::Result<()> {
        let original = earlier.root.join(name);
        self.create_parent(name)?;
        self.run(name, move |path| fs::hard_link(original, path).and_then(|()| sync_parent(path)))
    }

    pub fn sync(&self, name: &Path) -> io::Result<()> {
        self.run(name, |path| File::open(path)?.sync_data())
    }

    /// Removes a file or a directory tree. Its absence is not an error.
    pub fn remove(&self, name: &Path) -> io::Result<()> {
        self.run(name, |path| {
            match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                result => result.and_then(|()| sync_parent(path)),
            }
        })
    }
}

impl Piece<'_> {
    fn is_of(&self, replica: &Replica, name: &Path) -> bool {
        self.replica.root == replica.root && self.name == name
    }

    fn read(&self, mut consume: impl FnMut(u64, Vec<u8>) -> io::Result<()>) -> io::Result<()> {
        for offset in self.range.clone().step_by(CHUNK_BYTES as usize) {
            let length = CHUNK_BYTES.min(self.range.end - offset);
            let chunk = self.replica.run(&self.name, move |path| {
                let mut chunk = vec![0; length as usize];
                File::open(path)?.read_exact_at(&mut chunk, offset)?;
                Ok(chunk)
            })?;
            consume(offset, chunk)?;
        }
        Ok(())
    }
}

impl<'a> Content<'a> {
    pub fn length(&self) -> u64 {
        self.0.last().map_or(0, |piece| piece.range.end)
    }

    /// Continues with a replica's file, up to `end`.
    #[must_use]
    pub fn followed_by(mut self, replica: &'a Replica, name: &Path, end: u64) -> Self {
        let range = self.length()..end;
        if !range.is_empty() {
            self.0.push(Piece { replica, name: name.to_owned(), range });
        }
        self
    }

    /// Whether the replica's file is exactly this content.
    pub fn is_file_of(&self, replica: &Replica, name: &Path) -> bool {
        self.0.iter().all(|piece| piece.is_of(replica, name)) && replica.size(name) == Some(self.length())
    }

    fn read(&self, mut consume: impl FnMut(&[u8])) -> io::Result<()> {
        self.0.iter().try_for_each(|piece| {
            piece.read(|_, chunk| {
                consume(&chunk);
                Ok(())
            })
        })
    }

    pub fn sum(&self) -> io::Result<Sum> {
        let mut sum = Sum::default();
        self.read(|chunk| sum.extend(chunk)).map(|()| sum)
    }

    pub fn bytes(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(self.length() as usize);
        self.read(|chunk| bytes.extend_from_slice(chunk)).map(|()| bytes)
    }

    /// Content that cannot be read does not match.
    pub fn matches(&self, sum: Sum) -> bool {
        self.sum().is_ok_and(|found| found == sum)
    }
}
