//! The files of the friends that this node hosts.
//!
//! An object is `GRANT/DIRECTORY/NAME`. Deleting it moves it to `GRANT/deleted/DIRECTORY/NAME`, with the time of the
//! deletion as its modification time. It counts against the quota until the retention period has passed.

use super::{Request, Response};
use crate::state::Grant;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use stead_event::Timestamp;
use stead_module::Host;
use stead_module::health::{self, Check};
use stead_module::text::size;
use stead_objects::ReadContext;
use stead_remote::MAX_OBJECT_BYTES;
use stead_runtime::Threads;
use stead_runtime::durable;

const DIRECTORIES: [&str; 4] = ["snapshots", "index", "packs", "owners"];
const DELETED: &str = "deleted";
const INCOMING: &str = "incoming";
/// A file counts as at least this large, which limits their number.
const MIN_FILE_BYTES: u64 = 4096;
/// Free space that friends may not use.
const RESERVE_BYTES: u64 = 1 << 30;
const PAGE_NAMES: usize = 100_000;

static THREADS: Threads = Threads::new(4);

/// Cheap to clone.
#[derive(Clone)]
pub struct Hosting {
    root: PathBuf,
    /// A configured directory may be a mount point, so its contents are never recreated.
    is_configured: bool,
    context: ReadContext,
    /// The usage of each grant's directory, once it is counted. Held while files change.
    usage: Arc<Mutex<HashMap<String, u64>>>,
    /// A message and its next step.
    pub problem: Arc<Mutex<Option<(String, String)>>>,
}

pub fn is_name(name: &str) -> bool {
    (1..=32).contains(&name.len()) && name.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

fn refuse(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, why.into())
}

/// The places of an object: live and deleted.
fn paths(home: &Path, name: &str) -> io::Result<[PathBuf; 2]> {
    let parts =
        name.split_once('/').filter(|(directory, name)| DIRECTORIES.contains(directory) && is_name(name));
    parts
        .map(|_| [home.join(name), home.join(DELETED).join(name)])
        .ok_or_else(|| refuse("invalid object name"))
}

fn entries(directory: &Path) -> io::Result<Vec<fs::DirEntry>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.collect(),
    }
}

/// Moves a file durably.
fn rename(home: &Path, from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to.with_file_name(""))?;
    fs::rename(from, to)?;
    let mut parents = to.ancestors().skip(1).take_while(|parent| parent.starts_with(home));
    parents.try_for_each(|parent| File::open(parent)?.sync_all())
}

fn read(paths: &[PathBuf], (start, end): (u64, u64)) -> io::Result<Option<Bytes>> {
    for path in paths {
        let mut file = match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            file => file?,
        };
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(start))?;
        file.take(end.saturating_sub(start).min(MAX_OBJECT_BYTES as u64)).read_to_end(&mut bytes)?;
        return Ok(Some(bytes.into()));
    }
    Ok(None)
}

impl Hosting {
    pub fn new(host: &Host, directory: Option<PathBuf>) -> Self {
        Self {
            is_configured: directory.is_some(),
            root: directory.unwrap_or_else(|| host.data().join("friends")),
            context: host.context().read_only().clone(),
            usage: Arc::default(),
            problem: Arc::default(),
        }
    }

    pub fn health(&self) -> Option<Check> {
        let (problem, next) = self.problem.lock().clone()?;
        Some(health::warn("friends", format!("cannot serve the backups of friends: {problem}"), next))
    }

    /// Fails unless the largest object fits.
    pub fn check_space(&self) -> io::Result<()> {
        let reserve = RESERVE_BYTES.min(stead_runtime::total_bytes(&self.root)? / 5);
        match stead_runtime::free_bytes(&self.root)? < reserve + MAX_OBJECT_BYTES as u64 {
            true => Err(refuse("the disk for friends is full")),
            false => Ok(()),
        }
    }

    fn home(&self, grant: &Grant, create: bool) -> io::Result<PathBuf> {
        let home = self.root.join(&grant.directory);
        if !home.is_dir() {
            self.usage.lock().remove(&grant.directory);
            if self.is_configured && !(create && self.root.is_dir()) {
                return Err(io::Error::new(
                    ErrorKind::NotFound,
                    format!("{} is missing; is its disk mounted?", home.display()),
                ));
            }
            fs::create_dir_all(&home)?;
            durable::sync_parent(&home)?;
        }
        Ok(home)
    }

    /// Deletes the objects whose retention has ended, and returns the bytes in use. `create` prepares a new grant.
    pub async fn maintain(&self, grant: Grant, create: bool) -> io::Result<u64> {
        let this = self.clone();
        let maintain = move || {
            let (home, mut usage) = (this.home(&grant, create)?, this.usage.lock());
            let used = this.expire_and_count(&home, &grant)?;
            usage.insert(grant.directory, used);
            Ok(used)
        };
        THREADS.run(maintain).await
    }

