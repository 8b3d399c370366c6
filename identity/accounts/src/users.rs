//! Creates, changes and deletes accounts.

use crate::errors::{conflict, exists, not_found};
use crate::profile::SealedProfile;
use crate::store::Change;
use crate::{Account, Accounts, Directory, Group, KeyRow, Result, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_event::Tenant;
use stead_module::api::ApiError;
use stead_module::auth::Caller;
use stead_module::auth::access::policy::RolePolicy;
use stead_module::auth::access::{ADMINISTRATOR, MEMBER};
use stead_objects::Objects;

/// POSIX ids start here, above those that systems give their local users.
pub const FIRST_NUMBER: u64 = 100_000;
const MAX_MEMBERSHIPS: usize = 100;

/// A change to an account. Fields that are not set stay as they are.
#[derive(Clone, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UserChange {
    /// The full name.
    pub display_name: Option<String>,
    /// The email address.
    pub email: Option<String>,
    /// A new password. It ends the user's sessions.
    pub password: Option<String>,
    /// Roles to grant.
    pub add_roles: Vec<String>,
    /// Roles to take away.
    pub remove_roles: Vec<String>,
    /// Groups to join.
    pub add_groups: Vec<String>,
    /// Groups to leave.
    pub remove_groups: Vec<String>,
    /// Whether the user's credentials are refused.
    pub disabled: Option<bool>,
    /// Removes the authenticator app, passkeys and recovery codes, and ends the user's sessions.
    pub reset_mfa: bool,
}

/// Validates the name of a user, group, role, provider or client.
pub fn check_name(kind: &str, name: &str) -> Result<()> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if name.len() <= 64
        && name.starts_with(is_plain)
        && name.chars().all(|c| is_plain(c) || "._-@".contains(c))
    {
        return Ok(());
    }
    let name: String = name.chars().take(80).collect();
    Err(ApiError::invalid(format!("invalid {kind} name {name:?}")).next(
        "use up to 64 lowercase letters, digits and the characters . _ - @, starting with a letter or digit",
    ))
}

pub fn check_user_name(name: &str) -> Result<()> {
    check_name("user", name)?;
    stead_objects::check_key_name(name)?;
    match [ADMINISTRATOR, "node"].contains(&name) {
        true => Err(ApiError::invalid(format!("the user name {name} is reserved"))
            .next("choose another name, and give it --role admin")),
        false => Ok(()),
    }
}

pub fn check_text(what: &str, text: &str) -> Result<()> {
    match text.len() <= 256 && !text.chars().any(char::is_control) {
        true => Ok(()),
        false => {
            Err(ApiError::invalid(format!("{what} must be at most 256 bytes, without control characters")))
        }
    }
}

pub fn require_role(rows: &Directory, tenant: &Tenant, name: &str) -> Result<()> {
    match name == MEMBER
        || RolePolicy::built_in(name).is_some()
        || rows.of_tenant::<Role>(tenant, name)?.is_some()
    {
        true => Ok(()),
        false => Err(not_found("role", name).next("see `stead role list`")),
    }
}

pub fn edit(set: &mut BTreeSet<String>, kind: &str, add: &[String], remove: &[String]) -> Result<()> {
    if let Some(absent) = remove.iter().find(|name| !set.contains(*name)) {
        return Err(conflict(format!("{kind} {absent:?} is not assigned directly"))
            .next("`stead user show NAME` lists where each role comes from"));
    }
    set.retain(|name| !remove.contains(name));
    set.extend(add.iter().cloned());
    (set.len() <= MAX_MEMBERSHIPS)
        .then_some(())
        .ok_or_else(|| conflict(format!("the limit of {MAX_MEMBERSHIPS} {kind}s is reached")))
}

/// Refuses a change after which no enabled account of the tenant has `admin`, if one had it before.
pub fn keep_administrator(
    rows: &Directory,
    tenant: &Tenant,
    changed: &[Account],
    group: Option<&Group>,
) -> Result<()> {
    let groups = rows.list::<Group>(&format!("{tenant}/"))?;
    let is_administrator = |account: &Account, changed: Option<&Group>| {
        let mut groups =
            groups.iter().map(|own| changed.filter(|changed| changed.name == own.name).unwrap_or(own));
        let has_role = account.roles.contains("admin")
            || account.external.as_ref().is_some_and(|external| external.roles.contains("admin"))
            || groups.any(|group| group.roles.contains("admin") && account.groups.contains(&group.name));
        has_role && !account.disabled && !account.deleted
    };
    let all = rows.accounts(tenant)?;
    let remains = all.iter().any(|own| {
        is_administrator(changed.iter().find(|changed| changed.id == own.id).unwrap_or(own), group)
    });
    match all.iter().find(|own| !remains && is_administrator(own, None)) {
        Some(last) => Err(conflict(format!("{} is the last administrator of tenant {tenant}", last.name))
            .next("first give another user the admin role")),
        None => Ok(()),
    }
}

