//! The permissions of one file or folder, and the rights that they give a user.

use super::metadata::{Ownership, set_acl, set_windows_acl};
use super::windows_acl::WindowsAcl;
use super::withhold::WITHHELD_METADATA;
use super::{
    ACCESS_ACL_METADATA, Acl, DEFAULT_ACL_METADATA, FileDefaults, WINDOWS_ACL, XATTRS_METADATA, stored_acl,
    stored_xattrs,
};
use crate::access::Users;
use bytes::Bytes;
use stead_event::TextMap;

/// The Unix ids of access keys without an account. Samba doubles an id to form a 32-bit RID.
pub const KEY_UIDS: std::ops::Range<u64> = 1_000_000_000..2_000_000_000;
const STICKY: u32 = 0o1000;

/// The bits of a set of rights. The lowest three are those of a mode.
pub mod right {
    /// Enter a folder.
    pub const SEARCH: u32 = 1;
    /// Change a file, or add entries to a folder.
    pub const WRITE: u32 = 2;
    /// Read a file, or list a folder.
    pub const READ: u32 = 4;
    /// Change the permissions.
    pub const CONTROL: u32 = 8;
    /// Remove the entry from a folder that the user may write to.
    pub const DELETE: u32 = 16;
    /// Remove any entry from the folder.
    pub const DELETE_CHILD: u32 = 32;
    /// All rights.
    pub const ALL: u32 = 63;
}

/// A user, as modes and ACLs name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnixUser {
    /// Its number.
    pub uid: u32,
    /// The numbers of its groups. An account is also in a group with its own number.
    pub gids: Vec<u32>,
}

impl UnixUser {
    /// A user who owns nothing, and whom no ACL can name.
    pub const NOBODY: Self = Self { uid: u32::MAX, gids: Vec::new() };
}

/// The permissions of a file or folder.
#[derive(Clone, Debug, PartialEq)]
pub struct FilePermissions {
    is_directory: bool,
    pub(super) ownership: Ownership,
    has_known_owner: bool,
    acl: Option<Acl>,
    pub(super) default_acl: Option<Acl>,
    windows_acl: Option<(Bytes, WindowsAcl)>,
    is_open: bool,
    /// Whether it refuses an id that belongs to no user or group. Any user may be the person whom that id meant.
    refuses_unknown: bool,
    /// The encoded permissions that a restore has replaced with these.
    pub(super) withheld: Option<String>,
}

impl FilePermissions {
    /// Decodes a version's permissions. `writer` is the canonical id of the user who stored it.
    pub(super) fn read(
        metadata: &TextMap,
        is_directory: bool,
        writer: Option<&str>,
        defaults: &FileDefaults,
        users: &Users,
    ) -> Self {
        let stored = Ownership::read(metadata);
        let ownership = Ownership {
            mode: stored.mode.or_else(|| defaults.mode(is_directory)),
            uid: stored.uid.or(defaults.uid),
            gid: stored.gid.or(defaults.gid),
            closed_by: None,
        };
        let windows_acl = stored_xattrs(metadata, XATTRS_METADATA).remove(WINDOWS_ACL);
        let mut permissions = Self {
            is_directory,
            ownership,
            has_known_owner: ownership.uid.is_some_and(|uid| users.has_uid(uid)),
            acl: stored_acl(metadata, ACCESS_ACL_METADATA)
                .zip(ownership.mode)
                .map(|(acl, mode)| acl.with_mode(mode)),
            default_acl: stored_acl(metadata, DEFAULT_ACL_METADATA),
            windows_acl: windows_acl
                .map(|value| (value.clone(), WindowsAcl::parse(&value, users.windows_domain))),
            is_open: false,
            refuses_unknown: false,
            withheld: metadata.get(WITHHELD_METADATA).cloned(),
        };

        permissions.is_open = permissions.restricts_nobody();
        permissions.refuses_unknown = !permissions.is_open && permissions.has_unknown_denial(users);
        if permissions.is_closed_for_unknown_owner() {
            // A mount stores the ids of its own machine. Its user must not be locked out of its own private files.
            let writer = || Some(users.unix_user(writer?)?.uid);
            permissions.ownership.closed_by = Some(stored.closed_by.or_else(writer).unwrap_or(0));
        }
        permissions
    }

