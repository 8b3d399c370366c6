//! Reauthorization of long-lived responses: downloads, event streams and progress reports.

use super::Authorizer;
use crate::api::TokenExpiry;
use crate::api::{ApiError, wire};
use axum::body::Body;
use axum::response::Response;
use futures::StreamExt;
use http_body_util::BodyExt;
use std::time::Duration;
use stead_auth::access::{AccessRequest, Action, ObjectState};
use stead_objects::GetRequest;
use stead_objects::Guarded;
use stead_objects::tokens::TokenError;
use stead_view::ObjectRecord;

/// Marks a response that checks the caller's credentials itself.
#[derive(Clone)]
struct SelfGuarded;

/// Checks whether an object that is being sent may still be read.
pub type ReadCheck = Box<dyn FnMut() -> Result<(), ApiError> + Send + Sync>;

impl Authorizer {
    /// Fails if the caller's key has been revoked or its token has expired.
    pub fn check_credentials(&self) -> Result<(), ApiError> {
        match self.until {
            Some(TokenExpiry(expires)) if self.context.now() >= expires => {
                Err(TokenError::Expired(expires).into())
            }
            _ => Ok(self.context.check_not_revoked(&self.identity)?),
        }
    }

    /// Shortens a wait so that it ends when the caller's token expires.
    pub fn limit_wait(&self, wait: Duration) -> Duration {
        let Some(TokenExpiry(expires)) = self.until else {
            return wait;
        };
        let remaining = expires.as_micros().saturating_sub(self.context.now().as_micros());
        wait.min(Duration::from_micros(remaining.try_into().unwrap_or(0)))
    }

    /// Aborts a response when the caller's credentials stop being valid. Applied to every endpoint.
    pub fn guard_response(self, response: Response) -> Response {
        if self.identity.is_local() || response.extensions().get::<SelfGuarded>().is_some() {
            return response;
        }
        let context = self.context.clone();
        response.map(|body| Body::new(Guarded::new(&context, body, move || self.check_credentials())))
    }

    /// An event stream that ends, with the reason in a comment, when the credentials or `check` fail.
    pub fn guard_events(
        self,
        events: Body,
        check: impl Fn(&Self) -> Result<(), ApiError> + Send + Unpin + 'static,
    ) -> Response {
        let context = self.context.clone();
        let guarded =
            Guarded::new(&context, events, move || self.check_credentials().and_then(|()| check(&self)));
        let mut response = Response::new(Body::from_stream(guarded.into_data_stream().map(explain_closure)));
        response.extensions_mut().insert(SelfGuarded);
        response
    }

    /// The check to repeat while `record`, found by `request`, is being sent.
    pub fn read_check(&self, request: &GetRequest<'_>, mut record: ObjectRecord) -> ReadCheck {
        let (may, bucket, key) = (self.clone(), request.bucket.to_owned(), request.key.to_owned());
        let (version, past) = (request.version.map(str::to_owned), request.at.is_some());
        Box::new(move || {
            if may.identity.is_local() {
                return Ok(());
            }
            may.context.refresh_record(&bucket, &key, &mut record)?;
            if past {
                return may.read_past(&bucket, &key, &record);
            }
            let request = AccessRequest {
                object: ObjectState::Present(&record),
                ..may.access_request(Action::GetObject, &bucket, Some(&key))
            };
            Ok(may.context.access().check(&request.version(version.as_deref()))?)
        })
    }
}

/// Turns a failed check into the stream's last comment. Errors of the stream itself pass through.
fn explain_closure(frame: Result<bytes::Bytes, axum::BoxError>) -> Result<bytes::Bytes, axum::BoxError> {
    frame.or_else(|error| {
        let problem = serde_json::to_string(&error.downcast::<ApiError>()?.body)?;
        Ok(format!("{}{problem}\n\n", wire::STREAM_CLOSED).into())
    })
}
