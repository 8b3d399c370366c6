//! Fits a new layer to the directories of its base image.
//!
//! A layer's directories hide the links, owners and modes of the lower ones. A layer with `bin/tool` would therefore
//! replace the link `/bin`, unless it is rewritten to `usr/bin/tool`.

use crate::layers::{Blocking, decompress};
use bytes::Bytes;
use futures::channel::mpsc;
use futures::{SinkExt, Stream};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::path::{Component, Path, PathBuf};
use stead_runtime::blocking;
use tar::{EntryType, Header};
use tokio::runtime::Handle;

/// Bounds the memory for the names in an image.
const MAX_BYTES: usize = 256 << 20;
const ENTRY_BYTES: usize = 128;
const MAX_PATH_BYTES: usize = 4096;
const MAX_LINKS: usize = 40;

enum Node {
    /// Its mode, user, group and modification time.
    Directory([u64; 4]),
    Link(PathBuf),
    File,
}

const DEFAULT_DIRECTORY: [u64; 4] = [0o755, 0, 0, 0];

/// The names in an image's file system.
#[derive(Default)]
pub struct Tree {
    /// With the number of the layer that added each.
    nodes: BTreeMap<PathBuf, (usize, Node)>,
    layer: usize,
    bytes: usize,
}

struct Output(Handle, mpsc::Sender<io::Result<Bytes>>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.block_on(self.1.send(Ok(Bytes::copy_from_slice(bytes))));
        sent.map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn problem<T>(path: &Path, text: &str) -> io::Result<T> {
    Err(io::Error::other(format!("/{:.200} {text}", path.to_string_lossy())))
}

fn plain(path: &Path) -> io::Result<PathBuf> {
    if path.as_os_str().len() > MAX_PATH_BYTES || path.components().any(|part| part == Component::ParentDir) {
        return problem(path, "is too long, or contains `..`");
    }
    Ok(path.components().filter(|part| matches!(part, Component::Normal(_))).collect())
}

fn node(entry: &tar::Entry<'_, impl Read>) -> io::Result<Node> {
    let header = entry.header();
    Ok(match header.entry_type() {
        EntryType::Directory => Node::Directory([
            header.mode()?.into(),
            header.uid().unwrap_or(0),
            header.gid().unwrap_or(0),
            header.mtime().unwrap_or(0),
        ]),
        EntryType::Symlink => Node::Link(entry.link_name()?.unwrap_or_default().into()),
        _ => Node::File,
    })
}

impl Tree {
    /// Applies the next layer of the image.
    pub async fn add_layer(
        mut self,
        content: impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static,
    ) -> io::Result<Self> {
        let input = Blocking::new(Handle::current(), content);
        blocking(move || self.read(decompress(input)?).map(|()| self)).await
    }

    /// Rewrites a tar archive as the next layer. Its paths follow the image's links, and existing directories keep
    /// their owners and modes.
    pub async fn fit(
        mut self,
        archive: impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static,
        layer: mpsc::Sender<io::Result<Bytes>>,
    ) -> io::Result<()> {
        let input = Blocking::new(Handle::current(), archive);
        let output = io::BufWriter::with_capacity(256 << 10, Output(Handle::current(), layer));
        blocking(move || self.rewrite(input, output)).await
    }

    fn get(&self, path: &Path) -> Option<&Node> {
        self.nodes.get(path).map(|(_, node)| node)
    }

    fn insert(&mut self, path: PathBuf, node: Node) -> io::Result<()> {
        let target = if let Node::Link(target) = &node { target.as_os_str().len() } else { 0 };
        self.bytes += ENTRY_BYTES + path.as_os_str().len() + target;
        if self.bytes > MAX_BYTES {
            return Err(io::Error::other("the image has too many files"));
        }
        if !matches!(node, Node::Directory(_)) {
            self.hide(&path, true);
        }
        self.nodes.insert(path, (self.layer, node));
        Ok(())
    }

    /// Removes what the lower layers have below `root`.
    fn hide(&mut self, root: &Path, includes_root: bool) {
        let below = self.nodes.range(root.to_owned()..).take_while(|(path, _)| path.starts_with(root));
        let hidden =
            below.filter(|(path, (layer, _))| *layer < self.layer && (includes_root || *path != root));
        for path in Vec::from_iter(hidden.map(|(path, _)| path.clone())) {
            self.nodes.remove(&path);
        }
    }

    fn read(&mut self, layer: impl Read) -> io::Result<()> {
        self.layer += 1;
        for entry in tar::Archive::new(layer).entries()? {
            let entry = entry?;
            let path = plain(&entry.path()?)?;
            let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
                continue;
            };
            for implied in parent.ancestors().filter(|path| path.parent().is_some()) {
                if !matches!(self.get(implied), Some(Node::Directory(_))) {
                    self.insert(implied.into(), Node::Directory(DEFAULT_DIRECTORY))?;
                }
            }
            match name.to_string_lossy().strip_prefix(".wh.") {
                Some(".wh..opq") => self.hide(parent, false),
                Some(hidden) => self.hide(&parent.join(hidden), true),
                None => self.insert(path.clone(), node(&entry)?)?,
            }
        }
        Ok(())
    }

    /// Follows all links in a path, which need not exist.
    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let (mut resolved, mut links) = (PathBuf::new(), 0);
        let mut pending = Vec::from_iter(path.components().rev());
        while let Some(part) = pending.pop() {
            match part {
                Component::RootDir => resolved.clear(),
                Component::ParentDir => _ = resolved.pop(),
                Component::Normal(name) => resolved.push(name),
                _ => {}
            }
            if let Some(Node::Link(target)) = self.get(&resolved) {
                links += 1;
                if links > MAX_LINKS {
                    return problem(path, "leads to a loop of links");
                }
                pending.extend(target.components().rev());
                resolved.pop();
            }
        }
        Ok(resolved)
    }

    /// Follows the links in a path's parent.
    fn locate(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(self.resolve(path.parent().unwrap_or(path))?.join(path.file_name().unwrap_or_default()))
    }

    fn is_directory(&self, path: &Path) -> bool {
        path.parent().is_none() || matches!(self.get(path), Some(Node::Directory(_)))
    }

    /// Writes the entries of a directory and its parents that are not `written` yet.
    fn write_directory(
        &self,
        builder: &mut tar::Builder<impl Write>,
        directory: &Path,
        written: &mut BTreeSet<PathBuf>,
    ) -> io::Result<()> {
        let paths = Vec::from_iter(directory.ancestors().filter(|path| path.parent().is_some()));
        for path in paths.into_iter().rev().filter(|path| written.insert(path.into())) {
            let [mode, user, group, time] = match self.get(path) {
                Some(Node::Directory(metadata)) => *metadata,
                Some(_) => return problem(path, "is not a directory in the base image"),
                None => DEFAULT_DIRECTORY,
            };
            let mut header = Header::new_gnu();
            header.set_entry_type(EntryType::Directory);
            header.set_mode(mode as u32);
            header.set_uid(user);
            header.set_gid(group);
            header.set_mtime(time);
            header.set_size(0);
            builder.append_data(&mut header, path, io::empty())?;
        }
        Ok(())
    }

    fn rewrite(&mut self, input: impl Read, output: impl Write) -> io::Result<()> {
        let (mut archive, mut builder, mut written) =
            (tar::Archive::new(input), tar::Builder::new(output), BTreeSet::new());
        self.layer += 1;
        for entry in archive.entries()? {
            let mut entry = entry?;
            let (name, own) = (plain(&entry.path()?)?, node(&entry)?);
            let path = match own {
                Node::Directory(_) => self.resolve(&name)?,
                _ => self.locate(&name)?,
            };
            match own {
                Node::Directory(_) if self.is_directory(&path) => {
                    self.write_directory(&mut builder, &path, &mut written)?
                }
                Node::Directory(_) => {
                    self.insert(path.clone(), own)?;
                    self.write_directory(&mut builder, &path, &mut written)?;
                }
                _ if self.is_directory(&path)
                    || (matches!(own, Node::File) && self.is_directory(&self.resolve(&path)?)) =>
                {
                    return problem(
                        &name,
                        "is a directory in the base image; add the file's name to the destination",
                    );
                }
                _ => {
                    self.write_directory(&mut builder, path.parent().unwrap_or(&path), &mut written)?;
                    self.write_file(&mut builder, &mut entry, &path)?;
                    self.insert(path, own)?;
                }
            }
        }
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
        builder.into_inner()?.flush()
    }

    fn write_file(
        &self,
        builder: &mut tar::Builder<impl Write>,
        entry: &mut tar::Entry<'_, impl Read>,
        path: &Path,
    ) -> io::Result<()> {
        let (old, mut header) = (entry.header().clone(), Header::new_gnu());
        header.set_entry_type(if old.entry_type().is_gnu_sparse() {
            EntryType::Regular
        } else {
            old.entry_type()
        });
        header.set_mode(old.mode()?);
        header.set_uid(old.uid().unwrap_or(0));
        header.set_gid(old.gid().unwrap_or(0));
        header.set_mtime(old.mtime().unwrap_or(0));
        header.set_size(entry.size());
        let records = entry.pax_extensions()?.into_iter().flatten().flatten();
        let records = records.filter_map(|record| Some((record.key().ok()?, record.value_bytes())));
        builder.append_pax_extensions(records.filter(|(key, _)| key.starts_with("SCHILY.xattr.")))?;
        match entry.link_name()?.map(PathBuf::from) {
            Some(target) if old.entry_type().is_hard_link() => {
                builder.append_link(&mut header, path, self.locate(&target)?)
            }
            Some(target) => builder.append_link(&mut header, path, target),
            None => builder.append_data(&mut header, path, entry),
        }
    }
}
