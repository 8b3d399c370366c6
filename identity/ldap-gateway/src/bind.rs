//! Authenticates a connection, and notices when its credential ends.

use crate::{Outcome, READ, Server};
use std::time::Duration;
use stead_accounts::{Account, CredentialKind};
use stead_event::body::Scope;
use stead_event::{Tenant, Via};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use subtle::ConstantTimeEq;

/// The identity of a connection.
#[derive(Clone)]
pub struct Bound {
    pub name: String,
    pub caller: Caller,
    /// After a bind with a password: the account and the revision of its profile.
    password_of: Option<(Account, u64)>,
}

impl Bound {
    pub fn tenant(&self) -> Tenant {
        self.caller.identity.tenant().cloned().unwrap_or_else(Tenant::main)
    }
}

impl Server {
    /// `name` is `uid=USER,ou=people[,o=TENANT],BASE` or `cn=ACCESS_KEY,ou=keys,BASE`.
    pub(crate) async fn bind(&self, name: &str, password: &str, via: &Via) -> Result<Bound, Outcome> {
        let (accounts, context, name) =
            (&self.accounts, self.accounts.context(), stead_ldap::normalize(name));
        context.caught_up().await?;
        let unknown = || {
            Outcome(
                Outcome::INVALID_CREDENTIALS,
                format!("bind as uid=USER,ou=people,{0} or cn=ACCESS_KEY,ou=keys,{0}", self.base),
            )
        };
        let relative =
            name.strip_suffix(&self.base).and_then(|name| name.strip_suffix(',')).ok_or_else(unknown)?;
        let components: Option<Vec<_>> = relative.split(',').map(|part| part.split_once('=')).collect();
        let (user, tenant) = match components.ok_or_else(unknown)?[..] {
            [("cn", key), ("ou", "keys")] => {
                let caller =
                    context.authenticate(&key.to_uppercase(), password, via.clone(), self.is_secure)?;
                return Ok(Bound { name, caller, password_of: None });
            }
            [("uid", user), ("ou", "people")] => (user, Tenant::main()),
            [("uid", user), ("ou", "people"), ("o", tenant)] => {
                (user, tenant.parse().map_err(|_| unknown())?)
            }
            _ => return Err(unknown()),
        };
        if let Some(key) = self.key_with_secret(&tenant, user, password)? {
            return Ok(Bound {
                caller: context.authenticate(&key, password, via.clone(), self.is_secure)?,
                name,
                password_of: None,
            });
        }
        let account = accounts.verify_password(&tenant, user, password, via, self.is_secure).await?;
        // An external directory may have matched the name to another account.
        if account.name != user {
            return Err(unknown());
        }
        let rows = accounts.rows()?;
        let (identity, revision) = (
            context.credentials().of_account(&rows, &account, None)?,
            accounts.profile_revision(&rows, &account)?,
        );
        Ok(Bound {
            name,
            caller: Caller::new(identity.into(), via.clone()),
            password_of: Some((account, revision)),
        })
    }

    /// An unrestricted key that users created themselves also works as their password.
    fn key_with_secret(&self, tenant: &Tenant, user: &str, secret: &str) -> Result<Option<String>, Outcome> {
        let (rows, credentials) = (self.accounts.rows()?, self.accounts.context().credentials());
        let Some(account) = rows.account_named(tenant, user)? else {
            return Ok(None);
        };
        let keys = self.accounts.credentials(&rows, &account)?.into_iter();
        let mut ids = keys
            .filter(|key| {
                key.kind == CredentialKind::Key && key.scope == Scope::default() && !key.ignores_roles
            })
            .map(|key| key.id);
        Ok(ids.find(|id| {
            credentials
                .find_in_any_tenant(id)
                .is_ok_and(|key| key.secret().as_bytes().ct_eq(secret.as_bytes()).into())
        }))
    }

    /// Fails once the credential is revoked, the password has changed, or the account has lost a role or is disabled.
    pub(crate) fn check(&self, bound: &Bound) -> Result<(), Outcome> {
        let (context, who) = (self.accounts.context(), &bound.caller.identity);
        let Some((account, revision)) = &bound.password_of else {
            return Ok(context.check_not_revoked(who)?);
        };
        let rows = self.accounts.rows()?;
        if let Some(account) = rows.of_tenant::<Account>(&account.tenant, &account.id)?
            && rows.is_active(&account)?
            && self.accounts.profile_revision(&rows, &account)? == *revision
            && Permission::Action(READ, "").allows(&context.credentials().of_account(&rows, &account, None)?)
                == Permission::Action(READ, "").allows(who)
        {
            return Ok(());
        }
        Err(Outcome(Outcome::INVALID_CREDENTIALS, "the account has changed; bind again".into()))
    }

    pub(crate) async fn revoked(&self, bound: &Bound) {
        while !matches!(self.check(bound), Err(Outcome(Outcome::INVALID_CREDENTIALS, _))) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}