impl UserChange {
    fn summary(&self, name: &str) -> String {
        let lists = [
            ("+role", &self.add_roles),
            ("-role", &self.remove_roles),
            ("+group", &self.add_groups),
            ("-group", &self.remove_groups),
        ];
        let parts =
            lists.into_iter().flat_map(|(what, names)| names.iter().map(move |own| format!(" {what} {own}")));
        parts.fold(name.to_owned(), |text, part| text + &part)
    }
}

impl Accounts {
    /// The account of a name. The holder of a tenant's keys is not one.
    pub fn account(&self, rows: &Directory, tenant: &Tenant, name: &str) -> Result<Account> {
        rows.account_named(tenant, name)?
            .filter(|account| !account.keys_only)
            .ok_or_else(|| not_found("user", name))
    }

    /// A new account, which is not stored yet. It takes over the id of existing keys of that name, and so their data.
    pub(crate) fn new_account(
        &self,
        change: &mut Change,
        tenant: &Tenant,
        name: &str,
        key: &str,
    ) -> Result<Account> {
        self.require_tenant(tenant)?;
        let mut keys =
            if *tenant == Tenant::main() { self.context().views.keys()?.keys()? } else { Vec::new() };
        let users = self.context().access().users()?;
        let id = users.current_id_of(name).filter(|_| *tenant == Tenant::main());
        keys.retain(|key| key.revoked.is_none() && Some(&*key.canonical_id) == id);
        let mut account = Account {
            id: id.map_or_else(|| hex::encode(self.context().rng.bytes::<32>()), str::to_owned),
            tenant: tenant.clone(),
            name: name.to_owned(),
            number: 0,
            key: key.to_owned(),
            roles: BTreeSet::new(),
            groups: BTreeSet::new(),
            external: None,
            earlier_keys: keys.into_iter().map(|key| key.access_key).collect(),
            keys_only: false,
            had_unrestricted_key: false,
            disabled: false,
            deleted: false,
            created: self.context().now(),
        };
        account.number = FIRST_NUMBER + change.depend_on(&account)?;
        change.put("", "", &KeyRow { id: key.to_owned(), tenant: tenant.clone(), destroyed: false })?;
        Ok(account)
    }

    /// Creates an account.
    pub async fn create_user(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        name: &str,
        wanted: &UserChange,
    ) -> Result<Account> {
        let tenant = self.manage(caller, tenant)?;
        check_user_name(name)?;
        let password = self.validate(caller, wanted).await?;
        let key = self.new_key().await?;
        let account = self
            .store
            .change(caller, |change| {
                let mut account = match change.rows.account_named(&tenant, name)? {
                    Some(holder) if holder.keys_only => Account { keys_only: false, ..holder },
                    Some(_) => return Err(exists("user", name)),
                    None => self.new_account(change, &tenant, name, &key)?,
                };
                self.apply(change, &mut account, wanted, &password)?;
                change.put("user.created", &wanted.summary(name), &account).map(|()| account)
            })
            .await?;
        // The `sharing` module retries, and reports a lasting failure.
        let _ = self.create_homes(std::slice::from_ref(&account)).await;
        Ok(account)
    }

    /// Changes an account.
    pub async fn change_user(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        name: &str,
        wanted: &UserChange,
    ) -> Result<Account> {
        let tenant = self.manage(caller, tenant)?;
        let password = self.validate(caller, wanted).await?;
        self.store
            .change(caller, |change| {
                let before = self.account(&change.rows, &tenant, name)?;
                let mut account = before.clone();
                self.apply(change, &mut account, wanted, &password)?;
                if account != before {
                    keep_administrator(&change.rows, &tenant, std::slice::from_ref(&account), None)?;
                    let action = match (before.disabled, account.disabled) {
                        (false, true) => "user.disabled",
                        (true, false) => "user.enabled",
                        _ => "user.changed",
                    };
                    change.put(action, &wanted.summary(name), &account)?;
                }
                Ok(account)
            })
            .await
    }

