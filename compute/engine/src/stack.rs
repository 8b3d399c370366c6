//! Resolves the paths of a layer that is being unpacked, as a container would see them.
//!
//! The kernel never follows a link here, so no path leaves the image. Only the new layer is written to.

use crate::archive::create_public;
use crate::if_present;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, chown};
use std::path::{Component, Path, PathBuf};

const MAX_LINKS: usize = 40;

pub struct Stack {
    /// The directory of the new layer.
    pub root: PathBuf,
    /// The lower layers, from the top. `None` for a plain archive, whose paths may not lead through links.
    pub lower: Option<Vec<PathBuf>>,
    /// Whether the result depends on the lower layers.
    pub used_lower: bool,
}

impl Stack {
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), lower: None, used_lower: false }
    }

    /// The visible file at a path whose parents are not links.
    fn find(&mut self, path: &Path) -> io::Result<Option<(PathBuf, Metadata)>> {
        // Nearly all lookups find a directory of the new layer.
        let own = self.root.join(path);
        if let Some(found) = if_present(own.symlink_metadata())?.filter(Metadata::is_dir) {
            return Ok(Some((own, found)));
        }
        for layer in std::iter::once(&self.root).chain(self.lower.iter().flatten()) {
            let mut file = layer.clone();
            let mut is_opaque = false;
            for parent in path.parent().into_iter().flatten() {
                file.push(parent);
                if if_present(file.symlink_metadata())?.is_some_and(|found| !found.is_dir()) {
                    return Ok(None);
                }
                is_opaque |= rustix::fs::lgetxattr(&file, "trusted.overlay.opaque", &mut [0u8][..]).is_ok();
            }
            let file = layer.join(path);
            match if_present(file.symlink_metadata())? {
                // A character device is a whiteout.
                Some(found) if found.file_type().is_char_device() => break,
                Some(found) => return Ok(Some((file, found))),
                None if is_opaque => break,
                None => self.used_lower = true,
            }
        }
        Ok(None)
    }

    /// Follows the links in all components but the last.
    fn resolve(&mut self, name: &Path) -> io::Result<PathBuf> {
        let outside = || io::Error::other("the path leads outside the root");
        if name.components().any(|part| part == Component::ParentDir) {
            return Err(outside());
        }
        let mut pending = name.to_owned();
        'links: for _ in 0..=MAX_LINKS {
            let mut resolved = PathBuf::new();
            let mut parts = pending.components();
            while let Some(part) = parts.next() {
                match part {
                    Component::Normal(name) => resolved.push(name),
                    Component::ParentDir => _ = resolved.pop(),
                    _ => continue,
                }
                if parts.clone().next().is_some()
                    && let Some((link, found)) = self.find(&resolved)?
                    && found.is_symlink()
                {
                    self.lower.as_ref().ok_or_else(outside)?;
                    resolved.pop();
                    pending = resolved.join(fs::read_link(link)?).join(parts.as_path());
                    continue 'links;
                }
            }
            return Ok(resolved);
        }
        Err(rustix::io::Errno::LOOP.into())
    }

    /// The path of an entry in the new layer. Missing parents get their owners and modes from below.
    pub fn destination(&mut self, name: &Path) -> io::Result<PathBuf> {
        let resolved = self.resolve(name)?;
        let mut parent = PathBuf::new();
        for part in resolved.parent().into_iter().flatten() {
            parent.push(part);
            let own = self.root.join(&parent);
            if own.is_dir() {
                continue;
            }
            let lower = self.find(&parent)?;
            create_public(&own)?;
            if let Some((_, lower)) = lower.filter(|(_, lower)| lower.is_dir()) {
                chown(&own, Some(lower.uid()), Some(lower.gid()))?;
                fs::set_permissions(&own, lower.permissions())?;
            }
        }
        Ok(self.root.join(resolved))
    }

    /// The file that a hard link names, in any layer.
    pub fn link_target(&mut self, name: &Path) -> io::Result<PathBuf> {
        let resolved = self.resolve(name)?;
        let target = self.find(&resolved)?.map(|(file, _)| file);
        target.ok_or_else(|| io::Error::other("the target of the hard link does not exist"))
    }
}
