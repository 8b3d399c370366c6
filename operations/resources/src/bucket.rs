//! Buckets as resources.
//!
//! A deleted bucket needs no entry of its own: the views keep its record and its files' history, and the log has its documents.

mod limits;

use crate::history::search;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_event::Body;
use stead_event::body::{BucketConfigured, BucketCreated, Versioning};
use stead_log::Precondition;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::auth::access::Action;
use stead_module::bucket_history::{Discarded, Evicted};
use stead_module::log_archive::{Depth, archived};
use stead_module::resources::trash::{self, SUBJECT};
use stead_module::resources::{
    BucketDocument, Change, Item, Kind, Plan, Resource, Result, Scope, Stage, Value, View, conflict, decode,
    json, normalize,
};
use stead_module::state::{Schema, StateError, Transaction};
use stead_objects::{Objects, Quorum, Quota, Redundancy, Usage};
use stead_view::names::deleted_bucket_body;

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .state(Schema::new(1).on::<Restored>(|_, _| Ok(())).on::<Purged>(|_, _| Ok(())).on::<Discarded>(|_, _| Ok(())).on::<TenantPurged>(|_, _| Ok(()))
            .on::<LogCheckpointed>(|_, _| Ok(())).on::<LogRotated>(|_, _| Ok(())).on::<Evicted>(|_, _| Ok(())))
        .declare(stead_module::log_archive::RoutineKinds(&["history-discarded", "history-evicted", "log-checkpointed", "log-rotated"]))
        .routes(limits::routes())
        .resource(Kind::new("bucket", Stage::Data, Buckets).for_tenants().reversible())
        .resource(Kind::new("bucket.copies", Stage::Data, BucketDocument::new("copies", copies)))
        .resource(Kind::new("bucket.writes", Stage::Data, BucketDocument::new("writes", writes)))
        .resource(Kind::new("bucket.quota", Stage::Data, BucketDocument::new("stead-quota", quota)).for_tenants())
        .resource(Kind::new("bucket.history", Stage::Data, limits::History).for_tenants())
        .sentences("bucket/{name}", &[
            ("history-discarded", "~discarded the oldest history of bucket/{name}"),
            ("history-evicted", "~discarded history of bucket/{name} that exceeded a budget"),
            ("bucket-restored", "restored bucket/{name} from the trash"),
            ("bucket-purged", "purged bucket/{name} from the trash"),
        ])
        .sentences("tenant/{name}", &[("tenant-purged", "purged the log and tables of tenant {name}")])
        .sentences("", &[
            ("log-checkpointed?moved.to=drop", "dropped old segments of the log"),
            ("log-checkpointed?moved", "archived old segments of the log to {moved.to}"),
            ("log-checkpointed", "~made a state checkpoint ({size:size})"),
            ("log-rotated", "~began a new segment of the log"),
        ])
}

// Each accompanies an event of the core, and keeps out the releases that would ignore it.
stead_module::events! {
    "bucket-restored" Restored { name: String }
    "tenant-purged" TenantPurged { name: String }
    "bucket-purged" Purged { name: String }
    "log-checkpointed" LogCheckpointed {}
    "log-rotated" LogRotated {}
}

fn copies(definition: Value) -> Result<Value> {
    let text = definition.as_str().map_or_else(|| definition.to_string(), str::to_owned);
    Ok(text.parse::<Redundancy>().map_err(|error| ApiError::invalid(error.to_string()))?.to_string().into())
}

fn writes(definition: Value) -> Result<Value> {
    let quorum = decode::<String>(&definition)?
        .parse::<Quorum>()
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    Ok(json!((quorum != Quorum::default()).then(|| quorum.to_string())))
}

