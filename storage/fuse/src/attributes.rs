//! Attributes, extended attributes and ACLs. The kernel enforces the ACLs, and the node keeps them in step with the mode.

use crate::mount::{Mount, Result};
use bytes::Bytes;
use fuser::{Errno, INodeNo};
use std::ffi::OsStr;
use std::time::Duration;
use stead_files::wire::{Description, Request};
use stead_files::{Change, Kind, Node, Stat, Xattrs};

pub const ACCESS_ACL: &str = "system.posix_acl_access";
pub const DEFAULT_ACL: &str = "system.posix_acl_default";
const WINDOWS_ACL: &str = "security.NTACL";
pub const SETGID: u32 = 0o2000;

/// The process that made a request.
#[derive(Clone, Copy)]
pub struct Process {
    pub uid: u32,
    pub gid: u32,
    pub pid: u32,
}

impl Process {
    fn may_keep_setgid(self, gid: u32) -> bool {
        let is_supplementary = || {
            let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap_or_default();
            let groups = status.lines().find_map(|line| line.strip_prefix("Groups:"));
            groups.unwrap_or_default().split_whitespace().any(|group| group.parse() == Ok(gid))
        };
        self.uid == 0 || self.gid == gid || is_supplementary()
    }
}

fn is_posix_acl(name: &str) -> bool {
    name == ACCESS_ACL || name == DEFAULT_ACL
}

/// The permissions of an ACL that has only the entries of the owner, the group and others.
fn equivalent_mode(acl: &[u8]) -> Option<u32> {
    match acl.strip_prefix(&[2, 0, 0, 0])?.as_chunks::<8>() {
        ([[0x01, 0, owner, ..], [0x04, 0, group, ..], [0x20, 0, other, ..]], []) => {
            Some(u32::from(owner & 7) << 6 | u32::from(group & 7) << 3 | u32::from(other & 7))
        }
        _ => None,
    }
}

impl Mount {
    /// The name of an attribute that can be stored. The kernel asks for `security.capability` at every write.
    pub fn xattr_name(&self, name: &OsStr) -> Option<String> {
        let is_supported =
            |name: &&str| name.starts_with("user.") || is_posix_acl(name) || *name == WINDOWS_ACL;
        name.to_str().filter(is_supported).map(str::to_owned)
    }

    /// Asks the node, and caches the response.
    pub async fn describe(&self, node: Node) -> Result<Description> {
        let sent = self.clock.instant();
        let description: Description = self.call(Request::Describe(node)).await?;
        self.cache.lock().learn(&description, sent);
        Ok(description)
    }

    /// The attributes, without the changes that `overlay` adds.
    pub async fn stat(&self, number: INodeNo) -> Result<Stat> {
        if let Some(entry) = self.buffer.lock().get(number) {
            return Ok(entry.stat.clone());
        }
        let node = self.node(number);
        let cached = self.cache.lock().stats.get(node, self.clock.instant()).cloned();
        match self.written_stat(node).or(cached) {
            Some(stat) => Ok(stat),
            None => Ok(self.describe(node).await?.stat),
        }
    }

    /// How long the kernel may keep a node's attributes, so that the two caches together do not exceed the TTL.
    pub fn attribute_ttl(&self, node: Node) -> Duration {
        if let Some(shared) = &self.shared {
            return shared.kernel_ttl();
        }
        match self.cache.lock().stats.remaining(node, self.clock.instant()) {
            Duration::ZERO => crate::mount::TTL,
            remaining => remaining,
        }
    }

    /// Whether the policy lets this mount read and change an inode.
    pub async fn permits(&self, number: INodeNo) -> Result<(bool, bool)> {
        if self.is_buffered(number) {
            return Ok((true, true));
        }
        let (node, sent) = (self.node(number), self.clock.instant());
        if let Some(permits) = self.cache.lock().permits.get(node, sent) {
            return Ok(*permits);
        }
        let permits = self.call(Request::Permits(node)).await?;
        self.cache.lock().permits.put(node, permits, sent);
        Ok(permits)
    }

    /// The extended attributes. If the policy denies reading, they are only the POSIX ACLs.
    pub async fn xattrs(&self, number: INodeNo) -> Result<Xattrs> {
        if let Some(entry) = self.buffer.lock().get(number) {
            return Ok(entry.xattrs.clone());
        }
        let node = self.node(number);
        if let Some(xattrs) = self.cache.lock().xattrs.get(node, self.clock.instant()) {
            return Ok(xattrs.clone());
        }
        if let Some(xattrs) = self.describe(node).await?.xattrs {
            return Ok(xattrs);
        }
        let sent = self.clock.instant();
        let xattrs: Xattrs = self.call(Request::Xattrs(node)).await?;
        self.cache.lock().xattrs.put(node, xattrs.clone(), sent);
        Ok(xattrs)
    }

