//! The ctimes of directories, derived from the end of the log. Their mtimes are in the names view.
//!
//! Clients cache a directory until its ctime changes. Storing that time would double the events, and S3 would not update it.

use crate::attributes::{Posix, nanos};
use crate::tree::parent;
use crate::{ErrorKind, Result};
use std::collections::HashMap;
use stead_event::{Body, Position};
use stead_module::log_archive::archived;
use stead_objects::ReadContext;
use stead_view::DirectoryRename;

/// The most events that one call reads, and the most directories that are remembered.
const WINDOW: u64 = 4096;
const MAX_DIRECTORIES: usize = 100_000;
/// These protocols create and remove directories explicitly. Others can do so with any key.
const FILE_PROTOCOLS: [&str; 4] = ["nfs", "webdav", "fuse", "smb"];

#[derive(Default)]
pub struct Changes {
    position: Position,
    /// The ctime of directories whose last change is unknown.
    floor: i64,
    directories: HashMap<(String, String), i64>,
    /// The new key of the directory that the current append renames.
    renamed: Option<String>,
}

impl Changes {
    pub fn get(&mut self, context: &ReadContext, bucket: &str, key: &str) -> Result<i64> {
        self.follow(context)?;
        let ctime = self.directories.get(&(bucket.to_owned(), key.to_owned())).copied().unwrap_or_default();
        Ok(ctime.max(self.floor))
    }

    fn follow(&mut self, context: &ReadContext) -> Result<()> {
        let head = context.views.position(&context.tenant);
        if self.directories.len() > MAX_DIRECTORIES {
            self.directories = HashMap::new();
            self.position = 0;
        }
        let first = head.saturating_sub(WINDOW).max(archived(&context.tail, &context.tenant));
        if self.position < first {
            self.position = first;
            self.floor = nanos(context.now()).max(self.floor + 1);
        }
        while self.position < head {
            let lines =
                context.tail.read(&context.tenant, self.position + 1, (head - self.position) as usize);
            let lines = lines.map_err(|error| ErrorKind::Io.with(error.to_string()))?;
            self.position = lines.last().map_or(head, |line| line.seq);
            for event in lines.iter().filter_map(|line| line.event().ok()) {
                if let Some(rename) = DirectoryRename::of(&event.body) {
                    self.rename(&rename, nanos(event.at));
                }
                let (bucket, key, via) = match &event.body {
                    Body::ObjectPut(put) => (&put.bucket, &put.key, &put.via),
                    Body::ObjectDeleted(deleted) => (&deleted.bucket, &deleted.key, &deleted.via),
                    // A rename ends with an event of this module.
                    _ => {
                        self.renamed = None;
                        continue;
                    }
                };
                let is_explicit = FILE_PROTOCOLS.contains(&via.protocol.as_str());
                if let Body::ObjectPut(put) = &event.body
                    && is_explicit
                    && Posix::is_update(&put.metadata)
                {
                    if put.source.is_none()
                        || self.renamed.as_ref().is_some_and(|renamed| key.starts_with(renamed))
                    {
                        continue;
                    }
                    self.renamed = Some(key.clone()).filter(|key| key.ends_with('/'));
                }
                self.touch(bucket, key, nanos(event.at), !is_explicit);
            }
        }
        Ok(())
    }

    /// Records a change of a key in its directory, and with `recursive` in all directories above.
    fn touch(&mut self, bucket: &str, key: &str, time: i64, recursive: bool) {
        let mut directory = parent(key);
        loop {
            let ctime = self.directories.entry((bucket.to_owned(), directory.to_owned())).or_default();
            *ctime = time.max(self.floor.max(*ctime) + 1);
            if !recursive || directory.is_empty() {
                return;
            }
            directory = parent(directory);
        }
    }

    fn rename(&mut self, DirectoryRename { bucket, from, to, .. }: &DirectoryRename, time: i64) {
        self.directories.retain(|(own, key), _| own != bucket || !key.starts_with(to));
        let moved = self.directories.extract_if(|(own, key), _| own == bucket && key.starts_with(from));
        let moved = Vec::from_iter(
            moved.map(|((own, key), ctime)| ((own, format!("{to}{}", &key[from.len()..])), ctime)),
        );
        self.directories.extend(moved);
        let ctime = self.directories.entry((bucket.clone(), to.clone())).or_default();
        *ctime = time.max(*ctime + 1);
        self.touch(bucket, from, time, false);
        self.touch(bucket, to, time, false);
    }
}
