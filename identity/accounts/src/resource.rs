//! Tenants, roles, groups, users and secrets as resources.

use crate::profile::open_profile;
use crate::secrets::{TrashedSecret, check_secret};
use crate::tenants::check_new_tenant;
use crate::users::{check_user_name, keep_administrator};
use crate::{Account, Accounts, Group, Role, Row, Secret, TenantQuota, TenantRow, UserChange, check_name};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::auth::access::MEMBER;
use stead_module::auth::access::policy::RolePolicy;
use stead_module::resources::trash;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Scope, Stage, Value, View, decode, json, name_taken,
    normalize,
};
use stead_units::Size;

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("tenant", Stage::Foundation, Tenants))
        .resource(Kind::new("role", Stage::Foundation, Roles).for_tenants())
        .resource(Kind::new("group", Stage::Foundation, Groups).for_tenants())
        .resource(Kind::new("user", Stage::Foundation, Users).for_tenants())
        .resource(
            Kind::new("secret", Stage::Foundation, Secrets)
                .for_tenants()
                .reversible()
                .actions("secrets")
                .secrets(&["value"]),
        )
}

fn service(scope: &Scope) -> Result<Arc<Accounts>> {
    Ok(scope.host.require()?)
}

fn rows<R: Row>(view: &View) -> Result<Vec<R>> {
    Ok(view.directory()?.list(&format!("{}/", view.context.tenant))?)
}

fn require_roles(plan: &Plan, roles: &BTreeSet<String>) -> Result {
    roles
        .iter()
        .filter(|role| *role != MEMBER && RolePolicy::built_in(role).is_none())
        .try_for_each(|role| plan.require("role", role).map(drop))
}

