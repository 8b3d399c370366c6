//! Applies the object service's [file permissions](stead_module::auth::access::files) to operations that only file
//! systems have, and shows its answers to the programs that check modes themselves: Samba, NFS and the kernel.

use crate::attributes::Posix;
use crate::tree::{Entry, Tree};
use crate::xattrs::{ACCESS_ACL, DEFAULT_ACL, WINDOWS_ACL};
use crate::{Change, Error, ErrorKind, Node, Result, Share, Stat, Xattrs};
use std::sync::Arc;
use stead_event::TextMap;
use stead_module::auth::access::files::{FileAccess, FilePermissions, FileRules, UnixUser, right};
use stead_module::auth::access::{Folder, HOME_BUCKET};
use stead_module::auth::directory::{Account, Directory};
use stead_objects::file_protocols::is_mount;
use stead_objects::moves::changes_owner;

/// The request header in which a mount that has only one user names that user's id on its machine.
pub const MOUNT_USER_HEADER: &str = "x-stead-mount-uid";
const SCAN_PAGE: usize = 1000;

/// The rights of a user whom an NFS client names.
pub struct Granted {
    /// 4 read, 2 write, 1 execute.
    pub bits: u32,
    /// Whether the user may change the attributes that only an owner may.
    pub is_owner: bool,
}

/// The account whose id an NFS client sends, with the groups that the client adds.
struct NfsAccount {
    user: Arc<UnixUser>,
    home: Option<Folder>,
}

impl NfsAccount {
    fn access<'a>(&'a self, rules: FileRules<'a>) -> FileAccess<'a> {
        rules.for_user(self.user.clone(), self.home.as_slice())
    }
}

fn denied(key: &str) -> Error {
    ErrorKind::Denied.with(format!("the permissions of {key:?} or of its folder deny it"))
}

/// Whether an extended attribute decides access. Such attributes are visible wherever the mode is.
pub fn is_acl(name: &str) -> bool {
    [ACCESS_ACL, DEFAULT_ACL, WINDOWS_ACL].contains(&name)
}

fn permissions_of(rules: &FileRules<'_>, entry: &Entry) -> FilePermissions {
    match &entry.record {
        Some(record) => rules.of(&entry.key, record),
        None => rules.of_metadata(&entry.key, &entry.metadata),
    }
}

