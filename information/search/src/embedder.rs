//! Gives passages their embeddings.
//!
//! Embedding is slow, so the members share the results. Each asks the others first, and calls the model only
//! while no member with a lower id is working through the same queue.

use crate::config;
use crate::extractor::FREE_BYTES;
use crate::index::Index;
use crate::index::vectors::{self, Missing, Vector};
use crate::service::{Search, Worker};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_inference_api::Prefixes;
use stead_inference_api::{Model, Purpose};
use stead_module::api::ApiError;
use stead_runtime::Backoff;

/// The passages to request from other members at once.
const SHARED_BATCH: usize = 256;
/// The passages to send to a model at once. A query may have to wait for them.
const MODEL_BATCH: usize = 8;
/// The requests to a model before the members are asked again.
const MODEL_BATCHES: usize = 4;
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);
const MODEL_TIMEOUT: Duration = Duration::from_secs(600);
/// Limits the rounds that find nothing to do.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

stead_module::requests! {
    /// Each passage is the identity of a content, a number in it, and the CRC-32C of its text, which can
    /// differ between releases.
    pub SearchVectors {
        model: String,
        fingerprint: String,
        passages: Vec<(String, u16, u32)>,
    } -> SharedVectors;
}

#[derive(Default, Serialize, Deserialize)]
pub struct SharedVectors {
    vectors: Vec<Option<Vector>>,
    /// Whether more will follow.
    is_busy: bool,
}

pub async fn serve_vectors(search: Arc<Search>, request: SearchVectors) -> Result<SharedVectors, String> {
    let Some(index) = search.current.borrow().clone() else {
        return Ok(SharedVectors::default());
    };
    let is_busy = search.is_progressing(Worker::Embedder);
    let shared = index.read(move |db| {
        let mut vectors = Vec::new();
        if vectors::has_model(db, &request.model, &request.fingerprint)? {
            for (identity, number, checksum) in request.passages {
                let found = vectors::find(db, &request.model, &identity, number)?;
                let same = found.filter(|(text, _)| crc_fast::crc32_iscsi(text.as_bytes()) == checksum);
                vectors.push(same.map(|(_, vector)| vector));
            }
        }
        Ok(SharedVectors { vectors, is_busy })
    });
    shared.await.map_err(|error| error.body.detail)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Done,
    WaitingForMember,
    Stored,
}

/// Returns only if the view fails.
pub async fn run(search: &Search, index: &Arc<Index>) -> Result<(), ApiError> {
    let (context, mut changes, mut failures) = (search.host.context(), search.changes.subscribe(), 0);
    // A restore drill runs no model, and sends nothing to an external one.
    search.host.registry().promoted().await;
    loop {
        let configs = config::read(&context.views.names()?)?;
        let (mut progress, mut problem) = (Progress::Done, None);
        for model in BTreeSet::from_iter(configs.into_values().filter_map(|(_, config)| config.model)) {
            match step(search, index, &model).await {
                Ok(own) => progress = progress.max(own),
                Err(error) => problem = Some(format!("cannot embed passages: {}", error.body.detail)),
            }
        }
        failures = if problem.is_some() { failures + 1 } else { 0 };
        search.report(Worker::Embedder, problem);
        search.set_busy(Worker::Embedder, progress != Progress::Done);
        match progress {
            Progress::Stored => {}
            _ if failures > 0 => tokio::time::sleep(RETRY.delay(failures, &context.rng)).await,
            Progress::WaitingForMember => tokio::time::sleep(IDLE_INTERVAL).await,
            Progress::Done => {
                let _ = changes.changed().await;
                search.set_busy(Worker::Embedder, true);
                tokio::time::sleep(IDLE_INTERVAL).await;
            }
        }
    }
}

