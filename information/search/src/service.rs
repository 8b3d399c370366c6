//! The state that the workers and the routes share, and the life cycle of the index.

use crate::index::{Index, documents, migration, unavailable, vectors};
use crate::matching::Frequencies;
use crate::wire::{IndexList, IndexStatus};
use crate::{config, embedder, extractor, follower};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stead_event::Position;
use stead_inference_api::{Inference, Model, Purpose};
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::Host;
use stead_module::api::{ApiError, StatusCode};
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use stead_runtime::blocking;
use tokio::sync::{Semaphore, watch};

const CONCURRENT_QUERIES: usize = 4;
const CONCURRENT_READERS: usize = 2;
/// Limits the checks for an indexed bucket while there is none.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How long a request waits for the index to open, or to reach the end of the log.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const ADVICE: &str = "run `stead index list`; `stead index add BUCKET --no-model` stops using a model";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Worker {
    Follower,
    PlainText,
    OtherFormats,
    Programs,
    Upgrade,
    Embedder,
}

/// All tenants count together.
#[derive(Clone, Default)]
pub struct Metrics {
    pub indexed: Counter,
    pub skipped: Counter,
    pub embedded: Counter,
    pub queries: Counter,
    pub questions: Counter,
}

impl Metrics {
    fn of(host: &Host) -> Self {
        if let Some(main) = host.registry().of_main().service::<Search>() {
            return main.metrics.clone();
        }
        let this = Self::default();
        host.context().metrics.register(host.name(), |registry| {
            registry.register("indexed", "Documents that were indexed", this.indexed.clone());
            registry.register("skipped", "Documents that could not be read", this.skipped.clone());
            registry.register("embedded", "Passages that this node sent to a model", this.embedded.clone());
            registry.register("queries", "Searches, including those for questions", this.queries.clone());
            registry.register("questions", "Questions that a model answered", this.questions.clone());
        });
        this
    }
}

pub struct Search {
    pub host: Host,
    pub metrics: Metrics,
    pub queries: Arc<Semaphore>,
    pub frequencies: Arc<Frequencies>,
    /// Limits the extractions that requests start.
    pub readers: Semaphore,
    /// The log position that the table of documents reflects.
    pub position: watch::Sender<Position>,
    /// Fires when a queue may have new work.
    pub changes: watch::Sender<()>,
    /// `None` while no bucket is indexed, and after an error.
    pub current: watch::Sender<Option<Arc<Index>>>,
    busy: Mutex<BTreeSet<Worker>>,
    problems: Mutex<BTreeMap<Worker, String>>,
}

impl Search {
    pub fn new(host: &Host) -> Self {
        Self {
            host: host.clone(),
            metrics: Metrics::of(host),
            queries: Arc::new(Semaphore::new(CONCURRENT_QUERIES)),
            frequencies: Arc::default(),
            readers: Semaphore::new(CONCURRENT_READERS),
            position: watch::Sender::new(0),
            changes: watch::Sender::new(()),
            current: watch::Sender::new(None),
            busy: Mutex::default(),
            problems: Mutex::default(),
        }
    }

    /// Keeps an index while any bucket has one, and deletes it otherwise.
    pub async fn run(self: Arc<Self>) {
        let context = self.host.context();
        loop {
            let index = Index::new(&self.host.data().join("search"));
            let seen = context.views.position(&context.tenant);
            let result = self.maintain(&index).await;
            self.current.send_replace(None);
            self.position.send_replace(0);
            self.busy.lock().clear();
            let problem = result.and(index.close().await).err().map(|error| error.body.detail);
            let has_failed = problem.is_some();
            self.problems.lock().retain(|worker, _| *worker == Worker::Follower);
            self.report(Worker::Follower, problem);
            if has_failed {
                tokio::time::sleep(RETRY_INTERVAL).await;
            } else {
                tokio::time::sleep(IDLE_INTERVAL).await;
                context.tail.wait_past(&context.tenant, seen).await;
            }
        }
    }

    /// Returns once no bucket is indexed.
    async fn maintain(&self, index: &Arc<Index>) -> Result<(), ApiError> {
        let views = self.host.context().views.clone();
        if !blocking(move || config::read(&views.names()?)).await?.is_empty() {
            index.open().await?;
            self.set_busy(Worker::Follower, true);
            self.current.send_replace(Some(index.clone()));
            let mut discarded = index.discarded.subscribe();
            tokio::select! {
                result = follower::run(self, index) => result?,
                result = extractor::run(self, index, Worker::PlainText) => result?,
                result = extractor::run(self, index, Worker::OtherFormats) => result?,
                result = extractor::run(self, index, Worker::Programs) => result?,
                result = extractor::upgrade(self, index) => result?,
                result = embedder::run(self, index) => result?,
                _ = discarded.changed() => return Err(unavailable("it is damaged, and will be rebuilt")),
            }
        }
        index.discarded.send_replace(true);
        Ok(())
    }

