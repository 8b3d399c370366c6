//! The administrator's changes to stores and buckets.

use crate::placement::{MAX_STORES, Placement};
use crate::state::*;
use crate::store::{Access, Store};
use crate::worker::{StoreVerify, Worker};
use crate::{NO_SUCH_STORE, STORE_FAILED, STORE_IN_USE};
use std::sync::Arc;
use std::time::Duration;
use stead_auth::Caller;
use stead_location::Location;
use stead_module::Failure;
use stead_module::MemberError;
use stead_module::api::{ApiError, StatusCode};
use stead_module::state::{EventKind, Transaction};
use stead_module::text::{count, size};
use stead_objects::ObjectError;
use stead_remote::{Storage, StorageError};

/// The name of the members' own disks.
pub const LOCAL_NAME: &str = "local";
const VERIFY_TIMEOUT: Duration = Duration::from_secs(45);

fn in_use(message: String, next: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, STORE_IN_USE.code, message).next(next)
}

fn unusable(message: String) -> ApiError {
    ApiError::new(StatusCode::BAD_GATEWAY, STORE_FAILED.code, message)
        .next("correct the options or the storage, and repeat the command")
}

fn find(placement: &Placement, name: &str) -> Result<Arc<Store>, ApiError> {
    let missing = || {
        ApiError::new(StatusCode::NOT_FOUND, NO_SUCH_STORE.code, format!("there is no store {name:?}"))
            .next(NO_SUCH_STORE.next)
    };
    placement.stores.values().find(|store| store.row.name == name).cloned().ok_or_else(missing)
}

fn require_no_buckets(placement: &Placement, store: &StoreRow) -> Result<(), ApiError> {
    match placement.buckets().find(|(_, id)| *id == store.id) {
        Some((bucket, _)) => Err(in_use(
            format!("bucket {bucket} is in store {}", store.name),
            format!("move it with `stead bucket set {bucket} --store {LOCAL_NAME}`"),
        )),
        None => Ok(()),
    }
}

/// Returns the storage class of a new store.
pub fn check_new(placement: &Placement, name: &str, class: Option<&str>) -> Result<String, ApiError> {
    stead_location::check_name(name)?;
    let class = class.unwrap_or(name).to_ascii_uppercase();
    stead_location::check_name(&class.to_ascii_lowercase())?;
    if name == LOCAL_NAME || class == "STANDARD" {
        return Err(ApiError::invalid("`local` and the class STANDARD mean the nodes' own disks")
            .next("choose another name"));
    }
    if let Some(other) =
        placement.stores.values().find(|store| store.row.name == name || store.row.class == class)
    {
        let message = format!("store {} already exists, with the class {}", other.row.name, other.row.class);
        return Err(in_use(
            message,
            "choose another name and class, or change its address with `stead store set`",
        ));
    }
    if placement.stores.len() >= MAX_STORES {
        return Err(ApiError::invalid(format!("the limit of {MAX_STORES} stores is reached")));
    }
    Ok(class)
}

impl Worker {
    pub fn placement(&self) -> Result<Placement, Failure> {
        Ok(self.catalog.refresh()?)
    }

    /// Commits a change, with a new scan if it affects where data belongs, and tells all members.
    async fn change(
        &self,
        mut transaction: Transaction,
        subject: &str,
        event: &impl EventKind,
        scan: bool,
    ) -> Result<(), Failure> {
        transaction.append(subject, event)?;
        if scan {
            transaction.append(PLACEMENT, &ScanRequested {})?;
        }
        transaction.commit().await?;
        self.reports(true).await;
        self.probe_everywhere(false).await;
        Ok(())
    }

    /// Checks that every online member sees the same storage, and returns its sealed settings.
    async fn verify(&self, access: &Access, create: bool) -> Result<(String, Arc<dyn Storage>), ApiError> {
        let (context, failed) =
            (self.host.context(), |error| unusable(format!("cannot use {}: {error}", access.location)));
        let mut witness = None;
        if let Location::Dir { path } = &access.location {
            let paths = path.canonicalize().ok().zip(self.host.data().canonicalize().ok());
            if paths.is_some_and(|(path, data)| path.starts_with(data)) {
                return Err(failed(StorageError::failed("it is inside the data directory")));
            }
            witness = Some(format!("probes/{}", hex::encode(context.rng.bytes::<16>())));
        }
        let storage = access.open(&context.tenant, create, &context.tasks).await.map_err(failed)?;
        if let Some(name) = &witness {
            storage.put(name, "witness".into()).await.map_err(failed)?;
        }
        let sealed = access.seal(&context.secrets, &context.rng);
        let responses =
            self.host.request_members(&StoreVerify(sealed.clone(), witness.clone()), VERIFY_TIMEOUT).await;
        if let Some(name) = &witness {
            storage.delete(name).await.map_err(failed)?;
        }
        for (node, response) in responses {
            let problem = match response {
                // It probes the store when it returns, and its health check reports the result.
                Err(MemberError::Offline) => None,
                response => response.unwrap_or_else(|error| Some(error.to_string())),
            };
            if let Some(error) = problem {
                let node = self.host.cluster().display_name(&node);
                return Err(unusable(format!("node {node} cannot use {}: {error}", access.location)));
            }
        }
        Ok((sealed, storage))
    }

