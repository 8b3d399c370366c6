//! Builds the object versions that store a file's content and attributes.

use crate::attributes::{self, Posix};
use crate::edit::Edit;
use crate::tree::Entry;
use crate::{Change, Kind, NewFile, Node, Result, Stat};
use stead_event::TextMap;
use stead_objects::{Content, Version};

const SETGID: u32 = 0o2000;

impl Edit<'_> {
    /// Adds the attributes that a new file takes from its directory.
    pub fn inherit(&self, directory: &Entry, new: &NewFile) -> Result<NewFile> {
        let (parent, mut new) = (self.tree.stat(directory)?, new.clone());
        if parent.mode.is_some_and(|mode| mode & SETGID != 0) {
            new.attributes.gid = parent.gid;
            if new.kind == Kind::Directory {
                new.attributes.mode = new.attributes.mode.map(|mode| mode | SETGID);
            }
        }
        Ok(new)
    }

    /// Creates an inode.
    pub fn create(&mut self, key: &str, new: &NewFile, mut version: Version) -> Result<()> {
        let now = self.tree.share.files.now();
        let mut stat = Stat {
            node: Node::ROOT,
            kind: new.kind,
            mode: None,
            uid: None,
            gid: None,
            device: new.device,
            links: 1,
            size: 0,
            atime: now,
            mtime: now,
            ctime: now,
            etag: String::new(),
            token: None,
        };
        new.attributes.apply(&mut stat, now);
        stat.token = new.token;
        if new.kind == Kind::File && !version.headers.contains_key("content-type") {
            version
                .headers
                .extend(content_type(key).map(|kind| ("content-type".into(), kind)));
        }
        self.encode(key, &stat, None, &mut version.metadata);
        self.put(key, version)
    }

    /// Writes a new version under every name of an inode.
    pub fn update(&mut self, links: &[Entry], change: &Change, content: Option<&Content>) -> Result<()> {
        let mut stat = self.tree.stat(&links[0])?;
        change.apply(&mut stat, self.tree.share.files.now());
        for entry in links {
            let mut version = self.version(entry, &entry.key, &stat)?;
            attributes::change_xattrs(&mut version.metadata, &change.xattrs)?;
            if let Some(content) = content {
                version.content = content.clone();
                crate::checksum::replace(&mut version, self.md5);
            }
            if entry.key.is_empty() {
                self.tree.authorize_write("")?;
                self.root = Some(version.metadata);
            } else {
                self.expect(entry);
                self.put(&entry.key, version)?;
            }
        }
        Ok(())
    }

    pub fn version(&self, entry: &Entry, key: &str, stat: &Stat) -> Result<Version> {
        let mut version = entry
            .record
            .as_ref()
            .map_or_else(|| Ok(Version::new(self.empty.clone())), Version::of)?;
        version.metadata = entry.metadata.clone();
        let moved = self.is_moved(entry);
        self.encode(key, stat, Some((entry.inode, moved)), &mut version.metadata);
        Ok(version)
    }

    fn encode(&self, key: &str, stat: &Stat, inode: Option<(u64, bool)>, metadata: &mut TextMap) {
        let posix = Posix {
            kind: stat.kind,
            mode: stat.mode,
            uid: stat.uid,
            gid: stat.gid,
            device: Some(stat.device).filter(|device| *device != (0, 0)),
            atime: Some(stat.atime),
            inode: inode.map(|(inode, _)| inode),
            moved: inode.is_some_and(|(_, moved)| moved),
            token: stat.token,
        };
        posix.encode(metadata, &self.tree.signer(key));
        attributes::set_mtime(metadata, stat.mtime);
    }
}

pub fn content_type(key: &str) -> Option<String> {
    mime_guess::from_path(key).first_raw().map(str::to_owned)
}
