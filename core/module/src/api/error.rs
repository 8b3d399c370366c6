//! API errors (RFC 9457): a status, a stable code, a message and the next step.

use super::wire;
use crate::{Failure, codes};
use axum::Json;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use stead_auth::identity::CredentialError;
use stead_auth::sigv4::AuthError;
use stead_auth::tokens::TokenError;
use stead_codes::Code;
use stead_objects::ObjectError;
use stead_view::ViewError;
use stead_view::modules::StateError;

/// An error response.
#[derive(Clone, Debug)]
pub struct ApiError {
    /// The HTTP status.
    pub status: StatusCode,
    /// The code, message and next step.
    pub body: Box<wire::Problem>,
}

impl ApiError {
    /// The log is damaged.
    pub fn log_damaged(what: impl std::fmt::Display) -> Self {
        let message = what.to_string();
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, codes::LOG_DAMAGED, message).next(
            "run `stead log verify`; restore the segment that it names from a copy, then check the disk",
        )
    }

    /// An error with the code's default next step.
    pub fn new(status: StatusCode, code: Code, message: impl Into<String>) -> Self {
        Self::with_code(status, code.to_string(), message.into())
    }

    fn with_code(status: StatusCode, code: String, detail: String) -> Self {
        let page = codes::explain(&code);
        Self {
            status,
            body: Box::new(wire::Problem {
                kind: explain_url(&code),
                title: page.map_or("Internal error", |page| page.title).to_owned(),
                status: status.as_u16(),
                detail,
                code,
                next: page.map(|page| page.next.to_owned()).unwrap_or_default(),
            }),
        }
    }

    /// Replaces the next step with a more specific one.
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.body.next = next.into();
        self
    }

    /// Replaces the HTTP status.
    pub fn status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self.body.status = status.as_u16();
        self
    }

    /// An invalid request.
    pub fn invalid(message: impl Into<String>) -> Self {
        ObjectError::Invalid(message.into()).into()
    }

    /// The request needs a running node, but the data directory was opened offline.
    pub fn not_running(data: &std::path::Path) -> Self {
        let message = format!("no node is running on {}", data.display());
        Self::new(StatusCode::SERVICE_UNAVAILABLE, codes::NOT_RUNNING, message)
            .next(format!("start it with `stead up --data {}`", data.display()))
    }

    /// An internal error.
    pub fn internal(message: impl Into<String>) -> Self {
        ObjectError::Internal(message.into()).into()
    }
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.body.code, self.body.detail)
    }
}

impl std::error::Error for ApiError {}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(&self.body)).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(wire::PROBLEM_JSON));
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        // The dispatcher logs server errors.
        response.extensions_mut().insert(self);
        response
    }
}

/// The URL of an error code's page.
fn explain_url(code: &str) -> String {
    format!("/api/v1/explain/{code}")
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        (*error.body).into()
    }
}

/// Keeps the code, message and next step. A failure has no HTTP status: common codes get theirs, and others get 500.
impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        let status = match codes::explain(&failure.code).map(|page| page.code) {
            Some(codes::USAGE | codes::INVALID | codes::SETTINGS) => StatusCode::BAD_REQUEST,
            Some(codes::ACCESS_DENIED | codes::PLAINTEXT) => StatusCode::FORBIDDEN,
            Some(codes::CLUSTER | codes::MODULE_STATE | codes::CONFLICT) => StatusCode::CONFLICT,
            Some(codes::PRECONDITION) => StatusCode::PRECONDITION_FAILED,
            Some(codes::DISK_FULL) => StatusCode::INSUFFICIENT_STORAGE,
            Some(codes::NOT_RUNNING | codes::UNAVAILABLE | codes::NO_LEADER | codes::MODULE_DISABLED) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::with_code(status, failure.code, failure.message).next(failure.next)
    }
}

impl From<TokenError> for ApiError {
    fn from(error: TokenError) -> Self {
        let status = match &error {
            TokenError::Scope => StatusCode::FORBIDDEN,
            TokenError::Key(CredentialError::View(_)) => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::UNAUTHORIZED,
        };
        Self::new(status, error.code(), error.to_string())
    }
}

impl From<ObjectError> for ApiError {
    fn from(error: ObjectError) -> Self {
        use ObjectError as E;
        let status = match &error {
            E::NoSuchBucket(_)
            | E::NoSuchKey { .. }
            | E::NoSuchVersion { .. }
            | E::DeleteMarker { .. }
            | E::NoSuchUpload { .. }
            | E::NoSuchLock(_)
            | E::NoSuchAccessKey(_) => StatusCode::NOT_FOUND,
            E::HistoryExpired { .. } => StatusCode::GONE,
            E::BucketExists(_) | E::BucketOwnedByOther(_) | E::BucketNotEmpty(_) | E::AccessKeyExists(_) => {
                StatusCode::CONFLICT
            }
            E::LockTaken { .. } | E::LockLost { .. } | E::ConfigChanged(_) => StatusCode::CONFLICT,
            E::NameConflict { .. } => StatusCode::CONFLICT,
            E::InUse { .. } => StatusCode::LOCKED,
            E::TooManyLocks(_) => StatusCode::TOO_MANY_REQUESTS,
            E::QuotaExceeded { .. } => {
                return Self::new(StatusCode::INSUFFICIENT_STORAGE, error.code(), error.to_string()).next(
                    "delete data, abort unfinished uploads with `stead quota uploads PATH --abort`, \
                     or raise the quota with `stead quota set` or `stead tenant set`",
                );
            }
            E::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            E::Range { .. } => StatusCode::RANGE_NOT_SATISFIABLE,
            E::Precondition(_) => StatusCode::PRECONDITION_FAILED,
            E::Denied { .. } | E::Plaintext | E::Locked { .. } => StatusCode::FORBIDDEN,
            E::Full => StatusCode::INSUFFICIENT_STORAGE,
            E::Busy | E::Unavailable(_) | E::Behind(_) => StatusCode::SERVICE_UNAVAILABLE,
            E::Damaged(_) | E::State(_) | E::LogDamaged(_) | E::Diverged(_) | E::File(_) | E::Internal(_) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            E::BucketHasSnapshots(_) => {
                return Self::new(StatusCode::CONFLICT, error.code(), error.to_string())
                    .next("list them with `stead snapshot list`");
            }
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.code(), error.to_string())
    }
}

impl From<StateError> for ApiError {
    fn from(error: StateError) -> Self {
        Failure::from(error).into()
    }
}

impl From<ViewError> for ApiError {
    fn from(error: ViewError) -> Self {
        ObjectError::from(error).into()
    }
}

impl From<AuthError> for ApiError {
    fn from(error: AuthError) -> Self {
        Self::new(StatusCode::FORBIDDEN, error.code(), error.to_string())
    }
}

impl From<CredentialError> for ApiError {
    fn from(error: CredentialError) -> Self {
        let status = match error {
            CredentialError::View(_) => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::FORBIDDEN,
        };
        Self::new(status, error.code(), error.to_string())
    }
}