    fn has_unknown_denial(&self, users: &Users) -> bool {
        let gid = self.ownership.gid;
        let by_mode = match &self.acl {
            Some(acl) => acl.refuses_unknown(users, gid),
            None => self.mode() & 0o044 == 0o004 && !gid.is_some_and(|gid| users.has_gid(gid)),
        };
        by_mode || self.windows_acl.as_ref().is_some_and(|(_, acl)| acl.refuses_unknown(users))
    }

    /// The rights that everyone has by the mode or POSIX ACL, and by the Windows ACL.
    fn granted_to_all(&self) -> (u32, u32) {
        let mode = self.mode();
        let by_mode = self.acl.as_ref().map_or(mode >> 3 & mode & 7, Acl::granted_to_all);
        let by_windows =
            self.windows_acl.as_ref().map_or(right::ALL, |(_, acl)| acl.granted_to_all(self.is_directory));
        (by_mode, by_windows)
    }

    fn restricts_nobody(&self) -> bool {
        let (by_mode, by_windows) = self.granted_to_all();
        let has = |rights: u32, wanted: u32| rights & wanted == wanted;
        let read = if self.is_directory { right::READ | right::SEARCH } else { right::READ };

        if !self.has_known_owner {
            return has(by_mode & by_windows, read);
        }
        has(by_mode, read | right::WRITE) && has(by_windows, right::ALL) && !self.is_sticky()
    }

    /// The permission bits. A file without a mode allows everything.
    pub fn mode(&self) -> u32 {
        self.ownership.mode.unwrap_or(0o777)
    }

    /// The stored owner, who may be unknown.
    pub fn uid(&self) -> Option<u32> {
        self.ownership.uid
    }

    /// The stored group.
    pub fn gid(&self) -> Option<u32> {
        self.ownership.gid
    }

    /// Whether the stored owner is a user of this cluster.
    pub fn has_known_owner(&self) -> bool {
        self.has_known_owner
    }

    /// The user who has the owner's rights: the stored owner, or the user who closed a file with an unknown owner.
    pub fn owner(&self) -> Option<u32> {
        match self.has_known_owner {
            true => self.ownership.uid,
            false => self.ownership.closed_by.filter(|uid| *uid != 0),
        }
    }

    /// Whether it has a POSIX or Windows ACL.
    pub fn has_acl(&self) -> bool {
        self.acl.is_some() || self.windows_acl.is_some()
    }

    /// The Unix ids of the users and groups that its Windows ACL names.
    pub fn windows_ids(&self) -> impl Iterator<Item = u32> {
        self.windows_acl.iter().flat_map(|(_, acl)| acl.ids())
    }

    /// Whether only roles, shares and policies decide who may use the file.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Whether the file restricts access, and its stored owner is not a user of this cluster.
    pub fn is_closed_for_unknown_owner(&self) -> bool {
        !self.is_open && !self.has_known_owner
    }

    pub(super) fn is_sticky(&self) -> bool {
        self.is_directory && self.mode() & STICKY != 0
    }

    /// The [rights](right) of a user of this cluster. An owner has all, because it can change the permissions anyway.
    pub fn granted(&self, user: &UnixUser) -> u32 {
        if (self.is_open && !self.has_known_owner) || self.owner() == Some(user.uid) {
            return right::ALL;
        }
        if self.refuses_unknown {
            return 0;
        }

        let granted = self.granted_as_stored(user);
        if *user != UnixUser::NOBODY {
            return granted;
        }
        // An anonymous caller may be any user, including one whom the permissions refuse.
        let (by_mode, by_windows) = self.granted_to_all();
        granted & (by_mode | !7) & by_windows
    }

    /// Whether only the owner has access, because the permissions refuse an id that belongs to no user or group.
    pub fn refuses_unknown(&self) -> bool {
        self.refuses_unknown
    }

