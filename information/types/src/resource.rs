//! Schemas and their bindings as resources.

use crate::api::NewSchema;
use crate::service::{incompatible, invalid};
use crate::state::{HEADS, STREAMS, VERSIONS, key};
use crate::{Tag, Types, check_stream_name};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Scope, Stage, Value, View, decode, json, normalize,
};
use stead_objects::TYPE_DOCUMENT;
use stead_schema::{MigrationStep, Schema};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("schema", Stage::Foundation, Schemas).for_tenants())
        .resource(Kind::new("stream-binding", Stage::Foundation, StreamBindings).for_tenants())
        .resource(Kind::new("bucket.schema", Stage::Consumer, BucketBindings).for_tenants())
        .sentences("schema/{subject}", &[("added", "added version {version} of schema {subject}")])
        .sentences(
            "stream-binding/{pattern}",
            &[
                ("stream-bound?binding", "bound the streams {pattern} to the type {binding}"),
                ("stream-bound", "removed the type of the streams {pattern}"),
            ],
        )
        .sentences(
            "bucket/{bucket}",
            &[("bucket-unbound", "ended the binding of bucket {bucket} to its type")],
        )
        .sentences(
            "",
            &[
                ("uses-fill", "~enabled migrations that fill fields"),
                ("indexed", "~indexed the links of {node.path}"),
            ],
        )
}

fn service(scope: &Scope) -> Result<Arc<Types>> {
    Ok(scope.host.require()?)
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Version {
    source: String,
    #[serde(default)]
    migration: Vec<MigrationStep>,
}

impl Version {
    fn parse(&self) -> Result<Schema> {
        Schema::parse(&self.source).map_err(|error| ApiError::invalid(format!("invalid schema: {error}")))
    }

    fn request(&self, dry_run: bool) -> NewSchema {
        NewSchema { source: self.source.clone(), migration: self.migration.clone(), dry_run }
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Definition {
    versions: Vec<Version>,
}

struct Schemas;

#[stead_module::async_trait]
impl Resource for Schemas {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let items = view.rows(&HEADS)?.into_iter().map(|(name, _)| {
            let rows =
                view.tables()?.scan(&VERSIONS, key(&[&name]).as_bytes(), None, usize::MAX)?.into_iter();
            let versions = rows.map(|(_, (added, _))| {
                Ok(Version {
                    source: added.source,
                    migration: serde_json::from_str(&added.steps).map_err(invalid)?,
                })
            });
            Ok(Item::defined(name, Definition { versions: versions.collect::<Result<_>>()? }))
        });
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<Definition>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        let (new, old): (Definition, Definition) = (change.wanted()?, change.current()?.unwrap_or_default());
        let Some([next, ..]) = new.versions.strip_prefix(&old.versions[..]) else {
            return Err(ApiError::invalid("`versions` must start with the stored versions, and add to them"));
        };
        for pair in new.versions.windows(2) {
            let (earlier, later) = (pair[0].parse()?, pair[1].parse()?);
            earlier
                .check_migration(&pair[1].migration, &later)
                .map_err(|error| incompatible(error.to_string()))?;
            if earlier.tree() == later.tree() && pair[1].migration.is_empty() {
                return Err(ApiError::invalid("two consecutive versions are the same"));
            }
        }
        service(scope)?.add(&scope.caller, &change.name, next.request(true)).await.map(drop)
    }

    /// It skips the stored versions, so an interrupted restore continues.
    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let stored = scope.view().tables()?.get(&HEADS, &change.name)?.map_or(0, |(version, _)| version);
        for version in change.wanted::<Definition>()?.versions.iter().skip(stored as usize) {
            service(scope)?.add(&scope.caller, &change.name, version.request(false)).await?;
        }
        Ok(())
    }

    fn restores_in_steps(&self) -> bool {
        true
    }

    async fn restore(&self, scope: &Scope, _: &Restore, item: &Item, name: &str) -> Result {
        self.apply(scope, &Change::new(name, None, json!(item.definition))).await
    }
}

/// Fails unless `SCHEMA:Type` will exist.
fn require_type(plan: &Plan, text: &str) -> Result {
    let tag: Tag = text.parse()?;
    let latest = decode::<Definition>(&plan.require("schema", &tag.schema)?)?
        .versions
        .pop()
        .filter(|_| tag.version.is_none());
    let latest = latest.ok_or_else(|| invalid("a binding follows the latest version; remove @VERSION"))?;
    latest.parse()?.require(&tag.name).map(drop).map_err(invalid)
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StreamBinding {
    schema: String,
}

struct StreamBindings;

#[stead_module::async_trait]
impl Resource for StreamBindings {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        Ok(view
            .rows(&STREAMS)?
            .into_iter()
            .map(|(pattern, schema)| Item::defined(pattern, StreamBinding { schema }))
            .collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<StreamBinding>(definition)
    }

    async fn check(&self, _: &Scope, change: &Change, plan: &Plan) -> Result {
        check_stream_name(&change.name, true)
            .and(require_type(plan, &change.wanted::<StreamBinding>()?.schema))
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let tag = change.wanted::<StreamBinding>()?.schema.parse()?;
        service(scope)?.bind_stream(&scope.caller, change.name.clone(), Some(tag)).await
    }
}

struct BucketBindings;

#[stead_module::async_trait]
impl Resource for BucketBindings {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let (names, mut items) = (view.context.views.names()?, Vec::new());
        for (bucket, _) in names.buckets()? {
            if let Some(text) = names.config(&bucket, TYPE_DOCUMENT)? {
                items.push(Item::defined(bucket, text.parse::<Tag>()?.at(None).to_string()));
            }
        }
        Ok(items)
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<String>(definition)
    }

    async fn check(&self, _: &Scope, change: &Change, plan: &Plan) -> Result {
        require_type(plan, &change.wanted::<String>()?)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let tag = change.wanted::<String>()?.parse()?;
        service(scope)?.bind_bucket(&scope.caller, &change.name, Some(tag)).await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        service(scope)?.bind_bucket(&scope.caller, name, None).await
    }
}