    pub async fn close(&self) {
        if let Some(index) = self.current.send_replace(None)
            && let Err(error) = index.close().await
        {
            tracing::warn!(%error, "cannot close the search index");
        }
    }

    pub async fn index(&self) -> Result<Arc<Index>, ApiError> {
        let mut current = self.current.subscribe();
        let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, current.wait_for(Option::is_some)).await;
        let index = current.borrow().clone();
        index.ok_or_else(|| match self.problems.lock().get(&Worker::Follower) {
            Some(problem) => {
                ApiError::new(StatusCode::SERVICE_UNAVAILABLE, crate::INDEX_UNAVAILABLE, problem)
            }
            None => unavailable("it is not open yet"),
        })
    }

    pub fn inference(&self) -> Result<Arc<Inference>, ApiError> {
        self.host.registry().service().ok_or_else(|| {
            ApiError::new(StatusCode::CONFLICT, crate::NO_MODEL, "this node does not run language models")
        })
    }

    pub async fn model(&self, name: &str, purpose: Purpose) -> Result<Model, ApiError> {
        let message = match self.inference()?.list().await?.into_iter().find(|model| model.name == name) {
            Some(model) if model.purpose == purpose => return Ok(model),
            Some(_) if purpose == Purpose::Chat => format!("{name} is not a chat model"),
            Some(_) => format!("{name} is not an embedding model"),
            None => format!("there is no model named {name:?}"),
        };
        Err(ApiError::new(StatusCode::CONFLICT, crate::NO_MODEL, message))
    }

    pub fn set_busy(&self, worker: Worker, is_busy: bool) {
        match is_busy {
            true => self.busy.lock().insert(worker),
            false => self.busy.lock().remove(&worker),
        };
    }

    /// Whether a worker has a backlog, and no problem with it.
    pub fn is_progressing(&self, worker: Worker) -> bool {
        self.busy.lock().contains(&worker) && !self.problems.lock().contains_key(&worker)
    }

    /// Whether a search by words may miss documents.
    pub fn is_behind(&self) -> bool {
        let is_harmless = |worker: &Worker| matches!(worker, Worker::Embedder | Worker::Upgrade);
        !self.busy.lock().iter().all(is_harmless)
    }

    /// Sets or clears a worker's problem.
    pub fn report(&self, worker: Worker, problem: Option<String>) {
        let mut problems = self.problems.lock();
        match problem {
            None => drop(problems.remove(&worker)),
            Some(problem) => {
                if problems.insert(worker, problem.clone()).is_none() {
                    tracing::warn!(problem, tenant = %self.host.context().tenant, "indexing is delayed");
                }
            }
        }
    }

    fn problems(&self) -> Vec<String> {
        Vec::from_iter(BTreeSet::from_iter(self.problems.lock().values().cloned()))
    }

    pub fn health(&self) -> Vec<(Code, Check)> {
        let check = match self.problems().join("; ") {
            problems if !problems.is_empty() => health::warn("search", problems, ADVICE),
            _ if self.current.borrow().is_none() => return Vec::new(),
            _ => health::ok("search", "the search index follows the log"),
        };
        vec![(crate::INDEX_UNAVAILABLE, check)]
    }

    pub async fn status(&self) -> Result<IndexList, ApiError> {
        let names = self.host.context().views.names()?;
        let (configs, wanted) = (config::read(&names)?, names.position()?);
        drop(names);
        let mut indexes = Vec::new();
        if !configs.is_empty() {
            let mut position = self.position.subscribe();
            let reached = position.wait_for(|position| *position >= wanted);
            let has_reached = tokio::time::timeout(CATCH_UP_TIMEOUT, reached).await.is_ok();
            let count = move |db: &rusqlite::Connection| {
                for (bucket, (_, config)) in configs {
                    let mut status = IndexStatus {
                        bucket,
                        encrypted: config.encrypted,
                        model: config.model,
                        ..IndexStatus::default()
                    };
                    documents::count(db, &mut status)?;
                    indexes.push(status);
                }
                Ok(indexes)
            };
            let index = self.index().await?;
            indexes = index.read(count).await?;
            let is_upgrading = index.read(|db| Ok(migration::table(db)?)).await?.is_some();
            for status in &mut indexes {
                if let Some(name) = &status.model
                    && let Ok(model) = self.model(name, Purpose::Embedding).await
                    && !index
                        .read(move |db| Ok(vectors::has_model(db, &model.name, &model.fingerprint)?))
                        .await?
                {
                    status.embedded = 0;
                }
                let is_embedded = status.model.is_none() || status.embedded == status.passages;
                status.current = has_reached && !is_upgrading && status.pending == 0 && is_embedded;
            }
        }
        Ok(IndexList { indexes, problems: self.problems() })
    }
}
