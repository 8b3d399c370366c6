//! Parameters and lookups that routes in several crates share.

use super::{ApiError, Body, HeaderMap, StatusCode, body, wire};
use crate::codes;
use schemars::JsonSchema;
use serde::Deserialize;
use stead_auth::Identity;
use stead_auth::Permission;
use stead_event::Tenant;
use stead_objects::{Quorum, ReadContext, Redundancy, bucket_redundancy, bucket_write_quorum};

/// Selects a log.
#[derive(Deserialize, JsonSchema)]
pub struct TenantQuery {
    /// The tenant. Defaults to the data tenant, or to all tenants for verification.
    #[schemars(with = "Option<String>")]
    pub tenant: Option<Tenant>,
}

/// Limits the speed of a scrub.
#[derive(Deserialize, JsonSchema)]
pub struct ScrubQuery {
    /// The maximum read rate. Unlimited by default.
    pub bytes_per_second: Option<u64>,
}

/// The requested tenant, or the context's by default. Fails with 404 for an unknown tenant.
pub fn resolve_tenant(context: &ReadContext, tenant: Option<Tenant>) -> Result<Tenant, ApiError> {
    let tenant = tenant.unwrap_or_else(|| context.tenant.clone());
    let logs = if context.is_main() { context.views.tenants() } else { vec![context.tenant.clone()] };
    // These two exist even before their first event.
    if tenant == context.tenant || (context.is_main() && tenant == Tenant::system()) || logs.contains(&tenant)
    {
        return Ok(tenant);
    }
    // The caller is not authorized yet, so the hint names no other tenant.
    let names = match context.is_main() {
        true => "main, system, or a name from `stead tenant list`",
        false => context.tenant.as_str(),
    };
    let message = format!("tenant {tenant} does not exist");
    Err(ApiError::new(StatusCode::NOT_FOUND, codes::INVALID, message).next(format!("choose from: {names}")))
}

/// The signed checkpoint in a request body, or `None` if the body is blank.
pub async fn checkpoint_text(headers: &HeaderMap, body: Body) -> Result<Option<String>, ApiError> {
    let text = String::from_utf8(body::whole(headers, body).await?.to_vec()).map_err(|_| {
        ApiError::invalid("the checkpoint is not text").next("send the output of `stead log checkpoint`")
    })?;
    Ok(Some(text).filter(|text| !text.trim().is_empty()))
}

/// Buckets that `who` may see, by name.
pub fn visible_buckets(
    context: &ReadContext,
    who: &Identity,
    limit: usize,
) -> Result<Vec<wire::Bucket>, ApiError> {
    let names = context.views.names()?;
    let published = context.views.published()?.active()?;
    let access = context.access();
    let mut buckets = Vec::new();
    for (name, record) in names.buckets()? {
        let seen = Permission::ListAllBuckets.allows(who)
            || access.is_listed(who, &name, record.owner_id.as_deref())?;
        if !seen || buckets.len() == limit {
            continue;
        }
        let counts = names.counts(&name)?;
        let keep = bucket_redundancy(&names, &name)?;
        let copies = keep.and_then(|keep| match keep {
            Redundancy::Replicas(copies) => Some(copies),
            Redundancy::Erasure(_) => None,
        });
        let quorum = bucket_write_quorum(&names, &name)?;
        let writes = (quorum != Quorum::default()).then(|| quorum.to_string());
        let erasure = keep.filter(|_| copies.is_none()).map(|keep| keep.to_string());
        let rules = access.bucket(&name)?;
        let public_s3 = rules.as_ref().is_some_and(|rules| rules.is_effectively_public());
        let public_ipfs = published.iter().any(|publication| publication.bucket == name)
            && rules.is_some_and(|rules| !rules.blocks_publishing());
        buckets.push(wire::Bucket {
            name,
            created: record.created,
            versioning: record.versioning,
            objects: counts.objects,
            bytes: counts.bytes,
            versions: counts.versions,
            version_bytes: counts.version_bytes,
            owner: record.owner.0,
            public_ipfs,
            public_s3,
            copies,
            erasure,
            writes,
        });
    }
    Ok(buckets)
}
