//! Ends a download when its access key is revoked or it loses read permission.

use crate::data::ObjectRequest;
use crate::facts::ConditionValues;
use crate::service::S3Gateway;
use s3s::Body;
use stead_auth::access::{self, Action, ObjectState};
use stead_objects::Guarded;
use stead_view::ObjectRecord;

impl S3Gateway {
    /// Repeats the request's authorization while `body` is streamed.
    pub(crate) fn guard_download(
        &self,
        ask: &ObjectRequest<'_>,
        mut record: ObjectRecord,
        version: Option<String>,
        body: Body,
    ) -> Body {
        if body.bytes().is_some() {
            return body;
        }
        let (keys, caller, headers) = (self.keys.clone(), ask.caller.clone(), ask.headers.clone());
        let (bucket, key, query) = (ask.bucket.to_owned(), ask.key.to_owned(), ask.query.map(str::to_owned));
        // As in Amazon S3, the age of a signature counts only when the request starts.
        let now = self.context().now();
        let check = move || {
            keys.context.check_not_revoked(&caller.identity)?;
            keys.context.refresh_record(&bucket, &key, &mut record)?;
            let facts = ConditionValues { now, ..keys.facts(&caller, &headers, query.as_deref()) };
            let request = access::AccessRequest {
                object: ObjectState::Present(&record),
                ..access::AccessRequest::object(&caller.identity, Action::GetObject, &bucket, &key)
            };
            keys.context.access().check(&request.version(version.as_deref()).values(&facts))
        };
        Body::http_body(Guarded::new(self.context(), body, check))
    }
}

/// Logs a failure after the response's headers, which the client sees only as a closed connection.
pub(crate) fn log_abort(body: Body, request: &str, uri: &http::Uri) -> Body {
    if body.bytes().is_some() {
        return body;
    }
    let request = request.to_owned();
    let path = uri.path().to_owned();
    Body::http_body(http_body_util::BodyExt::map_err(body, move |error| {
        tracing::warn!(request, path, %error, "a response was aborted");
        error
    }))
}
