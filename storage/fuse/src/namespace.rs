//! Looking up, creating, linking, renaming and removing names.
//!
//! The kernel locks a directory while its names change, so these operations do not race with each other. In a write-back
//! mount, an operation that removes or moves a committed name first commits the buffer, to keep the order of changes.

use crate::attributes::{DEFAULT_ACL, SETGID};
use crate::cache::{Origin, Version};
use crate::mount::{Mount, Result, TTL};
use fuser::{Errno, INodeNo};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use stead_files::wire::{Description, Request};
use stead_files::{Kind, NewFile, Node, Stat, Xattrs, decode_name};
use stead_runtime::blocking_detached;

/// Exists in the root directory without being listed.
const SNAPSHOTS: &str = ".snapshots";

impl Mount {
    pub async fn lookup(&self, parent: INodeNo, name: &str) -> Result<Stat> {
        if self.shared.is_some() {
            return self.lookup_for_client(self.node(parent), name).await;
        }
        if let Some(entry) = self.buffer.lock().child(parent, name) {
            return Ok(entry.stat.clone());
        }
        if self.is_buffered(parent) {
            return Err(Errno::ENOENT);
        }
        let (directory, now) = (self.node(parent), self.clock.instant());
        let may_use_cache = self.is_write_back && name != SNAPSHOTS;
        let cached = may_use_cache.then(|| self.cache.lock().lookup(directory, name, now));
        let stat = match cached.flatten() {
            Some(stat) => stat.ok_or(Errno::ENOENT)?,
            None => match self.describe_name(directory, name).await {
                // A program that misses one name usually asks for more.
                Err(Errno::ENOENT) if may_use_cache => {
                    self.list_if_small(directory).await;
                    return Err(Errno::ENOENT);
                }
                found => found?,
            },
        };
        self.note_origin(directory, name, &stat, false);
        Ok(stat)
    }

    async fn lookup_for_client(&self, directory: Node, name: &str) -> Result<Stat> {
        let key = (directory, name.to_owned());
        let now = self.clock.instant();
        let known = self.cache.lock().lookups.get(key.clone(), now).copied();
        if let Some(node) = known {
            let node = node.ok_or(Errno::ENOENT)?;
            let cached = self.cache.lock().stats.get(node, now).cloned();
            if let Some(stat) = self.written_stat(node).or(cached) {
                return Ok(stat);
            }
        }
        let found = self.describe_name(directory, name).await;
        if matches!(found, Err(Errno::ENOENT)) {
            self.cache.lock().lookups.put(key, None, now);
        }
        found
    }

    async fn describe_name(&self, directory: Node, name: &str) -> Result<Stat> {
        let sent = self.clock.instant();
        let description: Description = self.call(Request::DescribeName(directory, name.into())).await?;
        self.forget_written_stat(description.stat.node);
        self.note_short_path(directory, name, &description.stat);
        let mut cache = self.cache.lock();
        cache.learn(&description, sent);
        cache.learn_name(directory, name, Some(description.stat.node), sent);
        Ok(description.stat)
    }

    /// Records the name under which the kernel receives a file. With `is_listed`, it will use the name without a lookup.
    pub fn note_origin(&self, directory: Node, name: &str, stat: &Stat, is_listed: bool) {
        if stat.kind != Kind::File {
            return;
        }
        let origin =
            Origin { directory, name: name.to_owned(), version: stat.into(), at: self.clock.instant() };
        let mut cache = self.cache.lock();
        cache.confirm(stat.node, directory, name);
        if is_listed {
            cache.unconfirmed.entry(stat.node).or_default().push(origin.clone());
        }
        cache.origins.insert(stat.node, origin);
    }

    /// Makes the kernel look a name up again. That locks the directory, which a waiting request may hold.
    pub fn forget_name(&self, parent: INodeNo, name: &str) {
        if let Some(notifier) = self.notifier.get().cloned() {
            let name = OsString::from_vec(decode_name(name));
            blocking_detached(move || drop(notifier.inval_entry(parent, &name)));
        }
    }

    /// Before a change by path. An open file may be reached through a descriptor, which has no name to check.
    pub async fn check_name_is_current(&self, number: INodeNo) -> Result<()> {
        match self.is_open(number) {
            true => Ok(()),
            false => self.revalidate(number).await,
        }
    }

    /// Confirms the names that the kernel knows only from listings. `ESTALE` makes it look the path up and try again.
    pub async fn revalidate(&self, number: INodeNo) -> Result<()> {
        let (node, now) = (self.node(number), self.clock.instant());
        let names = self.cache.lock().unconfirmed.get(&node).cloned().unwrap_or_default();
        let mut result = Ok(());
        for origin in names.into_iter().filter(|origin| now < origin.at + 2 * TTL) {
            match self.describe_name(origin.directory, &origin.name).await {
                Ok(stat) if stat.node == node && origin.version == Version::from(&stat) => {}
                // A negative offset drops only the attributes, which cannot block.
                Ok(stat) if stat.node == node => {
                    let _ = self.notifier.get().map(|notifier| notifier.inval_inode(number, -1, 0));
                }
                Err(Errno::EIO) => return Err(Errno::EIO),
                _ => {
                    self.cache.lock().confirm(node, origin.directory, &origin.name);
                    self.forget_name(self.number(origin.directory), &origin.name);
                    result = Err(Errno::ESTALE);
                }
            }
        }
        result
    }

