//! The part of a bucket's definition that one configuration document holds.

use super::{Change, Item, Plan, Resource, Restore, Result, Scope, Value, View};
use stead_objects::Objects;

type Check = fn(&Scope, &Change, &Plan) -> Result;

/// A document whose text is JSON or a plain string.
pub struct BucketDocument {
    name: &'static str,
    normalize: fn(Value) -> Result<Value>,
    check: Check,
}

impl BucketDocument {
    /// `normalize` must reject all that the document's own route does.
    pub fn new(name: &'static str, normalize: fn(Value) -> Result<Value>) -> Self {
        Self { name, normalize, check: |_, _, _| Ok(()) }
    }

    /// Adds the checks that depend on other resources.
    #[must_use]
    pub fn check(self, check: Check) -> Self {
        Self { check, ..self }
    }

    async fn set(&self, scope: &Scope, bucket: &str, text: Option<String>) -> Result {
        let objects = Objects::new(scope.host.context().clone());
        Ok(objects.configure_bucket(bucket, self.name, text, scope.caller.clone()).await?)
    }
}

#[crate::async_trait]
impl Resource for BucketDocument {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let (names, mut items) = (view.context.views.names()?, Vec::new());
        for (bucket, _) in names.buckets()? {
            if let Some(text) = names.config(&bucket, self.name)? {
                let table = serde_json::from_str(&text).ok().filter(Value::is_object);
                items.push(Item::defined(bucket, table.unwrap_or(Value::String(text))));
            }
        }
        Ok(items)
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        (self.normalize)(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        (self.check)(scope, change, plan)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let text = change.wanted.as_str().map_or_else(|| change.wanted.to_string(), str::to_owned);
        self.set(scope, &change.name, Some(text)).await
    }

    async fn check_delete(&self, _: &Scope, _: &str, _: &Plan) -> Result {
        match self.name {
            stead_view::OBJECT_LOCK => Err(crate::api::ApiError::invalid("object lock cannot be disabled")),
            _ => Ok(()),
        }
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        self.set(scope, name, None).await
    }

    /// The bucket is created with its documents, so this only reports problems.
    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let (subject, change) = (
            format!("the {} configuration of bucket/{}", self.name, item.name),
            Change::new(name, None, item.definition.clone().unwrap_or_default()),
        );
        if scope.host.context().views.names()?.config(name, self.name)?.is_none() {
            backup.note(format!("{subject} was not restored"));
        } else if let Err(error) = (self.check)(scope, &change, &Plan::new(scope)) {
            backup.note(format!("{subject} needs a correction: {}", error.body.detail));
        }
        Ok(())
    }
}
