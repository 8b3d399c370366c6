//! Creates and deletes tenants, and rotates the keys of all of them.

use crate::errors::{conflict, denied, exists, not_found};
use crate::{
    Account, Accounts, Credential, CredentialKind, Directory, KeyRow, Result, TenantQuota, TenantRow, actor,
};
use serde::{Deserialize, Serialize};
use stead_event::Tenant;
use stead_module::api::ApiError;
use stead_module::auth::Caller;
use stead_module::auth::access::ADMINISTRATOR;
use stead_objects::{KeyRequest, Objects};
use stead_view::OBJECT_LOCK;

const MAX_TENANTS: usize = 1000;

/// The result of a key rotation.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
pub struct Rotated {
    /// The new root access key.
    pub access_key: String,
    /// Its secret. Each member also writes it to `root.json`.
    pub secret_key: String,
    /// The sessions and temporary credentials that ended.
    pub sessions_ended: usize,
    /// The other access keys. They still work, and a former member could read their secrets.
    pub older_keys: usize,
}

pub fn check_new_tenant(rows: &Directory, name: &str) -> Result<Tenant> {
    let invalid = |error: stead_event::ident::IdentError| {
        ApiError::invalid(error.to_string())
            .next("use up to 63 lowercase letters, digits and hyphens, starting with a letter")
    };
    let tenant: Tenant = name.parse().map_err(invalid)?;
    // `log/applied` is a file.
    if ["main", "system", "applied"].contains(&name) {
        return Err(conflict(format!("the tenant name {name} is reserved")).next("choose another name"));
    }
    let all = rows.list::<TenantRow>("")?;
    match all.iter().find(|row| row.name == tenant) {
        Some(row) if row.deleted => {
            return Err(conflict(format!("tenant {name} was deleted, and its log keeps the name"))
                .next("choose another name"));
        }
        Some(_) => return Err(exists("tenant", name)),
        None if all.iter().filter(|row| !row.deleted).count() > MAX_TENANTS => {
            return Err(conflict(format!("the limit of {MAX_TENANTS} tenants is reached")));
        }
        None => {}
    }
    Ok(tenant)
}

impl Accounts {
    fn require_cluster_administrator(&self, caller: &Caller) -> Result<()> {
        match self.manage(caller, None)? == Tenant::main() {
            true => Ok(()),
            false => Err(denied(caller, "manage", "the cluster")),
        }
    }

    fn new_row(&self, name: Tenant, number: u64) -> TenantRow {
        TenantRow {
            name,
            number,
            owner: hex::encode(self.context().rng.bytes::<32>()),
            keys: Vec::new(),
            root_keys: Vec::new(),
            quota: TenantQuota::default(),
            deleted: false,
            created: self.context().now(),
            rotated: None,
        }
    }

    fn main_row(&self, rows: &Directory) -> Result<TenantRow> {
        Ok(rows.get("main")?.unwrap_or_else(|| self.new_row(Tenant::main(), 0)))
    }

    /// The tenants that the caller administers, with `main` first.
    pub fn tenants(&self, caller: &Caller) -> Result<Vec<TenantRow>> {
        let (own, rows) = (self.manage(caller, None)?, self.rows()?);
        let others = rows.list::<TenantRow>("")?.into_iter().filter(|row| row.number > 0 && !row.deleted);
        Ok([self.main_row(&rows)?]
            .into_iter()
            .chain(others)
            .filter(|row| own == Tenant::main() || own == row.name)
            .collect())
    }

    /// Creates a tenant.
    pub async fn create_tenant(&self, caller: &Caller, name: &str, quota: TenantQuota) -> Result<()> {
        self.require_cluster_administrator(caller)?;
        let tenant = check_new_tenant(&self.rows()?, name)?;
        let key = self.new_key().await?;
        self.store
            .change(caller, |change| {
                let all = change.rows.list::<TenantRow>("")?;
                check_new_tenant(&change.rows, name)?;
                let number = all.iter().map(|row| row.number).max().unwrap_or(0) + 1;
                // Writing the row of main serializes the choice of numbers.
                change.put("", "", &self.main_row(&change.rows)?)?;
                change.put("", "", &KeyRow { id: key.clone(), tenant: tenant.clone(), destroyed: false })?;
                change.put(
                    "tenant.created",
                    name,
                    &TenantRow { keys: vec![key.clone()], quota, ..self.new_row(tenant.clone(), number) },
                )
            })
            .await
    }

    async fn change_tenant(
        &self,
        caller: &Caller,
        name: &str,
        action: &str,
        edit: impl Fn(&mut TenantRow) -> Result<()>,
    ) -> Result<()> {
        self.require_cluster_administrator(caller)?;
        if name == "main" {
            return Err(conflict("the main tenant has no quota, and cannot be deleted")
                .next("limit its buckets with `stead quota set`"));
        }
        self.store
            .change(caller, |change| {
                let mut row = change
                    .rows
                    .get::<TenantRow>(name)?
                    .filter(|row| !row.deleted)
                    .ok_or_else(|| not_found("tenant", name))?;
                edit(&mut row)?;
                change.put(action, name, &row)
            })
            .await
    }

    /// Replaces a tenant's quota.
    pub async fn set_tenant_quota(&self, caller: &Caller, name: &str, quota: TenantQuota) -> Result<()> {
        self.change_tenant(caller, name, "tenant.quota", |row| {
            row.quota = quota;
            Ok(())
        })
        .await
    }

