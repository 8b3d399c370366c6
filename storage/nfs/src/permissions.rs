//! POSIX permission checks for the user that a client names. Every user counts as the owner of a file that has none.

use stead_files::{Acl, Change, ErrorKind, Kind, Share, Stat, Time};

pub const NOBODY: u32 = 65534;
pub const READ: u32 = 4;
pub const WRITE: u32 = 2;
pub const EXECUTE: u32 = 1;
const STICKY: u32 = 0o1000;
const SETGID: u32 = 0o2000;
const SETUID: u32 = 0o4000;

type Check = Result<(), ErrorKind>;

#[derive(Clone, Debug)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
}

/// A file's attributes, and its ACL if that applies to the user.
pub struct File {
    pub stat: Stat,
    acl: Option<Acl>,
}

impl std::ops::Deref for File {
    type Target = Stat;

    fn deref(&self) -> &Stat {
        &self.stat
    }
}

pub fn mode(stat: &Stat) -> u32 {
    stat.mode.unwrap_or(if stat.kind == Kind::File { 0o666 } else { 0o777 })
}

/// The mode of a file after its content or owner changes, if that removes privileges.
pub fn unprivileged(stat: &Stat) -> Option<u32> {
    let mode = stat.mode.filter(|_| stat.kind != Kind::Directory)?;
    Some(mode & !(SETUID | if mode & 0o010 != 0 { SETGID } else { 0 })).filter(|new| *new != mode)
}

impl User {
    pub fn nobody() -> Self {
        Self { uid: NOBODY, gid: NOBODY, groups: Vec::new() }
    }

    pub fn squash_root(&mut self) {
        for id in [&mut self.uid, &mut self.gid].into_iter().chain(&mut self.groups).filter(|id| **id == 0) {
            *id = NOBODY;
        }
    }

    pub fn is_root(&self) -> bool {
        self.uid == 0
    }

    pub fn owns(&self, stat: &Stat) -> bool {
        self.is_root() || stat.uid.is_none_or(|uid| uid == self.uid)
    }

    fn is_in(&self, gid: u32) -> bool {
        self.is_root() || self.gid == gid || self.groups.contains(&gid)
    }

    /// Prepares a permission check. The mode alone decides for the owner.
    pub fn with_acl(&self, share: &Share, stat: Stat) -> stead_files::Result<File> {
        let acl = if self.owns(&stat) { None } else { share.acl(&stat)? };
        Ok(File { stat, acl })
    }

    pub fn can(&self, stat: &File, bits: u32) -> bool {
        if let Some(acl) = &stat.acl {
            return acl.grants(self.uid, |gid| self.is_in(gid), stat.gid, bits);
        }
        let granted = match () {
            () if self.is_root() => {
                READ | WRITE | u32::from(stat.kind == Kind::Directory || mode(stat) & 0o111 != 0)
            }
            () if self.owns(stat) => mode(stat) >> 6,
            () if stat.gid.is_some_and(|gid| self.is_in(gid)) => mode(stat) >> 3,
            () => mode(stat),
        };
        granted & bits == bits
    }

    /// Checks access to a directory.
    pub fn require(&self, stat: &File, bits: u32) -> Check {
        match stat.kind {
            Kind::Directory => self.can(stat, bits).then_some(()).ok_or(ErrorKind::Denied),
            _ => Err(ErrorKind::NotDirectory),
        }
    }

    /// Checks a read or write. The owner may have opened the file before a chmod, and executing a file reads it.
    pub fn require_io(&self, stat: &File, bit: u32) -> Check {
        let allowed = self.owns(stat) || self.can(stat, bit) || bit == READ && self.can(stat, EXECUTE);
        allowed.then_some(()).ok_or(ErrorKind::Denied)
    }

    /// Whether the user may remove only its own entries from a directory.
    pub fn is_restricted_in(&self, directory: &Stat) -> bool {
        mode(directory) & STICKY != 0 && !self.owns(directory)
    }

    /// Checks a change of attributes, and removes the privileges that it must not keep.
    pub fn check_change(&self, stat: &File, change: &mut Change) -> Check {
        let (owns, times) = (self.owns(stat), [change.atime, change.mtime]);
        let sets_time = times.iter().any(|time| matches!(time, Some(Time::At(_))));
        let gives_away = change.uid.is_some_and(|uid| !self.is_root() && uid != self.uid);
        let joins_group = change.gid.is_some_and(|gid| Some(gid) != stat.gid && !self.is_in(gid));
        let changes_owner = change.uid.is_some() || change.gid.is_some();
        if gives_away || joins_group || !owns && (sets_time || changes_owner || change.mode.is_some()) {
            return Err(ErrorKind::NotPermitted);
        }
        if change.size.is_some() || times.contains(&Some(Time::Now)) {
            self.require_io(stat, WRITE)?;
        }
        if !self.is_root() && change.mode.is_some_and(|mode| mode & SETUID != 0) {
            change.uid = Some(self.uid);
        }
        if !self.is_in(change.gid.or(stat.gid).unwrap_or(NOBODY)) {
            change.mode = change.mode.map(|mode| mode & !SETGID);
        }
        if changes_owner || change.size.is_some() && !self.is_root() {
            change.mode = change.mode.or(unprivileged(stat));
        }
        Ok(())
    }
}
