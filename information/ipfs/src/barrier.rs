//! Holds public reads back until the index reflects every restriction that this node has applied.
//!
//! The follower updates the index asynchronously. Without this barrier a denied object would stay readable for
//! a while after the policy change was acknowledged.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_auth::access::document;
use stead_event::{Body, Position};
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

/// The bucket whose policy or Block Public Access settings an event changes.
pub(super) fn reconfigured_bucket(body: &Body) -> Option<&str> {
    let Body::BucketConfigured(change) = body else {
        return None;
    };
    matches!(change.name.as_str(), document::POLICY | document::PUBLIC_ACCESS_BLOCK).then_some(&change.bucket)
}

impl Barrier {
    pub(super) async fn wait(&self, context: &ReadContext, index: &Index) -> Result<(), ObjectError> {
        let (head, indexed) = (context.views.position(&context.tenant), index.seen());
        if indexed >= head {
            return Ok(());
        }
        let buckets = restricted_buckets(context)?;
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

fn restricted_buckets(context: &ReadContext) -> Result<BTreeSet<String>, ObjectError> {
    let mut buckets = BTreeSet::new();
    for publication in context.views.published()?.active()? {
        let access = context.access().bucket(&publication.bucket)?;
        if access.is_some_and(|access| access.restricts_publishing()) {
            buckets.insert(publication.bucket);
        }
    }
    Ok(buckets)
}

impl Scan {
    /// Reads the events after `indexed` up to `head`, and returns the position that the index must reach.
    fn advance(
        &mut self,
        context: &ReadContext,
        buckets: &BTreeSet<String>,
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
                // A rename can move objects below a prefix that the policy denies.
                let rename = DirectoryRename::of(&event.body);
                let bucket = match &event.body {
                    Body::ObjectTagged(tagged) => Some(tagged.bucket.as_str()),
                    body => reconfigured_bucket(body).or(rename.as_ref().map(|rename| &*rename.bucket)),
                };
                if bucket.is_some_and(|bucket| buckets.contains(bucket)) {
                    self.last_restriction = line.seq;
                }
                self.position = line.seq;
            }
        }
        Ok(self.last_restriction)
    }
}
