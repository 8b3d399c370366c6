//! [`stead_auth::tokens`] with a context's credentials and clock.

use crate::ReadContext;
use std::sync::Arc;
use stead_auth::{Identity, tokens};
use stead_event::Timestamp;
use stead_event::body::Scope;

pub use tokens::TokenError;

/// Issues a token that is bound to the access key of `maker` and acts as `name`.
pub fn issue(
    context: &ReadContext,
    maker: &Identity,
    name: &str,
    scope: &Scope,
    expires: Timestamp,
) -> Result<String, TokenError> {
    tokens::issue(context.credentials(), maker, name, scope, expires)
}

/// Verifies a token, and returns its identity and expiry.
pub fn verify(context: &ReadContext, token: &str) -> Result<(Arc<Identity>, Timestamp), TokenError> {
    tokens::verify(context.credentials(), token, context.now())
}