    pub(crate) async fn validate(
        &self,
        caller: &Caller,
        wanted: &UserChange,
    ) -> Result<Option<crate::password::Password>> {
        check_text("the full name", wanted.display_name.as_deref().unwrap_or_default())?;
        let email = wanted.email.as_deref().unwrap_or_default();
        check_text("the email address", email)?;
        if !email.is_empty() && (!email.contains('@') || email.contains(' ')) {
            return Err(ApiError::invalid("the email address must have the form NAME@DOMAIN"));
        }
        match &wanted.password {
            Some(password) => self.hash_password(caller, password).await.map(Some),
            None => Ok(None),
        }
    }

    fn apply(
        &self,
        change: &mut Change,
        account: &mut Account,
        wanted: &UserChange,
        password: &Option<crate::password::Password>,
    ) -> Result<()> {
        for role in &wanted.add_roles {
            require_role(&change.rows, &account.tenant, role)?;
        }
        for name in &wanted.add_groups {
            self.group(&change.rows, &account.tenant, name)?;
        }
        edit(&mut account.roles, "role", &wanted.add_roles, &wanted.remove_roles)?;
        edit(&mut account.groups, "group", &wanted.add_groups, &wanted.remove_groups)?;
        if let Some(disabled) = wanted.disabled {
            account.disabled = disabled;
            self.override_suspension(change, account)?;
        }
        let action = match (password, wanted.reset_mfa) {
            (Some(_), _) => Self::require_local(account).map(|()| "password.set")?,
            (None, true) => "mfa.reset",
            (None, false) if wanted.display_name.is_some() || wanted.email.is_some() => "profile.changed",
            (None, false) if wanted.disabled == Some(true) => return self.end_sessions(change, account, ""),
            (None, false) => return Ok(()),
        };
        let mut profile = self.profile(&change.rows, account)?;
        profile.display_name = wanted.display_name.clone().unwrap_or(profile.display_name);
        profile.email = wanted.email.clone().unwrap_or(profile.email);
        profile.password = password.clone().or(profile.password);
        if wanted.reset_mfa {
            (profile.totp, profile.passkeys, profile.recovery_codes) = Default::default();
        }
        if password.is_some() {
            self.end_password_access(change, account, "")?;
        } else if wanted.reset_mfa || account.disabled {
            self.end_sessions(change, account, "")?;
        }
        self.put_profile(change, action, account, &profile)
    }

    /// A password or passkey would outlast the user's removal at the provider.
    pub(crate) fn require_local(account: &Account) -> Result<()> {
        match &account.external {
            Some(external) => {
                Err(conflict(format!("{} signs in through provider {}", account.name, external.provider))
                    .next("make the change there"))
            }
            None => Ok(()),
        }
    }

    /// Deletes an account and destroys its key. With `force`, the cluster's administrator may delete the last administrator.
    pub async fn delete_user(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        name: &str,
        force: bool,
    ) -> Result<()> {
        let (tenant, who) = (self.manage(caller, tenant)?, &caller.identity);
        let id = self.store.change(caller, |change| {
            let account = change.rows.account_named(&tenant, name)?.ok_or_else(|| not_found("user", name))?;
            let (roles, groups, earlier_keys) = Default::default();
            let account = Account { deleted: true, external: None, roles, groups, earlier_keys, ..account };
            if !(force && who.is_in_main_tenant() && who.canonical_id != account.id) {
                keep_administrator(&change.rows, &tenant, std::slice::from_ref(&account), None)
                    .map_err(|error| error.next("first give another user the admin role, or add --force on the node's own socket"))?;
            }
            change.remove("", "", &SealedProfile::of(&account))?;
            self.override_suspension(change, &account)?;
            change.put("", "", &KeyRow { id: account.key.clone(), tenant: tenant.clone(), destroyed: true })?;
            change.put("user.deleted", name, &account).map(|()| account.id)
        }).await?;
        // These keys are already refused. The events make that visible in listings.
        let (objects, keys) = (Objects::new(self.context().clone()), self.context().views.keys()?.keys()?);
        for key in keys.iter().filter(|key| key.canonical_id == id && key.revoked.is_none()) {
            objects.revoke_key(&key.access_key, crate::actor(&who.principal.0, &caller.via)).await?;
        }
        self.reconcile_keys().await.map(drop)
    }
}
