//! Lets only one copy of a cluster use a backup.
//!
//! A restored cluster has the original's kit. To take the backup over, it replaces the objects in `owners/` with one of
//! its own. Every job stops when it finds another's. An object is never overwritten, because friends refuse that.

use stead_remote::{Storage, StorageError};
use stead_runtime::Rng;

/// Takes the backup over, and returns the new owner's name.
pub async fn claim(storage: &dyn Storage, rng: &Rng) -> Result<String, StorageError> {
    let (previous, own) = (storage.list("owners").await?, hex::encode(rng.bytes::<16>()));
    storage.put(&format!("owners/{own}"), own.clone().into()).await?;
    for name in previous {
        storage.delete(&format!("owners/{name}")).await?;
    }
    Ok(own)
}

/// Fails if another cluster has taken the backup over.
pub async fn check(storage: &dyn Storage, own: &str) -> Result<(), StorageError> {
    let owners = storage.list("owners").await?;
    let is_other = |name: &String| name != own && stead_remote::PackId::parse(name).is_some();
    match owners.iter().any(is_other) {
        true => Err(StorageError::failed(
            "a restored copy of this cluster has taken the backup over; `stead backup target set NAME --resume` takes it back",
        )),
        false => Ok(()),
    }
}
