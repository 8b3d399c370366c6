//! Stores as resources, and the store in a bucket's definition.

use crate::admin::{LOCAL_NAME, check_new};
use crate::api::NewStore;
use crate::catalog::Catalog;
use crate::placement::Placement;
use crate::worker::Worker;
use std::any::Any;
use std::sync::Arc;
use stead_cli::Confirmation;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Result, Scope, Stage, Value, View, decode, json,
};

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("store", Stage::Foundation, StoreKind).secrets(stead_location::SECRETS).kept(&["encrypt"]))
        .resource(Kind::new("bucket.store", Stage::Data, Assignments))
        .declare(Confirmation::destroys("store remove --force",
            "This makes all data that only store {name} holds unreadable, including archived log segments."))
        .sentences("store/{name}", &[
            ("store-added", "added store {name}"),
            ("store-changed?name?draining", "started to drain store {name}"),
            ("store-changed?name", "changed store {name}"),
            ("store-removed?name", "removed store {name}"),
        ])
        .sentences("bucket/{bucket}", &[
            ("bucket-assigned?store=0", "moved bucket {bucket} to the nodes' disks"),
            ("bucket-assigned?name", "moved bucket {bucket} to store {name}"),
            ("bucket-assigned", "moved bucket {bucket} to the store that was added at position {store}"),
        ])
        .sentences("", &[
            ("store-changed?draining", "drained the store that was added at position {store}"),
            ("store-changed", "changed the store that was added at position {store}"),
            ("store-removed", "removed the store that was added at position {store}"),
            ("objects-moved", "~moved objects to another storage class"),
            ("packs-added", "~wrote data to a store"),
            ("packs-dropped", "~deleted unused data from a store"),
            ("pack-checked?damaged", "found damaged blocks in a store"),
            ("pack-checked", "~found a pack in a store intact"),
            ("scan-requested", "~started to check where data belongs"),
            ("progressed", "~moved {bytes:size} between stores"),
            ("epoch-opened", "~opened a new period of uploads to stores"),
            ("epoch-closed", "~closed period {epoch} of uploads to stores"),
            ("leader-started", "~took over the maintenance of the stores"),
        ])
}

fn placement(view: &View) -> Result<Placement> {
    let catalog = view.stores.as_deref().and_then(|stores| (stores as &dyn Any).downcast_ref::<Catalog>());
    Ok(catalog.ok_or_else(|| ApiError::internal("the stores are not attached"))?.refresh()?)
}

fn service(scope: &Scope) -> Result<Arc<Worker>> {
    Ok(scope.host.require()?)
}

struct StoreKind;

#[stead_module::async_trait]
impl Resource for StoreKind {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let items = placement(view)?.stores.into_values().map(|store| {
            let (row, access) =
                (&store.row, store.access.clone().map_err(|error| ApiError::internal(error.to_string()))?);
            let class = Some(row.class.clone()).filter(|class| !class.eq_ignore_ascii_case(&row.name));
            Ok(Item::defined(
                &row.name,
                NewStore { location: access.location, encrypt: access.key.is_some(), class },
            ))
        });
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let mut store: NewStore = decode(&definition)?;
        store.class.iter_mut().for_each(|class| class.make_ascii_uppercase());
        Ok(json!(store))
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        stead_location::require_local(&scope.caller)?;
        let wanted: NewStore = change.wanted()?;
        if wanted.class.as_ref().is_some_and(|class| class.eq_ignore_ascii_case(&change.name)) {
            return Err(ApiError::invalid("omit `class`, which defaults to the store's name"));
        }
        if change.is_new() {
            check_new(&service(scope)?.placement()?, &change.name, wanted.class.as_deref())?;
        }
        wanted.location.check_directory()?;
        change.require_unchanged(&["class", "encrypt"])
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (worker, wanted) = (service(scope)?, change.wanted::<NewStore>()?);
        match change.is_new() {
            true => worker.add(&scope.caller, change.name.clone(), wanted).await,
            false => worker.relocate(&scope.caller, &change.name, wanted.location, false).await,
        }
    }
}

struct Assignments;

#[stead_module::async_trait]
impl Resource for Assignments {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let placement = placement(view)?;
        Ok(placement
            .buckets()
            .map(|(bucket, store)| Item::defined(bucket, &placement.stores[&store].row.name))
            .collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        Ok(json!(Some(decode::<String>(&definition)?).filter(|name| name != LOCAL_NAME)))
    }

    async fn check(&self, _: &Scope, change: &Change, plan: &Plan) -> Result {
        plan.require("store", &change.wanted::<String>()?).map(drop)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        service(scope)?.assign(&scope.caller, change.name.clone(), &change.wanted::<String>()?).await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        service(scope)?.assign(&scope.caller, name.to_owned(), LOCAL_NAME).await
    }
}
