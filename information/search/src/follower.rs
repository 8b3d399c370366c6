//! Keeps the table of documents equal to the current objects.
//!
//! It compares whole buckets at startup, and then follows the log. It stores no position, so a crash, a
//! restore or a rewound log cannot make it miss a change. Events only name keys: their state comes from the
//! current view.

use crate::config::{self, Configs, IndexConfig};
use crate::index::{Index, documents};
use crate::service::{Search, Worker};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Body, Position};
use stead_module::api::ApiError;
use stead_objects::ReadContext;
use stead_runtime::blocking;
use stead_view::{DirectoryRename, ListQuery};

/// The events or objects in one transaction.
const BATCH: usize = 1000;
/// Lets writes share a round.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// The buckets and keys that a range of the log affects.
#[derive(Default)]
struct Changes {
    last: Position,
    keys: BTreeSet<(String, String)>,
    prefixes: BTreeSet<(String, String)>,
    /// Buckets that were added to the index again.
    retried: BTreeSet<String>,
}

/// Returns once no bucket is indexed.
pub async fn run(search: &Search, index: &Arc<Index>) -> Result<(), ApiError> {
    let context = search.host.context().read_only();
    let (mut known, mut seen, mut needs_sweep) = (Arc::<Configs>::default(), None, true);
    loop {
        let views = context.views.clone();
        let (configs, head) = blocking(move || {
            let names = views.names()?;
            Ok::<_, ApiError>((Arc::new(config::read(&names)?), names.position()?))
        })
        .await?;
        if configs.is_empty() {
            return Ok(());
        }
        let mut has_changed = configs != known;
        if has_changed {
            search.set_busy(Worker::Follower, true);
            let buckets = Vec::from_iter(configs.keys().cloned());
            index.update(move |db| Ok(documents::retain_buckets(db, &buckets)?)).await?;
            for (bucket, own) in configs.iter().filter(|(bucket, own)| known.get(*bucket) != Some(own)) {
                compare(search, index, bucket, "", &own.1).await?;
            }
        }
        let mut position = seen.unwrap_or(head);
        while position < head {
            let (context, wanted) = (context.clone(), configs.clone());
            let changes = blocking(move || read_changes(&context, &wanted, position, head)).await?;
            position = changes.last;
            has_changed |= apply(search, index, &configs, changes).await?;
        }
        (known, seen) = (configs, Some(head));
        // After all changes, so that a renamed file keeps its text and vectors.
        needs_sweep |= has_changed && index.update(|db| Ok(documents::has_released(db)?)).await?;
        if needs_sweep {
            needs_sweep = !index.sweep().await?;
        }
        if has_changed || known.values().any(|(_, config)| config.model.is_some()) {
            search.changes.send_replace(());
        }
        search.set_busy(Worker::Follower, false);
        search.report(Worker::Follower, None);
        search.position.send_replace(head);
        tokio::time::sleep(ROUND_INTERVAL).await;
        if !needs_sweep {
            context.tail.wait_past(&context.tenant, head).await;
        }
    }
}

fn read_changes(
    context: &ReadContext,
    configs: &Configs,
    after: Position,
    head: Position,
) -> Result<Changes, ApiError> {
    let count = BATCH.min((head - after) as usize);
    let lines = context.tail.read(&context.tenant, after + 1, count).map_err(ApiError::log_damaged)?;
    let mut changes = Changes {
        last: lines.last().ok_or_else(|| ApiError::log_damaged("it ends before its view"))?.seq,
        ..Changes::default()
    };
    for line in lines {
        match line.event().map_err(ApiError::log_damaged)?.body {
            Body::ObjectPut(put) => _ = changes.keys.insert((put.bucket, put.key)),
            Body::ObjectDeleted(deleted) => _ = changes.keys.insert((deleted.bucket, deleted.key)),
            Body::BucketConfigured(set) if set.name == config::DOCUMENT => {
                _ = changes.retried.insert(set.bucket)
            }
            other => {
                if let Some(DirectoryRename { bucket, from, to, .. }) = DirectoryRename::of(&other) {
                    changes.prefixes.extend([(bucket.clone(), from), (bucket, to)]);
                }
            }
        }
    }
    changes.keys.retain(|(bucket, _)| configs.contains_key(bucket));
    changes.prefixes.retain(|(bucket, _)| configs.contains_key(bucket));
    Ok(changes)
}

/// Returns whether any indexed bucket was affected.
async fn apply(
    search: &Search,
    index: &Arc<Index>,
    configs: &Arc<Configs>,
    changes: Changes,
) -> Result<bool, ApiError> {
    if changes.keys.is_empty() && changes.prefixes.is_empty() && changes.retried.is_empty() {
        return Ok(false);
    }
    for (bucket, prefix) in &changes.prefixes {
        compare(search, index, bucket, prefix, &configs[bucket].1).await?;
    }
    let (views, configs) = (search.host.context().views.clone(), configs.clone());
    let update = index.update(move |db| {
        let names = views.names()?;
        for (bucket, key) in &changes.keys {
            let (_, config) = &configs[bucket];
            let content = names.object(bucket, key)?.and_then(|record| config.content(key, &record));
            documents::set(db, bucket, key, content.as_ref(), config)?;
        }
        for bucket in &changes.retried {
            documents::retry_skipped(db, bucket)?;
        }
        Ok(true)
    });
    update.await
}

/// Compares all objects below a prefix with their documents.
async fn compare(
    search: &Search,
    index: &Arc<Index>,
    bucket: &str,
    prefix: &str,
    config: &IndexConfig,
) -> Result<(), ApiError> {
    let mut after = None;
    loop {
        let (views, bucket, config) =
            (search.host.context().views.clone(), bucket.to_owned(), config.clone());
        let query = ListQuery { prefix: prefix.to_owned(), after, delimiter: None, max: BATCH };
        let update = index.update(move |db| {
            let page = views.names()?.list(&bucket, &query)?;
            let keys = Vec::from_iter(page.objects.iter().map(|(key, _)| key.as_str()));
            documents::retain(
                db,
                (&bucket, &query.prefix),
                (query.after.as_deref(), page.next.as_deref()),
                &keys,
            )?;
            for (key, record) in &page.objects {
                documents::set(db, &bucket, key, config.content(key, record).as_ref(), &config)?;
            }
            Ok(page.next)
        });
        after = update.await?;
        search.changes.send_replace(());
        if after.is_none() {
            return Ok(());
        }
    }
}
