//! Adds the keys of accounts and tenants to `/api/v1/keys`, and narrows keys.

use super::{Directory, no_content};
use std::sync::Arc;
use stead_accounts::{Account, Accounts, Credential, CredentialKind, Result};
use stead_event::Tenant;
use stead_module::accounts::AccountKeys;
use stead_module::api::{Endpoint, JsonBody, Path, Service, StatusCode, put, wire};
use stead_module::auth::Caller;
use stead_module::auth::access::ADMINISTRATOR;
use stead_module::{async_trait, grants};

pub fn routes() -> [Endpoint; 1] {
    [put("/api/v1/keys/{access_key}/grants", "access", "Removes all but some of a key's grants", narrow)
        .takes::<wire::NarrowKey>()
        .status(204)
        .for_tenants()]
}

async fn narrow(
    Service(accounts): Directory,
    caller: Caller,
    Path(access_key): Path<String>,
    JsonBody(keep): JsonBody<wire::NarrowKey>,
) -> Result<StatusCode> {
    accounts.narrow_key(&caller, &access_key, keep.grants).await.map(no_content)
}

pub struct Keys(pub Arc<Accounts>);

#[async_trait]
impl AccountKeys for Keys {
    async fn create(&self, caller: &Caller, tenant: &Tenant, key: wire::CreateKey) -> Result<wire::NewKey> {
        let issued = self.0.create_tenant_key(caller, tenant, &key.name, key.scope).await?;
        let stored = self.0.rows()?.get::<Credential>(&issued.access_key)?;
        let grants = stored.map(|key| key.scope.buckets).unwrap_or_default();
        Ok(wire::NewKey {
            access_key: issued.access_key,
            secret_key: issued.secret_key,
            id: issued.id,
            grants,
        })
    }

    fn list(&self, caller: &Caller, tenant: &Tenant) -> Result<Vec<wire::Key>> {
        let (tenant, rows, now) =
            (self.0.manage(caller, Some(tenant))?, self.0.rows()?, self.0.context().now());
        let mut keys = Vec::new();
        for account in rows.accounts(&tenant)? {
            let own = self
                .0
                .credentials(&rows, &account)?
                .into_iter()
                .filter(|own| own.kind == CredentialKind::Key);
            for key in own {
                let (scope, grants) = grants::listed(&rows.key_scope(&key.id, &key.scope)?);
                keys.push(wire::Key {
                    permissions: permissions(&account, &key, &grants),
                    access_key: key.id,
                    name: account.name.clone(),
                    id: key.user,
                    scope,
                    grants,
                    created: key.created,
                    revoked: key.revoked.or(key.expires.filter(|expires| *expires <= now)),
                });
            }
        }
        Ok(keys)
    }

    async fn revoke(&self, caller: &Caller, access_key: &str) -> Result<()> {
        self.0.revoke(caller, access_key).await
    }
}

fn permissions(account: &Account, key: &Credential, grants: &[String]) -> String {
    let verb = if key.scope.read_only { "read" } else { "read and write" };
    match (key.ignores_roles, grants.join(", ").as_str()) {
        (false, "") => format!("{verb} as its user's roles allow"),
        (false, grants) => format!("{verb} {grants} as its user's roles allow"),
        (true, "")
            if account.name == ADMINISTRATOR || (key.scope.read_only && !account.had_unrestricted_key) =>
        {
            format!("{verb} everything in the tenant")
        }
        (true, "") => format!("{verb} its user's own and shared buckets"),
        (true, grants) => format!("{verb} {grants}"),
    }
}