    /// The rights that a program derives from the stored ids, mode and ACLs alone, as Linux and Samba do.
    pub fn granted_as_stored(&self, user: &UnixUser) -> u32 {
        let mode = self.mode();
        if self.ownership.uid == Some(user.uid) {
            return mode >> 6 & 7 | right::ALL & !7;
        }

        let gid = self.ownership.gid;
        let bits = match &self.acl {
            Some(acl) => acl.granted(user, gid),
            None if gid.is_some_and(|gid| user.gids.contains(&gid)) => mode >> 3 & 7,
            None => mode & 7,
        };
        // Samba shows `rwx` as full control.
        let control = if bits == 7 && !self.is_sticky() { right::CONTROL } else { 0 };
        let by_mode = bits | control | right::DELETE | right::DELETE_CHILD;

        self.windows_acl.as_ref().map_or(by_mode, |(_, acl)| by_mode & acl.granted(user, self.is_directory))
    }

    /// The same permissions without any right for others than the owner. `stand_in` owns a file that has no owner.
    pub(super) fn for_owner_only(&self, stand_in: Option<u32>) -> Self {
        let usual = if self.is_directory { 0o700 } else { 0o600 };
        let ownership = Ownership {
            mode: Some(self.ownership.mode.map_or(usual, |mode| mode & 0o700)),
            // Every NFS client would count as the owner of a file that names none.
            uid: self.ownership.uid.or(Some(0)),
            gid: self.ownership.gid,
            closed_by: (!self.has_known_owner).then(|| self.owner().or(stand_in).unwrap_or(0)),
        };
        Self {
            ownership,
            acl: None,
            default_acl: None,
            windows_acl: None,
            is_open: false,
            refuses_unknown: false,
            ..self.clone()
        }
    }

    /// Gives another version these permissions instead of its own.
    pub fn write_to(&self, metadata: &mut TextMap) {
        self.ownership.write(metadata);
        set_acl(metadata, ACCESS_ACL_METADATA, self.acl.as_ref());
        set_acl(metadata, DEFAULT_ACL_METADATA, self.default_acl.as_ref());
        set_windows_acl(metadata, self.windows_acl.as_ref().map(|(value, _)| value));
        match &self.withheld {
            Some(withheld) => metadata.insert(WITHHELD_METADATA.into(), withheld.clone()),
            None => metadata.remove(WITHHELD_METADATA),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANA: u32 = 100_000;
    const BEN: u32 = 100_001;

    fn file(uid: u32, mode: u32, writer: &str) -> FilePermissions {
        let mut metadata = TextMap::new();
        Ownership { mode: Some(mode), uid: Some(uid), gid: Some(100), closed_by: None }.write(&mut metadata);
        let users = Users::with_uids(&[("ana", ANA), ("ben", BEN)]);
        FilePermissions::read(&metadata, false, Some(writer), &FileDefaults::default(), &users)
    }

    fn access(permissions: &FilePermissions, uid: u32) -> u32 {
        permissions.granted(&UnixUser { uid, gids: vec![uid] }) & (right::READ | right::WRITE)
    }

    #[test]
    fn the_mode_of_a_known_owner_binds_other_users() {
        assert_eq!(access(&file(ANA, 0o644, "root"), BEN), right::READ);
        assert_eq!(access(&file(ANA, 0o600, "ben"), BEN), 0);
        assert_eq!(access(&file(ANA, 0o400, "root"), ANA), right::READ | right::WRITE);
    }

    #[test]
    fn a_file_of_an_unknown_owner_is_open_only_if_everyone_could_read_it() {
        assert!(file(1026, 0o644, "root").is_open());
        for mode in [0o640, 0o604, 0o600] {
            assert!(file(1026, mode, "root").is_closed_for_unknown_owner());
        }
        for mode in [0o660, 0o604] {
            assert_eq!(access(&file(1026, mode, "root"), ANA), 0);
        }
    }

    #[test]
    fn the_writer_of_a_closed_file_keeps_it_when_its_permissions_are_copied() {
        let mut copy = TextMap::new();
        file(1000, 0o600, "ana").write_to(&mut copy);

        let users = Users::with_uids(&[("ana", ANA), ("ben", BEN)]);
        let copy = FilePermissions::read(&copy, false, Some("ben"), &FileDefaults::default(), &users);
        assert_eq!(copy.owner(), Some(ANA));
        assert_eq!(access(&copy, BEN), 0);
    }
}
