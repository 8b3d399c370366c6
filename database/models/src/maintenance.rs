//! The leader's background jobs. They open no database unless it has a retention policy or attachments exist.

use crate::series::SeriesExpire;
use crate::state::{RETENTION, RetentionDisabled, retention_subject};
use crate::{MAINTENANCE, Models};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_database::Error;
use stead_module::{Failure, health};
use stead_runtime::scaled;

const RETENTION_INTERVAL: Duration = Duration::from_secs(600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(6 * 3600);

pub fn start(models: &Arc<Models>) {
    repeat(models, "retention", RETENTION_INTERVAL, |models| async move { models.apply_retention().await });
    repeat(models, "attachments", SWEEP_INTERVAL, |models| async move { models.sweep().await.map(drop) });
}

/// Runs a job on the leader, and reports its last failure as a health check.
fn repeat<F>(models: &Arc<Models>, name: &'static str, interval: Duration, job: fn(Arc<Models>) -> F)
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let problem = Arc::new(Mutex::new(None::<String>));
    let (reported, context) = (problem.clone(), models.host.context().clone());
    models.host.health_check(move || {
        let problem = reported.lock().clone().filter(|_| context.is_leader());
        let check =
            problem.map(|problem| health::warn(name, problem, format!("run `stead explain {MAINTENANCE}`")));
        check.map(|check| (MAINTENANCE, check)).into_iter().collect()
    });
    let shared = models.clone();
    models.host.spawn_on_leader(name, move || {
        let (models, problem) = (shared.clone(), problem.clone());
        async move {
            loop {
                tokio::time::sleep(scaled(interval)).await;
                // Boxed, because every tenant has this worker, and the job is large.
                let failure = Box::pin(job(models.clone())).await.err().map(|failure| failure.message);
                if let Some(failure) = &failure {
                    tracing::warn!("{failure}");
                }
                *problem.lock() = failure;
            }
        }
    });
}

impl Models {
    /// Visits every database even if one fails, and returns the last failure.
    async fn apply_retention(&self) -> Result<(), Failure> {
        let scheduled =
            self.host.state().read_local(&self.system)?.scan(&RETENTION, b"", None, usize::MAX)?;
        let mut outcome = Ok(());
        for (_, database) in scheduled {
            let subject = retention_subject(&database);
            let revision = self.host.state().read_local(&self.system)?.revision(&subject)?;
            match self.expire(&database).await {
                Ok(()) => {}
                Err(error) if error.is("3D000") => {
                    let mut transaction = self.host.state().transaction(&self.system);
                    transaction.expect(&subject, revision);
                    transaction.append(&subject, &RetentionDisabled {})?;
                    transaction.commit().await?;
                }
                Err(error) => {
                    let message = format!("cannot apply retention to database {database}: {}", error.message);
                    outcome = Err(Failure::new(MAINTENANCE, message));
                }
            }
        }
        outcome
    }

    async fn expire(&self, database: &str) -> Result<(), Error> {
        let mut session = self.connect(&self.system, database, None).await?;
        loop {
            let results = self.run(&mut session, vec![SeriesExpire {}.into()]).await?;
            self.expired_rows.inc_by(results[0]["deleted"].as_u64().unwrap_or(0));
            if results[0]["more"] != true {
                return Ok(());
            }
        }
    }
}
