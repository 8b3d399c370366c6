//! Adds the keys of accounts and tenants to `/api/v1/keys`.

use std::sync::Arc;
use stead_accounts::{Account, Accounts, Credential, CredentialKind, Result};
use stead_event::Tenant;
use stead_module::accounts::AccountKeys;
use stead_module::api::wire;
use stead_module::async_trait;
use stead_module::auth::Caller;
use stead_module::auth::access::ADMINISTRATOR;

pub struct Keys(pub Arc<Accounts>);

#[async_trait]
impl AccountKeys for Keys {
    async fn create(&self, caller: &Caller, tenant: &Tenant, key: wire::CreateKey) -> Result<wire::NewKey> {
        let issued = self.0.create_tenant_key(caller, tenant, &key.name, key.scope).await?;
        Ok(wire::NewKey { access_key: issued.access_key, secret_key: issued.secret_key, id: issued.id })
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
            keys.extend(own.map(|key| wire::Key {
                permissions: permissions(&account, &key),
                access_key: key.id,
                name: account.name.clone(),
                id: key.user,
                scope: key.scope,
                created: key.created,
                revoked: key.revoked.or(key.expires.filter(|expires| *expires <= now)),
            }));
        }
        Ok(keys)
    }

    async fn revoke(&self, caller: &Caller, access_key: &str) -> Result<()> {
        self.0.revoke(caller, access_key).await
    }
}

fn permissions(account: &Account, key: &Credential) -> String {
    let verb = if key.scope.read_only { "read" } else { "read and write" };
    match (key.ignores_roles, key.scope.buckets.join(", ").as_str()) {
        (false, "") => format!("{verb} as its user's roles allow"),
        (false, buckets) => format!("{verb} {buckets} as its user's roles allow"),
        (true, "")
            if account.name == ADMINISTRATOR || (key.scope.read_only && !account.had_unrestricted_key) =>
        {
            format!("{verb} everything in the tenant")
        }
        (true, "") => format!("{verb} its user's own and shared buckets"),
        (true, buckets) => format!("{verb} {buckets}"),
    }
}
