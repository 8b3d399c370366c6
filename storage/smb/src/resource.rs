//! The SMB share in a bucket's definition.

use crate::shares::{self, Options, SHARES};
use stead_module::Manifest;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Scope, Stage, Value, View, decode, json,
    without_nulls,
};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest.resource(Kind::new("bucket.smb", Stage::Data, Shares)).sentences(
        "bucket/{subject}",
        &[
            ("shared", "shared bucket {subject} over SMB as {name}"),
            ("unshared", "removed the SMB share of bucket {subject}"),
        ],
    )
}

struct Shares;

#[stead_module::async_trait]
impl Resource for Shares {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let (names, mut items) = (view.context.views.names()?, Vec::new());
        for (_, share) in view.rows(&SHARES)? {
            if names.bucket(&share.bucket)?.is_some_and(|bucket| bucket.id == share.id) {
                items.push(Item::defined(share.bucket.clone(), Options::from(share)));
            }
        }
        Ok(items)
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let options: Options = decode(&definition)?;
        options.check()?;
        Ok(without_nulls(json!(options)))
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        change.wanted::<Options>()?.free_name(&scope.host, &change.name).map(drop)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        shares::add(&scope.host, &scope.caller, &change.name, &change.wanted()?).await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        shares::remove(&scope.host, &scope.caller, name).await
    }

    /// A copy under another name lacks the bucket's policy, so it is not shared.
    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let options: Options = decode(item.definition.as_ref().unwrap_or(&Value::Null))?;
        let obstacle = match item.name == name {
            true => options.free_name(&scope.host, name).err().map(|error| error.to_string()),
            false => Some("a copy is not shared until you run `stead smb add`".to_owned()),
        };
        if let Some(error) = obstacle {
            backup.note(format!("the SMB share of bucket/{} was not restored: {error}", item.name));
            return Ok(());
        }
        shares::add(&scope.host, &scope.caller, name, &options).await
    }
}
