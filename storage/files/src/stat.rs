//! Derives the attributes that clients see from a stored entry.

use crate::attributes::{self, nanos};
use crate::tree::{Entry, Tree};
use crate::{Kind, Node, Result, Stat};
use stead_module::auth::access::files::FileDefaults;
use stead_view::names::directory_modified;

impl Tree<'_> {
    fn defaults(&self) -> Result<&FileDefaults> {
        if let Some(defaults) = self.defaults.get() {
            return Ok(defaults);
        }
        let defaults = FileDefaults::read(&self.names, &self.share.bucket)?;
        Ok(self.defaults.get_or_init(|| defaults))
    }

    /// The committed attributes of an entry, as the caller's program gets them.
    pub fn stat(&self, entry: &Entry) -> Result<Stat> {
        let mut stat = self.stored_stat(entry)?;
        self.show_access(entry, &mut stat)?;
        Ok(stat)
    }

    /// The committed attributes of an entry.
    pub fn stored_stat(&self, entry: &Entry) -> Result<Stat> {
        let posix = &entry.posix;
        self.remember(entry);
        let (links, changed) = self.link_state(entry)?;
        let mut ctime = nanos(changed);
        let mut mtime = attributes::mtime(&entry.metadata).unwrap_or(nanos(entry.event.1));
        let atime = posix.atime.unwrap_or(mtime);
        if entry.is_directory() && self.at == 0 {
            ctime = ctime.max(self.directory_ctime(entry)?);
            if let Some((position, time)) = directory_modified(&self.names, self.bucket.id, &entry.location)?
            {
                // The event of an implicit directory is that of its first key, so it says nothing about the directory.
                let is_implicit = entry.record.is_none() && !entry.key.is_empty();
                if is_implicit || position > entry.event.0 {
                    mtime = nanos(time);
                }
                ctime = ctime.max(nanos(time));
            }
        }
        let file = entry.file().ok();
        let kind = file.map_or(Kind::Directory, |_| posix.kind);
        let defaults = match [posix.mode, posix.uid, posix.gid].contains(&None) {
            true => self.defaults()?,
            false => &FileDefaults::default(),
        };
        let has_default = matches!(kind, Kind::File | Kind::Directory);
        let default_mode = defaults.mode(kind == Kind::Directory).filter(|_| has_default);
        Ok(Stat {
            node: Node { at: self.at, inode: entry.inode },
            kind,
            mode: posix.mode.or(default_mode),
            uid: posix.uid.or(defaults.uid),
            gid: posix.gid.or(defaults.gid),
            device: posix.device.unwrap_or_default(),
            links,
            size: file.map_or(0, |record| record.size),
            atime,
            mtime,
            ctime,
            etag: file.map(|record| record.etag.clone()).unwrap_or_default(),
            token: posix.token,
        })
    }
}