    fn expire_and_count(&self, home: &Path, grant: &Grant) -> io::Result<u64> {
        let retention_secs = grant.holds.secs_in_force(grant.retention_secs, &self.context);
        let mut used = 0;
        for (directory, is_deleted) in
            DIRECTORIES.into_iter().flat_map(|directory| [(directory, true), (directory, false)])
        {
            for entry in entries(&home.join(if is_deleted { DELETED } else { "" }).join(directory))? {
                let metadata = entry.metadata()?;
                let micros = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
                let deleted_at = self.context.corrected(Timestamp::from_micros(micros as i64));
                match is_deleted
                    && deleted_at.plus_secs(retention_secs as i64) <= self.context.retention_now()
                {
                    true => fs::remove_file(entry.path())?,
                    false => used += metadata.len().max(MIN_FILE_BYTES),
                }
            }
        }
        Ok(used)
    }

    pub async fn purge(&self, directory: String) -> Result<(), String> {
        let home = self.root.join(Path::new(&directory).file_name().ok_or("invalid directory")?);
        let purge = move || match fs::remove_dir_all(&home) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(format!("cannot delete {}: {error}", home.display()))
            }
            _ => Ok(()),
        };
        THREADS.run(purge).await
    }

    /// Serves a request for objects. The guest learns nothing about this node's files from an error.
    pub(super) async fn serve(&self, grant: Grant, request: Request, object: Bytes) -> Response {
        let this = self.clone();
        THREADS.run(move || this.apply(&grant, request, &object)).await.unwrap_or_else(|error| {
            match error.kind() {
                ErrorKind::InvalidInput => Response::Refused(error.to_string()),
                kind => {
                    tracing::warn!(%error, "cannot serve a friend's request");
                    Response::Refused(format!("its disk reports an error: {kind}"))
                }
            }
        })
    }

    fn apply(&self, grant: &Grant, request: Request, object: &[u8]) -> io::Result<Response> {
        let home = self.home(grant, false)?;
        match request {
            Request::Get { name, range, deleted } => {
                let found =
                    read(&paths(&home, &name)?[..1 + usize::from(deleted)], range.unwrap_or((0, u64::MAX)))?;
                return Ok(found.map_or(Response::NotFound, Response::Object));
            }
            Request::List { directory, after, deleted } => {
                let mut names = BTreeSet::new();
                for path in &paths(&home, &format!("{directory}/0"))?[..1 + usize::from(deleted)] {
                    let found = entries(&path.with_file_name(""))?
                        .into_iter()
                        .filter_map(|entry| entry.file_name().into_string().ok());
                    names.extend(found.filter(|name| is_name(name) && *name > after));
                }
                return Ok(Response::Names(names.into_iter().take(PAGE_NAMES).collect()));
            }
            Request::Put { name } => self.put(&home, grant, &name, object)?,
            Request::Delete { name } => {
                let (_exclusive, [live, deleted]) = (self.usage.lock(), paths(&home, &name)?);
                if live.try_exists()? {
                    let file = File::options().write(true).open(&live)?;
                    file.set_modified(
                        UNIX_EPOCH + Duration::from_micros(self.context.now().as_micros() as u64),
                    )?;
                    file.sync_all()?;
                    rename(&home, &live, &deleted)?;
                }
            }
            Request::Hello | Request::Accept { .. } => {}
        }
        Ok(Response::Done)
    }

    fn put(&self, home: &Path, grant: &Grant, name: &str, object: &[u8]) -> io::Result<()> {
        let (mut usage, [live, deleted]) = (self.usage.lock(), paths(home, name)?);
        match read(std::slice::from_ref(&live), (0, u64::MAX))? {
            // A repeated request.
            Some(existing) if existing == object => return Ok(()),
            None if !deleted.try_exists()? => {}
            _ => return Err(refuse(format!("{name} already exists"))),
        }
        let bytes = (object.len() as u64).max(MIN_FILE_BYTES);
        let known = usage.get(&grant.directory).copied().filter(|used| used + bytes <= grant.quota);
        let used = known.map_or_else(|| self.expire_and_count(home, grant), Ok)?;
        if used + bytes > grant.quota {
            return Err(refuse(format!(
                "the quota of {} is used up; deleted data counts until its retention ends",
                size(grant.quota)
            )));
        }
        self.check_space()?;
        let mut file = File::create(home.join(INCOMING))?;
        file.write_all(object)?;
        file.sync_all()?;
        usage.insert(grant.directory.clone(), used + bytes);
        rename(home, &home.join(INCOMING), &live)
    }
}
