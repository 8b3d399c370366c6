//! Creates and updates the accounts of people whom an external provider authenticates.

use crate::errors::{conflict, refused};
use crate::groups::BATCH;
use crate::store::Change;
use crate::users::{check_text, check_user_name, keep_administrator};
use crate::{Account, Accounts, External, Result, actor};
use std::collections::BTreeSet;
use stead_event::{Tenant, Via};
use stead_module::async_trait;
use stead_module::auth::Caller;

/// A person as a provider describes them.
pub struct Person {
    /// The provider's name.
    pub provider: String,
    /// The tenant that the provider serves.
    pub tenant: Tenant,
    /// With `subject`, the person's permanent identity. Names and email addresses never link accounts.
    pub issuer: String,
    /// The provider's id for the person.
    pub subject: String,
    /// The preferred user name.
    pub name: String,
    /// The full name.
    pub display_name: String,
    /// The email address.
    pub email: String,
    /// The groups that the provider reports, for error messages.
    pub groups: Vec<String>,
    /// The roles that the person's groups map to.
    pub roles: BTreeSet<String>,
}

/// Verifies passwords of users who have no local account. Provided as a `Box<dyn PasswordProvider>`.
#[async_trait]
pub trait PasswordProvider: Send + Sync {
    /// The user's account, or `None` if no provider accepts the name and password.
    async fn verify(&self, tenant: &Tenant, name: &str, password: &str, via: &Via)
    -> Result<Option<Account>>;
}

impl Accounts {
    /// Returns the person's account with their current roles. A person without a role is refused.
    pub async fn link(&self, person: &Person, via: &Via) -> Result<Account> {
        let Person { provider, tenant, roles, .. } = person;
        let subject = self.external_subject(person);
        let link = format!("link/{tenant}/{subject}");
        let no_role = || {
            let [name, groups] = [&person.name, &person.groups.join("; ")]
                .map(|text| String::from_iter(text.chars().take(300)));
            refused(format!("no group of {name} at {provider} is mapped to a role; received [{groups}]"))
                .next("ask an administrator to check `stead sso list`")
        };
        let is_new = self.rows()?.find::<Account>(&link)?.is_none();
        let key = match (is_new, roles.is_empty()) {
            (true, true) => return Err(no_role()),
            (true, false) => Some(self.new_key().await?),
            (false, _) => None,
        };
        let account = self
            .store
            .change(&actor(provider, via), |change| {
                let before = change.rows.find::<Account>(&link)?;
                let mut account = match (before.clone(), &key) {
                    (Some(account), _) => account,
                    (None, Some(key)) => {
                        let name = self.free_name(&change.rows, person)?;
                        self.new_account(change, tenant, &name, key)?
                    }
                    (None, None) => return Err(conflict("the account was just deleted").next("try again")),
                };
                account.external = Some(External {
                    provider: provider.clone(),
                    subject: subject.clone(),
                    roles: roles.clone(),
                });
                self.store_external(change, before.as_ref(), &mut account)?;
                self.copy_profile(change, &account, person)?;
                Ok(account)
            })
            .await?;
        match self.rows()?.is_active(&account)? {
            _ if roles.is_empty() => Err(no_role()),
            true => Ok(account),
            false => Err(crate::errors::disabled(&account.name)),
        }
    }

    /// The value of [`External::subject`] in a person's account.
    pub fn external_subject(&self, person: &Person) -> String {
        let identity = [&person.issuer, "\0", &person.subject].concat();
        hex::encode(self.context().secrets.sign("external subject", identity.as_bytes()))
    }

    /// Updates an external account without a sign-in. `person` is `None` if the user has no access.
    pub async fn refresh_external(
        &self,
        caller: &Caller,
        account: &Account,
        person: Option<&Person>,
    ) -> Result<Account> {
        self.manage(caller, Some(&account.tenant))?;
        self.store
            .change(caller, |change| {
                let before = self.current(&change.rows, account)?;
                let mut account = before.clone();
                // A deleted account has no link.
                let Some(external) = &mut account.external else {
                    return Ok(account);
                };
                external.roles = person.map(|person| person.roles.clone()).unwrap_or_default();
                self.store_external(change, Some(&before), &mut account)?;
                if let Some(person) = person.filter(|_| !account.disabled) {
                    self.copy_profile(change, &account, person)?;
                }
                Ok(account)
            })
            .await
    }

    /// Stores an account with the roles from its provider. It is suspended while it has none.
    fn store_external(
        &self,
        change: &mut Change,
        before: Option<&Account>,
        account: &mut Account,
    ) -> Result<()> {
        let roles = Vec::from_iter(account.external.iter().flat_map(|external| external.roles.clone()));
        let action = match (before, self.set_suspended(change, account, roles.is_empty())?) {
            (None, _) => "user.created",
            (Some(before), _) if before == account => return Ok(()),
            (_, false) => "user.changed",
            (_, true) if account.disabled => "user.suspended",
            (_, true) => "user.resumed",
        };
        change.put(action, &format!("{} with roles [{}]", account.name, roles.join(", ")), account)
    }

    fn copy_profile(&self, change: &mut Change, account: &Account, person: &Person) -> Result<()> {
        let mut profile = self.profile(&change.rows, account)?;
        let [display_name, email] = [&person.display_name, &person.email]
            .map(|text| check_text("", text).map(|()| text.clone()).unwrap_or_default());
        if (&profile.display_name, &profile.email) == (&display_name, &email) {
            return Ok(());
        }
        (profile.display_name, profile.email) = (display_name, email);
        self.put_profile(change, "", account, &profile)
    }

    /// Takes the roles that a provider no longer grants from its users.
    pub async fn limit_provider(
        &self,
        caller: &Caller,
        tenant: &Tenant,
        provider: &str,
        roles: &BTreeSet<String>,
    ) -> Result<()> {
        let mut step = |change: &mut Change| {
            let mut changed = change.rows.accounts(tenant)?;
            changed.retain_mut(|account| {
                let external = account
                    .external
                    .as_mut()
                    .filter(|external| external.provider == provider && !external.roles.is_subset(roles));
                external.map(|external| external.roles.retain(|role| roles.contains(role))).is_some()
            });
            keep_administrator(&change.rows, tenant, &changed, None)?;
            changed.iter().take(BATCH).try_for_each(|account| change.put("", "", account))?;
            Ok(changed.len() <= BATCH)
        };
        while !self.store.change(caller, &mut step).await? {}
        Ok(())
    }

    /// A name that no user or key has ever had, because policies and buckets may still refer to those.
    fn free_name(&self, rows: &crate::Directory, person: &Person) -> Result<String> {
        let (accounts, keys) =
            (rows.list::<Account>(&format!("{}/", person.tenant))?, self.context().access().users()?);
        let name = person
            .name
            .to_lowercase()
            .replace(|c: char| !c.is_ascii_alphanumeric() && !"._-@".contains(c), "-");
        let fallback = |name: &str| format!("{name}-{}", hex::encode(self.context().rng.bytes::<4>()));
        let is_free = |name: &String| {
            let has_keys = person.tenant == Tenant::main() && keys.id_of(name).is_some();
            check_user_name(name).is_ok() && !has_keys && accounts.iter().all(|account| account.name != *name)
        };
        let candidates =
            [name.clone(), format!("{name}@{}", person.provider), fallback(&name), fallback("user")];
        candidates
            .into_iter()
            .find(is_free)
            .ok_or_else(|| conflict("cannot find a free user name").next("try again"))
    }
}
