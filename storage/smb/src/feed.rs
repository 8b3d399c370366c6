//! Turns the changes of other protocols into notifications and lease breaks. Samba reports its own changes.

use crate::NAME;
use crate::notify::{Change, Router};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Body, Position};
use stead_files::{smb_name, smb_paths};
use stead_module::Host;
use stead_view::{DirectoryRename, ListQuery, Names};
use tokio::time::sleep;

/// How long changes are collected for one batch.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// Limits the CPU time of `smbstatus` while files keep changing.
const BREAK_INTERVAL: Duration = Duration::from_millis(500);
const EVENTS_PER_READ: u64 = 1024;

const ACTION_ADDED: u32 = 1;
const ACTION_REMOVED: u32 = 2;
const ACTION_MODIFIED: u32 = 3;
const FILTER_FILE_NAME: u32 = 0x1;
const FILTER_DIRECTORY_NAME: u32 = 0x2;
/// Attributes, size and time of the last write.
const FILTER_CONTENT: u32 = 0x1c;

/// How a batch has affected one key.
struct Touched {
    /// The position before the first event on the key or below it.
    before: Position,
    /// The number of events on the key itself.
    events: usize,
    is_renamed_directory: bool,
}

#[derive(Default)]
struct Batch {
    changes: Vec<Change>,
    /// The paths of which clients may have outdated copies. A directory's path ends with a slash.
    stale: HashSet<String>,
}

pub async fn follow(host: Host, router: Arc<Router>) {
    let context = host.context();
    let mut position = context.tail.head(&context.tenant).seq;
    loop {
        context.tail.wait_past(&context.tenant, position).await;
        sleep(BATCH_DELAY).await;
        let after = position;
        position = context.tail.head(&context.tenant).seq;
        let mount_points = router.mount_points();
        if mount_points.is_empty() {
            continue;
        }
        let reader = host.clone();
        match stead_runtime::blocking(move || read_batch(&reader, &mount_points, after, position)).await {
            Ok(batch) => deliver(&router, &batch).await,
            Err(error) => tracing::warn!(%error, "cannot read changes for SMB clients"),
        }
    }
}

/// Breaks leases first, so that a notified client does not read from its cache.
async fn deliver(router: &Router, batch: &Batch) {
    let needs_breaks = !batch.stale.is_empty();
    if needs_breaks && let Err(error) = router.leases.revoke(router, &batch.stale).await {
        tracing::warn!(%error, "cannot break SMB leases; clients may show outdated content");
    }
    for change in &batch.changes {
        router.publish(change);
        tokio::task::yield_now().await;
    }
    if needs_breaks {
        sleep(BREAK_INTERVAL).await;
    }
}

/// Compares the states before and after the events. An event alone does not tell whether it added or removed a name.
fn read_batch(
    host: &Host,
    mount_points: &HashMap<String, String>,
    after: Position,
    last: Position,
) -> io::Result<Batch> {
    let names = host.context().views.names().map_err(io::Error::other)?;
    let now = Duration::from_micros(host.context().clock.now_micros().unsigned_abs());
    let mut batch = Batch::default();
    for ((bucket, key), touched) in touched_keys(host, mount_points, after, last)? {
        let mount_point = &mount_points[&bucket];
        let is_directory = key.ends_with('/');
        let existed = exists(&names, &bucket, &key, touched.before)?;
        let had_content = !is_directory && (existed || touched.events > 1);
        if had_content || touched.is_renamed_directory {
            batch.stale.extend(smb_paths(&key).iter().map(|path| format!("{mount_point}/{path}")));
        }

        // The router authorizes a notification by its path, which for a substitute name is not the key.
        if key.split_terminator('/').any(|name| matches!(name, "" | "." | "..")) {
            continue;
        }
        let path = path_of(mount_point, &key);
        let name_filter = if is_directory { FILTER_DIRECTORY_NAME } else { FILTER_FILE_NAME };
        let (action, filter) = match (existed, exists(&names, &bucket, &key, last)?) {
            (_, false) => (ACTION_REMOVED, name_filter),
            (false, true) => (ACTION_ADDED, name_filter),
            (true, true) if touched.events > 0 => (ACTION_MODIFIED, FILTER_CONTENT),
            (true, true) => continue,
        };
        // Distinct times keep a directory before its files.
        let time = now + Duration::from_nanos(batch.changes.len() as u64);
        batch.changes.push(Change {
            time: [time.as_secs(), u64::from(time.subsec_nanos())],
            action,
            filter,
            path: path.trim_end_matches('/').to_owned(),
        });
    }
    Ok(batch)
}

/// The keys that other protocols have changed in the mounted buckets, and the directories above them.
fn touched_keys(
    host: &Host,
    mount_points: &HashMap<String, String>,
    mut position: Position,
    last: Position,
) -> io::Result<BTreeMap<(String, String), Touched>> {
    let context = host.context();
    let mut keys = BTreeMap::new();
    let mut touch =
        |bucket: &str, key: &str, event: Position, is_rename: bool| {
            if !mount_points.contains_key(bucket) {
                return;
            }
            let mut prefix = String::new();
            for name in key.split_inclusive('/') {
                prefix.push_str(name);
                let touched: &mut Touched = keys
                    .entry((bucket.to_owned(), prefix.clone()))
                    .or_insert(Touched { before: event - 1, events: 0, is_renamed_directory: false });
                if prefix == key {
                    touched.events += 1;
                    touched.is_renamed_directory |= is_rename;
                }
            }
        };
    while position < last {
        let count = EVENTS_PER_READ.min(last - position) as usize;
        let lines =
            context.tail.read_unparsed(&context.tenant, position + 1, count).map_err(io::Error::other)?;
        position = lines.last().map_or(last, |line| line.seq);
        for line in &lines {
            let event = line.event().map_err(io::Error::other)?;
            match &event.body {
                Body::ObjectPut(put) if put.via.protocol != NAME => {
                    touch(&put.bucket, &put.key, event.seq, false);
                }
                Body::ObjectDeleted(deleted) if deleted.via.protocol != NAME => {
                    touch(&deleted.bucket, &deleted.key, event.seq, false);
                }
                body => {
                    if let Some(rename) =
                        DirectoryRename::of(body).filter(|rename| rename.via.protocol != NAME)
                    {
                        touch(&rename.bucket, &rename.from, event.seq, true);
                        touch(&rename.bucket, &rename.to, event.seq, true);
                    }
                }
            }
        }
    }
    Ok(keys)
}

/// The path at which Samba sees a key.
pub fn path_of(mount_point: &str, key: &str) -> String {
    let segments = Vec::from_iter(key.split('/').map(smb_name));
    format!("{mount_point}/{}", segments.join("/"))
}

fn exists(names: &Names, bucket: &str, key: &str, at: Position) -> io::Result<bool> {
    if !key.ends_with('/') {
        let record = names.object_at(bucket, key, at).map_err(io::Error::other)?;
        return Ok(record.is_some_and(|record| !record.marker));
    }
    let first_key = ListQuery { prefix: key.to_owned(), max: 1, ..ListQuery::default() };
    let page = names.list_at(bucket, &first_key, at).map_err(io::Error::other)?;
    Ok(!page.objects.is_empty())
}