    pub async fn has_acl(&self, number: INodeNo, name: &str) -> Result<bool> {
        Ok(self.xattrs(number).await?.contains_key(name))
    }

    async fn readable_xattrs(&self, number: INodeNo) -> Result<Xattrs> {
        let xattrs = self.xattrs(number).await?;
        match self.permits(number).await?.0 {
            true => Ok(xattrs),
            false => Err(Errno::EACCES),
        }
    }

    pub async fn get_xattr(&self, number: INodeNo, name: &str) -> Result<Bytes> {
        let mut xattrs = match stead_files::is_acl(name) {
            true => self.xattrs(number).await?,
            false => self.readable_xattrs(number).await?,
        };
        xattrs.remove(name).ok_or(Errno::NO_XATTR)
    }

    /// The names, each followed by a zero byte.
    pub async fn list_xattrs(&self, number: INodeNo) -> Result<String> {
        let names = self.readable_xattrs(number).await?.into_keys();
        let visible = names.filter(|name| self.xattr_name(name.as_ref()).is_some() && !name.contains('\0'));
        Ok(visible.map(|name| name + "\0").collect())
    }

    /// Sets an extended attribute, or without a value removes it.
    pub async fn set_xattr(
        &self,
        process: Process,
        number: INodeNo,
        name: String,
        value: Option<Bytes>,
        flags: i32,
    ) -> Result<()> {
        self.check_name_is_current(number).await?;
        if is_posix_acl(&name) {
            return self.set_acl(process, number, name, value).await;
        }
        if flags != 0 {
            match (self.readable_xattrs(number).await?.contains_key(&name), flags) {
                (true, libc::XATTR_CREATE) => return Err(Errno::EEXIST),
                (false, libc::XATTR_REPLACE) => return Err(Errno::NO_XATTR),
                _ => {}
            }
        }
        let change = Change { xattrs: vec![(name, value)], ..Change::default() };
        self.change(number, change).await.map(drop)
    }

    async fn set_acl(
        &self,
        process: Process,
        number: INodeNo,
        name: String,
        acl: Option<Bytes>,
    ) -> Result<()> {
        let (mut change, had_acl) = (Change::default(), self.has_acl(number, &name).await?);
        let mut is_needed = had_acl || acl.is_some();
        if let Some(acl) = acl.as_ref().filter(|_| name == ACCESS_ACL) {
            // The kernel leaves it to the file system to clear setgid, as `chmod` would.
            let current = self.attributes(self.stat(number).await?);
            let mut mode = u32::from(current.perm);
            if mode & SETGID != 0 && !process.may_keep_setgid(current.gid) {
                mode &= !SETGID;
                change.mode = Some(mode);
            }
            // `cp -p` and `tar` set the mode in this way, and a mode can be buffered.
            if let Some(permissions) = equivalent_mode(acl).filter(|_| !had_acl) {
                (change.mode, is_needed) = (Some(mode & !0o777 | permissions), false);
            }
        }
        change.xattrs.extend(is_needed.then_some((name, acl)));
        match change == Change::default() {
            true => Ok(()),
            false => self.change(number, change).await.map(drop),
        }
    }

    /// Changes attributes, in the buffer if possible.
    pub async fn change(&self, number: INodeNo, change: Change) -> Result<Stat> {
        let sets_acl = change.xattrs.iter().any(|(name, _)| is_posix_acl(name));
        if !sets_acl && self.is_buffered(number) {
            self.reserve().await?;
            if let Some(stat) = self.buffer.lock().set(number, &change, self.now()) {
                return Ok(stat);
            }
        }
        let node = self.settle(number).await?;
        self.check_truncation(number, change.size).await?;
        // The kernel enforces the mask of the stored ACL, so a `chmod` of such a file cannot wait.
        let can_wait = change.mode.is_none() || !self.has_acl(number, ACCESS_ACL).await?;
        if self.is_write_back
            && let stat = self.stat(number).await?
            && stat.kind == Kind::Directory
        {
            // Files that are created later rely on a narrower mode.
            let narrows = change.mode.is_some_and(|mode| stat.mode.unwrap_or(0o777) & !mode & 0o077 != 0);
            let is_plain = can_wait && !narrows && change.xattrs.is_empty() && number != INodeNo::ROOT;
            if is_plain && self.permits(number).await?.1 {
                self.reserve().await?;
                if self.buffer.lock().defer(number, &change, self.now()).is_some() {
                    return self.stat(number).await;
                }
            }
            // Buffered entries must neither inherit from this change nor undo it.
            self.barrier().await?;
        }
        self.set(node, change, can_wait).await
    }
}