fn quota(mut definition: Value) -> Result<Value> {
    if let Some(bytes) = definition.get_mut("bytes").filter(|bytes| bytes.is_string()) {
        *bytes = decode::<stead_units::Size>(bytes)?.0.into();
    }
    normalize::<Quota>(definition)
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Definition {
    owner: Option<String>,
    versioning: Versioning,
}

fn check_new(scope: &Scope, name: &str) -> Result {
    stead_objects::rules::bucket(name)?;
    scope.host.context().authorize_bucket(&scope.caller.identity, Action::CreateBucket, name)?;
    Ok(scope.host.context().check_tenant_quota(Usage { buckets: 1, ..Usage::default() })?)
}

/// Takes a bucket out of the trash, unless another request already has. `fill` gets the bucket's id.
async fn take(scope: &Scope, entry: &trash::Entry, fill: impl Fn(&mut Transaction, u64) -> Result) -> Result {
    loop {
        let revision = scope.view().tables()?.revision(SUBJECT)?;
        let mut transaction = scope.transaction();
        transaction.expect(SUBJECT, revision);
        let mut deleted = scope.host.context().views.names()?.deleted_buckets()?.into_iter();
        let (_, record) = deleted
            .find(|(_, record)| record.deleted.is_some_and(|(at, _)| at == entry.id))
            .ok_or_else(|| entry.gone())?;
        fill(&mut transaction, record.id)?;
        let result = transaction.commit().await;
        if matches!(result, Err(StateError::Conflict)) {
            // All entries share one revision, so the other change may concern another bucket.
            scope.host.context().caught_up().await?;
            if scope.view().tables()?.revision(SUBJECT)? != revision {
                continue;
            }
        }
        return Ok(result.map(drop)?);
    }
}

/// The documents that a bucket had when it was deleted. Blocking.
fn documents(scope: &Scope, entry: &trash::Entry, id: u64, name: &str) -> Result<BTreeMap<String, String>> {
    let mut documents = BTreeMap::new();
    search(scope.host.context(), scope.tenant(), id, Depth::Local, "\"kind\":\"bucket.", |line| {
        let event = stead_event::Event::from_line(line).map_err(ApiError::log_damaged)?;
        let is_own = |bucket: &str| bucket == entry.name && event.seq < entry.id;
        match event.body {
            // An owner may read every event of its bucket's name from the bucket's id on.
            Body::BucketCreated(other)
                if other.bucket == name && entry.owner.is_some() && other.owner != entry.owner =>
            {
                return Err(conflict(
                    format!("another owner has used the name {name} since"),
                    "choose another name with --as",
                ));
            }
            Body::BucketCreated(created) if is_own(&created.bucket) => documents.clear(),
            Body::BucketConfigured(set) if is_own(&set.bucket) => {
                drop(documents.insert(set.name, set.document))
            }
            _ => {}
        }
        Ok(())
    })?;
    // A webhook's later positions may have been archived, and it must not receive all those events again.
    let delivered = archived(&scope.host.context().tail, scope.tenant()).min(entry.id);
    for (_, cursor) in documents.iter_mut().filter(|(name, _)| name.starts_with("notification-cursor/")) {
        *cursor = cursor.as_ref().map(|text| text.parse().unwrap_or(0).max(delivered).to_string());
    }
    let documents = documents
        .into_iter()
        .filter(|(document, _)| !document.starts_with(stead_view::names::SNAPSHOT_DOCUMENT));
    let rename = |text: String| {
        ["\"", "/"].iter().fold(text, |text, end| {
            text.replace(&format!(":::{}{end}", entry.name), &format!(":::{name}{end}"))
        })
    };
    Ok(documents
        .filter_map(|(document, text)| {
            Some((document.clone(), if document == "policy" { rename(text?) } else { text? }))
        })
        .collect())
}

struct Buckets;

#[stead_module::async_trait]
impl Resource for Buckets {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let names = view.context.views.names()?;
        let items = names.buckets()?.into_iter().map(|(name, record)| {
            let owner = record.owner_id.as_deref().map(|id| view.user_name(id)).transpose()?.flatten();
            let mut item = Item::defined(&name, Definition { owner, versioning: record.versioning });
            (item.bytes, item.created, item.owner) =
                (names.counts(&name)?.bytes, Some((record.id, record.created)), record.owner_id);
            Ok(item)
        });
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<Definition>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let wanted: Definition = change.wanted()?;
        change.require_unchanged(&["owner"])?;
        if change.is_new() {
            wanted.owner.map(|owner| plan.require("user", &owner)).transpose()?;
            return check_new(scope, &change.name);
        }
        match wanted.versioning {
            Versioning::Off => Err(ApiError::invalid("versioning can be suspended but not disabled")),
            Versioning::Suspended if plan.find("bucket.object_lock", &change.name)?.is_some() => {
                Err(ApiError::invalid("object lock needs versioning"))
            }
            _ => Ok(()),
        }
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (Definition { owner, versioning }, bucket) = (change.wanted()?, change.name.clone());
        if change.is_new() {
            check_new(scope, &bucket)?;
            let owner = owner.map(|owner| scope.view().user_id(&owner)).transpose()?;
            let created =
                scope.draft(BucketCreated { bucket: bucket.clone(), owner, via: scope.caller.via.clone() });
            scope.commit(vec![Precondition::BucketAbsent(bucket.clone())], vec![created]).await?;
        }
        if versioning != Versioning::Off {
            Objects::new(scope.host.context().clone())
                .set_versioning(&bucket, versioning, scope.caller.clone())
                .await?;
        }
        Ok(())
    }

    async fn check_delete(&self, scope: &Scope, name: &str, _: &Plan) -> Result {
        let names = scope.host.context().views.names()?;
        let counts = names.counts(name)?;
        match counts.objects + counts.versions == 0 && names.snapshots(name)?.is_empty() {
            true => Ok(()),
            false => Err(conflict(
                "it still has objects or snapshots",
                format!("declare it, or empty it with `stead rm -r --versions {name}/`"),
            )),
        }
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        Ok(Objects::new(scope.host.context().clone()).delete_bucket(name, scope.caller.clone()).await?)
    }

    fn trashed(&self, view: &View) -> Result<Vec<trash::Entry>> {
        let entries = view.context.views.names()?.deleted_buckets()?.into_iter().map(|(name, record)| {
            let mut entry = trash::Entry::new("bucket", &name, 0);
            ((entry.id, entry.deleted), entry.owner) = (record.deleted.unwrap_or_default(), record.owner_id);
            entry
        });
        Ok(entries.collect())
    }

    async fn untrash(&self, scope: &Scope, entry: &trash::Entry, name: &str) -> Result {
        check_new(scope, name)?;
        let via = &scope.caller.via;
        take(scope, entry, |transaction, id| {
            let documents = tokio::task::block_in_place(|| documents(scope, entry, id, name))?;
            transaction.require(Precondition::BucketAbsent(name.to_owned()));
            transaction.attach([
                scope.draft(deleted_bucket_body(&entry.name, id, Some(name))),
                // Readers of the log need it. The views ignore it, because the bucket exists by then.
                scope.draft(BucketCreated {
                    bucket: name.to_owned(),
                    owner: entry.owner.clone(),
                    via: via.clone(),
                }),
            ]);
            transaction.attach(documents.into_iter().map(|(document, text)| {
                scope.draft(BucketConfigured {
                    bucket: name.to_owned(),
                    name: document,
                    document: Some(text),
                    via: via.clone(),
                })
            }));
            transaction.append(SUBJECT, &Restored { name: name.to_owned() })?;
            Ok(())
        })
        .await
    }

    async fn purge(&self, scope: &Scope, entry: &trash::Entry) -> Result {
        take(scope, entry, |transaction, id| {
            transaction.attach([scope.draft(deleted_bucket_body(&entry.name, id, None))]);
            transaction.append(SUBJECT, &Purged { name: entry.name.clone() })?;
            Ok(())
        })
        .await
    }

    /// The `backups` module copies the objects.
    fn restores_in_steps(&self) -> bool {
        true
    }
}
