//! The permission checks of each procedure, for the user that a client names. The file service supplies its rights.

use stead_files::{Change, ErrorKind, Granted, Kind, Share, Stat, Time, UnixUser};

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

/// A file's attributes, and the user's rights to it.
pub struct File {
    pub stat: Stat,
    granted: Granted,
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

    pub fn unix(&self) -> UnixUser {
        UnixUser { uid: self.uid, gids: [&[self.gid][..], &self.groups[..]].concat() }
    }

    fn is_in(&self, gid: u32) -> bool {
        self.is_root() || self.gid == gid || self.groups.contains(&gid)
    }

    /// Prepares a permission check.
    pub fn with_rights(&self, share: &Share, stat: Stat) -> stead_files::Result<File> {
        let granted = if self.is_root() {
            let is_executable = stat.kind == Kind::Directory || mode(&stat) & 0o111 != 0;
            Granted { bits: READ | WRITE | u32::from(is_executable), is_owner: true }
        } else {
            share.granted_to(&stat, &self.unix())?
        };
        Ok(File { stat, granted })
    }

    pub fn owns(&self, stat: &File) -> bool {
        stat.granted.is_owner
    }

    pub fn can(&self, stat: &File, bits: u32) -> bool {
        stat.granted.bits & bits == bits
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
    pub fn is_restricted_in(&self, directory: &File) -> bool {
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