    /// Deletes a tenant and destroys its keys. Without `with_data`, it must have no buckets, databases or secrets.
    pub async fn delete_tenant(&self, caller: &Caller, name: &str, with_data: bool) -> Result<()> {
        self.change_tenant(caller, name, "tenant.deleted", |row| {
            let (views, tenant) = (&self.context().views, &row.name);
            let names = views.of(tenant).names()?;
            for (bucket, _) in names.buckets()? {
                let counts = names.counts(&bucket)?;
                if names.config(&bucket, OBJECT_LOCK)?.is_some() && counts.objects + counts.versions > 0 {
                    return Err(conflict(format!(
                        "bucket {bucket} of tenant {name} has object lock, and is not empty"
                    ))
                    .next("delete its objects once their retention has ended"));
                }
            }
            // Any event may have stored data, in whichever module.
            if !with_data
                && (views.position(tenant) > 0
                    || !self.rows()?.list::<crate::Secret>(&format!("{name}/"))?.is_empty())
            {
                return Err(conflict(format!("tenant {name} has stored data"))
                    .next("add --with-data to destroy it; this cannot be undone"));
            }
            row.deleted = true;
            Ok(())
        })
        .await?;
        self.reconcile_keys().await.map(drop)
    }

    /// With `abandon`, records the keys that no member has as destroyed.
    async fn require_all_keys(&self, caller: &Caller, abandon: bool) -> Result<()> {
        self.reconcile_keys().await?;
        let (missing, _) = self.rows()?.compare_keys(self.context().keyring())?;
        if missing.is_empty() {
            return Ok(());
        }
        if !abandon {
            return Err(conflict("this node lacks some of the cluster's keys")
                .next("follow the advice of `stead doctor`"));
        }
        if self.host.cluster().nodes().await.iter().any(|node| !node.witness && node.up == Some(false)) {
            return Err(conflict("an offline member may have the lost keys")
                .next("start it, or remove it with `stead node remove`"));
        }
        for batch in missing.chunks(crate::groups::BATCH) {
            self.store
                .change(caller, |change| {
                    let rows = batch
                        .iter()
                        .filter_map(|id| change.rows.get::<KeyRow>(id).transpose())
                        .collect::<Result<Vec<_>, _>>()?;
                    rows.into_iter().try_for_each(|row| {
                        change.put("key.abandoned", &row.id.clone(), &KeyRow { destroyed: true, ..row })
                    })
                })
                .await?;
        }
        Ok(())
    }

    /// Gives the cluster and every tenant a new key for new data, replaces the root credential, and ends all sessions.
    /// After a failure, run it again.
    pub async fn rotate(&self, caller: &Caller, abandon_lost_keys: bool) -> Result<Rotated> {
        self.require_cluster_administrator(caller)?;
        self.require_all_keys(caller, abandon_lost_keys).await?;
        let tenants = self.tenants(caller)?;
        // The caller's own credential may end on the way.
        let (caller, context) = (&actor(&caller.identity.principal.0, &caller.via), self.context());
        for (tenant, key) in tenants.iter().zip(self.new_keys(tenants.len(), 2).await?) {
            self.store
                .change(caller, |change| {
                    let mut row =
                        change.rows.get::<TenantRow>(tenant.name.as_str())?.unwrap_or_else(|| tenant.clone());
                    row.keys.push(key.clone());
                    row.rotated = Some(context.now());
                    change.put(
                        "",
                        "",
                        &KeyRow { id: key.clone(), tenant: row.name.clone(), destroyed: false },
                    )?;
                    change.put("keys.rotated", row.name.as_str(), &row)
                })
                .await?;
        }
        let (objects, request) = (
            Objects::new(context.clone()),
            KeyRequest { name: ADMINISTRATOR.into(), scope: Default::default(), given: None },
        );
        let root = objects.create_key(request, caller.clone()).await?;
        let replaced = self
            .store
            .change(caller, |change| {
                let mut row = self.main_row(&change.rows)?;
                if row.root_keys.is_empty() {
                    row.root_keys.push(self.host.root_access_key().to_owned());
                }
                let replaced = row.root_keys.clone();
                row.root_keys.push(root.access_key.clone());
                change.put("root.rotated", &root.access_key, &row).map(|()| replaced)
            })
            .await?;
        self.reconcile_keys().await?;
        let sessions_ended = self
            .remove_all::<Credential>(caller, |_, credential| Ok(credential.kind != CredentialKind::Key))
            .await?;
        let mut older_keys = self.count_valid_credentials()?;
        let keys = context.views.keys()?.keys()?;
        for key in keys.iter().filter(|key| key.revoked.is_none() && key.access_key != root.access_key) {
            match replaced.contains(&key.access_key) {
                true => objects.revoke_key(&key.access_key, caller.clone()).await?,
                false => older_keys += 1,
            }
        }
        Ok(Rotated { access_key: root.access_key, secret_key: root.secret_key, sessions_ended, older_keys })
    }

    /// Counts those of disabled users too, who may be enabled again.
    fn count_valid_credentials(&self) -> Result<usize> {
        let (rows, mut count) = (self.rows()?, 0);
        for key in rows.list::<Credential>("")? {
            let tenant = rows.get::<TenantRow>(key.tenant.as_str())?;
            let account = rows.of_tenant::<Account>(&key.tenant, &key.user)?;
            count += usize::from(
                key.is_valid(self.context().now())
                    && tenant.is_none_or(|tenant| !tenant.deleted)
                    && account.is_some_and(|account| !account.deleted),
            );
        }
        Ok(count)
    }
}
