//! Reads pending documents, and stores their passages.
//!
//! Plain text has a worker of its own, so that a slow PDF file does not delay it.

use crate::config::IndexConfig;
use crate::index::passages::{self, Outcome, Pending};
use crate::index::{Index, MAX_PASSAGES};
use crate::service::{Search, Worker};
use futures::StreamExt;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use stead_documents::{Format, child};
use stead_module::api::ApiError;
use stead_objects::{ObjectBody, Reader};
use stead_runtime::{Backoff, blocking};
use tokio::io::AsyncWriteExt;

/// Small text files share a transaction, up to these limits.
const BATCH_DOCUMENTS: u32 = 64;
const BATCH_BYTES: usize = 1 << 20;
/// For a stalled read or a starved process. The process has its own limit on CPU time.
const TIMEOUT: Duration = Duration::from_secs(300);
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// A document fails this often before the health check reports it.
const REPORTED_FAILURES: u32 = 3;
/// Indexing pauses unless this much space is free above the disk's reserve.
pub const FREE_BYTES: u64 = 32 << 20;
/// The disk space for each byte of text, including the write-ahead log.
const SPACE_FACTOR: u64 = 5;
const SPACE_INTERVAL: Duration = Duration::from_secs(5);

/// Returns only if the index fails.
pub async fn run(search: &Search, index: &Arc<Index>, worker: Worker) -> Result<(), ApiError> {
    let (context, is_text) = (search.host.context(), worker == Worker::PlainText);
    let (mut changes, mut retry_at) = (search.changes.subscribe(), context.clock.instant());
    loop {
        let limit = if is_text { BATCH_DOCUMENTS } else { 1 };
        let (mut batch, failure) = index
            .update(move |db| {
                Ok((
                    passages::pending(db, is_text, limit)?,
                    passages::worst_failure(db, is_text)?,
                ))
            })
            .await?;
        search.set_busy(worker, !batch.is_empty());
        if !batch.is_empty() && !context.space.admits(FREE_BYTES) {
            search.report(
                worker,
                Some("indexing is paused, because the disk is nearly full".to_owned()),
            );
            tokio::time::sleep(SPACE_INTERVAL).await;
            continue;
        }
        let failure = failure.filter(|(failures, _)| *failures >= REPORTED_FAILURES);
        search.report(
            worker,
            failure.map(|(_, cause)| format!("cannot index a document: {cause}")),
        );
        let (has_backlog, is_due) = (!batch.is_empty(), context.clock.instant() >= retry_at);
        batch.retain(|pending| pending.failures == 0 || is_due);
        if batch.is_empty() {
            tokio::select! {
                _ = changes.changed() => {}
                () = context.clock.reach(retry_at), if has_backlog => {}
            }
            continue;
        }
        let (mut outcomes, mut bytes) = (Vec::new(), 0);
        for pending in batch {
            let outcome = match tokio::time::timeout(TIMEOUT, extract(search, &pending)).await {
                Ok(result) => result.unwrap_or_else(|error| Outcome::Failed(error.to_string())),
                Err(_) => Outcome::Failed("timeout".to_owned()),
            };
            match &outcome {
                Outcome::Indexed(passages) => {
                    bytes += passages.iter().map(|passage| passage.text.len()).sum::<usize>();
                    search.metrics.indexed.inc();
                }
                Outcome::Skipped(_) => _ = search.metrics.skipped.inc(),
                Outcome::Failed(_) => {
                    // The reason may quote the document.
                    tracing::warn!(attempt = pending.failures + 1, "cannot extract a document's text");
                    retry_at = context.clock.instant() + RETRY.delay(pending.failures + 1, &context.rng);
                    // Another read may stall too, and new uploads must not wait for all of them.
                    bytes = BATCH_BYTES;
                }
            }
            outcomes.push((pending.id, outcome));
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        index
            .update(move |db| Ok(passages::store(db, &outcomes)?))
            .await?;
        search.changes.send_replace(());
    }
}

async fn extract(search: &Search, pending: &Pending) -> Result<Outcome, Box<dyn Error + Send + Sync>> {
    let context = search.host.context().read_only();
    // The follower has applied the bucket's own configuration.
    let config = IndexConfig {
        encrypted: true,
        model: None,
    };
    let record = context.views.names()?.object(&pending.bucket, &pending.key)?;
    let (content, record) = record
        .and_then(|record| Some((config.content(&pending.key, &record)?, record)))
        .filter(|(content, _)| content.identity == pending.identity)
        .ok_or("the object has changed")?;
    let (format, body) = (
        content.format,
        Reader::new(context.clone()).body(&record, None).await?.body,
    );
    let text = match format {
        Format::Text => {
            let bytes = body.into_bytes().await?;
            blocking(move || stead_documents::extract(format, bytes.into())).await
        }
        _ => extract_in_child(format, body).await?,
    };
    let size = text.as_ref().map_or(0, |text| text.len() as u64);
    Ok(match text {
        Err(reason) => Outcome::Skipped(reason),
        Ok(text) => match blocking(move || stead_documents::passages(&text, format)).await {
            passages if passages.is_empty() => Outcome::Skipped("it has no text".to_owned()),
            passages if passages.len() > MAX_PASSAGES => Outcome::Skipped("it has too many pages".to_owned()),
            _ if !context.space.admits(size * SPACE_FACTOR) => {
                Outcome::Failed("the disk is nearly full".to_owned())
            }
            passages => Outcome::Indexed(passages),
        },
    })
}

async fn extract_in_child(
    format: Format,
    mut body: ObjectBody,
) -> Result<Result<String, String>, Box<dyn Error + Send + Sync>> {
    let mut command = tokio::process::Command::from(child::command(format, body.remaining()));
    let mut process = command.kill_on_drop(true).spawn()?;
    let mut input = process.stdin.take().ok_or("the process has no input")?;
    while let Some(bytes) = body.next().await {
        input.write_all(&bytes?).await?;
    }
    drop((input, body));
    Ok(child::outcome(process.wait_with_output().await?)?)
}
