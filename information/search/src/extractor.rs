//! Reads pending documents, and stores their passages.
//!
//! Plain text, other documents and the slow programs each have a worker, so that a scan delays nothing else.

use crate::config::IndexConfig;
use crate::index::passages::{self, Outcome, Pending, Queue};
use crate::index::{Index, MAX_PASSAGES, migration, words};
use crate::language::{self, Language};
use crate::reading::{self, ReadError};
use crate::service::{Search, Worker};
use crate::settings::Settings;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;
use stead_documents::{Extraction, Gap, Kind, NO_TEXT_IN_PICTURE, Options, TESSERACT};
use stead_module::Host;
use stead_module::api::ApiError;
use stead_objects::Reader;
use stead_runtime::{Backoff, blocking};

/// Small text files share a transaction, up to these limits.
const BATCH_DOCUMENTS: u32 = 64;
const BATCH_BYTES: usize = 1 << 20;
/// For a stalled read or a starved process. The process has its own limit on CPU time.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The same for a document with hundreds of scanned pages.
const PROGRAMS_TIMEOUT: Duration = Duration::from_secs(12 * 3600);
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// A document fails this often before the health check reports it.
const REPORTED_FAILURES: u32 = 3;
/// Indexing pauses unless this much space is free above the disk's reserve.
pub const FREE_BYTES: u64 = 32 << 20;
/// The disk space for each byte of text, including the write-ahead log.
const SPACE_FACTOR: u64 = 7;
const SPACE_INTERVAL: Duration = Duration::from_secs(5);
const DELETION_INTERVAL: Duration = Duration::from_secs(2);
const PAUSED: &str = "indexing is paused, because the disk is nearly full";

/// The queues of a worker, the most urgent first.
fn queues(worker: Worker) -> &'static [Queue] {
    match worker {
        Worker::PlainText => &[Queue::PlainText],
        Worker::Programs => &[Queue::Programs, Queue::Pictures],
        _ => &[Queue::Documents],
    }
}

/// Indexes the passages that an earlier release has stored again. Returns only if the index fails.
pub async fn upgrade(search: &Search, index: &Arc<Index>) -> Result<(), ApiError> {
    let mut next = index.update(|db| Ok(migration::table(db)?)).await?.map(|_| -1);
    while let Some(after) = next {
        let has_space = search.host.context().space.admits(FREE_BYTES);
        search.set_busy(Worker::Upgrade, true);
        search.report(Worker::Upgrade, (!has_space).then(|| PAUSED.to_owned()));
        match has_space {
            true => next = index.update(move |db| Ok(migration::convert(db, after)?)).await?,
            false => tokio::time::sleep(SPACE_INTERVAL).await,
        }
    }
    search.set_busy(Worker::Upgrade, false);
    std::future::pending().await
}

