//! Reads and sets the quotas of folders, and declares them as a part of their bucket's definition.

use crate::api::{BucketQuota, FolderQuota};
use std::collections::BTreeMap;
use stead_module::api::ApiError;
use stead_module::auth::access::HOME_BUCKET;
use stead_module::bucket_history::Policy;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Scope, Stage, Value, View, decode, json,
};
use stead_module::state::Schema;
use stead_module::{Manifest, async_trait};
use stead_objects::folder_quota;
use stead_objects::{Objects, Quota};
use stead_units::Size;
use stead_view::Names;
use stead_view::names::{EACH_HOME, FOLDER_QUOTA_DOCUMENT, folder_counts, quotas_below};

const MAX_PREFIX_BYTES: usize = 1024;

type ByFolder = BTreeMap<String, Quota>;

stead_module::events! {
    /// A marker that only earlier releases write. Their logs must still open.
    "folder-quotas-enabled" Enabled { name: String }
}

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .state(Schema::new(1).on::<Enabled>(|_, _| Ok(())))
        .resource(Kind::new("bucket.quotas", Stage::Data, Definition).for_tenants())
        .sentences("bucket/{name}", &[("folder-quotas-enabled", "~enabled folder quotas in bucket/{name}")])
}

/// The quotas that apply to a bucket's folders.
pub fn list(names: &Names, bucket: &str) -> Result<Vec<FolderQuota>> {
    let mut all = Vec::new();
    for prefix in quotas_below(names, bucket, "")? {
        let limits = folder_quota(names, bucket, &prefix)?;
        let counts = folder_counts(names, bucket, &prefix)?;
        all.push(FolderQuota {
            quota: BucketQuota::new(bucket, limits, &counts, names.upload_bytes(bucket, &prefix)?),
            is_default: names.config(bucket, &document(&prefix))?.is_none(),
            prefix,
        });
    }
    Ok(all)
}

/// The quotas that were set in a bucket, including the default for homes.
pub fn stored(names: &Names, bucket: &str) -> Result<ByFolder> {
    let mut all = ByFolder::new();
    for name in names.config_names(bucket)? {
        if let Some(prefix) = name.strip_prefix(FOLDER_QUOTA_DOCUMENT) {
            all.insert(prefix.to_owned(), folder_quota(names, bucket, prefix)?);
        }
    }
    Ok(all)
}

fn document(prefix: &str) -> String {
    format!("{FOLDER_QUOTA_DOCUMENT}{prefix}")
}

/// Adds the trailing slash to a folder's path.
pub fn prefix_of(path: &str) -> String {
    if path == EACH_HOME || path.ends_with('/') {
        return path.to_owned();
    }
    format!("{path}/")
}

pub fn validate(bucket: &str, prefix: &str) -> Result {
    if prefix == EACH_HOME && bucket != HOME_BUCKET {
        return Err(ApiError::invalid("only the bucket `home` has a default quota for its folders"));
    }
    let has_bad_name = prefix.split_terminator('/').any(|name| matches!(name, "" | "." | ".."));
    if has_bad_name || prefix.contains('\0') || prefix.len() > MAX_PREFIX_BYTES {
        return Err(ApiError::invalid(format!("invalid folder {prefix:?}"))
            .next(format!("use a path such as ben/videos, of at most {MAX_PREFIX_BYTES} bytes")));
    }
    Ok(())
}

/// Replaces a folder's quota. One without limits removes it.
pub async fn set(scope: &Scope, bucket: &str, prefix: &str, quota: Quota) -> Result {
    let context = scope.host.context();
    spare_history(scope, bucket, prefix, quota).await?;

    let text = (quota != Quota::default()).then(|| json!(quota).to_string());
    let objects = Objects::new(context.clone());
    objects.configure_bucket(bucket, &document(prefix), text, scope.caller.clone()).await?;
    Ok(())
}

/// Prepares the history budgets for a folder's new quota. Unless a budget only grows, they spare all earlier content,
/// so that no change of a quota discards history.
async fn spare_history(scope: &Scope, bucket: &str, prefix: &str, quota: Quota) -> Result {
    let context = scope.host.context();
    let names = context.views.names()?;
    let position = names.position()?;
    let mut policy = Policy::read(&names, bucket)?;
    let mut others = stored(&names, bucket)?;

    // A bucket that was restored from a backup can have a position of another log.
    let is_active = (1..=position).contains(&policy.folders_from);
    let is_harmless = match (others.remove(prefix).and_then(|old| old.bytes), quota.bytes) {
        (Some(old), Some(new)) => is_active && new >= old,
        (old, new) => old == new,
    };
    if is_harmless {
        return Ok(());
    }

    let has_size_quotas = quota.bytes.is_some() || others.values().any(|other| other.bytes.is_some());
    policy.folders_from = if has_size_quotas { position } else { 0 };
    if policy.exempt > 0 {
        policy.exempt = position;
    }
    policy.save(context, bucket, scope.caller.clone()).await
}

async fn replace_all(scope: &Scope, bucket: &str, mut wanted: ByFolder) -> Result {
    let old = stored(&scope.host.context().views.names()?, bucket)?;
    for prefix in old.keys() {
        wanted.entry(prefix.clone()).or_default();
    }
    for (prefix, quota) in wanted {
        if old.get(&prefix) != Some(&quota) {
            set(scope, bucket, &prefix, quota).await?;
        }
    }
    Ok(())
}

struct Definition;

#[async_trait]
impl Resource for Definition {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let names = view.context.views.names()?;
        let mut items = Vec::new();
        for (bucket, _) in names.buckets()? {
            let quotas = stored(&names, &bucket)?;
            if !quotas.is_empty() {
                items.push(Item::defined(bucket, quotas));
            }
        }
        Ok(items)
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let mut quotas = ByFolder::new();
        for (path, mut limits) in decode::<BTreeMap<String, Value>>(&definition)? {
            if let Some(bytes) = limits.get_mut("bytes").filter(|bytes| bytes.is_string()) {
                *bytes = decode::<Size>(bytes)?.0.into();
            }
            let quota = decode::<crate::api::QuotaLimits>(&limits)?.quota();
            if quota == Quota::default() {
                return Err(ApiError::invalid(format!("the quota of {path:?} needs `bytes` or `objects`")));
            }
            if prefix_of(&path) != path {
                let message = format!("the folder {path:?} must end with a slash");
                return Err(ApiError::invalid(message));
            }
            quotas.insert(path, quota);
        }
        Ok(if quotas.is_empty() { Value::Null } else { json!(quotas) })
    }

    async fn check(&self, _: &Scope, change: &Change, _: &Plan) -> Result {
        let wanted: ByFolder = change.wanted()?;
        wanted.keys().try_for_each(|prefix| validate(&change.name, prefix))
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        replace_all(scope, &change.name, change.wanted()?).await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        replace_all(scope, name, ByFolder::new()).await
    }

    async fn restore(&self, scope: &Scope, _: &Restore, item: &Item, name: &str) -> Result {
        let saved: ByFolder = decode(&item.definition.clone().unwrap_or_default())?;
        for (prefix, quota) in saved {
            // A copy of `home` under another name has no homes.
            if prefix != EACH_HOME || name == HOME_BUCKET {
                set(scope, name, &prefix, quota).await?;
            }
        }
        Ok(())
    }
}
