//! The NFS export in a bucket's definition.

use crate::api::{MAX_RULES, network};
use crate::exports::{EXPORTS, Export, Rule, Unexported};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::auth::ObjectError;
use stead_module::auth::Permission;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Scope, Stage, Value, View, decode, json,
};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("bucket.nfs", Stage::Data, Exports))
        .sentences(
            "",
            &[
                ("monitored?process", "~started to serve the locks of NFS client {client} at {server}"),
                ("monitored", "~stopped serving the locks of NFS client {client} at {server}"),
            ],
        )
        .sentences(
            "bucket/{subject}",
            &[
                ("exported", "set the NFS export of bucket {subject}"),
                ("unexported", "removed the NFS export of bucket {subject}"),
            ],
        )
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Definition {
    allow: String,
    /// Absent for an unrestricted key of the administrator.
    key: Option<String>,
    read_only: bool,
    no_root_squash: bool,
    secure: bool,
}

fn rules(scope: &Scope, change: &Change) -> Result<Vec<Rule>> {
    let credentials = scope.host.context().credentials();
    let rules = change.wanted::<Vec<Definition>>()?.into_iter().map(|own| {
        let access_key = credentials.successor(own.key.as_deref().unwrap_or(scope.host.root_access_key()));
        credentials
            .find(&access_key)
            .map_err(|_| ApiError::invalid("the access key does not exist or was revoked"))?
            .check_read(&change.name)?;
        Ok(Rule {
            network: network(&own.allow)?,
            access_key,
            read_only: own.read_only,
            root_squash: !own.no_root_squash,
            secure: own.secure,
        })
    });
    rules.collect()
}

fn bucket_id(scope: &Scope, name: &str) -> Result<u64> {
    Ok(scope
        .host
        .context()
        .views
        .names()?
        .bucket(name)?
        .ok_or_else(|| ObjectError::NoSuchBucket(name.to_owned()))?
        .id)
}

struct Exports;

#[stead_module::async_trait]
impl Resource for Exports {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let (names, credentials, mut items) =
            (view.context.views.names()?, view.context.credentials(), Vec::new());
        let is_root = |key: &str| {
            credentials
                .find(&credentials.successor(key))
                .is_ok_and(|who| Permission::AdministerTenant.allows(&who))
        };
        for (_, export) in view.rows(&EXPORTS)? {
            let rules = export.rules.into_iter().map(|rule| Definition {
                allow: rule.network.to_string(),
                key: Some(rule.access_key).filter(|key| !is_root(key)),
                read_only: rule.read_only,
                no_root_squash: !rule.root_squash,
                secure: rule.secure,
            });
            if names.bucket(&export.bucket)?.is_some_and(|bucket| bucket.id == export.id) {
                items.push(Item::defined(export.bucket, Vec::from_iter(rules)));
            }
        }
        Ok(items)
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let mut rules: Vec<Definition> = decode(&definition)?;
        for rule in &mut rules {
            rule.allow = network(&rule.allow)?.to_string();
        }
        let networks = BTreeSet::from_iter(rules.iter().map(|rule| &rule.allow)).len();
        match networks == rules.len() && (1..=MAX_RULES).contains(&networks) {
            true => Ok(json!(rules)),
            false => Err(ApiError::invalid(format!("an export needs 1 to {MAX_RULES} different networks"))),
        }
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        rules(scope, change).map(drop)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let export = Export {
            bucket: change.name.clone(),
            id: bucket_id(scope, &change.name)?,
            rules: rules(scope, change)?,
        };
        scope.append(&change.name, &export).await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        scope.append(name, &Unexported { id: bucket_id(scope, name)? }).await
    }

    /// An export needs no password, and the backup may predate its removal.
    async fn restore(&self, _: &Scope, backup: &Restore, item: &Item, _: &str) -> Result {
        backup.note(format!("the NFS export of bucket/{} was not restored", item.name));
        Ok(())
    }
}
