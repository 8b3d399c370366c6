//! Runs a search: checks the query, embeds it, and reports why hits may be missing.

use crate::embedder::embed;
use crate::hits::{self, Unit};
use crate::index::Index;
use crate::index::vectors::{self, Vector};
use crate::ranking::Query;
use crate::service::Search;
use crate::terms::Terms;
use crate::visibility::{Filter, Viewer};
use crate::wire::SearchResults;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_inference_api::Prefixes;
use stead_inference_api::Purpose;
use stead_module::api::ApiError;

const MAX_QUERY_BYTES: usize = 2000;
const MAX_HITS: usize = 100;
/// Includes the start of a stopped model.
const EMBEDDING_TIMEOUT: Duration = Duration::from_secs(15);

impl Search {
    pub async fn find(
        &self,
        viewer: &Viewer,
        query: &str,
        unit: Unit,
        limit: usize,
    ) -> Result<SearchResults, ApiError> {
        if query.len() > MAX_QUERY_BYTES {
            return Err(ApiError::invalid(format!("the query is longer than {MAX_QUERY_BYTES} bytes")));
        }
        if !(1..=MAX_HITS).contains(&limit) {
            return Err(ApiError::invalid(format!("the limit must be from 1 to {MAX_HITS}")));
        }
        let terms = Terms::parse(query);
        if terms.is_empty() {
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
        // A hit's path starts with its bucket, which is not a part of its key.
        let path = query.split_once('/').filter(|(bucket, _)| configs.contains_key(*bucket));
        let terms = path.map(|(_, key)| Terms::parse(key)).filter(|key| !key.is_empty()).unwrap_or(terms);
        let (index, mut embeddings) = (self.index().await?, Vec::new());
        let models = BTreeSet::from_iter(configs.into_values().filter_map(|(_, config)| config.model));
        for model in models.into_iter().filter(|_| terms.phrases.is_empty()) {
            match self.embed_query(&index, viewer, &model, query).await {
                Ok(vector) => embeddings.extend(vector.map(|vector| (model, vector))),
                Err(error) => results.warnings.push(format!("searched by words only: {}", error.body.detail)),
            }
        }
        if self.is_behind() {
            results.warnings.push("some documents are not indexed yet".to_owned());
        }
        // The thread owns the permit, because it continues if the client disconnects.
        let (permit, viewer) = (self.queries.clone().acquire_owned().await, viewer.clone());
        // A question may quote words that no document has in that form.
        let loose =
            (!terms.phrases.is_empty() && !terms.terms.is_empty()).then(|| Terms::parse_loosely(query));
        let frequencies = self.frequencies.clone();
        let search = index.read(move |db| {
            let _permit = permit;
            // One more hit than the limit shows whether the result is complete.
            let wanted = limit + 1;
            let mut filter = Filter::new(db, &viewer, wanted)?;
            let query = Query { terms: &terms, embeddings: &embeddings, frequencies: &frequencies };
            results.hits = hits::find(&mut filter, &query, unit, wanted)?;
            if let Some(loose) = loose.filter(|_| results.hits.is_empty()) {
                results.hits = hits::find(&mut filter, &Query { terms: &loose, ..query }, unit, wanted)?;
                results.warnings.push("no document has the exact phrase".to_owned());
            }

            results.truncated = results.hits.len() > limit;
            results.hits.truncate(limit);
            Ok(results)
        });
        let results = search.await?;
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
        let text = format!("{}{query}", Prefixes::of(&model).query);
        Ok(embed(self, index, &model, &[text], EMBEDDING_TIMEOUT).await?.pop())
    }
}
