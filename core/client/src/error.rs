//! Client errors.

use crate::wire::Problem;

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The node returned an error.
    #[error("{}: {}", .0.code, .0.detail)]
    Refused(Box<Problem>),
    /// The connection failed.
    #[error("{0}")]
    Unreachable(String),
    /// The response body ended early.
    #[error("the response was interrupted: {0}")]
    Interrupted(String),
    /// The response cannot be decoded.
    #[error("{0}")]
    InvalidResponse(String),
    /// The request is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The request body cannot be read.
    #[error("cannot read the data to send: {0}")]
    Source(String),
}