/// Returns only if the index fails.
pub async fn run(search: &Search, index: &Arc<Index>, worker: Worker) -> Result<(), ApiError> {
    let context = search.host.context();
    let (mut changes, mut retry_at) = (search.changes.subscribe(), context.clock.instant());
    let limit = if worker == Worker::PlainText { BATCH_DOCUMENTS } else { 1 };
    let timeout = if worker == Worker::Programs { PROGRAMS_TIMEOUT } else { TIMEOUT };
    loop {
        let next = index.update(move |db| {
            let mut batch = Vec::new();
            let mut failure = None;
            for queue in queues(worker) {
                batch.extend(passages::pending(db, *queue, limit)?);
                failure = failure.max(passages::worst_failure(db, *queue)?);
            }
            Ok((batch, failure, words::usual_languages(db)?))
        });
        let (mut batch, failure, usual) = next.await?;
        search.set_busy(worker, !batch.is_empty());
        if !batch.is_empty() && !context.space.admits(FREE_BYTES) {
            search.report(worker, Some(PAUSED.to_owned()));
            tokio::time::sleep(SPACE_INTERVAL).await;
            continue;
        }
        let failure = failure.filter(|(failures, _)| *failures >= REPORTED_FAILURES);
        search.report(worker, failure.map(|(_, cause)| format!("cannot index a document: {cause}")));
        let (has_backlog, is_due) = (!batch.is_empty(), context.clock.instant() >= retry_at);
        batch.retain(|pending| pending.failures == 0 || is_due);
        batch.truncate(limit as usize);
        if batch.is_empty() {
            tokio::select! {
                _ = changes.changed() => {}
                () = context.clock.sleep_until(retry_at), if has_backlog => {}
            }
            continue;
        }
        let (mut outcomes, mut bytes) = (Vec::new(), 0);
        for pending in batch {
            let work = tokio::time::timeout(timeout, extract(search, worker, &pending, &usual));
            let outcome = tokio::select! {
                result = work => match result {
                    Ok(result) => result.unwrap_or_else(|error| Outcome::Failed(error.to_string())),
                    Err(_) => Outcome::Failed("timeout".to_owned()),
                },
                // A long scan must not delay the others once it is deleted.
                result = until_deleted(index, pending.id), if worker == Worker::Programs => {
                    result?;
                    continue;
                }
            };
            match &outcome {
                Outcome::Read(passages, _) if passages.is_empty() => _ = search.metrics.skipped.inc(),
                Outcome::Read(passages, _) => {
                    bytes += passages.iter().map(|(passage, _)| passage.text.len()).sum::<usize>();
                    search.metrics.indexed.inc();
                }
                Outcome::Deferred(_) | Outcome::NoDocument(_) => {}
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
        index.update(move |db| Ok(passages::store(db, &outcomes)?)).await?;
        search.changes.send_replace(());
    }
}

async fn until_deleted(index: &Arc<Index>, content: i64) -> Result<(), ApiError> {
    loop {
        tokio::time::sleep(DELETION_INTERVAL).await;
        if !index.read(move |db| Ok(passages::has_content(db, content)?)).await? {
            return Ok(());
        }
    }
}

async fn extract(
    search: &Search,
    worker: Worker,
    pending: &Pending,
    usual: &[Language],
) -> Result<Outcome, ReadError> {
    let context = search.host.context().read_only();
    let record = context.views.names()?.object(&pending.bucket, &pending.key)?;
    let (kind, record) = record
        .and_then(|record| Some((IndexConfig::unrestricted().content(&pending.key, &record)?, record)))
        .filter(|(content, _)| content.identity == pending.identity)
        .and_then(|(content, record)| Some((content.kind.ok()?, record)))
        .ok_or("the object has changed")?;
    let settings = search.host.settings::<Settings>().map_err(|failure| failure.message)?;
    // These checks spare a photo library from being read in vain.
    if kind == Kind::Picture && !settings.ocr_pictures {
        return Ok(Outcome::NoDocument("it is a picture, and search.ocr_pictures is off".to_owned()));
    }
    if let Some(Err(gap)) = (kind == Kind::Picture).then(|| TESSERACT.find()) {
        return Ok(Outcome::Read(Vec::new(), Some(gap)));
    }
    let scratch = (worker == Worker::Programs).then(|| scratch_directory(&search.host)).transpose()?;
    let options = Options {
        scratch: scratch.as_ref().map(|directory| directory.path().to_owned()),
        ocr_languages: settings.ocr_languages,
    };
    let body = Reader::new(context.clone()).body(&record, None, None).await?.body;
    let extraction = reading::read(kind, body, options).await?;
    let size = extraction.text.len() as u64;
    if size > 0 && !context.space.admits(size * SPACE_FACTOR) {
        return Ok(Outcome::Failed("the disk is nearly full".to_owned()));
    }
    let usual = usual.to_vec();
    Ok(blocking(move || outcome(extraction, &usual)).await)
}

fn scratch_prefix(host: &Host) -> String {
    format!("stead-documents-{:.12}-", host.context().node.to_string())
}

/// Deletes the copies of documents that a crash of this node has left. Blocking.
pub fn remove_old_scratch(host: &Host) -> std::io::Result<()> {
    let prefix = scratch_prefix(host);
    for entry in std::fs::read_dir(tempfile::env::temp_dir())? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// It is outside the data directory, because the programs run as another user.
fn scratch_directory(host: &Host) -> std::io::Result<tempfile::TempDir> {
    let directory = tempfile::TempDir::with_prefix(scratch_prefix(host))?;
    std::fs::set_permissions(directory.path(), Permissions::from_mode(0o711))?;
    Ok(directory)
}

fn outcome(extraction: Extraction, usual: &[Language]) -> Outcome {
    let passages = extraction.passages();
    if passages.len() > MAX_PASSAGES {
        return Outcome::Read(Vec::new(), Some("it has too many pages".into()));
    }
    let languages = language::detect(&Vec::from_iter(passages.iter().map(|one| one.text.as_str())), usual);
    let passages = Vec::from_iter(passages.into_iter().zip(languages));
    match extraction.gap {
        _ if extraction.needs_programs => Outcome::Deferred(passages),
        Some(Gap { reason, .. }) if reason == NO_TEXT_IN_PICTURE => Outcome::NoDocument(reason),
        None if passages.is_empty() => Outcome::Read(passages, Some("it has no text".into())),
        gap => Outcome::Read(passages, gap),
    }
}