fn difference(names: &BTreeSet<String>, without: &BTreeSet<String>) -> Vec<String> {
    names.difference(without).cloned().collect()
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct TenantDefinition {
    max_size: Option<Size>,
    max_objects: Option<u64>,
    max_buckets: Option<u64>,
}

struct Tenants;

#[stead_module::async_trait]
impl Resource for Tenants {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let tenants =
            view.directory()?.list::<TenantRow>("")?.into_iter().filter(|row| row.number > 0 && !row.deleted);
        let define = |quota: TenantQuota| TenantDefinition {
            max_size: quota.bytes.map(Size),
            max_objects: quota.objects,
            max_buckets: quota.buckets,
        };
        Ok(tenants.map(|row| Item::defined(row.name.as_str(), define(row.quota))).collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<TenantDefinition>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        if change.is_new() {
            check_new_tenant(&scope.view().directory()?, &change.name)?;
        }
        Ok(())
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let wanted: TenantDefinition = change.wanted()?;
        let quota = TenantQuota {
            bytes: wanted.max_size.map(|size| size.0),
            objects: wanted.max_objects,
            buckets: wanted.max_buckets,
        };
        match change.is_new() {
            true => service(scope)?.create_tenant(&scope.caller, &change.name, quota).await,
            false => service(scope)?.set_tenant_quota(&scope.caller, &change.name, quota).await,
        }
    }

    fn restores_in_steps(&self) -> bool {
        true
    }

    /// Creates the empty tenant, and the holders of its access keys, so that new keys of those names own the restored data.
    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let accounts = service(scope)?;
        if !self.list(&scope.view())?.iter().any(|other| other.name == name) {
            check_new_tenant(&accounts.rows()?, name)
                .map_err(|error| error.next("choose another name with --as"))?;
            self.apply(scope, &Change::new(name, None, json!(item.definition))).await?;
        }
        let tenant = name.parse().map_err(|_| ApiError::invalid("invalid tenant name"))?;
        let mut holders = backup.view(scope).directory()?.list::<Account>(&format!("{}/", item.name))?;
        holders.retain(|account| account.keys_only && !account.deleted);
        for Account { name, .. } in holders {
            let key = accounts.new_key().await?;
            accounts
                .store
                .change(&scope.caller, |change| {
                    if change.rows.account_named(&tenant, &name)?.is_none() {
                        let account = accounts.new_account(change, &tenant, &name, &key)?;
                        change.put("", "", &Account { keys_only: true, ..account })?;
                    }
                    Ok(())
                })
                .await?;
        }
        backup.note(format!(
            "access keys are not restored; create them with `stead key create --tenant {name}`"
        ));
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RoleDefinition {
    policy: Value,
}

impl RoleDefinition {
    fn parse(text: &str) -> Result<Self> {
        Ok(Self {
            policy: serde_json::from_str(text)
                .map_err(|error| ApiError::invalid(format!("invalid JSON: {error}")))?,
        })
    }
}

struct Roles;

#[stead_module::async_trait]
impl Resource for Roles {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        rows::<Role>(view)?
            .into_iter()
            .map(|role| Ok(Item::defined(role.name, RoleDefinition::parse(&role.policy)?)))
            .collect()
    }

    /// Also accepts the text of a policy.
    fn normalize(&self, definition: Value) -> Result<Value> {
        match decode::<RoleDefinition>(&definition)?.policy.as_str() {
            Some(text) => Ok(json!(RoleDefinition::parse(text)?)),
            None => Ok(definition),
        }
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        service(scope)?.check_role(&change.name, &change.wanted["policy"].to_string()).map(drop)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        service(scope)?
            .put_role(
                &scope.caller,
                Some(scope.tenant()),
                &change.name,
                change.is_new(),
                &change.wanted["policy"].to_string(),
            )
            .await
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct GroupDefinition {
    roles: BTreeSet<String>,
}

struct Groups;

#[stead_module::async_trait]
impl Resource for Groups {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        Ok(rows(view)?
            .into_iter()
            .map(|Group { name, roles, .. }| Item::defined(name, GroupDefinition { roles }))
            .collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<GroupDefinition>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let GroupDefinition { roles } = change.wanted()?;
        check_name("group", &change.name).and(require_roles(plan, &roles))?;
        let group = Group { tenant: scope.tenant().clone(), name: change.name.clone(), number: 0, roles };
        keep_administrator(&scope.view().directory()?, scope.tenant(), &[], Some(&group))
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (new, old): (GroupDefinition, GroupDefinition) =
            (change.wanted()?, change.current()?.unwrap_or_default());
        let (add, remove) = (difference(&new.roles, &old.roles), difference(&old.roles, &new.roles));
        service(scope)?
            .put_group(&scope.caller, Some(scope.tenant()), &change.name, change.is_new(), (&add, &remove))
            .await
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct UserDefinition {
    display_name: String,
    email: String,
    roles: BTreeSet<String>,
    groups: BTreeSet<String>,
    disabled: bool,
}

fn user_change(change: &Change) -> Result<UserChange> {
    let (new, old): (UserDefinition, UserDefinition) =
        (change.wanted()?, change.current()?.unwrap_or_default());
    Ok(UserChange {
        add_roles: difference(&new.roles, &old.roles),
        remove_roles: difference(&old.roles, &new.roles),
        add_groups: difference(&new.groups, &old.groups),
        remove_groups: difference(&old.groups, &new.groups),
        display_name: Some(new.display_name).filter(|name| *name != old.display_name),
        email: Some(new.email).filter(|email| *email != old.email),
        disabled: Some(new.disabled),
        ..UserChange::default()
    })
}

struct Users;

#[stead_module::async_trait]
impl Resource for Users {
    /// The users of an external provider are created by their first sign-in, so they have no definition.
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let directory = view.directory()?;
        let items =
            directory.accounts(&view.context.tenant)?.into_iter().filter(|account| !account.keys_only).map(
                |account| {
                    if account.external.is_some() {
                        return Ok(Item::named(account.name));
                    }
                    let (profile, Account { name, roles, groups, disabled, .. }) =
                        (open_profile(&view.main, &directory, &account)?, account);
                    Ok(Item::defined(
                        name,
                        UserDefinition {
                            display_name: profile.display_name,
                            email: profile.email,
                            roles,
                            groups,
                            disabled,
                        },
                    ))
                },
            );
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<UserDefinition>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let UserDefinition { roles, groups, .. } = change.wanted()?;
        check_user_name(&change.name).and(require_roles(plan, &roles))?;
        groups.iter().try_for_each(|group| plan.require("group", group).map(drop))?;
        service(scope)?.validate(&scope.caller, &user_change(change)?).await?;
        // Users change in the order of their names, and an administrator must remain after each.
        let (directory, mut changed) = (scope.view().directory()?, Vec::new());
        for (name, definition) in
            plan.changes("user").filter(|(name, _)| !change.is_new() && *name <= change.name.as_str())
        {
            let UserDefinition { roles, groups, disabled, .. } = decode(&json!(definition))?;
            changed.extend(directory.account_named(scope.tenant(), name)?.map(|account| Account {
                roles,
                groups,
                disabled,
                ..account
            }));
        }
        keep_administrator(&directory, scope.tenant(), &changed, None)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (accounts, tenant, wanted) = (service(scope)?, Some(scope.tenant()), user_change(change)?);
        match change.is_new() {
            true => accounts.create_user(&scope.caller, tenant, &change.name, &wanted).await.map(drop),
            false => accounts.change_user(&scope.caller, tenant, &change.name, &wanted).await.map(drop),
        }
    }

    /// The password and the second factors return too. Access keys do not.
    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let (accounts, view) = (service(scope)?, backup.view(scope));
        let definition = item
            .definition
            .clone()
            .ok_or_else(|| ApiError::invalid("the user's next sign-in at its provider creates it"))?;
        self.check(scope, &Change::new(name, None, definition), &Plan::new(scope)).await?;
        let old = accounts.account(&view.directory()?, &view.context.tenant, &item.name)?;
        let (profile, key) = (open_profile(&view.main, &view.directory()?, &old)?, accounts.new_key().await?);
        accounts
            .store
            .change(&scope.caller, |change| {
                if change.rows.account_named(scope.tenant(), name)?.is_some() {
                    return Err(name_taken("user", name));
                }
                let new = accounts.new_account(change, scope.tenant(), name, &key)?;
                let account = Account {
                    roles: old.roles.clone(),
                    groups: old.groups.clone(),
                    disabled: old.disabled,
                    ..new
                };
                accounts.put_profile(change, "", &account, &profile)?;
                change.put("user.created", name, &account)
            })
            .await
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SecretDefinition {
    value: String,
}

struct Secrets;

#[stead_module::async_trait]
impl Resource for Secrets {
    /// A secret whose key is lost has no definition.
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let item = |secret: Secret| match secret.open(view.main.keyring()) {
            Ok(value) => Item::defined(secret.name, SecretDefinition { value }),
            Err(_) => Item::named(secret.name),
        };
        Ok(rows(view)?.into_iter().map(item).collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<SecretDefinition>(definition)
    }

    async fn check(&self, _: &Scope, change: &Change, _: &Plan) -> Result {
        check_secret(&change.name, &change.wanted::<SecretDefinition>()?.value)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        service(scope)?
            .set_secret(
                &scope.caller,
                Some(scope.tenant()),
                &change.name,
                &change.wanted::<SecretDefinition>()?.value,
            )
            .await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        service(scope)?.delete_secret(&scope.caller, Some(scope.tenant()), name).await
    }

    fn trashed(&self, view: &View) -> Result<Vec<trash::Entry>> {
        Ok(rows::<TrashedSecret>(view)?.into_iter().map(|row| row.entry).collect())
    }

    async fn untrash(&self, scope: &Scope, entry: &trash::Entry, name: &str) -> Result {
        service(scope)?.untrash_secret(&scope.caller, scope.tenant(), entry, name).await
    }

    async fn purge(&self, scope: &Scope, entry: &trash::Entry) -> Result {
        service(scope)?.purge_secret(&scope.caller, scope.tenant(), entry).await
    }
}
