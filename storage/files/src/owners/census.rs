//! Counts the closed files that no user owns. Each bucket is read once, and afterwards only its changed folders.

use super::known::is_orphaned;
use crate::{ErrorKind, Result};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use stead_event::{Body, Position};
use stead_module::auth::access::files::{
    FILE_DEFAULTS, FileDefaults, FileRules, POSIX_METADATA, changed_root, folder_of,
};
use stead_module::log_archive::archived;
use stead_objects::ReadContext;
use stead_view::{DirectoryRename, ListQuery, Names};

const PAGE: usize = 1000;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Census {
    /// The log position that the counts reflect.
    pub position: Position,
    pub buckets: BTreeMap<String, Counts>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Counts {
    bucket_id: u64,
    /// The folders that have such files. A folder's own marker counts among them.
    folders: BTreeMap<String, u64>,
}

impl Counts {
    pub fn total(&self) -> u64 {
        self.folders.values().sum()
    }

    /// Counts the files of one folder again, or with `None` those of the bucket.
    fn count(
        &mut self,
        context: &ReadContext,
        names: &Names,
        bucket: &str,
        folder: Option<&str>,
    ) -> Result<()> {
        let Some(rules) = context.access().file_rules_in(names, bucket)? else {
            return Ok(());
        };
        let prefix = folder.unwrap_or_default();
        self.folders.remove(prefix);
        if prefix.is_empty() && is_orphaned(&*rules.folder("")?) {
            self.folders.insert(String::new(), 1);
        }

        let mut query = ListQuery {
            prefix: prefix.to_owned(),
            after: None,
            delimiter: folder.map(|_| "/".into()),
            max: PAGE,
        };
        loop {
            if context.tasks.shutdown_signal().is_set() {
                return Err(ErrorKind::Unavailable.with("the node is stopping"));
            }

            let page = names.list(bucket, &query)?;
            for (key, _) in page.objects.iter().filter(|(key, record)| is_orphaned(&rules.of(key, record))) {
                *self.folders.entry(folder_of(key).to_owned()).or_default() += 1;
            }
            query.after = page.next;
            if query.after.is_none() {
                return Ok(());
            }
        }
    }
}

/// A counted bucket while the log is read.
struct Followed<'a> {
    rules: FileRules<'a>,
    counts: Counts,
    /// Whether a file without attributes can be closed.
    has_defaults: bool,
    changed: BTreeSet<String>,
}

impl Followed<'_> {
    fn touch(&mut self, key: &str, may_be_closed: bool) {
        let folder = folder_of(key);
        if may_be_closed || self.counts.folders.contains_key(folder) {
            self.changed.insert(folder.to_owned());
        }
    }

    fn rename(&mut self, from: &str, to: &str) {
        let moved =
            |folder: String| folder.strip_prefix(from).map(|rest| format!("{to}{rest}")).unwrap_or(folder);
        let folders = std::mem::take(&mut self.counts.folders).into_iter();
        self.counts.folders = folders.map(|(folder, count)| (moved(folder), count)).collect();
        self.changed = std::mem::take(&mut self.changed).into_iter().map(moved).collect();
    }

    fn is_plain(&self) -> bool {
        !self.has_defaults && self.counts.folders.is_empty() && self.changed.is_empty()
    }
}

impl Census {
    /// The counts of the `wanted` buckets now. With `has_new_users`, an owner may have become known.
    pub fn update(
        &self,
        context: &ReadContext,
        wanted: &BTreeSet<String>,
        has_new_users: bool,
    ) -> Result<Self> {
        let names = context.views.names()?;
        let position = names.position()?;
        let can_follow = (archived(&context.tail, &context.tenant)..=position).contains(&self.position);

        let mut followed = BTreeMap::new();
        for (bucket, counts) in
            self.buckets.iter().filter(|(bucket, _)| can_follow && wanted.contains(*bucket))
        {
            let is_same = names.bucket(bucket)?.is_some_and(|record| record.id == counts.bucket_id);
            let Some(rules) = context.access().file_rules_in(&names, bucket)?.filter(|_| is_same) else {
                continue;
            };
            let has_defaults = FileDefaults::read(&names, bucket)? != FileDefaults::default();
            let changed = counts.folders.keys().filter(|_| has_new_users).cloned().collect();
            followed
                .insert(bucket.as_str(), Followed { rules, counts: counts.clone(), has_defaults, changed });
        }
        read_log(context, self.position, position, &mut followed)?;

        let mut buckets = BTreeMap::new();
        for bucket in wanted {
            let Some(record) = names.bucket(bucket)? else {
                continue;
            };
            let mut counts = Counts { bucket_id: record.id, ..Counts::default() };
            match followed.remove(bucket.as_str()) {
                Some(known) => {
                    counts = known.counts;
                    for folder in &known.changed {
                        counts.count(context, &names, bucket, Some(folder))?;
                    }
                }
                None => counts.count(context, &names, bucket, None)?,
            }
            buckets.insert(bucket.clone(), counts);
        }
        Ok(Self { position, buckets })
    }
}

/// Finds the changed folders. It removes the buckets that must be counted from the start.
fn read_log(
    context: &ReadContext,
    mut position: Position,
    end: Position,
    followed: &mut BTreeMap<&str, Followed<'_>>,
) -> Result<()> {
    while position < end && !followed.is_empty() {
        let lines = context.tail.read(&context.tenant, position + 1, PAGE.min((end - position) as usize));
        let lines = lines.map_err(|error| ErrorKind::Io.with(error.to_string()))?;
        position = lines.last().map_or(end, |line| line.seq);

        let mut is_plain = followed.values().all(Followed::is_plain);
        for line in lines {
            // Decoding the events of S3 clients would be most of the work.
            let text = std::str::from_utf8(&line.bytes).unwrap_or_default();
            if is_plain && text.contains(r#""kind":"object."#) && !text.contains(POSIX_METADATA) {
                continue;
            }

            let event = line.event().map_err(|error| ErrorKind::Io.with(error.to_string()))?;
            apply(&event.body, followed);
            is_plain = is_plain && followed.values().all(Followed::is_plain);
        }
    }
    Ok(())
}

fn apply(body: &Body, followed: &mut BTreeMap<&str, Followed<'_>>) {
    match body {
        Body::ObjectPut(put) => {
            if let Some(bucket) = followed.get_mut(put.bucket.as_str()) {
                let is_closed = is_orphaned(&bucket.rules.of_metadata(&put.key, &put.metadata));
                bucket.touch(&put.key, is_closed);
            }
        }
        Body::ObjectDeleted(deleted) => {
            if let Some(bucket) = followed.get_mut(deleted.bucket.as_str()) {
                // Removing a version can bring back a closed one.
                bucket.touch(&deleted.key, deleted.version.is_some() && !bucket.is_plain());
            }
        }
        Body::BucketConfigured(change) if change.name == FILE_DEFAULTS => {
            followed.remove(change.bucket.as_str());
        }
        _ => {
            if let Some(rename) = DirectoryRename::of(body)
                && let Some(bucket) = followed.get_mut(rename.bucket.as_str())
            {
                bucket.rename(&rename.from, &rename.to);
            }
            if let Some(name) = changed_root(body)
                && let Some(bucket) = followed.get_mut(name.as_str())
            {
                bucket.touch("", true);
            }
        }
    }
}
