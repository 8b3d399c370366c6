//! Routes for access keys and tokens.

use super::Route;
use crate::{keys, tokens, wire};
use stead_module::api::queries::TenantQuery;
use stead_module::api::{Access, delete, get, post};

pub(super) fn keys() -> Vec<Route> {
    let routes = [
        get("/api/v1/keys", "access", "Lists access keys", keys::list)
            .query::<keys::ListQuery>()
            .json::<wire::Page<wire::Key>>(),
        post(
            "/api/v1/keys",
            "access",
            "Creates an access key; its secret is returned only once",
            keys::create,
        )
        .query::<TenantQuery>()
        .takes::<wire::CreateKey>()
        .created::<wire::NewKey>(),
        delete("/api/v1/keys/{access_key}", "access", "Revokes an access key", keys::revoke).status(204),
        post("/api/v1/tokens", "access", "Creates a short-lived token", tokens::create)
            .access(Access::Authenticated)
            .takes::<wire::CreateToken>()
            .created::<wire::NewToken>(),
        post("/api/v1/presign", "objects", "Creates a presigned URL", crate::presign::presign)
            .access(Access::Authenticated)
            .takes::<wire::Presign>()
            .json::<wire::Presigned>(),
    ];
    routes.map(|route| route.label("Key")).into()
}