impl<'a> Tree<'a> {
    pub fn rules(&self) -> Result<FileRules<'a>> {
        let rules = self.share.files.host.context().access().file_rules(&self.share.bucket)?;
        rules.ok_or_else(|| ErrorKind::NotFound.with(format!("bucket {} does not exist", self.share.bucket)))
    }

    /// Authorizes looking up a name. A folder's permissions can allow that without allowing a listing.
    pub fn authorize_lookup(&self, directory: &str) -> Result<()> {
        let Err(refusal) = self.authorize_list(directory) else {
            return Ok(());
        };

        match self.share.file_access()? {
            Some(files) if self.at == 0 && files.may_enter(directory)? => {
                self.share.without_file_permissions().local_tree(0)?.authorize_list(directory)
            }
            _ => Err(refusal),
        }
    }

    /// Authorizes a change of attributes, as far as it changes who has access.
    pub fn authorize_change(&self, entry: &Entry, change: &Change) -> Result<()> {
        let stat = self.stored_stat(entry)?;
        // Any writer clears the setuid bit.
        let access_bits = |mode: u32| mode & 0o1777;
        let changes_access =
            change.mode.is_some_and(|mode| Some(access_bits(mode)) != stat.mode.map(access_bits))
                || change.uid.is_some_and(|uid| Some(uid) != stat.uid)
                || change.gid.is_some_and(|gid| Some(gid) != stat.gid)
                || change.xattrs.iter().any(|(name, _)| is_acl(name));

        match self.share.file_access()? {
            Some(files) if changes_access && !files.may_control(&entry.key)? => Err(ErrorKind::NotPermitted
                .with(format!("only the owner of {:?} may change its permissions", entry.key))),
            _ => Ok(()),
        }
    }

    /// One user must not close a whole bucket to the others, although its root has no owner at first.
    pub fn authorize_root(&self, old: &Entry, new: &TextMap) -> Result<()> {
        let who = &self.share.caller.identity;
        let access = self.share.files.host.context().access();
        if !who.has_restricted_file_access() || access.existing(&self.share.bucket)?.is_owned_by(who) {
            return Ok(());
        }

        let rules = self.rules()?;
        let old = permissions_of(&rules, old);
        let new = rules.of_metadata("", new);
        if old.is_open() && !old.has_known_owner() && (!new.is_open() || new.has_known_owner()) {
            let message = "only an administrator or the bucket's owner may restrict its root directory";
            return Err(ErrorKind::NotPermitted.with(message));
        }
        Ok(())
    }

    /// The user who stands in for the unknown owner of a new version, if that version is closed; 0 for nobody.
    pub fn closed_by(&self, key: &str, metadata: &TextMap, previous: Option<&Entry>) -> Result<Option<u32>> {
        let rules = self.rules()?;
        let permissions = rules.of_metadata(key, metadata);
        if !permissions.is_closed_for_unknown_owner() {
            return Ok(None);
        }

        let previous = previous.map(|entry| permissions_of(&rules, entry));
        let user = match previous.filter(|old| !old.is_open() && old.uid() == permissions.uid()) {
            Some(previous) => previous.owner(),
            None => rules.bound_uid(&self.share.caller.identity),
        };
        Ok(Some(user.unwrap_or(0)))
    }

    /// Editors save by renaming a new file over the old one. Only on a mount can they give it the old permissions.
    pub fn keep_restrictions(&self, replaced: &Entry, new: &mut Entry) -> Result<()> {
        let Share { files, bucket, caller, .. } = self.share;
        if is_mount(&caller.via.protocol) || new.is_directory() || new.keys.len() > 1 {
            return Ok(());
        }

        files.host.context().access().inherit_restrictions(
            &caller.identity,
            bucket,
            &replaced.key,
            &mut new.metadata,
        )?;
        let Posix { mode, uid, gid, .. } = Posix::decode(&new.metadata, &self.signer(&new.location));
        new.posix = Posix { mode, uid, gid, ..new.posix.clone() };
        Ok(())
    }

    /// Adjusts the attributes where Samba or the kernel would refuse something that the node allows. The node itself
    /// refuses everything else.
    pub fn show_access(&self, entry: &Entry, stat: &mut Stat) -> Result<()> {
        let Some((viewer, mode)) = self.share.viewer().zip(stat.mode) else {
            return Ok(());
        };
        let usable = if entry.is_directory() { 0o7 } else { 0o6 };
        let is_unrestricted = mode & (usable * 0o111) == usable * 0o111;
        if stat.uid == Some(viewer.uid) || is_unrestricted && !crate::xattrs::may_have_acl(&entry.metadata) {
            return Ok(());
        }

        let files = self.share.file_access()?;
        let permissions = match &files {
            Some(files) => permissions_of(files.rules(), entry),
            None => permissions_of(&self.rules()?, entry),
        };
        if self.is_shown_open(&permissions) {
            stat.mode = Some(mode | (usable * 0o111));
            return Ok(());
        }

        let folders = self.share.caller.identity.folders_below(&self.share.bucket, &entry.key);
        let is_on_way = entry.is_directory() && folders.iter().any(|folder| folder.len() > entry.key.len());
        let granted = files.map_or(right::ALL, |files| files.granted(&entry.key, &permissions));
        let granted = (granted | if is_on_way { right::READ | right::SEARCH } else { 0 }) & usable;
        if granted & !permissions.granted_as_stored(&viewer) != 0 {
            stat.uid = Some(viewer.uid);
            stat.mode = Some(mode & !(usable << 6) | granted << 6);
        }
        Ok(())
    }

    /// All SMB users share one mount, whose kernel caches must not differ between them for a file that all of them use.
    fn is_shown_open(&self, permissions: &FilePermissions) -> bool {
        self.share.samba.is_some() && permissions.is_open() && !permissions.has_known_owner()
    }

    /// Removes the ACLs that would contradict [`Self::show_access`].
    pub fn show_acls(&self, entry: &Entry, xattrs: &mut Xattrs) -> Result<()> {
        let has_acl = xattrs.contains_key(ACCESS_ACL) || xattrs.contains_key(WINDOWS_ACL);
        if self.share.samba.is_some() && has_acl && entry.posix.uid.is_some() {
            let permissions = permissions_of(&self.rules()?, entry);
            if self.is_shown_open(&permissions) {
                xattrs.retain(|name, _| name != ACCESS_ACL && name != WINDOWS_ACL);
            }
        }
        Ok(())
    }
}

