//! Derives the attributes that clients see from a stored entry.

use crate::attributes::{self, nanos};
use crate::tree::{Entry, Tree};
use crate::{Kind, Node, Result, Stat};

impl Tree<'_> {
    /// The committed attributes of an entry.
    pub fn stat(&self, entry: &Entry) -> Result<Stat> {
        let posix = &entry.posix;
        self.remember(entry);
        let mut ctime = nanos(entry.event.1);
        let mut mtime = attributes::mtime(&entry.metadata).unwrap_or(ctime);
        let atime = posix.atime.unwrap_or(mtime);
        if entry.is_directory() && self.at == 0 {
            let times = self.directory_times(entry)?;
            ctime = ctime.max(times.ctime);
            mtime = times
                .modified
                .filter(|(position, _)| *position > entry.event.0)
                .map_or(mtime, |(_, time)| time);
        }
        let file = entry.file().ok();
        Ok(Stat {
            node: Node {
                at: self.at,
                inode: entry.inode,
            },
            kind: if file.is_some() {
                posix.kind
            } else {
                Kind::Directory
            },
            mode: posix.mode,
            uid: posix.uid,
            gid: posix.gid,
            device: posix.device.unwrap_or_default(),
            links: self.link_count(entry)?,
            size: file.map_or(0, |record| record.size),
            atime,
            mtime,
            ctime,
            etag: file.map(|record| record.etag.clone()).unwrap_or_default(),
            token: posix.token,
        })
    }
}
