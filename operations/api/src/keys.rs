//! Access keys.

use crate::gateway::Shared;
use crate::paging::{self, page};
use crate::{ApiError, body, wire};
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use http::{HeaderMap, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_auth::Caller;
use stead_auth::Permission;
use stead_auth::access::{ADMINISTRATOR, Users};
use stead_auth::directory::{Account, Directory};
use stead_auth::scope::KeyScope;
use stead_event::Tenant;
use stead_module::accounts::AccountKeys;
use stead_module::api::queries::TenantQuery;
use stead_module::grants::{self, Resolver};
use stead_objects::KeyRequest;
use stead_view::KeyRecord;

#[derive(Deserialize, JsonSchema)]
pub(crate) struct ListQuery {
    /// The tenant. Defaults to the caller's.
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// The `next` of the previous page.
    cursor: Option<String>,
    /// The maximum number of items.
    limit: Option<usize>,
}

/// `GET /api/v1/keys`
pub(crate) async fn list(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Query(paging): Query<ListQuery>,
) -> Result<Json<wire::Page<wire::Key>>, ApiError> {
    Permission::ManageUsers.require(&caller.identity)?;
    let tenant = paging.tenant.as_ref().unwrap_or(shared.tenant());
    let is_main = shared.context().is_main() && tenant == shared.tenant();
    let records = if is_main { shared.context().views.keys()?.keys()? } else { Vec::new() };
    let directory = Directory::open(&shared.context().views).ok();
    let follows_roles = |key: &KeyRecord| {
        let account =
            directory.as_ref().and_then(|rows| rows.of_tenant::<Account>(tenant, &key.canonical_id).ok()?);
        account.is_some_and(|account| !account.earlier_keys.contains(&key.access_key))
    };
    let users = shared.context().access().users()?;
    let mut keys = Vec::new();
    for record in records {
        let current = match &directory {
            Some(rows) => rows.key_scope(&record.access_key, &record.scope)?,
            None => KeyScope::from(&record.scope),
        };
        let (scope, grants) = grants::listed(&current);
        keys.push(wire::Key {
            permissions: permissions(&record, &current, &users, follows_roles(&record)),
            access_key: record.access_key,
            name: record.name,
            id: record.canonical_id,
            scope,
            grants,
            created: record.created.1,
            revoked: record.revoked.map(|(_, at)| at),
        });
    }
    match shared.api.service::<Box<dyn AccountKeys>>() {
        Err(_) if is_main => {}
        accounts => keys.extend(accounts?.list(&caller, tenant)?),
    }
    keys.sort_by(|a, b| a.access_key.cmp(&b.access_key));
    let after = paging::parse_cursor(paging.cursor.as_deref())?;
    Ok(Json(page(keys, |key: &wire::Key| &key.access_key, after, paging::limit(paging.limit))))
}

/// Describes a key's permissions for the console and the command line.
fn permissions(key: &KeyRecord, scope: &KeyScope, users: &Users, follows_roles: bool) -> String {
    let verb = if scope.read_only { "read" } else { "read and write" };
    let administrator = key.name == ADMINISTRATOR;
    match scope.stored().buckets.as_slice() {
        [] if follows_roles => format!("{verb} as its user's roles allow"),
        [] if administrator && !scope.read_only => format!("{verb} everything (administrator)"),
        [] if administrator || users.scope_grants_access(&key.canonical_id, scope) => {
            format!("{verb} all buckets")
        }
        [] => format!("{verb} own and shared buckets"),
        grants => format!("{verb} {}", grants.join(", ")),
    }
}

/// `POST /api/v1/keys`
pub(crate) async fn create(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Query(query): Query<TenantQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<wire::NewKey>), ApiError> {
    let wanted: wire::CreateKey = body::json(&headers, body).await?;
    let tenant = query.tenant.as_ref().unwrap_or(shared.tenant());
    if *tenant != Tenant::main() {
        let key = shared.api.service::<Box<dyn AccountKeys>>()?.create(&caller, tenant, wanted).await?;
        return Ok((StatusCode::CREATED, Json(key)));
    }

    // The resolver's errors name resources, so it runs only for a caller who may create the key.
    Permission::AdministerCluster.require(&caller.identity)?;
    shared.api.write()?.caught_up().await?;
    let resolver = Resolver::new(shared.api.registry(), shared.context());
    let scope = resolver.for_key(&caller.identity, &wanted.scope)?;

    let grants = scope.buckets.clone();
    let request = KeyRequest { name: wanted.name, scope, given: None };
    let done = shared.objects()?.create_key(request, caller).await?;
    let key = wire::NewKey {
        access_key: done.access_key,
        secret_key: done.secret_key,
        id: done.canonical_id,
        grants,
    };
    Ok((StatusCode::CREATED, Json(key)))
}

/// `DELETE /api/v1/keys/{access_key}`
pub(crate) async fn revoke(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Path(access_key): Path<String>,
) -> Result<StatusCode, ApiError> {
    let is_event = shared.context().is_main() && shared.context().views.keys()?.key(&access_key)?.is_some();
    match shared.api.service::<Box<dyn AccountKeys>>() {
        Ok(accounts) if !is_event => accounts.revoke(&caller, &access_key).await?,
        _ => shared.objects()?.revoke_key(&access_key, caller).await?,
    }
    Ok(StatusCode::NO_CONTENT)
}
