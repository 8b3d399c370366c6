//! Builds the object versions that store a file's content and attributes.

use crate::attributes::{self, Posix};
use crate::edit::Edit;
use crate::tree::Entry;
use crate::xattrs::{self, ACCESS_ACL, DEFAULT_ACL};
use crate::{Change, Kind, NewFile, Node, Result, Stat};
use stead_event::TextMap;
use stead_module::auth::access::files::{WITHHELD_METADATA, withheld_after_change};
use stead_objects::{Content, Version};

pub const SETGID: u32 = 0o2000;

impl Edit<'_> {
    /// Adds the attributes that a new file takes from its directory.
    pub fn inherit(&self, directory: &Entry, new: &NewFile) -> Result<NewFile> {
        let parent = self.tree.stored_stat(directory)?;
        let mut new = new.clone();
        if parent.mode.is_some_and(|mode| mode & SETGID != 0) {
            new.attributes.gid = parent.gid;
            if new.kind == Kind::Directory {
                new.attributes.mode = new.attributes.mode.map(|mode| mode | SETGID);
            }
        }
        if let Some(default) = xattrs::default_acl(&directory.metadata).filter(|_| new.kind != Kind::Symlink)
        {
            let is_directory = new.kind == Kind::Directory;
            let requested = new.attributes.mode.unwrap_or(if is_directory { 0o777 } else { 0o666 });
            let access = default.inherited(requested);
            let mut inherited = vec![(ACCESS_ACL.to_owned(), Some(access.to_bytes().into()))];
            if is_directory {
                inherited.push((DEFAULT_ACL.to_owned(), Some(default.to_bytes().into())));
                new.attributes.mode = new.attributes.mode.or(parent.mode.map(|mode| mode & SETGID));
            }
            // Without an owner, every NFS user would count as one and bypass the ACL.
            let owner = self.tree.rules()?.inherited_owner(&self.tree.share.caller.identity, parent.uid);
            new.attributes.uid = new.attributes.uid.or(owner);
            new.attributes.gid = new.attributes.gid.or(parent.gid);
            new.attributes.xattrs.splice(..0, inherited);
        }
        Ok(new)
    }

    /// Creates an inode.
    pub fn create(&mut self, key: &str, new: &NewFile, mut version: Version) -> Result<()> {
        let now = self.tree.share.files.now();
        let mut stat = new.stat(Node::ROOT, now);
        stat.token = new.token;
        xattrs::change_xattrs(&mut version.metadata, &new.attributes.xattrs, &mut stat)?;
        if new.kind == Kind::File && !version.headers.contains_key("content-type") {
            version.headers.extend(content_type(key).map(|kind| ("content-type".into(), kind)));
        }
        self.encode(key, &stat, None, &mut version.metadata)?;
        self.put(key, version)
    }

    /// Writes a new version under every name of an inode.
    pub fn update(&mut self, links: &[Entry], change: &Change, content: Option<&Content>) -> Result<()> {
        let old = &links[0].posix;
        let mut mapped = change.clone();
        self.tree.map_old_ids(&links[0].key, &mut mapped)?;
        // A client whose own id equals an old one must not lose its file by confirming the owner.
        mapped.uid = if change.uid == old.uid { change.uid } else { mapped.uid };
        mapped.gid = if change.gid == old.gid { change.gid } else { mapped.gid };

        // Permissions that somebody has chosen replace those that a restore has withheld. A new owner applies to both.
        let is_chosen = change.mode.is_some() || change.xattrs.iter().any(|(name, _)| crate::is_acl(name));
        let uid = mapped.uid.filter(|uid| old.uid != Some(*uid));
        let gid = mapped.gid.filter(|gid| old.gid != Some(*gid));
        let withheld =
            withheld_after_change(&links[0].metadata, uid, gid, content.is_some()).filter(|_| !is_chosen);

        self.update_withholding(links, &mapped, content, withheld)
    }

    /// Like [`Self::update`], and sets the permissions that the file gets when it is reopened.
    pub fn update_withholding(
        &mut self,
        links: &[Entry],
        change: &Change,
        content: Option<&Content>,
        withheld: Option<String>,
    ) -> Result<()> {
        links[0].check_changeable()?;
        let mut stat = self.tree.stored_stat(&links[0])?;
        change.apply(&mut stat, self.tree.share.files.now());
        let mut metadata = links[0].metadata.clone();
        xattrs::change_xattrs(&mut metadata, &change.xattrs, &mut stat)?;
        if change.xattrs.iter().any(|(_, value)| value.is_some()) {
            xattrs::check_links(&metadata, links.len())?;
        }
        let sets_permissions = change.mode.or(change.uid).or(change.gid).is_some()
            || change.xattrs.iter().any(|(name, _)| name == ACCESS_ACL);
        match withheld {
            Some(withheld) => metadata.insert(WITHHELD_METADATA.into(), withheld),
            None => metadata.remove(WITHHELD_METADATA),
        };
        match sets_permissions {
            true => xattrs::follow_mode(&mut metadata, stat.mode),
            false => stat = without_defaults(&links[0], &stat),
        }
        self.put_links(links, &stat, &metadata, content)
    }

    /// Writes the same attributes under every name of an inode.
    pub fn put_links(
        &mut self,
        links: &[Entry],
        stat: &Stat,
        metadata: &TextMap,
        content: Option<&Content>,
    ) -> Result<()> {
        for (index, entry) in links.iter().enumerate() {
            let mut version = self.version_with(entry, &entry.key, stat, metadata.clone())?;
            if let Some(content) = content {
                version.content = content.clone();
                crate::checksum::remove(&mut version);
            }
            if entry.key.is_empty() {
                self.tree.authorize_write("")?;
                self.tree.authorize_root(entry, &version.metadata)?;
                self.root = Some(version.metadata);
            } else {
                self.expect(entry);
                match index {
                    0 => self.put(&entry.key, version)?,
                    _ => self.put_link(&entry.key, version)?,
                }
            }
        }
        Ok(())
    }

    /// An entry's version for another key, with the same permissions.
    pub fn version(&self, entry: &Entry, key: &str, stat: &Stat) -> Result<Version> {
        self.version_with(entry, key, &without_defaults(entry, stat), entry.metadata.clone())
    }

    fn version_with(&self, entry: &Entry, key: &str, stat: &Stat, metadata: TextMap) -> Result<Version> {
        let mut version =
            entry.record.as_ref().map_or_else(|| Ok(Version::new(self.empty.clone())), Version::of)?;
        version.metadata = metadata;
        self.encode(key, stat, Some(entry), &mut version.metadata)?;
        Ok(version)
    }

    fn encode(&self, key: &str, stat: &Stat, previous: Option<&Entry>, metadata: &mut TextMap) -> Result<()> {
        let mut posix = Posix {
            kind: stat.kind,
            mode: stat.mode,
            uid: stat.uid,
            gid: stat.gid,
            closed_by: None,
            device: Some(stat.device).filter(|device| *device != (0, 0)),
            atime: Some(stat.atime),
            inode: previous.map(|entry| entry.inode),
            moved: previous.is_some_and(|entry| self.is_moved(entry)),
            token: stat.token,
        };
        // A copy arrives with the attributes of its original, and keeps the user who has closed that.
        let copied =
            Posix::unverified(metadata).filter(|_| previous.is_none()).and_then(|posix| posix.closed_by);
        let location = self.tree.locate(key)?;
        posix.encode(metadata, &self.tree.signer(&location));

        posix.closed_by = self.tree.closed_by(key, metadata, previous)?.map(|user| copied.unwrap_or(user));
        if posix.closed_by.is_some() {
            posix.encode(metadata, &self.tree.signer(&location));
        }
        attributes::set_mtime(metadata, stat.mtime);
        Ok(())
    }
}

/// A file follows its bucket's defaults until a client sets its permissions.
fn without_defaults(entry: &Entry, stat: &Stat) -> Stat {
    Stat { mode: entry.posix.mode, uid: entry.posix.uid, gid: entry.posix.gid, ..stat.clone() }
}

pub fn content_type(key: &str) -> Option<String> {
    mime_guess::from_path(key).first_raw().map(str::to_owned)
}