impl Share {
    /// The caller's access to the files, if their permissions bind it.
    pub(crate) fn file_access(&self) -> Result<Option<FileAccess<'_>>> {
        Ok(self.files.host.context().access().files(&self.caller.identity, &self.bucket)?)
    }

    pub(crate) fn without_file_permissions(&self) -> Self {
        Self { caller: self.caller.without_file_permissions(), ..self.clone() }
    }

    /// The user for whom Samba or the kernel checks the attributes that this share returns.
    fn viewer(&self) -> Option<UnixUser> {
        let of_mount = || {
            let uid = self.mount_uid.filter(|_| self.caller.identity.has_restricted_file_access())?;
            Some(UnixUser { uid, gids: Vec::new() })
        };
        self.samba.as_deref().cloned().or_else(of_mount)
    }

    /// Applies the file permissions to a rename. As in any file system, the folders on both sides decide, and the
    /// restrictions of everything that moves go with it.
    pub(crate) fn authorize_rename(
        &self,
        tree: &Tree<'_>,
        source: &Entry,
        to: &str,
        replaced: Option<&Entry>,
    ) -> Result<()> {
        let Some(files) = self.file_access()? else {
            return Ok(());
        };

        if !files.may_remove(&source.key)? {
            return Err(denied(&source.key));
        }
        match replaced {
            Some(old) => require_all(tree, old, |key, _| Ok(files.may_remove(key)?))?,
            None if !files.may_write(to)? => return Err(denied(to)),
            None => {}
        }

        // A home's owner can read everything that arrives in it. A resource fork is protected only by its name.
        if changes_owner(&self.bucket, &source.key, to) || source.name().starts_with("._") {
            require_all(tree, source, |key, record| Ok(files.may_read(key, record)?))?;
        }
        Ok(())
    }

    /// The rights that a file's permissions give the user whom an NFS client names. An account's id gets the same
    /// answer as the account, and any other id only what the stored mode and ACLs say.
    pub fn granted_to(&self, stat: &Stat, user: &UnixUser) -> Result<Granted> {
        let Some(mode) = stat.mode.filter(|_| stat.node != Node::SNAPSHOTS) else {
            let bits = stat.mode.unwrap_or(if stat.kind == crate::Kind::File { 0o6 } else { 0o7 }) & 7;
            return Ok(Granted { bits, is_owner: stat.uid.is_none_or(|uid| uid == user.uid) });
        };
        let as_owner = Granted { bits: mode >> 6 & 7, is_owner: true };
        if stat.uid == Some(user.uid) {
            return Ok(as_owner);
        }

        let tree = self.local_tree(stat.node.at)?;
        let entry = tree.inode(stat.node.inode)?;
        let rules = tree.rules()?;
        let permissions = permissions_of(&rules, &entry);
        let Some(account) = self.account_of(user)? else {
            // Every client counts as the owner of a file that has none, unless a user has closed it.
            let is_ownerless = stat.uid.is_none() && permissions.owner().is_none();
            let as_other = Granted { bits: permissions.granted_as_stored(user) & 7, is_owner: false };
            return Ok(if is_ownerless { as_owner } else { as_other });
        };

        let files = account.access(rules);
        let mut granted = files.granted(&entry.key, &permissions);
        if let Ok(record) = entry.file()
            && !files.may_read_entry(&entry.key, record)?
        {
            granted &= !(right::READ | right::SEARCH);
        }

        let is_owner = permissions.owner() == Some(user.uid)
            || (stat.uid.is_none() && permissions.is_open())
            || account.home.as_ref().is_some_and(|home| home.contains(&self.bucket, &entry.key));
        let usable = if entry.is_directory() || mode & 0o111 != 0 { 0o7 } else { 0o6 };
        Ok(Granted { bits: granted & usable, is_owner })
    }

    /// Whether the account that an NFS client names may remove an entry. `None` if the id is not an account's.
    pub fn may_remove_as(&self, directory: Node, name: &str, user: &UnixUser) -> Result<Option<bool>> {
        let Some(account) = self.account_of(user)? else {
            return Ok(None);
        };

        let tree = self.local_tree(directory.at)?;
        let Some(entry) = tree.child(&tree.directory(directory)?, name)? else {
            return Ok(Some(true));
        };
        Ok(Some(account.access(tree.rules()?).may_remove(&entry.key)?))
    }

    fn account_of(&self, user: &UnixUser) -> Result<Option<NfsAccount>> {
        let context = self.files.host.context();
        let users = context.access().users()?;
        let Some((id, own)) = users.id_of_uid(user.uid).and_then(|id| Some((id, users.unix_user(id)?)))
        else {
            return Ok(None);
        };

        let mut home = None;
        if self.bucket == HOME_BUCKET {
            let directory = Directory::open(&context.views)?;
            if let Some(account) = directory.of_tenant::<Account>(&context.tenant, id)?
                && directory.is_member(&account)?
            {
                home = Some(Folder::home(&directory, &account)?);
            }
        }

        let gids = [&own.gids[..], &user.gids[..]].concat();
        Ok(Some(NfsAccount { user: Arc::new(UnixUser { uid: user.uid, gids }), home }))
    }
}

/// Requires a condition of a file, or of every object in a folder.
fn require_all(
    tree: &Tree<'_>,
    root: &Entry,
    allows: impl Fn(&str, &stead_view::ObjectRecord) -> Result<bool>,
) -> Result<()> {
    if let Ok(record) = root.file() {
        return allows(&root.key, record)?.then_some(()).ok_or_else(|| denied(&root.key));
    }

    let mut after = None;
    loop {
        let page = tree.list(&root.key, after, false, SCAN_PAGE)?;
        for (key, record) in &page.objects {
            // The error must not name a key that the caller cannot see.
            allows(key, record)?.then_some(()).ok_or_else(|| denied(&root.key))?;
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}
