//! Finds Samba's open files, and breaks their leases and oplocks for another protocol.
//!
//! Samba's `kernel oplocks` would turn off leases and durable handles. Instead, the node finds the handles with `smbstatus`,
//! and sends the request that one smbd process sends to another.

use crate::config::ROOT;
use crate::notify::Router;
use crate::samba::Samba;
use crate::short_paths::expand;
use serde::Deserialize;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use stead_module::auth::access::ShortPath;
use tokio::process::Command;
use tokio::sync::Mutex;

const MSG_SMB_BREAK_REQUEST: u32 = 0x306;
const SMB2_LEASE_NONE: u8 = 0;
const STATUS_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct Status {
    #[serde(default)]
    open_files: HashMap<String, OpenFile>,
}

#[derive(Deserialize)]
struct OpenFile {
    /// `smbstatus` prints these as signed numbers.
    fileid: FileId,
    opens: HashMap<String, Handle>,
}

#[derive(Deserialize)]
struct FileId {
    devid: i64,
    inode: i64,
    extid: i64,
}

#[derive(Deserialize)]
struct Handle {
    server_id: ServerId,
    share_file_id: String,
    access_mask: AccessMask,
    sharemode: ShareMode,
    uid: Option<i64>,
}

impl Handle {
    /// An upload replaces the file, so it conflicts even with a writer who shares it.
    fn forbids(&self, is_in_place: bool) -> bool {
        let reads = self.access_mask.read_data;
        let writes = self.access_mask.write_data || self.access_mask.append_data;
        let shares_all = self.sharemode.write && self.sharemode.delete;

        match is_in_place {
            true => (reads || writes) && !self.sharemode.write,
            false => writes || (reads && !shares_all),
        }
    }
}

/// A handle that forbids a change.
pub struct Objection {
    /// The open file, without the name of a stream.
    pub path: String,
    pub uid: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
struct AccessMask {
    read_data: bool,
    write_data: bool,
    append_data: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
struct ShareMode {
    write: bool,
    delete: bool,
}

#[derive(Deserialize)]
struct ServerId {
    pid: String,
}

pub struct Leases {
    smbstatus: Mutex<Command>,
    /// The root directory of Samba's namespace.
    root: PathBuf,
}

impl Leases {
    pub fn new(samba: &Samba) -> Self {
        let mut smbstatus = samba.command("smbstatus");
        smbstatus.arg(format!("--configfile={ROOT}/smb.conf"));
        smbstatus.args(["--locks", "--json", "--numeric", "--fast"]);
        Self { smbstatus: Mutex::new(smbstatus), root: samba.path("/") }
    }

    /// The node's path to a file in Samba's namespace.
    pub fn node_path(&self, inside: &str) -> PathBuf {
        self.root.join(inside.trim_start_matches('/'))
    }

    /// The open files among these files and in these directories.
    async fn status(&self, router: &Router, paths: &HashSet<String>) -> io::Result<Status> {
        let mut smbstatus = self.smbstatus.lock().await;
        let output = tokio::time::timeout(STATUS_TIMEOUT, smbstatus.output()).await??;
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr);
            return Err(io::Error::other(format!("smbstatus failed: {:?}", message.trim())));
        }
        let mut status: Status = serde_json::from_slice(&output.stdout)?;
        let short_paths = router.short_paths();
        status.open_files.retain(|name, _| is_changed(name, paths, &short_paths));
        Ok(status)
    }

    /// The handles that forbid each change. A change has the paths at which Samba may see its key, and says whether it
    /// only writes to the file.
    pub async fn objections(
        &self,
        router: &Router,
        changes: &[(HashSet<String>, bool)],
    ) -> io::Result<Vec<Vec<Objection>>> {
        let all_paths = changes.iter().flat_map(|(paths, _)| paths).cloned().collect();
        let status = self.status(router, &all_paths).await?;
        let short_paths = router.short_paths();

        let mut all = Vec::new();
        for (paths, is_in_place) in changes {
            let mut objections = Vec::new();
            for (name, file) in
                status.open_files.iter().filter(|(name, _)| is_changed(name, paths, &short_paths))
            {
                let forbidding = file.opens.values().filter(|handle| handle.forbids(*is_in_place));
                objections.extend(forbidding.map(|handle| Objection {
                    path: without_stream(name).to_owned(),
                    uid: handle.uid.map(|uid| uid as u32),
                }));
            }
            all.push(objections);
        }
        Ok(all)
    }

    /// Tells clients to stop caching these files and the files in these directories. It does not wait for them.
    pub async fn revoke(&self, router: &Router, paths: &HashSet<String>) -> io::Result<()> {
        let status = self.status(router, paths).await?;
        let processes = self.node_path("/proc");
        let requests = stead_runtime::blocking(move || break_requests(&status, &processes)).await?;
        for (pid, body) in requests {
            router.send(pid, MSG_SMB_BREAK_REQUEST, &body);
        }
        Ok(())
    }
}

