//! Alert receivers as resources.

use crate::destination::Destination;
use crate::receivers;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Result, Scope, Stage, Value, View, normalize,
};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest.resource(Kind::new("alert", Stage::Consumer, Receivers).secrets(&["url"])).sentences(
        "alert/{subject}",
        &[
            ("receiver-set", "set alert receiver {subject}"),
            ("receiver-removed", "removed alert receiver {subject}"),
        ],
    )
}

struct Receivers;

#[stead_module::async_trait]
impl Resource for Receivers {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let items = receivers::list(&view.tables()?)?.into_iter().map(|receiver| {
            let text = view.unseal(&receivers::purpose(&receiver.name), &receiver.sealed)?;
            let destination: Destination =
                serde_json::from_str(&text).map_err(|_| ApiError::internal("cannot decode a receiver"))?;
            Ok(Item::defined(receiver.name, destination))
        });
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<Destination>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        Ok(receivers::check(&scope.host, &scope.caller, &change.name, &change.wanted()?).await?)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        Ok(receivers::set(&scope.host, &scope.caller, &change.name, &change.wanted()?).await?)
    }
}
