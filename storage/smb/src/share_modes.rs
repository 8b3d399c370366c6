//! Tells the object service of any node whether the open files of SMB clients forbid a change.
//!
//! Only `smbstatus` knows the share modes, and it takes tens of milliseconds. Each mount therefore keeps a marker for
//! every open file, and files without one need no further check.

use crate::Server;
use crate::notify::Router;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};
use stead_files::{
    ChangedFile, ErrorKind, FileInUse, Result, SmbFileInUse, SmbOpenFiles, open_files_directory, smb_paths,
};
use tokio::time::Instant;

/// How long a client gets to close a handle that it has only cached.
const CLOSE_DELAY: Duration = Duration::from_millis(500);
/// How long one check covers further writes to a file, unless a client opens it again.
const WRITE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The open files whose clients share write access, by marker.
#[derive(Default)]
pub struct WritableFiles(Mutex<HashMap<Marker, Instant>>);

/// The path of a marker, and the time at which its file was last opened.
type Marker = (PathBuf, SystemTime);

impl WritableFiles {
    fn contains(&self, marker: &Marker) -> bool {
        self.0.lock().get(marker).is_some_and(|checked| checked.elapsed() < WRITE_CHECK_INTERVAL)
    }

    fn insert(&self, marker: Marker) {
        let mut files = self.0.lock();
        files.retain(|_, checked| checked.elapsed() < WRITE_CHECK_INTERVAL);
        files.insert(marker, Instant::now());
    }
}

pub fn start(server: &Arc<Server>) {
    server
        .host
        .handle(server, |server, request: SmbOpenFiles| async move { Ok(answer(&server, &request).await) });

    server.host.handle(server, |server, SmbFileInUse { bucket, key, deep }| async move {
        let folder = (deep && !key.is_empty()).then(|| format!("{key}/"));
        let files =
            folder.into_iter().chain([key]).map(|key| ChangedFile { key, inode: None, is_in_place: false });
        let request = SmbOpenFiles { bucket, files: files.collect() };

        let in_use = answer(&server, &request).await.transpose();
        Ok(in_use.map(|files| files.is_some_and(|files| !files.is_empty())))
    });
}

async fn answer(server: &Server, request: &SmbOpenFiles) -> Option<Result<Vec<FileInUse>>> {
    let router = server.router.lock().upgrade()?;
    let in_use = files_in_use(&router, request).await;
    Some(
        in_use
            .map_err(|error| ErrorKind::Unavailable.with(format!("cannot list Samba's open files: {error}"))),
    )
}

/// The marker of an open file. For a folder or an unknown inode, any marker of the share counts.
fn find_marker(directory: &Path, inode: Option<u64>) -> io::Result<Option<Marker>> {
    let find = || -> io::Result<Option<Marker>> {
        let path = match inode {
            Some(inode) => directory.join(inode.to_string()),
            None if fs::read_dir(directory)?.next().is_some() => directory.to_owned(),
            None => return Ok(None),
        };
        let opened = fs::metadata(&path)?.modified()?;
        Ok(Some((path, opened)))
    };

    match find() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result,
    }
}

async fn files_in_use(router: &Router, request: &SmbOpenFiles) -> io::Result<Vec<FileInUse>> {
    let Some(mount_point) = router.mount_points().remove(&request.bucket) else {
        return Ok(Vec::new());
    };
    let directory = router.leases.node_path(&open_files_directory(&mount_point));

    let mut open = Vec::new();
    let mut changes = Vec::new();
    for file in &request.files {
        if let Some(marker) = find_marker(&directory, file.inode)?
            && !(file.is_in_place && router.writable_files.contains(&marker))
        {
            open.push((file, marker));
            let paths = smb_paths(&file.key).into_iter().map(|path| format!("{mount_point}/{path}"));
            changes.push((paths.collect::<HashSet<_>>(), file.is_in_place));
        }
    }
    if open.is_empty() {
        return Ok(Vec::new());
    }

    let mut objections = router.leases.objections(router, &changes).await?;
    let leased: HashSet<String> =
        objections.iter().flatten().map(|objection| objection.path.clone()).collect();
    if !leased.is_empty() {
        // Under a lease, a client keeps a handle after its program has closed the file.
        router.leases.revoke(router, &leased).await?;
        tokio::time::sleep(CLOSE_DELAY).await;
        objections = router.leases.objections(router, &changes).await?;
    }

    let mut in_use = Vec::new();
    for ((file, marker), objections) in open.into_iter().zip(objections) {
        match objections.first() {
            Some(objection) => in_use.push(FileInUse { key: file.key.clone(), uid: objection.uid }),
            None if file.is_in_place => router.writable_files.insert(marker),
            None => {}
        }
    }
    Ok(in_use)
}
