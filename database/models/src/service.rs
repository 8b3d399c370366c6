//! Runs transactions for callers.

use crate::Settings;
use crate::api::OperationResults;
use crate::operation::{CurrentTransaction, Operation, Transaction};
use crate::series::prometheus::MAX_QUERIES;
use crate::state::{RetentionEnabled, retention_subject};
use crate::store::require_at_most;
use serde_json::Value as Json;
use std::sync::Arc;
use stead_database::{Databases, Error, Session};
use stead_event::Timestamp;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::auth::{Caller, Identity};
use stead_module::{Failure, Host};
use tokio::sync::Semaphore;

const MAX_OPERATIONS: usize = 10_000;

/// The service of the `models` module.
pub struct Models {
    pub(crate) host: Host,
    pub(crate) databases: Arc<Databases>,
    /// The caller of background jobs, and the owner of the module's state.
    pub(crate) system: Caller,
    pub(crate) expired_rows: Counter,
    pub(crate) released_attachments: Counter,
    pub(crate) promql_samples: Counter,
    /// Permits for time series queries, which all tenants share.
    pub(crate) queries: Arc<Semaphore>,
    operations: Counter,
}

impl Models {
    pub(crate) fn new(host: &Host) -> Result<Self, Failure> {
        // All tenants add to the same counters.
        let main = host.registry().of_main().service::<Self>().filter(|_| !host.context().is_main());
        let counter = |of: fn(&Self) -> &Counter| main.as_deref().map(of).cloned().unwrap_or_default();
        let models = Self {
            host: host.clone(),
            databases: host.require()?,
            system: Caller::new(Identity::local(host.name()), Default::default()),
            expired_rows: counter(|main| &main.expired_rows),
            released_attachments: counter(|main| &main.released_attachments),
            promql_samples: counter(|main| &main.promql_samples),
            queries: main
                .as_ref()
                .map_or_else(|| Semaphore::new(MAX_QUERIES).into(), |main| main.queries.clone()),
            operations: counter(|main| &main.operations),
        };
        host.context().metrics.register(host.name(), |registry| {
            for (name, help, counter) in [
                ("operations", "Operations in committed transactions", &models.operations),
                ("expired_rows", "Points and rollups that the retention job deleted", &models.expired_rows),
                (
                    "released_attachments",
                    "Attachments released to garbage collection",
                    &models.released_attachments,
                ),
                (
                    "promql_samples",
                    "Samples that PromQL queries and remote reads have read",
                    &models.promql_samples,
                ),
            ] {
                registry.register(name, help, counter.clone());
            }
        });
        Ok(models)
    }

    pub(crate) fn settings(&self) -> Result<Settings, Failure> {
        Ok(self.host.watch_settings::<Settings>()?.current().clone())
    }

    /// Opens a database, or a read-only view of its past.
    pub async fn connect(
        &self,
        caller: &Caller,
        database: &str,
        at: Option<Timestamp>,
    ) -> Result<Session, Error> {
        match at {
            Some(at) => self.databases.connect_at(caller.clone(), database, at).await,
            None => self.databases.connect(caller.clone(), database).await,
        }
    }

    /// Commits all operations or none, and returns one result for each.
    pub async fn run(&self, session: &mut Session, operations: Vec<Operation>) -> Result<Vec<Json>, Error> {
        Ok(self.transact(session, operations).await?.results)
    }

    /// As [`Self::run`], but also reports which lists were truncated.
    pub(crate) async fn transact(
        &self,
        session: &mut Session,
        operations: Vec<Operation>,
    ) -> Result<OperationResults, Error> {
        let count = operations.len();
        require_at_most(count, MAX_OPERATIONS, "operations in a transaction")?;
        let sets_policy = |operation: &Operation| matches!(operation, Operation::SeriesRetention(policy) if policy.sets_policy());
        // Scheduled first, because a database without a policy is harmless to the job.
        if operations.iter().any(sets_policy) {
            session.authorize(true)?;
            self.schedule_retention(session.database()).await?;
        }

        let mut takes_effect = None;
        if operations.iter().any(|operation| matches!(operation, Operation::SeriesRetention(_))) {
            takes_effect = stead_module::retention::periods(&self.host)?.takes_effect(self.host.context());
        }

        let retention_now = self.host.context().retention_now();
        let transaction = Transaction {
            operations,
            retention_now,
            takes_effect,
            reports_truncation: true,
            keeps_digits: true,
        };
        let mut results = match transaction.operations.iter().any(Operation::needs_current_primary) {
            true => session.call(CurrentTransaction(transaction)).await?,
            false => session.call(transaction).await?,
        };
        self.operations.inc_by(count as u64);

        let report = results.get(count).and_then(Json::as_array).into_iter().flatten();
        let truncated = report.filter_map(Json::as_u64).collect();
        results.truncate(count);
        Ok(OperationResults { results, truncated })
    }

    pub(crate) async fn schedule_retention(&self, database: &str) -> Result<(), Failure> {
        let mut transaction = self.host.state().transaction(&self.system);
        transaction.append(&retention_subject(database), &RetentionEnabled { database: database.into() })?;
        transaction.commit().await?;
        Ok(())
    }
}