async fn step(search: &Search, index: &Arc<Index>, name: &str) -> Result<Progress, ApiError> {
    let model = search.model(name, Purpose::Embedding).await?;
    let own = model.clone();
    let next = index.update(move |db| {
        vectors::set_model(db, &own.name, &own.fingerprint)?;
        Ok(vectors::missing(db, &own.name, SHARED_BATCH)?)
    });
    let mut batch = next.await?;
    if batch.is_empty() {
        return Ok(Progress::Done);
    }
    if !search.host.context().space.admits(FREE_BYTES) {
        return Err(ApiError::internal("the disk is nearly full"));
    }
    let describe =
        |one: &Missing| (one.identity.clone(), one.number as u16, crc_fast::crc32_iscsi(one.text.as_bytes()));
    let request = SearchVectors {
        model: model.name.clone(),
        fingerprint: model.fingerprint.clone(),
        passages: batch.iter().map(describe).collect(),
    };
    let (mut shared, mut must_wait) = (vec![None; batch.len()], false);
    for (member, response) in search.host.request_members(&request, MEMBER_TIMEOUT).await {
        let response = response.unwrap_or_default();
        must_wait |= response.is_busy && member < search.host.context().node;
        for (slot, vector) in shared.iter_mut().zip(response.vectors) {
            *slot = vector.or(slot.take());
        }
    }
    let (stored, unchanged) = store(index, name, batch, shared).await?;
    match (stored, must_wait) {
        (true, _) => return Ok(Progress::Stored),
        (false, true) => return Ok(Progress::WaitingForMember),
        (false, false) => batch = unchanged,
    }
    search.set_busy(Worker::Embedder, true);
    for _ in 0..MODEL_BATCHES {
        let mut part = Vec::from_iter(batch.drain(..MODEL_BATCH.min(batch.len())));
        let prefix = Prefixes::of(&model).passage;
        let texts = Vec::from_iter(part.iter().map(|one| format!("{prefix}{}", one.text)));
        match embed(search, index, &model, &texts, MODEL_TIMEOUT).await {
            Ok(vectors) => store(index, name, part, vectors.into_iter().map(Some).collect()).await?,
            Err(error) => {
                part.dedup_by_key(|one| one.content);
                index.update(move |db| Ok(vectors::record_failure(db, &model.name, &part)?)).await?;
                return Err(error);
            }
        };
        search.metrics.embedded.inc_by(texts.len() as u64);
        if batch.is_empty() {
            break;
        }
    }
    Ok(Progress::Stored)
}

/// One vector for each text, which is comparable with the stored ones.
pub async fn embed(
    search: &Search,
    index: &Arc<Index>,
    model: &Model,
    texts: &[String],
    timeout: Duration,
) -> Result<Vec<Vector>, ApiError> {
    let fail = |reason: &str| ApiError::internal(format!("model {} {reason}", model.name));
    let embedded = tokio::time::timeout(timeout, search.inference()?.embed(&model.name, texts)).await;
    let embedded = embedded.map_err(|_| fail("did not respond in time"))??;
    if search.model(&model.name, Purpose::Embedding).await?.fingerprint != model.fingerprint {
        return Err(fail("was replaced"));
    }
    let name = model.name.clone();
    let stored = index.read(move |db| Ok(vectors::dimensions(db, &name)?)).await?;
    let dimensions = stored.or(embedded.first().map(Vec::len)).filter(|count| *count > 0);
    if embedded.len() != texts.len() || embedded.iter().any(|one| Some(one.len()) != dimensions) {
        return Err(fail("has changed the length of its vectors; add the new model under another name"));
    }
    Ok(embedded.iter().map(|one| vectors::quantize(one)).collect())
}

/// Returns whether any vector was new, and the batch.
async fn store(
    index: &Arc<Index>,
    model: &str,
    batch: Vec<Missing>,
    vectors: Vec<Option<Vector>>,
) -> Result<(bool, Vec<Missing>), ApiError> {
    let model = model.to_owned();
    let update = index.update(move |db| {
        let mut is_new = false;
        for (passage, vector) in batch.iter().zip(vectors) {
            if let Some(vector) = vector {
                is_new |= vectors::store(db, &model, passage, &vector)?;
            }
        }
        Ok((is_new, batch))
    });
    update.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_origin_of_a_model_decides_its_prefixes() {
        let query = |origin| {
            let mut model = Model::new("name".into(), Purpose::Embedding, "digest".into(), 512);
            Prefixes::add_to(&mut model, origin);
            Prefixes::of(&model).query
        };
        assert_eq!(query("hf:owner/repo/multilingual-E5-small.gguf"), "query: ");
        assert_eq!(query("nomic-embed-text:latest"), "search_query: ");
        assert_eq!(query("model-3fe5a.gguf"), "");
    }
}