    pub async fn add(
        &self,
        caller: &Caller,
        name: String,
        new: crate::api::NewStore,
    ) -> Result<(), ApiError> {
        let (placement, rng) = (self.placement()?, &self.host.context().rng);
        let class = check_new(&placement, &name, new.class.as_deref())?;
        let mut transaction = self.host.state().transaction(caller);
        transaction.expect(STORES_SUBJECT, placement.tables.revision(STORES_SUBJECT).map_err(Failure::from)?);
        let prefix = format!("stead-{}", hex::encode(rng.bytes::<8>()));
        let access = Access { location: new.location, prefix, key: new.encrypt.then(|| rng.bytes()) };
        let (sealed, _) = self.verify(&access, true).await?;
        Ok(self.change(transaction, STORES_SUBJECT, &StoreAdded { name, class, sealed }, false).await?)
    }

    pub async fn relocate(
        &self,
        caller: &Caller,
        name: &str,
        location: Location,
        force: bool,
    ) -> Result<(), ApiError> {
        let placement = self.placement()?;
        let store = find(&placement, name)?;
        let access =
            Access { location, ..store.access.clone().map_err(|error| unusable(error.to_string()))? };
        let (sealed, storage) = self.verify(&access, false).await?;
        let names = storage.list("packs").await.map_err(|error| unusable(error.to_string()))?;
        let missing = placement.missing_packs(store.row.id, &names).map_err(Failure::from)?;
        if missing > 0 && !force {
            return Err(unusable(format!("{} lacks {}", access.location, count(missing, "pack")))
.next("copy the rest of the store there; if it is lost, repeat the command with --force and run `stead scrub`"));
        }
        let changed = StoreChanged {
            store: store.row.id,
            name: Some(name.to_owned()),
            sealed,
            draining: store.row.draining,
        };
        Ok(self.change(self.host.state().transaction(caller), STORES_SUBJECT, &changed, true).await?)
    }

    pub async fn drain(&self, caller: &Caller, name: &str, draining: bool) -> Result<(), ApiError> {
        let placement = self.placement()?;
        let row = find(&placement, name)?.row.clone();
        if draining {
            require_no_buckets(&placement, &row)?;
        }
        let changed = StoreChanged { store: row.id, name: Some(row.name), sealed: row.sealed, draining };
        Ok(self.change(self.host.state().transaction(caller), STORES_SUBJECT, &changed, true).await?)
    }

    pub async fn remove(&self, caller: &Caller, name: &str, force: bool) -> Result<(), ApiError> {
        let (placement, mut transaction) = (self.placement()?, self.host.state().transaction(caller));
        let store = find(&placement, name)?;
        if !force {
            require_no_buckets(&placement, &store.row)?;
            let usage = crate::monitor::usage(&store, &placement.tables);
            if usage.packs > 0 {
                let next = format!(
                    "run `stead store drain {name}`, `stead store wait` and `stead gc`, then remove it"
                );
                return Err(in_use(format!("store {name} still holds {}", size(usage.bytes)), next));
            }
            transaction
                .expect(PACKS_SUBJECT, placement.tables.revision(PACKS_SUBJECT).map_err(Failure::from)?);
        }
        Ok(self
            .change(
                transaction,
                &store_subject(store.row.id),
                &StoreRemoved { store: store.row.id, name: Some(name.to_owned()) },
                true,
            )
            .await?)
    }

    pub async fn claim_by_name(&self, name: &str) -> Result<(), ApiError> {
        let storage = find(&self.placement()?, name)?.storage().await.map_err(ObjectError::from)?;
        self.claim(&*storage).await.map_err(|error| unusable(error.to_string()))?;
        self.probe_everywhere(false).await;
        Ok(())
    }

    pub async fn assign(&self, caller: &Caller, bucket: String, name: &str) -> Result<(), ApiError> {
        let record = self.host.context().views.names()?.bucket(&bucket)?;
        let id = record.ok_or_else(|| ObjectError::NoSuchBucket(bucket.clone()))?.id;
        let store = (name != LOCAL_NAME).then(|| find(&self.placement()?, name)).transpose()?;
        if let Some(store) = &store {
            store.check_writable().map_err(|error| unusable(error.to_string()))?;
            if store.row.draining {
                return Err(in_use(
                    format!("store {name} is being drained"),
                    format!("run `stead store drain {name} --cancel`"),
                ));
            }
        }
        let assigned = BucketAssigned {
            bucket,
            id,
            name: store.as_ref().map(|store| store.row.name.clone()),
            store: store.map_or(LOCAL, |store| store.row.id),
        };
        Ok(self.change(self.host.state().transaction(caller), PLACEMENT, &assigned, true).await?)
    }
}
