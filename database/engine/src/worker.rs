//! Background work: recovers the journals of primaries that have stopped, and deletes obsolete ones.
//!
//! With nothing to do, the worker waits for the next event instead of a timer.

use crate::rpc::Role;
use crate::{Databases, Error};
use futures::{StreamExt, stream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_runtime::scaled;

const INTERVAL: Duration = Duration::from_secs(5);

pub async fn run(databases: Arc<Databases>) {
    let context = databases.host.context();
    loop {
        let (position, mut problems, mut attached) =
            (context.views.position(&context.tenant), Vec::new(), false);
        let all = match databases.all() {
            Ok(all) => all,
            Err(error) => {
                // An empty list would reset the quota usage and clear the health warnings.
                tracing::warn!(%error, "cannot list the databases; will retry");
                tokio::time::sleep(scaled(INTERVAL)).await;
                continue;
            }
        };
        databases.prune_replayed(&all);
        let bytes = all.iter().map(|(_, database)| databases.size_bytes(database));
        context.database_bytes().store(bytes.sum(), Ordering::Relaxed);
        for (name, database) in all {
            let Some(writer) = database.attachment.map(|attachment| attachment.journal.writer) else {
                continue;
            };
            attached = true;
            // Each node recovers its own journals, and the leader those of nodes that are offline or unable to.
            let abandoned = match writer == context.node {
                true => databases.role(database.id) == Role::None,
                false => {
                    context.is_leader()
                        && matches!(databases.ping(&writer, database.id).await, None | Some(Role::None))
                }
            };
            // Boxed, because every tenant has this worker, and recovery is large.
            if abandoned && let Err(error) = Box::pin(databases.sync(&name)).await {
                tracing::warn!(database = name, %error, "cannot recover a database; will retry");
                problems.push(error.message);
            }
        }
        *databases.monitor.problems.lock() = problems;
        let current = async {
            databases.host.state().read(&databases.system).await?;
            let attachments = databases.all()?.into_iter().filter_map(|(_, database)| database.attachment);
            Ok::<_, Error>(attachments.map(|attachment| attachment.journal.id).collect())
        };
        let replicas = databases.journals.sweep(current).await;
        if let Err(error) = &replicas {
            tracing::warn!(%error, "cannot remove obsolete database journals; will retry");
        }
        if matches!(replicas, Ok(0)) && !attached {
            context.views.at(&context.tenant, position + 1).await;
        }
        tokio::time::sleep(scaled(INTERVAL)).await;
    }
}

/// Writes a checkpoint of each attached database, and names the transactions that a backup will lack.
pub async fn prepare_backup(databases: Arc<Databases>) -> Vec<String> {
    let Ok(all) = databases.all() else {
        return vec!["recent transactions of databases".to_owned()];
    };
    let attached = all.into_iter().filter(|(_, database)| database.attachment.is_some());
    let syncs = attached.map(|(name, _)| {
        let databases = databases.clone();
        async move {
            let error = databases.sync(&name).await.err().filter(|error| !error.is("3D000"))?;
            tracing::warn!(database = name, %error, "backing up the database's previous checkpoint");
            Some(format!("recent transactions of database {name}"))
        }
    });
    let syncs: Vec<_> = syncs.collect();
    stream::iter(syncs).buffered(4).collect::<Vec<_>>().await.into_iter().flatten().collect()
}