    /// Whether a directory can get buffered entries. Only the node applies a default ACL.
    async fn accepts_buffered(&self, directory: INodeNo) -> Result<bool> {
        Ok(self.is_write_back
            && !self.has_acl(directory, DEFAULT_ACL).await?
            && self.expects_acceptance(directory).await
            && self.permits(directory).await?.1)
    }

    pub async fn create(&self, parent: INodeNo, name: String, mut new: NewFile, umask: u32) -> Result<Stat> {
        let inherits_acl = self.has_acl(parent, DEFAULT_ACL).await?;
        if !inherits_acl {
            new.attributes.mode = new.attributes.mode.map(|mode| mode & !umask);
        }
        if self.accepts_buffered(parent).await? {
            self.reserve().await?;
            let (mut buffered, directory) = (new.clone(), self.attributes(self.stat(parent).await?));
            if u32::from(directory.perm) & SETGID != 0 {
                let inherited = if new.kind == Kind::Directory { SETGID } else { 0 };
                buffered.attributes.gid = Some(directory.gid);
                buffered.attributes.mode = new.attributes.mode.map(|mode| mode | inherited);
            }
            if let Some(stat) = self.buffer.lock().create(parent, &name, &buffered, self.now()) {
                self.cache.lock().extend_listing(self.node(parent), self.clock.instant());
                self.writer.changed.notify_one();
                return Ok(stat);
            }
        }
        self.barrier().await?;
        let (directory, sent) = (self.node(parent), self.clock.instant());
        let stat: Stat = self.call_and_describe(Request::Create(directory, name.clone(), new)).await?;
        self.listings.scans.lock().created(directory, &name, &stat, self.clock.instant());
        let mut cache = self.cache.lock();
        cache.stats.put(stat.node, stat.clone(), sent);
        if !inherits_acl {
            cache.xattrs.put(stat.node, Xattrs::new(), sent);
        }
        Ok(stat)
    }

    pub async fn link(&self, number: INodeNo, parent: INodeNo, name: String) -> Result<Stat> {
        self.check_name_is_current(number).await?;
        self.barrier().await?;
        let stat: Stat = self.call(Request::Link(self.node(number), self.node(parent), name)).await?;
        self.forget_written_stat(stat.node);
        Ok(stat)
    }

    /// Removes a buffered name. An open file gets a hidden name instead.
    pub fn remove_buffered(&self, parent: INodeNo, name: &str) -> Option<Result<()>> {
        let number = self.buffer.lock().child(parent, name).map(|entry| INodeNo(entry.stat.node.inode))?;
        if !self.is_open(number) {
            return self.buffer.lock().remove(number, self.now());
        }
        let hidden = crate::open::hidden_name();
        self.buffer.lock().rename(number, parent, &hidden, self.now())?;
        self.hide(number, parent, hidden);
        Some(Ok(()))
    }

    pub async fn remove(&self, parent: INodeNo, name: String, is_directory: bool) -> Result<()> {
        if let Some(result) = self.remove_buffered(parent, &name) {
            return result;
        }
        self.barrier().await?;
        let directory = self.node(parent);
        if !is_directory {
            self.check_removal()?;
        }
        let request = Request::Remove(directory, name.clone(), is_directory);
        match is_directory {
            true => self.call(request).await,
            false => self.keeping_open(directory, &name, request).await,
        }
    }

    pub async fn rename(&self, from: (INodeNo, String), to: (INodeNo, String), replace: bool) -> Result<()> {
        if let Some(result) = self.rename_buffered(&from, &to).await? {
            return result;
        }
        self.barrier().await?;
        self.check_replacement(to.0, &to.1).await?;
        let (directory, name) = (self.node(to.0), to.1.clone());
        let request = Request::Rename((self.node(from.0), from.1), (directory, to.1), replace);
        self.keeping_open(directory, &name, request).await
    }

    /// Renames a buffered entry, unless that would replace a committed one.
    async fn rename_buffered(
        &self,
        from: &(INodeNo, String),
        to: &(INodeNo, String),
    ) -> Result<Option<Result<()>>> {
        let source = self.buffer.lock().child(from.0, &from.1).map(|entry| INodeNo(entry.stat.node.inode));
        let Some(source) = source else { return Ok(None) };
        if !self.accepts_buffered(to.0).await? {
            return Ok(None);
        }
        let is_free = match self.lookup(to.0, &to.1).await {
            Err(Errno::ENOENT) => true,
            found => found.map(|_| false)?,
        };
        if !self.buffer.lock().is_mutable(source) {
            return Ok(None);
        }
        if !is_free {
            match self.remove_buffered(to.0, &to.1) {
                Some(Ok(())) => {}
                other => return Ok(other),
            }
        }
        Ok(self.buffer.lock().rename(source, to.0, &to.1, self.now()).map(Ok))
    }
}
