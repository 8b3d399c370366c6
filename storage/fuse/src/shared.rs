//! The mount of an SMB share, on which each request acts as the client that caused it.
//!
//! The kernel's caches do not tell users apart. It therefore keeps no names and no contents, and a user reaches an inode
//! only through lookups that were authorized for that user. The mount's own caches are separate for each client. Before it
//! answers from them, it asks the node whether another protocol has changed the bucket.

use crate::mount::{Mount, Result};
use fuser::{Errno, FileHandle, INodeNo};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs;
use std::hash::BuildHasher;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use stead_files::{
    CALLERS_PATH, Callers, Kind, Node, SHORT_PATH_ETAG, Stat, VERSIONS_PATH, Versions, open_files_directory,
};
use stead_module::Failure;

/// One check of the versions covers the lookups of this period. Samba makes several for each of its own requests.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// A lookup refreshes the attributes, so only those of open files and of the root can be this old.
pub const KERNEL_TTL: Duration = Duration::from_millis(10);
/// The client on all other mounts. The SMB module refuses it.
pub const NO_CLIENT: u32 = 0;

tokio::task_local! {
    static CLIENT: u32;
}

/// The client for which the current task works.
pub fn client() -> u32 {
    CLIENT.try_with(|client| *client).unwrap_or(NO_CLIENT)
}

pub fn as_client<F: Future>(client: u32, work: F) -> impl Future<Output = F::Output> {
    CLIENT.scope(client, work)
}

/// A file handle whose upper half is the current client.
pub fn new_handle(serial: u32) -> FileHandle {
    FileHandle((u64::from(client()) << 32) | u64::from(serial))
}

pub fn opener(handle: FileHandle) -> u32 {
    (handle.0 >> 32) as u32
}

/// The origin of a request.
#[derive(Clone, Copy)]
pub enum Source {
    Thread {
        id: u32,
        uid: u32,
        /// The age up to which a check of the versions covers this request.
        max_age: Duration,
    },
    /// Requests on an open file act as its opener, because they also come from worker threads and from the kernel.
    Handle(FileHandle),
}

#[derive(Default)]
pub struct Shared {
    /// See [`open_files_directory`].
    open_files: PathBuf,
    checked: tokio::sync::Mutex<Checked>,
    callers: Mutex<Callers>,
    /// The uid of each process's last request as one of its own users.
    last_uids: Mutex<HashMap<u32, u32>>,
    /// For each short path of a shared folder, by its directory and name: the mask of the numbers below it.
    short_paths: Mutex<HashMap<(Node, String), u64>>,
}

#[derive(Default)]
struct Checked {
    versions: Versions,
    at: Option<Instant>,
}

impl Shared {
    pub fn new(mount_point: &Path) -> Self {
        Self { open_files: open_files_directory(&mount_point.to_string_lossy()).into(), ..Self::default() }
    }

    /// How long the kernel may keep attributes.
    pub fn kernel_ttl(&self) -> Duration {
        let callers = self.callers.lock();
        // If a process has several users, each `fstat` must arrive here to show which of them it serves.
        match callers.processes.values().any(|users| users.len() > 1) {
            true => Duration::ZERO,
            false => KERNEL_TTL,
        }
    }

    /// The client of a thread that acts for one of the users of its own connection.
    fn own_client(&self, thread: u32, uid: u32) -> Option<u32> {
        let callers = self.callers.lock();
        let process = match callers.processes.contains_key(&thread) {
            true => thread,
            false => process_of(thread)?,
        };
        let users = callers.processes.get(&process)?;
        let mut last_uids = self.last_uids.lock();
        if uid != 0 && process == thread {
            let client = *users.get(&uid)?;
            last_uids.insert(process, uid);
            return Some(client);
        }
        // Samba becomes root in the middle of a user's operation, and a worker thread keeps the uid that it started with.
        let last = last_uids.get(&process).and_then(|uid| users.get(uid));
        last.or(users.values().next()).copied()
    }

    fn absent_client(&self, process: u32, uid: u32) -> Option<u32> {
        let callers = self.callers.lock();
        if !callers.processes.contains_key(&process) {
            return None;
        }
        callers.absent_users.get(&uid).copied()
    }
}

