//! The route that reads a target's snapshots and checks every hash.

use super::error;
use crate::cli::Verified;
use crate::jobs::THREADS;
use crate::repository::Purpose;
use crate::service::Backups;
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::{Arc, Weak};
use stead_module::api::{Endpoint, JsonBody, Path, Progress, Response, Service, post, steps, wire};
use stead_module::{Failure, async_trait, codes};
use stead_remote::{Storage, StorageError};

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyTarget {
    /// Defaults to all snapshots.
    pub snapshot: Option<u64>,
}

pub fn route() -> Endpoint {
    post(
        "/api/v1/backup/targets/{name}/verify",
        "backup",
        "Checks every hash in a target's snapshots",
        verify,
    )
    .takes::<VerifyTarget>()
    .steps::<Verified>()
}

async fn verify(
    Service(backups): Service<Backups>,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<VerifyTarget>,
) -> Response {
    steps::respond(|progress| async move {
        read(&backups, &name, request.snapshot, progress).await.map_err(error)
    })
}

async fn read(
    backups: &Backups,
    name: &str,
    only: Option<u64>,
    progress: Progress,
) -> Result<Verified, Failure> {
    let kits = match only {
        Some(number) => vec![(backups.kit_of(name, only)?, number)],
        None => backups.kits_with_snapshots(name)?,
    };
    if kits.is_empty() {
        return Err(Failure::new(codes::BACKUP_DAMAGED, format!("target {name} holds no snapshot"))
            .next(format!("run `stead backup create --target {name}`")));
    }

    let connector = backups.connector(name).await?;
    let mut verified = Verified::default();
    for (kit, last) in kits {
        let storage = connector.connect(&kit, Purpose::Use).await?;
        let borrowed = Arc::new(Borrowed(Arc::downgrade(&storage)));
        let repository = kit.open(borrowed, None, backups.host.tasks()).await?.repository;

        let progress = progress.clone();
        let work = move || {
            let report = |done: u64| progress(wire::Progress { done, total: 0 });
            verified.add(&repository, only, last, &report).map(|()| verified)
        };
        verified = THREADS.run(work).await?;
    }
    Ok(verified)
}

/// Storage that fails once its request has ended. A verification would otherwise hold a thread for hours after the
/// client has disconnected.
struct Borrowed(Weak<dyn Storage>);

impl Borrowed {
    fn storage(&self) -> Result<Arc<dyn Storage>, StorageError> {
        self.0.upgrade().ok_or_else(|| StorageError::failed("the request was cancelled"))
    }
}

#[async_trait]
impl Storage for Borrowed {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        self.storage()?.put(name, bytes).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        self.storage()?.get(name, range).await
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        self.storage()?.delete(name).await
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        self.storage()?.list(directory).await
    }
}
