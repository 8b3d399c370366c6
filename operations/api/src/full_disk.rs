//! Names the bucket at fault in the error for a full disk.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use stead_auth::Identity;
use stead_auth::Permission;
use stead_module::api::ApiError;
use stead_module::bucket_history::full_disk_advice;
use stead_objects::{ObjectError, ReadContext};
use stead_runtime::blocking;

/// Only a caller who may list all buckets gets a name, and only from a tenant that it may see.
pub(crate) async fn advise(response: Response, context: &ReadContext, who: &Identity) -> Response {
    if response.status() != StatusCode::INSUFFICIENT_STORAGE || !Permission::ListAllBuckets.allows(who) {
        return response;
    }
    // A handler's own next step stays, because it may warn against discarding history.
    let general = ApiError::from(ObjectError::Full);
    let error = response.extensions().get::<ApiError>().cloned();
    let Some(error) = error.filter(|error| error.body.next == general.body.next) else {
        return response;
    };
    let all_tenants = context.is_main() && Permission::SeeOtherTenants.allows(who);
    let context = context.clone();
    match blocking(move || full_disk_advice(&context, all_tenants)).await {
        Some(advice) => error.next(advice).into_response(),
        None => response,
    }
}
