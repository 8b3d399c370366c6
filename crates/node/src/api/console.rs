//! The route that creates console sign-in links.

use super::{NodeRef, Route};
use crate::operations::ConsoleLinks;
use stead_module::api::{Access, ApiError, Extension, Json, StatusCode, TokenExpiry, post, wire};
use stead_objects::{Caller, ObjectError};

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(
            "/api/v1/console/link",
            "access",
            "Creates a one-time sign-in link",
            link,
        )
        .access(Access::Authenticated)
        .allow_stale()
        .label("Key")
        .created::<wire::ConsoleLink>(),
    ]
}

async fn link(
    node: NodeRef,
    Extension(caller): Extension<Caller>,
    token: Option<Extension<TokenExpiry>>,
) -> Result<(StatusCode, Json<wire::ConsoleLink>), ApiError> {
    if token.is_some() {
        // The session would have the key's full rights, and would outlast the token.
        return Err(ObjectError::Denied {
            who: caller.identity.principal.0.clone(),
            what: "make, with a token, a session in".into(),
            on: "the console".into(),
        }
        .into());
    }
    let links = node
        .registry
        .service::<ConsoleLinks>()
        .ok_or_else(|| node.needs_node())?;
    Ok((StatusCode::CREATED, Json(links(&caller.identity)?)))
}
