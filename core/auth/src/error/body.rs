//! Errors of request bodies.

use stead_net::listen;

/// Why a request body could not be read, in any protocol.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// No byte for too long, or too slow on average.
    #[error("{0}")]
    TooSlow(String),
    /// The connection broke or the framing was wrong.
    #[error("{0}")]
    Interrupted(String),
    /// A chunk's or the trailer's signature does not match.
    #[error("{0}")]
    Signature(String),
    /// The SHA-256 of the body differs from the signed one.
    #[error("the body does not match x-amz-content-sha256")]
    Sha256Mismatch,
    /// The protocol's decoder rejected the body.
    #[error("{0}")]
    Malformed(String),
}

impl From<listen::BodyError> for BodyError {
    fn from(error: listen::BodyError) -> Self {
        match error {
            listen::BodyError::Interrupted(_) => Self::Interrupted(error.to_string()),
            listen::BodyError::Stalled(_) | listen::BodyError::TooSlow(_) => Self::TooSlow(error.to_string()),
        }
    }
}
