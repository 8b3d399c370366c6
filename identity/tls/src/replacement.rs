//! Replaces the cluster CA in two steps, so that clients can trust the new CA before any node uses it.
//!
//! Members authenticate each other with their own keys, so a replacement does not affect them.

use crate::health::CERTIFICATE;
use crate::manager::Manager;
use crate::store::{CA, NEXT_CA, Record, Snapshot};
use stead_auth::Caller;
use stead_module::api::{ApiError, StatusCode};

/// Creates the next CA, unless one is prepared already.
pub(crate) async fn prepare(manager: &Manager, caller: &Caller) -> Result<(), ApiError> {
    let snapshot = manager.store.read().await?;
    if snapshot.records.contains_key(NEXT_CA) {
        return Ok(());
    }

    let change = manager.store.change(caller, Some(snapshot.revision));
    Ok(change.put(NEXT_CA, manager.create_ca()?)?.commit().await?)
}

/// Makes the prepared CA the current one. Every node then issues new certificates.
pub(crate) async fn finish(manager: &Manager, caller: &Caller) -> Result<(), ApiError> {
    let snapshot = manager.store.read().await?;
    let next = prepared(&snapshot)?.clone();

    let change = manager.store.change(caller, Some(snapshot.revision));
    Ok(change.put(CA, next)?.remove(NEXT_CA)?.commit().await?)
}

/// Discards the prepared CA.
pub(crate) async fn cancel(manager: &Manager, caller: &Caller) -> Result<(), ApiError> {
    let snapshot = manager.store.read().await?;
    prepared(&snapshot)?;

    let change = manager.store.change(caller, Some(snapshot.revision));
    Ok(change.remove(NEXT_CA)?.commit().await?)
}

fn prepared(snapshot: &Snapshot) -> Result<&Record, ApiError> {
    snapshot.records.get(NEXT_CA).ok_or_else(not_prepared)
}

pub(crate) fn not_prepared() -> ApiError {
    ApiError::new(StatusCode::CONFLICT, CERTIFICATE, "no new CA is prepared")
        .next("run `stead tls replace-ca`")
}
