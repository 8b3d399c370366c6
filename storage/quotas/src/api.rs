//! API routes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::api::{Access, ApiContext, ApiError, Endpoint, Json, JsonBody, Path, StatusCode, get, put};
use stead_module::auth::Caller;
use stead_module::internal::bucket_history::Policy;
use stead_objects::{Objects, Quota, Reader};
use stead_units::Size;

/// The smallest default budget for history.
const MIN_BUDGET: Size = Size(16 << 20);

/// An absent limit is unlimited.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaLimits {
    /// The total size of all objects and noncurrent versions.
    pub bytes: Option<u64>,
    /// The number of current objects.
    pub objects: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BucketQuota {
    pub bucket: String,
    pub limits: QuotaLimits,
    pub used_bytes: u64,
    pub used_objects: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct QuotaList {
    pub quotas: Vec<BucketQuota>,
}

pub fn routes() -> [Endpoint; 2] {
    [
        get(
            "/api/v1/quotas",
            "quotas",
            "Lists the quotas of the caller's buckets",
            list,
        )
        .access(Access::Authenticated)
        .for_tenants()
        .json::<QuotaList>(),
        put(
            "/api/v1/quotas/{bucket}",
            "quotas",
            "Replaces a bucket's quota",
            set,
        )
        .for_tenants()
        .takes::<QuotaLimits>()
        .status(204),
    ]
}

async fn list(api: ApiContext, caller: Caller) -> Result<Json<QuotaList>, ApiError> {
    let (reader, mut quotas) = (Reader::new(api.read().clone()), Vec::new());
    for (bucket, _) in reader.list_buckets(&caller.identity)? {
        let (quota, counts) = (reader.quota(&bucket)?, api.read().views.names()?.counts(&bucket)?);
        if quota != Quota::default() {
            let limits = QuotaLimits {
                bytes: quota.bytes,
                objects: quota.objects,
            };
            quotas.push(BucketQuota {
                bucket,
                limits,
                used_bytes: Quota::used_bytes(&counts),
                used_objects: counts.objects,
            });
        }
    }
    Ok(Json(QuotaList { quotas }))
}

async fn set(
    api: ApiContext,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(limits): JsonBody<QuotaLimits>,
) -> Result<StatusCode, ApiError> {
    let quota = Quota {
        bytes: limits.bytes,
        objects: limits.objects,
    };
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
    let budget = quota
        .bytes
        .map(|bytes| Size(bytes.min(stead_units::MAX_BYTES)).max(old_budget.unwrap_or(MIN_BUDGET)));
    if policy.exempt > 0 && budget != old_budget {
        policy.limits.size = budget;
        if budget.is_none() {
            policy.exempt = 0;
        }
        policy.save(context, &bucket, caller).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
