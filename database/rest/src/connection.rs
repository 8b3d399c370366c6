//! A request's database session, and the schema that its plans are compiled against.

use crate::catalog::Catalog;
use crate::execute::{Outcome, Plan, Reply, Step};
use crate::server::Server;
use crate::{Result, feed, graphql};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use stead_database::{Error, Session};
use stead_module::Host;
use tokio::sync::OnceCell;

const MAX_CACHED_SCHEMAS: usize = 64;
const MAX_SCHEMA_CHANGES: u32 = 8;

#[derive(Default)]
pub struct Schema {
    pub catalog: Catalog,
    pub graphql: OnceCell<graphql::Types>,
}

/// The schemas of recently used databases, by database ID.
pub type Schemas = Mutex<VecDeque<(u64, Arc<Schema>)>>;

pub struct Connection {
    host: Host,
    pub session: Session,
    pub schema: Arc<Schema>,
    /// Absent when reading at a past time, so that an old schema does not evict the current one.
    cache: Option<Arc<Schemas>>,
    schema_changes: u32,
}

impl Connection {
    pub async fn new(session: Session, server: &Server, is_current: bool) -> Result<Self> {
        let cache = &server.schemas;
        let cached =
            cache.lock().iter().find(|(id, _)| *id == session.id()).map(|(_, schema)| schema.clone());
        let is_cached = cached.is_some();
        let cache = is_current.then(|| cache.clone());
        let mut connection = Self {
            host: server.host.clone(),
            session,
            schema: cached.unwrap_or_default(),
            cache,
            schema_changes: 0,
        };
        if !is_cached {
            connection.call(Plan::default()).await?;
        }
        Ok(connection)
    }

    /// Compiles and runs one step, again if the schema has changed.
    pub async fn run(&mut self, compile: impl Fn(&Catalog) -> Result<Step>) -> Result<Outcome> {
        loop {
            let outcomes = match compile(&self.schema.catalog) {
                Ok(step) => self.try_run(vec![step]).await?,
                Err(_) if self.refresh().await? => None,
                Err(error) => return Err(error),
            };
            if let Some(outcome) = outcomes.and_then(|mut outcomes| outcomes.pop()) {
                return Ok(outcome);
            }
        }
    }

    /// Returns `None` if the steps must be compiled again, against the updated schema.
    pub async fn try_run(&mut self, steps: Vec<Step>) -> Result<Option<Vec<Outcome>>> {
        self.call(Plan::new(&self.schema.catalog, steps)).await
    }

    /// Returns whether the schema was out of date.
    pub async fn refresh(&mut self) -> Result<bool> {
        Ok(self.try_run(Vec::new()).await?.is_none())
    }

    async fn call(&mut self, plan: Plan) -> Result<Option<Vec<Outcome>>> {
        let catalog = match self.session.call(plan).await? {
            Reply::Stale(catalog) => Catalog {
                database_id: self.session.id(),
                epoch: feed::epoch(&self.host, &catalog)?,
                ..catalog
            },
            Reply::Done(outcomes) => {
                self.schema_changes = 0;
                return Ok(Some(outcomes));
            }
        };
        self.schema = Arc::new(Schema { catalog, graphql: OnceCell::new() });
        if let Some(cache) = &self.cache {
            let mut cache = cache.lock();
            cache.retain(|(id, _)| *id != self.session.id());
            cache.push_front((self.session.id(), self.schema.clone()));
            cache.truncate(MAX_CACHED_SCHEMAS);
        }
        self.schema_changes += 1;
        match self.schema_changes > MAX_SCHEMA_CHANGES {
            true => Err(Error::new("40001", "The schema keeps changing; retry the request")),
            false => Ok(None),
        }
    }
}
