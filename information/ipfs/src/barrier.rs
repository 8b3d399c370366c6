//! Holds public reads back until the index reflects every restriction that this node has applied.
//!
//! The follower updates the index asynchronously. Without this barrier a denied object would stay readable for
//! a while after the policy change was acknowledged.

use super::permissions;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_auth::access::document;
use stead_auth::access::files::{FILE_DEFAULTS, changed_root};
use stead_event::{Body, Event, Position};
use stead_objects::{ObjectError, ReadContext};
use stead_runtime::blocking;
use stead_view::DirectoryRename;
use stead_view::published::Index;

const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Log lines per read.
const BATCH: usize = 1000;

/// Scan progress, shared between requests so that each event is read once.
#[derive(Clone, Default)]
pub(super) struct Barrier(Arc<Mutex<Scan>>);

#[derive(Default)]
struct Scan {
    position: Position,
    last_restriction: Position,
}

/// The bucket whose policy, Block Public Access settings or file defaults an event changes.
pub(super) fn reconfigured_bucket(body: &Body) -> Option<&str> {
    let Body::BucketConfigured(change) = body else {
        return None;
    };
    let is_rule =
        [document::POLICY, document::PUBLIC_ACCESS_BLOCK, FILE_DEFAULTS].contains(&change.name.as_str());
    is_rule.then_some(&change.bucket)
}

impl Barrier {
    pub(super) async fn wait(&self, context: &ReadContext, index: &Index) -> Result<(), ObjectError> {
        let (head, indexed) = (context.views.position(&context.tenant), index.seen());
        if indexed >= head {
            return Ok(());
        }
        let buckets = published_buckets(context)?;
        if buckets.is_empty() {
            return Ok(());
        }
        let required = if indexed == 0 {
            // The stored index has not been checked since startup.
            head
        } else {
            let (scan, context) = (self.0.clone(), context.clone());
            blocking(move || scan.lock().advance(&context, &buckets, indexed, head)).await?
        };
        let reached = async {
            while index.seen() < required {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(TIMEOUT, reached).await.map_err(|_| ObjectError::Busy)
    }
}

/// The buckets with publications, and whether their configuration restricts those.
fn published_buckets(context: &ReadContext) -> Result<BTreeMap<String, bool>, ObjectError> {
    let mut buckets = BTreeMap::new();
    for publication in context.views.published()?.active()? {
        let access = context.access().bucket(&publication.bucket)?;
        buckets.insert(publication.bucket, access.is_some_and(|access| access.restricts_publishing()));
    }
    Ok(buckets)
}

fn may_restrict(
    context: &ReadContext,
    buckets: &BTreeMap<String, bool>,
    event: &Event,
) -> Result<bool, ObjectError> {
    let has_denials = |bucket: &str| buckets.get(bucket) == Some(&true);
    // A rename can move objects below a prefix that the policy denies.
    if let Some(rename) = DirectoryRename::of(&event.body) {
        return Ok(has_denials(&rename.bucket));
    }

    match &event.body {
        Body::ObjectTagged(tagged) => Ok(has_denials(&tagged.bucket)),
        Body::ObjectPut(put) if buckets.contains_key(&put.bucket) => {
            permissions::closes(context, put, event.seq)
        }
        body => {
            let bucket = reconfigured_bucket(body).map(str::to_owned).or_else(|| changed_root(body));
            Ok(bucket.is_some_and(|bucket| buckets.contains_key(&bucket)))
        }
    }
}

impl Scan {
    /// Reads the events after `indexed` up to `head`, and returns the position that the index must reach.
    fn advance(
        &mut self,
        context: &ReadContext,
        buckets: &BTreeMap<String, bool>,
        indexed: Position,
        head: Position,
    ) -> Result<Position, ObjectError> {
        self.position = self.position.max(indexed);
        if self.position < stead_log::archive::archived(&context.tail, &context.tenant) {
            return Ok(head);
        }
        while self.position < head {
            let lines = context.tail.read(&context.tenant, self.position + 1, BATCH);
            let lines = lines.map_err(|error| ObjectError::State(error.to_string()))?;
            if lines.is_empty() {
                return Ok(head);
            }
            for line in lines.iter().take_while(|line| line.seq <= head) {
                let event = line.event().map_err(|error| ObjectError::State(error.to_string()))?;
                if may_restrict(context, buckets, &event)? {
                    self.last_restriction = line.seq;
                }
                self.position = line.seq;
            }
        }
        Ok(self.last_restriction)
    }
}
