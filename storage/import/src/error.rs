//! Errors of one step, and the retry policy.

use http::StatusCode;
use serde::Deserialize;
use std::time::Duration;
use stead_module::codes;
use stead_objects::ObjectError;
use stead_runtime::{Backoff, Rng};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(330), Duration::from_secs(6)).factor(4);
const RETRIES: u32 = 3;

pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

/// The body of an S3 error response.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Detail {
    pub code: String,
    message: Option<String>,
}

impl std::fmt::Display for Detail {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.code.as_str(), &self.message) {
            ("", None) => formatter.write_str("(no details)"),
            (code, None) => write!(formatter, "({code:.100})"),
            (code, Some(message)) => write!(formatter, "({code:.100}: {message:.500})"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An S3 error response.
    #[error("{0} {1}")]
    Status(StatusCode, Detail),
    #[error("{0}")]
    Network(String),
    /// The source stopped responding, which ends the import.
    #[error("the source has not responded for two minutes")]
    Offline,
    #[error("{0}")]
    Invalid(String),
    /// Importing would replace a local change.
    #[error("{0}")]
    Conflict(&'static str),
    #[error(transparent)]
    Local(#[from] ObjectError),
}

impl Error {
    pub fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(reason.to_string())
    }

    pub fn from_response(status: StatusCode, body: &[u8]) -> Self {
        Self::Status(status, quick_xml::de::from_reader(body).unwrap_or_default())
    }

    pub fn is_transient(&self) -> bool {
        match self {
            Self::Status(status, _) => matches!(status.as_u16(), 408 | 429 | 500 | 502..=504),
            Self::Network(_) | Self::Local(ObjectError::Body(_)) => true,
            Self::Local(error) => [codes::UNAVAILABLE, codes::NO_LEADER, codes::BUSY].contains(&error.code()),
            Self::Offline | Self::Invalid(_) | Self::Conflict(_) => false,
        }
    }
}

impl From<stead_view::ViewError> for Error {
    fn from(error: stead_view::ViewError) -> Self {
        Self::Local(error.into())
    }
}

/// Repeats an idempotent step after transient errors.
pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(step: impl Fn() -> F) -> Result<T> {
    for failures in 1..=RETRIES {
        match step().await {
            Err(error) if error.is_transient() => {}
            result => return result,
        }
        tokio::time::sleep(BACKOFF.delay(failures, &Rng::system())).await;
    }
    step().await
}
