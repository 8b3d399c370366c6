//! Chooses the paths to inspect, and turns the findings into health checks.

use crate::finding::{Finding, State};
use crate::system::System;
use std::path::{Path, PathBuf};
use stead_module::health::{self, Check};

/// The name of the data directory's check, and the first word of the others.
pub const CHECK: &str = "encryption";
const SWAP: &str = "swap";
/// Parts of the data directory that may be mount points, or links to another disk.
const PARTS: [&str; 7] = ["blocks", "compute", "journal", "log", "raft", "state", "tenants"];

/// A block directory.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Disk {
    path: PathBuf,
    is_online: bool,
}

impl Disk {
    /// The mount point of an offline disk is not inspected, because it belongs to another file system.
    pub fn new(path: PathBuf, is_online: bool) -> Self {
        Self { path, is_online }
    }
}

pub struct Item {
    name: String,
    /// A path, or `swap`.
    pub subject: String,
    pub finding: Finding,
}

impl Item {
    fn new(subject: impl ToString, finding: Finding) -> Self {
        let subject = subject.to_string();
        let name = format!("{CHECK} {subject}");
        Self { name, subject, finding }
    }

    fn of_data(data: &Path, finding: Finding) -> Self {
        Self { name: CHECK.into(), ..Self::new(data.display(), finding) }
    }

    pub fn timed_out(data: &Path) -> Self {
        Self::of_data(data, Finding::unknown("a file system that did not respond, or a block disk did not"))
    }

    /// Passes unless encryption is `required`. A passing check with a next step is shown as a note.
    pub fn check(&self, required: bool) -> Check {
        let (Finding { state, detail }, is_swap) = (&self.finding, self.subject == SWAP);
        let message = match is_swap {
            true => format!("{state}: {detail}"),
            false => format!("{state}: {} is on {detail}", self.subject),
        };
        let message = message.replace(char::is_control, "?");
        let next = match state {
            State::Encrypted | State::NotOnDisk => return health::ok(&self.name, message),
            State::Unknown => "check it yourself; see `stead guide encrypting-disks`",
            _ if is_swap => "swap can hold keys; to encrypt it, see `stead guide encrypting-disks`",
            _ => "to protect a stolen or discarded disk, see `stead guide encrypting-disks`",
        };
        match required {
            true => health::warn(&self.name, message, next),
            false => Check { next: next.into(), ..health::ok(&self.name, message) },
        }
    }
}

pub fn inspect(system: &System, data: &Path, disks: &[Disk]) -> Vec<Item> {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let data = absolute(data);
    let device = |path: &Path| system.mount_of(path).ok().map(|mount| &mount.device);
    let mut items = vec![Item::of_data(&data, system.file(&data, 0))];
    for part in PARTS.map(|part| data.join(part)) {
        if system.path(&part).symlink_metadata().is_ok() && device(&part) != device(&data) {
            items.push(Item::new(part.display(), system.file(&part, 0)));
        }
    }
    for disk in disks.iter().filter(|disk| absolute(&disk.path) != data.join("blocks")) {
        let finding = match disk.is_online {
            true => system.file(&disk.path, 0),
            false => Finding::unknown("a disk that is offline"),
        };
        items.push(Item::new(disk.path.display(), finding));
    }
    items.push(Item::new(SWAP, system.swap()));
    items
}

/// Inspects the directories of a stopped node on this machine. All checks pass. Blocking.
pub fn checks(data: &Path, disks: &[Disk]) -> Vec<Check> {
    let items = inspect(&System::new("/"), data, disks);
    items.iter().map(|item| item.check(false)).collect()
}
