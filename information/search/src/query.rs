//! Runs a search: embeds the query, ranks the passages and describes the hits.

use crate::embedder::embed;
use crate::index::vectors::{self, Vector};
use crate::index::{Index, content_of, passages};
use crate::ranking::rank;
use crate::service::Search;
use crate::terms::Terms;
use crate::visibility::{Filter, Viewer};
use crate::wire::{SearchHit, SearchResults};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;
use stead_inference_api::Purpose;
use stead_module::api::ApiError;

const MAX_QUERY_BYTES: usize = 2000;
const MAX_HITS: usize = 100;
/// Includes the start of a stopped model.
const EMBEDDING_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq)]
pub enum Unit {
    /// Each object with its best passage.
    Object,
    /// Each passage with its first object.
    Passage,
}

impl Search {
    pub async fn find(
        &self,
        viewer: &Viewer,
        query: &str,
        unit: Unit,
        limit: usize,
    ) -> Result<SearchResults, ApiError> {
        if query.len() > MAX_QUERY_BYTES {
            return Err(ApiError::invalid(format!(
                "the query is longer than {MAX_QUERY_BYTES} bytes"
            )));
        }
        if !(1..=MAX_HITS).contains(&limit) {
            return Err(ApiError::invalid(format!(
                "the limit must be from 1 to {MAX_HITS}"
            )));
        }
        let terms = Terms::parse(query);
        if terms.terms.is_empty() {
            return Err(ApiError::invalid("the query has no words"));
        }
        viewer.check_credentials()?;
        let configs = viewer.configs(&self.host.context().views.names()?)?;
        let mut results = SearchResults::default();
        if configs.is_empty() {
            let warning = || "no indexed bucket matches; check `stead index list`".into();
            results.warnings.extend(viewer.may_know_scope().then(warning));
            return Ok(results);
        }
        let (index, mut embeddings) = (self.index().await?, Vec::new());
        let models = BTreeSet::from_iter(configs.into_values().filter_map(|(_, config)| config.model));
        for model in models.into_iter().filter(|_| !terms.is_exact) {
            match self.embed_query(&index, viewer, &model, query).await {
                Ok(vector) => embeddings.extend(vector.map(|vector| (model, vector))),
                Err(error) => results
                    .warnings
                    .push(format!("searched by words only: {}", error.body.detail)),
            }
        }
        if self.is_behind() {
            results
                .warnings
                .push("some documents are not indexed yet".to_owned());
        }
        // The thread owns the permit, because it continues if the client disconnects.
        let (permit, viewer) = (self.queries.clone().acquire_owned().await, viewer.clone());
        let search = index.read(move |db| {
            let (_permit, mut filter) = (permit, Filter::new(db, &viewer, limit)?);
            let (mut hits, mut seen) = (Vec::new(), HashSet::new());
            for ranked in rank(&mut filter, &terms, &embeddings, limit)? {
                let content = content_of(ranked.passage);
                let count = match unit {
                    _ if hits.len() == limit => break,
                    Unit::Object if !seen.insert(content) => continue,
                    Unit::Object => limit - hits.len(),
                    Unit::Passage => 1,
                };
                let (page, text) = passages::get(db, ranked.passage)?;
                let snippet = terms.snippet(&text);
                hits.extend(
                    filter
                        .sources(content)?
                        .iter()
                        .take(count)
                        .map(|source| SearchHit {
                            bucket: source.bucket.clone(),
                            key: source.key.clone(),
                            version: source.record.version_id().to_owned(),
                            position: source.record.seq,
                            etag: source.record.etag.clone(),
                            page,
                            text: text.clone(),
                            snippet: snippet.clone(),
                            has_words: ranked.has_words,
                        }),
                );
            }
            Ok(hits)
        });
        results.hits = search.await?;
        self.metrics.queries.inc();
        Ok(results)
    }

    /// Returns `None` if the model has nothing to add for this caller.
    async fn embed_query(
        &self,
        index: &Arc<Index>,
        viewer: &Viewer,
        name: &str,
        query: &str,
    ) -> Result<Option<Vector>, ApiError> {
        let model = self.model(name, Purpose::Embedding).await?;
        let (viewer, own) = (viewer.clone(), model.clone());
        let is_useful = index.read(move |db| {
            // A query leaves the cluster only for documents that its caller may read.
            Ok(vectors::has_model(db, &own.name, &own.fingerprint)?
                && (!own.external || Filter::new(db, &viewer, usize::MAX)?.sees_model(&own.name)?))
        });
        if !is_useful.await? {
            return Ok(None);
        }
        Ok(embed(self, index, &model, &[query.to_owned()], EMBEDDING_TIMEOUT)
            .await?
            .pop())
    }
}