/// The mount runs in Samba's PID namespace. A thread outside it has the id 0.
fn process_of(thread: u32) -> Option<u32> {
    let status = std::fs::read_to_string(format!("/proc/{thread}/status")).ok()?;
    let id = status.lines().find_map(|line| line.strip_prefix("Tgid:"))?;
    id.trim().parse().ok()
}

impl Mount {
    /// Tells the node whether Samba has a file open, without a request. The directory is in memory.
    pub fn mark_open(&self, node: Node, is_open: bool) {
        let Some(shared) = self.shared.as_ref().filter(|_| node.at == 0) else {
            return;
        };

        let marker = shared.open_files.join(node.inode.to_string());
        let result = match is_open {
            // Truncation updates the modification time, even of an empty file.
            true => fs::File::create(marker).map(drop),
            false => fs::remove_file(marker),
        };
        if let Err(error) = result {
            self.warn(format!("cannot record an open file for other protocols: {error}"));
        }
    }

    /// Records a name if the node has marked it as a short path.
    pub fn note_short_path(&self, directory: Node, name: &str, stat: &Stat) {
        if let Some(shared) =
            self.shared.as_ref().filter(|_| stat.kind == Kind::Directory && stat.etag == SHORT_PATH_ETAG)
        {
            let mut paths = shared.short_paths.lock();
            let mask = paths.hasher().hash_one(name);
            paths.insert((directory, name.to_owned()), mask);
        }
    }

    /// The kernel's number for an entry. A directory can have only one parent there, so it has another number under each
    /// short path. Files keep theirs, as hard links do, so that Samba's share modes and leases hold between all users.
    pub fn number_in(&self, parent: INodeNo, name: &str, stat: &Stat) -> INodeNo {
        let own = self.number(stat.node);
        let Some(shared) = self.shared.as_ref().filter(|_| stat.kind == Kind::Directory) else {
            return own;
        };

        let directory = self.node(parent);
        let inherited = parent.0 ^ self.number(directory).0;
        let mask = shared.short_paths.lock().get(&(directory, name.to_owned())).copied();
        INodeNo(own.0 ^ mask.unwrap_or(inherited))
    }

    /// Finds the client of a request. For a request without a handle, it also drops outdated caches.
    pub async fn identify(&self, source: Source) -> Result<u32> {
        let Some(shared) = &self.shared else {
            return Ok(NO_CLIENT);
        };
        let (thread, uid, max_age) = match source {
            Source::Handle(handle) => return Ok(opener(handle)),
            Source::Thread { id, uid, max_age } => (id, uid, max_age),
        };
        self.check_versions(shared, max_age).await?;
        if let Some(client) = shared.own_client(thread, uid) {
            return Ok(client);
        }
        // The node may have admitted the user since the last check.
        self.check_versions(shared, Duration::ZERO).await?;
        let own = shared.own_client(thread, uid);
        own.or_else(|| shared.absent_client(thread, uid)).ok_or(Errno::EACCES)
    }

    async fn check_versions(&self, shared: &Shared, max_age: Duration) -> Result<()> {
        let arrived = self.clock.instant();
        let mut checked = shared.checked.lock().await;
        if !max_age.is_zero() && checked.at.is_some_and(|at| arrived < at + max_age) {
            return Ok(());
        }
        let failed = |failure: Failure| {
            self.warn(failure.message);
            Errno::EIO
        };
        let versions: Versions = self.connection.get(VERSIONS_PATH).await.map_err(failed)?;
        if versions.callers != checked.versions.callers {
            let callers: Callers = self.connection.get(CALLERS_PATH).await.map_err(failed)?;
            shared.last_uids.lock().retain(|process, _| callers.processes.contains_key(process));
            *shared.callers.lock() = callers;
        }
        let now = self.clock.instant();
        if versions.bucket != checked.versions.bucket {
            self.cache.lock().clear(now);
            self.listings.scans.lock().outdate(now);
            self.forget_written_stats();
        }
        checked.versions = versions;
        checked.at = Some(now);
        Ok(())
    }
}
