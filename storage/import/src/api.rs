//! API routes, and the rule that a cluster runs one import at a time.

use crate::error::Error;
use crate::job::Job;
use crate::report::ImportReport;
use crate::source::Source;
use crate::{ALREADY_RUNNING, SOURCE_FAILED};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_auth::Caller;
use stead_event::body::Scope;
use stead_module::Host;
use stead_module::MemberError;
use stead_module::api::{
    ApiContext, ApiError, Endpoint, JsonBody, Response, Service, StatusCode, post, steps,
};
use stead_objects::{KeyRequest, ObjectError, Objects};
use tokio::sync::{Mutex, OwnedMutexGuard};

const MAX_CONCURRENCY: usize = 64;
/// Time for an interrupted import to end, and for other members to respond.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// The source of an import. Its credentials are not stored.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportRequest {
    /// `http[s]://HOST[:PORT][/BUCKET]`
    pub url: String,
    pub region: String,
    pub access_key: String,
    pub secret_key: String,
    pub session_token: Option<String>,
    /// Certificate authorities in PEM format, which replace the system's.
    pub ca: Option<String>,
    /// The number of keys to copy at once, from 1 to 64.
    pub concurrency: usize,
    /// Whether the source wins conflicts with local changes.
    #[serde(default)]
    pub overwrite: bool,
    /// Whether to verify sizes but not ETags.
    #[serde(default)]
    pub size_only: bool,
}

/// An existing access key and its secret.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportKeyRequest {
    pub name: String,
    pub access_key: String,
    pub secret_key: String,
    #[serde(default)]
    pub read_only: bool,
    #[serde(default)]
    pub buckets: Vec<String>,
}

stead_module::requests! {
    IsImportRunning -> bool;
}

pub(crate) struct Importer {
    host: Host,
    running: Arc<Mutex<()>>,
}

impl Importer {
    pub fn start(host: &Host) {
        let running = Arc::new(Mutex::new(()));
        host.provide(Arc::new(Self { host: host.clone(), running: running.clone() }));
        host.handle(&running, |running, IsImportRunning| std::future::ready(Ok(running.try_lock().is_err())));
    }

    async fn lock(&self) -> Option<OwnedMutexGuard<()>> {
        let guard = tokio::time::timeout(LOCK_TIMEOUT, self.running.clone().lock_owned()).await.ok()?;
        let responses = self.host.request_members(&IsImportRunning, LOCK_TIMEOUT).await;
        let mut others = responses.iter().filter(|(node, _)| *node != self.host.context().node);
        // An offline member cannot commit, but one that is only slow can.
        others
            .all(|(_, running)| {
                !matches!(running, Ok(true) | Err(MemberError::Failed(_) | MemberError::Unreachable))
            })
            .then_some(guard)
    }
}

pub(crate) fn routes() -> [Endpoint; 2] {
    [
        post(
            "/api/v1/import/s3",
            "import",
            "Copies buckets from an S3 server; stops if the client disconnects",
            buckets,
        )
        .takes::<ImportRequest>()
        .steps::<ImportReport>(),
        post("/api/v1/import/keys", "import", "Adds an existing access key", key)
            .takes::<ImportKeyRequest>()
            .status(204),
    ]
}

async fn buckets(
    Service(importer): Service<Importer>,
    caller: Caller,
    JsonBody(request): JsonBody<ImportRequest>,
) -> Result<Response, ApiError> {
    let invalid = |message| ApiError::invalid(message).next("see `stead import s3 --help`");
    if !(1..=MAX_CONCURRENCY).contains(&request.concurrency) {
        return Err(invalid(format!("the concurrency must be from 1 to {MAX_CONCURRENCY}")));
    }
    let source = Source::new(&importer.host, &request).map_err(|error| invalid(error.to_string()))?;
    let guard = importer.lock().await.ok_or_else(|| {
        ApiError::new(
            StatusCode::CONFLICT,
            ALREADY_RUNNING.code,
            "another import is running, or a member did not respond",
        )
        .next(ALREADY_RUNNING.next)
    })?;
    Ok(steps::respond(|progress| async move {
        let _guard = guard;
        let job = Job::new(&importer.host, caller, source, request, progress)?;
        job.run().await.map_err(|error| {
            let reason = match &error {
                // The source's message may quote a credential.
                Error::Status(status, detail) => format!("{status} ({:.100})", detail.code),
                error => error.to_string(),
            };
            tracing::warn!(source = job.source.address, reason, "import failed");
            let message = format!("cannot read {}: {error}", job.source.address);
            ApiError::new(StatusCode::BAD_GATEWAY, SOURCE_FAILED.code, message).next(next_step(&error))
        })
    }))
}

fn next_step(error: &Error) -> &'static str {
    match error {
        Error::Status(_, detail) if detail.code == "RequestTimeTooSkewed" => {
            "synchronize the clocks of the node and the source"
        }
        _ => SOURCE_FAILED.next,
    }
}

async fn key(
    api: ApiContext,
    caller: Caller,
    JsonBody(key): JsonBody<ImportKeyRequest>,
) -> Result<StatusCode, ApiError> {
    // A key cannot be changed or imported again, so a misspelled bucket would be permanent.
    for bucket in &key.buckets {
        let found = api.read().access().existing(bucket).map(drop);
        found.map_err(|error| ApiError::from(error).next("check the name, or import the bucket first"))?;
    }
    let request = KeyRequest {
        name: key.name,
        scope: Scope { read_only: key.read_only, buckets: key.buckets },
        given: Some((key.access_key, key.secret_key)),
    };
    Objects::new(api.write()?.clone()).create_key(request, caller).await.map_err(|error| match error {
        ObjectError::AccessKeyExists(_) => ApiError::from(error)
            .next("an access key cannot be reused, even if revoked; run `stead key create` for a new one"),
        error => error.into(),
    })?;
    Ok(StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_skew_is_not_blamed_on_the_credentials() {
        let body = b"<Error><Code>RequestTimeTooSkewed</Code></Error>";
        assert!(next_step(&Error::from_response(StatusCode::FORBIDDEN, body)).contains("clocks"));
    }
}