fn without_stream(name: &str) -> &str {
    name.split_once(':').map_or(name, |(file, _stream)| file)
}

/// Like [`is_covered`], also for a file that its client has opened by a short path.
fn is_changed(name: &str, paths: &HashSet<String>, short_paths: &[ShortPath]) -> bool {
    is_covered(name, paths) || is_covered(&expand(short_paths, name), paths)
}

/// Whether a file or stream is one of the paths, or is below one that ends with a slash.
fn is_covered(name: &str, paths: &HashSet<String>) -> bool {
    let file = without_stream(name);
    let mut directories = file.match_indices('/').map(|(slash, _)| &file[..=slash]);
    paths.contains(file) || directories.any(|directory| paths.contains(directory))
}

/// The receivers and bodies of the requests for all handles of the files.
fn break_requests(status: &Status, processes: &Path) -> io::Result<Vec<(u32, Vec<u8>)>> {
    let mut descriptors: HashMap<u32, Vec<Descriptor>> = HashMap::new();
    let mut requests = Vec::new();
    for (name, file) in &status.open_files {
        for handle in file.opens.values() {
            // A disconnected durable handle has no process. Samba refuses to reconnect it if the file has changed.
            let Ok(pid) = handle.server_id.pid.parse::<u32>() else {
                continue;
            };
            let id = handle.share_file_id.parse::<u64>().map_err(io::Error::other)?;
            let open =
                descriptors.entry(pid).or_insert_with(|| read_descriptors(&processes.join(pid.to_string())));
            for inode in possible_inodes(name, file.fileid.inode as u64, open) {
                let fields = [file.fileid.devid as u64, inode, file.fileid.extid as u64, id];
                let mut body = fields.map(u64::to_le_bytes).concat();
                body.push(SMB2_LEASE_NONE);
                requests.push((pid, body));
            }
        }
    }
    Ok(requests)
}

/// `smbstatus` 4.17 cuts inodes to 32 bits, and all versions report one inode for a replaced file and its successor.
/// Several candidates are harmless, because smbd ignores a request unless the handle has that inode.
fn possible_inodes(name: &str, reported: u64, descriptors: &[Descriptor]) -> HashSet<u64> {
    descriptors
        .iter()
        .filter(|open| open.inode as u32 == reported as u32 || open.path == name)
        .map(|open| open.inode)
        .chain([reported])
        .collect()
}

struct Descriptor {
    path: String,
    inode: u64,
}

/// The open files of a process. This sends no request to the mount.
fn read_descriptors(process: &Path) -> Vec<Descriptor> {
    let read = |entry: io::Result<fs::DirEntry>| -> io::Result<Descriptor> {
        let entry = entry?;
        let target = fs::read_link(entry.path())?;
        let info = fs::read_to_string(process.join("fdinfo").join(entry.file_name()))?;
        let inode = info.lines().find_map(|line| line.strip_prefix("ino:"));
        let inode = inode.ok_or(io::ErrorKind::Unsupported)?;
        Ok(Descriptor {
            path: target.to_string_lossy().trim_end_matches(" (deleted)").to_owned(),
            inode: inode.trim().parse::<u64>().map_err(io::Error::other)?,
        })
    };
    let results = match fs::read_dir(process.join("fd")) {
        Ok(entries) => Vec::from_iter(entries.map(read)),
        Err(error) => vec![Err(error)],
    };
    let mut descriptors = Vec::new();
    for result in results {
        match result {
            Ok(descriptor) => descriptors.push(descriptor),
            // The process has closed the file or has exited.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(%error, "cannot list the files of an smbd process; its client may keep a lease");
                break;
            }
        }
    }
    descriptors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_inode_is_completed_from_the_descriptors() {
        let open = [("/moved", 0x1_ffff_ffff), ("/file", 5), ("/other", 6)];
        let open = open.map(|(path, inode)| Descriptor { path: path.to_owned(), inode });
        let expected = HashSet::from([u64::MAX, 0x1_ffff_ffff, 5]);
        assert_eq!(possible_inodes("/file", u64::MAX, &open), expected);
    }

    #[test]
    fn a_change_covers_streams_and_the_files_of_a_renamed_directory() {
        let paths = HashSet::from(["/1/file".to_owned(), "/1/folder/".to_owned()]);
        for name in ["/1/file", "/1/file:stream", "/1/folder/a/b"] {
            assert!(is_covered(name, &paths), "{name}");
        }
        for name in ["/1/file2", "/1/folder2/a", "/2/file"] {
            assert!(!is_covered(name, &paths), "{name}");
        }
    }
}
