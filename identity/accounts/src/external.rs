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
        let Person {
            provider,
            tenant,
            roles,
            ..
        } = person;
        let identity = [&person.issuer, "\0", &person.subject].concat();
        let subject = hex::encode(
            self.context()
                .secrets
                .sign("external subject", identity.as_bytes()),
        );
        let link = format!("link/{tenant}/{subject}");
        let no_role = || {
            let [name, groups] = [&person.name, &person.groups.join("; ")]
                .map(|text| String::from_iter(text.chars().take(300)));
            refused(format!(
                "no group of {name} at {provider} is mapped to a role; received [{groups}]"
            ))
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
                if before.as_ref() != Some(&account) {
                    let target = format!(
                        "{} with roles [{}]",
                        account.name,
                        Vec::from_iter(roles.clone()).join(", ")
                    );
                    change.put(
                        if before.is_none() {
                            "user.created"
                        } else {
                            "user.changed"
                        },
                        &target,
                        &account,
                    )?;
                }
                let mut profile = self.profile(&change.rows, &account)?;
                let [display_name, email] = [&person.display_name, &person.email]
                    .map(|text| check_text("", text).map(|()| text.clone()).unwrap_or_default());
                if (&profile.display_name, &profile.email) != (&display_name, &email) {
                    (profile.display_name, profile.email) = (display_name, email);
                    self.put_profile(change, "", &account, &profile)?;
                }
                Ok(account)
            })
            .await?;
        match self.rows()?.is_active(&account)? {
            _ if roles.is_empty() => Err(no_role()),
            true => Ok(account),
            false => Err(crate::errors::disabled(&account.name)),
        }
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
                external
                    .map(|external| external.roles.retain(|role| roles.contains(role)))
                    .is_some()
            });
            keep_administrator(&change.rows, tenant, &changed, None)?;
            changed
                .iter()
                .take(BATCH)
                .try_for_each(|account| change.put("", "", account))?;
            Ok(changed.len() <= BATCH)
        };
        while !self.store.change(caller, &mut step).await? {}
        Ok(())
    }

    /// A name that no user or key has ever had, because policies and buckets may still refer to those.
    fn free_name(&self, rows: &crate::Directory, person: &Person) -> Result<String> {
        let (accounts, keys) = (
            rows.list::<Account>(&format!("{}/", person.tenant))?,
            self.context().access().users()?,
        );
        let name = person
            .name
            .to_lowercase()
            .replace(|c: char| !c.is_ascii_alphanumeric() && !"._-@".contains(c), "-");
        let fallback = |name: &str| format!("{name}-{}", hex::encode(self.context().rng.bytes::<4>()));
        let is_free = |name: &String| {
            let has_keys = person.tenant == Tenant::main() && keys.id_of(name).is_some();
            check_user_name(name).is_ok() && !has_keys && accounts.iter().all(|account| account.name != *name)
        };
        let candidates = [
            name.clone(),
            format!("{name}@{}", person.provider),
            fallback(&name),
            fallback("user"),
        ];
        candidates
            .into_iter()
            .find(is_free)
            .ok_or_else(|| conflict("cannot find a free user name").next("try again"))
    }
}
