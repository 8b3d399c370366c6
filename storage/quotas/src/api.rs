//! API routes.

use crate::{Quotas, folders};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::api::{
    Access, ApiContext, ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, get, put,
};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::auth::access::HOME_BUCKET;
use stead_module::bucket_history::{Budget, Policy};
use stead_module::codes;
use stead_module::resources::Scope;
use stead_objects::{ObjectError, Objects, Quota, ReadContext, Reader};
use stead_view::names::EACH_HOME;
use stead_view::{Counts, ListQuery};

/// An absent limit is unlimited.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaLimits {
    /// The total size of all objects, noncurrent versions and unfinished uploads.
    pub bytes: Option<u64>,
    /// The number of current objects.
    pub objects: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BucketQuota {
    pub bucket: String,
    pub limits: QuotaLimits,
    pub used_bytes: u64,
    /// The part of `used_bytes` that unfinished uploads take.
    #[serde(default)]
    pub upload_bytes: u64,
    pub used_objects: u64,
}

impl QuotaLimits {
    fn of(quota: Quota) -> Self {
        Self { bytes: quota.bytes, objects: quota.objects }
    }

    pub fn quota(&self) -> Quota {
        Quota { bytes: self.bytes, objects: self.objects }
    }
}

impl BucketQuota {
    pub fn new(bucket: &str, quota: Quota, counts: &Counts, upload_bytes: u64) -> Self {
        Self {
            bucket: bucket.to_owned(),
            limits: QuotaLimits::of(quota),
            used_bytes: Quota::used_bytes(counts) + upload_bytes,
            upload_bytes,
            used_objects: counts.objects,
        }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FolderQuota {
    #[serde(flatten)]
    pub quota: BucketQuota,
    /// The folder's key, which ends with a slash.
    pub prefix: String,
    /// Whether the limits are the default for homes.
    pub is_default: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewFolderQuota {
    /// The folder's path in the bucket. In `home`, `*` sets the default for every home.
    pub prefix: String,
    pub limits: QuotaLimits,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct QuotaList {
    pub quotas: Vec<BucketQuota>,
    /// The quotas of the folders that the caller may list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub folders: Vec<FolderQuota>,
    /// The limits of each home without a quota of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home_default: Option<QuotaLimits>,
}

pub fn routes() -> [Endpoint; 3] {
    [
        get("/api/v1/quotas", "quotas", "Lists the quotas of the caller's buckets and folders", list)
            .access(Access::Authenticated)
            .for_tenants()
            .json::<QuotaList>(),
        put("/api/v1/quotas/{bucket}", "quotas", "Replaces a bucket's quota", set)
            .for_tenants()
            .takes::<QuotaLimits>()
            .status(204),
        put("/api/v1/quotas/{bucket}/folders", "quotas", "Replaces a folder's quota", set_folder)
            .for_tenants()
            .takes::<NewFolderQuota>()
            .status(204),
    ]
}

pub fn bucket_quota(context: &ReadContext, bucket: &str) -> Result<Option<BucketQuota>, ApiError> {
    let quota = Reader::new(context.clone()).quota(bucket)?;
    if quota == Quota::default() {
        return Ok(None);
    }
    let names = context.views.names()?;
    Ok(Some(BucketQuota::new(bucket, quota, &names.counts(bucket)?, names.upload_bytes(bucket, "")?)))
}

fn first_key(prefix: &str) -> ListQuery {
    ListQuery { prefix: prefix.to_owned(), max: 1, ..ListQuery::default() }
}

async fn list(api: ApiContext, caller: Caller) -> Result<Json<QuotaList>, ApiError> {
    let reader = Reader::new(api.read().clone());
    let names = api.read().views.names()?;
    let who = &caller.identity;
    let mut list = QuotaList::default();
    for (bucket, _) in reader.list_buckets(who)? {
        list.quotas.extend(bucket_quota(api.read(), &bucket)?);
        if bucket == HOME_BUCKET {
            list.home_default = folders::stored(&names, &bucket)?.remove(EACH_HOME).map(QuotaLimits::of);
        }
    }
    for (bucket, _) in names.buckets()? {
        let mut quotas = folders::list(&names, &bucket)?;
        quotas.retain(|folder| {
            Permission::SetQuota.allows(who) || reader.list(who, &bucket, &first_key(&folder.prefix)).is_ok()
        });
        list.folders.extend(quotas);
    }
    Ok(Json(list))
}

/// Refuses a mistyped path, whose quota would limit nothing. The quota of a deleted folder can still be changed.
fn check_exists(context: &ReadContext, bucket: &str, prefix: &str) -> Result<(), ApiError> {
    let names = context.views.names()?;
    if names.bucket(bucket)?.is_none() {
        return Err(ObjectError::NoSuchBucket(bucket.to_owned()).into());
    }
    let is_known = prefix == EACH_HOME || folders::stored(&names, bucket)?.contains_key(prefix);
    if !is_known && names.list(bucket, &first_key(prefix))?.objects.is_empty() {
        let message = format!("bucket {bucket} has no folder {prefix:?}");
        let error = ApiError::new(StatusCode::NOT_FOUND, codes::NO_SUCH_KEY, message);
        return Err(error.next("check the path with `stead ls`"));
    }
    Ok(())
}

async fn set_folder(
    api: ApiContext,
    Service(quotas): Service<Quotas>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(wanted): JsonBody<NewFolderQuota>,
) -> Result<StatusCode, ApiError> {
    let prefix = folders::prefix_of(&wanted.prefix);
    folders::validate(&bucket, &prefix)?;
    check_exists(api.read(), &bucket, &prefix)?;
    let host = quotas.host.for_tenant(&api.read().tenant).await?;
    folders::set(&Scope::new(&host, &caller), &bucket, &prefix, wanted.limits.quota()).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn set(
    api: ApiContext,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(limits): JsonBody<QuotaLimits>,
) -> Result<StatusCode, ApiError> {
    let quota = limits.quota();
    let context = api.write()?;
    let objects = Objects::new(context.clone());
    let is_new = objects.quota(&bucket)? == Quota::default();
    objects.set_quota(&bucket, quota, caller.clone()).await?;

    let mut policy = Policy::read(&context.views.names()?, &bucket)?;
    let old_budget = policy.limits.size;
    if is_new && old_budget.is_none() {
        policy.exempt = context.views.position(&context.tenant);
    }
    // A default budget grows with its quota and ends with it. Shrinking it would discard history.
    let budget = quota.bytes.and_then(|bytes| Some(Budget::default_size(bytes)).max(old_budget));
    if policy.exempt > 0 && budget != old_budget {
        policy.limits.size = budget;
        if budget.is_none() {
            policy.exempt = 0;
        }
        policy.save(context, &bucket, caller).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
