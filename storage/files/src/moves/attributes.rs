//! The attributes of a copied file or folder. It keeps its own restrictions, and otherwise inherits like a new one.

use crate::edit::{Edit, writable};
use crate::namespace::claim;
use crate::tree::{Entry, Tree};
use crate::xattrs::xattrs;
use crate::{Change, Kind, NewFile, Node, Result, Share, Time, is_acl};
use stead_event::TextMap;
use stead_module::auth::access::files::{FilePermissions, WITHHELD_METADATA};
use stead_objects::Version;

/// A file or folder to copy.
pub struct Original<'a> {
    entry: &'a Entry,
    permissions: FilePermissions,
}

impl<'a> Original<'a> {
    pub fn new(tree: &Tree<'_>, entry: &'a Entry) -> Result<Self> {
        let rules = tree.rules()?;
        let permissions = match &entry.record {
            Some(record) => rules.own(&entry.key, record),
            // A deleted marker can still protect its folder.
            None => (*rules.folder(&entry.key)?).clone(),
        };
        Ok(Self { entry, permissions })
    }

    /// The times, owner, mode, ACLs and extended attributes of the copy at `key`.
    fn attributes(&self, edit: &Edit<'_>, key: &str) -> Result<Change> {
        let entry = self.entry;
        let mtime =
            crate::attributes::mtime(&entry.metadata).unwrap_or(crate::attributes::nanos(entry.event.1));
        let mut attributes = Change {
            atime: Some(Time::At(entry.posix.atime.unwrap_or(mtime))),
            mtime: Some(Time::At(mtime)),
            mode: entry.posix.mode,
            uid: entry.posix.uid,
            gid: entry.posix.gid,
            ..Change::default()
        };

        let mut metadata = entry.metadata.clone();
        if !self.permissions.is_open() {
            self.permissions.write_to(&mut metadata);
            attributes.mode = Some(self.permissions.mode());
            attributes.uid = self.permissions.uid();
            attributes.gid = self.permissions.gid();
        }
        // A copy gets no privileges, but a folder keeps its sticky bit.
        let kept_bits = if entry.is_directory() { 0o1777 } else { 0o777 };
        attributes.mode = attributes.mode.map(|mode| mode & kept_bits);

        let is_kept = |name: &str| !is_acl(name) || !self.permissions.is_open();
        let kept = xattrs(&metadata).into_iter().filter(|(name, _)| is_kept(name));
        attributes.xattrs = kept.map(|(name, value)| (name, Some(value))).collect();

        if let Some(files) = edit.tree.share.file_access()? {
            attributes.uid = files.owner_of_copy(key, &self.permissions).or(attributes.uid);
        }
        Ok(attributes)
    }

    /// Creates the copy in a folder, if its name is free there.
    pub fn create_copy(
        &self,
        edit: &mut Edit<'_>,
        folder: &Entry,
        name: &str,
        mut version: Version,
    ) -> Result<()> {
        let key = claim(edit, folder, name, self.entry.is_directory())?;
        let kind = if self.entry.is_directory() { Kind::Directory } else { self.entry.posix.kind };
        let mut new = NewFile { kind, attributes: self.attributes(edit, &key)?, ..NewFile::default() };

        // The default ACL of the destination could name a user whom the original refuses.
        let rules = edit.tree.rules()?;
        let unrestricted = rules.of_metadata(&key, &TextMap::new());
        let has_own_acl = self.permissions.has_acl() && !self.permissions.is_open();
        if !has_own_acl && !rules.adds_readers(&key, &self.permissions, &unrestricted) {
            new = edit.inherit(folder, &new)?;
        }

        // Names with a colon hold the ACLs and the large extended attributes, which `create` encodes again.
        version.metadata.retain(|name, _| !name.contains(':'));
        if let Some(withheld) = self.entry.metadata.get(WITHHELD_METADATA) {
            version.metadata.insert(WITHHELD_METADATA.into(), withheld.clone());
        }
        edit.create(&key, &new, version)
    }
}

impl Share {
    /// Gives the directory `name` the restrictions of a directory that is copied to it, and creates it if it is missing.
    /// Returns false, and does nothing, if that directory has none.
    pub async fn copy_restricted_directory(
        &self,
        (source, node): (&Self, Node),
        directory: Node,
        name: &str,
    ) -> Result<bool> {
        writable(directory)?;
        if node == Node::SNAPSHOTS {
            return Ok(false);
        }
        let tree = source.tree(node.at).await?;
        let entry = tree.directory(node)?;
        let original = Original::new(&tree, &entry)?;
        if original.permissions.is_open() {
            return Ok(false);
        }

        self.edit(|edit| {
            let folder = edit.tree.directory(directory)?;
            let Some(existing) = edit.tree.child(&folder, name)?.filter(Entry::is_directory) else {
                let marker = Version::new(edit.empty.clone());
                return original.create_copy(edit, &folder, name, marker);
            };

            let mut change = original.attributes(edit, &existing.key)?;
            let old_acls = xattrs(&existing.metadata).into_keys().filter(|name| is_acl(name));
            change.xattrs.splice(..0, old_acls.map(|name| (name, None)));
            edit.tree.authorize_change(&existing, &change)?;
            edit.update(&[existing], &change, None)
        })
        .await?;
        Ok(true)
    }
}
