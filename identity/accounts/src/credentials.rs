//! Issues and revokes the access keys, sessions and temporary credentials of accounts.

use crate::errors::{conflict, denied, refused};
use crate::store::Change;
use crate::users::check_text;
use crate::{Account, Accounts, Credential, CredentialKind, Directory, Result, TenantRow};
use serde::{Deserialize, Serialize};
use stead_event::body::Scope;
use stead_event::{Tenant, Timestamp, Via};
use stead_module::auth::Permission;
use stead_module::auth::access::ADMINISTRATOR;
use stead_module::auth::identity::TEMPORARY_PREFIX;
use stead_module::auth::scope::KeyScope;
use stead_module::auth::{Caller, ObjectError};

/// A new session ends the user's oldest one beyond this.
const MAX_SESSIONS: usize = 50;
const MAX_VALID_CREDENTIALS: usize = 1000;
/// The longest life of an external user's key, which is not told when the provider removes the user.
const EXTERNAL_KEY_SECONDS: i64 = 90 * 86_400;

/// A credential to issue.
#[derive(Clone)]
pub struct NewCredential {
    /// Its purpose.
    pub kind: CredentialKind,
    /// A description, or the sign-in method.
    pub label: String,
    /// Its lifetime.
    pub seconds: Option<i64>,
    /// The only role that it may use.
    pub role: Option<String>,
    /// The limits of its access.
    pub scope: Scope,
}

impl NewCredential {
    /// A session in the console.
    pub fn session(method: &str) -> Self {
        Self {
            kind: CredentialKind::Session,
            label: method.into(),
            seconds: Some(86_400),
            role: None,
            scope: Scope::default(),
        }
    }

    /// A session of the command line.
    pub fn device_session(method: &str) -> Self {
        Self { seconds: Some(7 * 86_400), ..Self::session(method) }
    }
}

/// A new credential with its secret.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "IssuedCredential")]
pub struct Issued {
    /// The user's name.
    pub user: String,
    /// The user's canonical id.
    pub id: String,
    /// The user's tenant.
    #[schemars(with = "String")]
    pub tenant: Tenant,
    /// The access key id.
    pub access_key: String,
    /// The secret, which is not shown again.
    pub secret_key: String,
    /// When it stops working.
    #[schemars(with = "Option<String>")]
    pub expires: Option<Timestamp>,
}

impl Accounts {
    /// All stored credentials of an account, oldest first.
    pub fn credentials(&self, rows: &Directory, account: &Account) -> Result<Vec<Credential>> {
        let mut all = rows.find_all::<Credential>(&format!("{}/{}/", account.tenant, account.id))?;
        all.sort_by_key(|credential| credential.created);
        Ok(all)
    }

    /// `by_administrator` lets a key's scope grant access, as it does in the main tenant.
    pub(crate) fn issue(
        &self,
        change: &mut Change,
        account: &Account,
        new: &NewCredential,
        by_administrator: bool,
    ) -> Result<Issued> {
        if !change.rows.is_active(account)? {
            return Err(crate::errors::disabled(&account.name));
        }
        change.depend_on(account)?;
        let (context, all) = (self.context(), self.credentials(&change.rows, account)?);
        let now = context.now();
        if new.kind != CredentialKind::Session
            && all.iter().filter(|own| own.is_valid(now)).count() >= MAX_VALID_CREDENTIALS
        {
            return Err(conflict(format!(
                "{} has reached the limit of {MAX_VALID_CREDENTIALS} credentials",
                account.name
            )));
        }
        let sessions =
            all.iter().rev().filter(|own| own.kind == CredentialKind::Session && new.kind == own.kind);
        sessions.skip(MAX_SESSIONS - 1).try_for_each(|oldest| change.remove("", "", oldest))?;
        let (mut id, secret_key) = stead_objects::new_key_pair(&context.rng);
        if new.kind == CredentialKind::Temporary {
            id.replace_range(..2, TEMPORARY_PREFIX);
        }
        let ignores_roles = account.keys_only || (by_administrator && !new.scope.buckets.is_empty());
        let credential = Credential {
            sealed_secret: self.seal_for(account, &id, &secret_key)?,
            id,
            tenant: account.tenant.clone(),
            user: account.id.clone(),
            kind: new.kind,
            label: new.label.clone(),
            scope: KeyScope::for_new_key(&new.scope)?,
            ignores_roles,
            role: new.role.clone(),
            history_start: if ignores_roles && new.scope != Scope::default() {
                context.views.position(&account.tenant) + 1
            } else {
                0
            },
            created: now,
            expires: new.seconds.map(|seconds| now.plus_secs(seconds)),
            revoked: None,
        };
        let (action, detail) = match new.kind {
            CredentialKind::Key => ("key.created", &credential.id),
            CredentialKind::Session => ("signin", &new.label),
            CredentialKind::Temporary => ("role.assumed", &new.label),
        };
        change.put(action, &format!("{} ({detail})", account.name), &credential)?;
        let Credential { id: access_key, tenant, user: id, expires, .. } = credential;
        Ok(Issued { user: account.name.clone(), id, tenant, access_key, secret_key, expires })
    }

    /// Issues a credential for an account that a provider has just authenticated.
    pub async fn issue_for(&self, account: &Account, new: &NewCredential, via: &Via) -> Result<Issued> {
        self.store
            .change(&crate::actor(&account.name, via), |change| {
                let account = self.current(&change.rows, account)?;
                self.issue(change, &account, new, false)
            })
            .await
    }

    /// The latest state of an account that was read earlier.
    pub(crate) fn current(&self, rows: &Directory, account: &Account) -> Result<Account> {
        rows.of_tenant(&account.tenant, &account.id)?.ok_or_else(|| refused("the account no longer exists"))
    }

    pub(crate) fn end_sessions(&self, change: &mut Change, account: &Account, except: &str) -> Result<()> {
        let all = self.credentials(&change.rows, account)?;
        let mut sessions = all.iter().filter(|own| own.kind == CredentialKind::Session && own.id != except);
        sessions.try_for_each(|session| change.remove("", "", session))
    }

    /// Creates a key for the caller's own account. Its scope only limits the account's roles.
    pub async fn create_own_key(
        &self,
        caller: &Caller,
        label: &str,
        scope: Scope,
        days: Option<u16>,
    ) -> Result<Issued> {
        check_text("the label", label)?;
        let scope = self.resolver(&self.tenant_of(caller)).await?.for_key(&caller.identity, &scope)?;
        self.store
            .change(caller, |change| {
                let account = self.recently_signed_in(&change.rows, caller)?;
                let limits = days
                    .map(|days| i64::from(days) * 86_400)
                    .into_iter()
                    .chain(account.external.as_ref().map(|_| EXTERNAL_KEY_SECONDS));
                let new = NewCredential {
                    kind: CredentialKind::Key,
                    label: label.into(),
                    seconds: limits.min(),
                    role: None,
                    scope: scope.clone(),
                };
                self.issue(change, &account, &new, false)
            })
            .await
    }

    /// Creates a key in a tenant other than `main`. As there, its user needs no account, and `root` is the administrator.
    pub async fn create_tenant_key(
        &self,
        caller: &Caller,
        tenant: &Tenant,
        name: &str,
        scope: Scope,
    ) -> Result<Issued> {
        let tenant = self.manage(caller, Some(tenant))?;
        if name != ADMINISTRATOR {
            crate::users::check_user_name(name)?;
        }
        let scope = self.resolver(&tenant).await?.for_key(&caller.identity, &scope)?;
        let exists = self.rows()?.account_named(&tenant, name)?.is_some();
        let key = if exists { None } else { Some(self.new_key().await?) };
        let new = NewCredential {
            kind: CredentialKind::Key,
            label: String::new(),
            seconds: None,
            role: None,
            scope,
        };
        self.store
            .change(caller, |change| {
                let before = change.rows.account_named(&tenant, name)?;
                let mut account = match (before.clone(), &key) {
                    (Some(account), _) => account,
                    (None, Some(key)) => {
                        Account { keys_only: true, ..self.new_account(change, &tenant, name, key)? }
                    }
                    (None, None) => return Err(conflict(format!("user {name} was just deleted"))),
                };
                let row = change
                    .rows
                    .get::<TenantRow>(tenant.as_str())?
                    .filter(|_| before.is_none() && name == ADMINISTRATOR);
                // The first root user owns the administrators' buckets. The id of a deleted one stays dead.
                if let Some(row) = row
                    && change.rows.of_tenant::<Account>(&tenant, &row.owner)?.is_none()
                {
                    account.id = row.owner;
                }
                account.had_unrestricted_key |= new.scope == Scope::default();
                if before.as_ref() != Some(&account) {
                    change.put("", "", &account)?;
                }
                self.issue(change, &account, &new, true)
            })
            .await
    }

    /// Revokes a credential. The caller must be a session of its account, or an administrator.
    pub async fn revoke(&self, caller: &Caller, access_key: &str) -> Result<()> {
        let who = &caller.identity;
        self.store
            .change(caller, |change| {
                let is_own =
                    |credential: &Credential| who.is_session() && who.canonical_id == credential.user;
                let allowed = |credential: &Credential| {
                    is_own(credential) || self.manage(caller, Some(&credential.tenant)).is_ok()
                };
                let credential = change
                    .rows
                    .get::<Credential>(access_key)?
                    .filter(|found| found.revoked.is_none() && allowed(found));
                let credential = credential.ok_or_else(|| {
                    match who.is_session() || Permission::ManageUsers.allows(who) {
                        true => ObjectError::NoSuchAccessKey(access_key.chars().take(128).collect()).into(),
                        false => denied(caller, "revoke", "credentials"),
                    }
                })?;
                let user = change
                    .rows
                    .of_tenant::<Account>(&credential.tenant, &credential.user)?
                    .map(|account| account.name)
                    .unwrap_or_default();
                match credential.kind {
                    CredentialKind::Session => change.remove("signout", &user, &credential),
                    _ => change.put(
                        "key.revoked",
                        &format!("{user} ({access_key})"),
                        &Credential { revoked: Some(self.context().now()), ..credential },
                    ),
                }
            })
            .await
    }

    /// Ends a session for a module that has verified the user's wish to sign out.
    pub async fn end_session(&self, account: &Account, session: &str, via: &Via) -> Result<()> {
        self.store
            .change(&crate::actor(&account.name, via), |change| {
                match change.rows.get::<Credential>(session)? {
                    Some(session) if session.user == account.id => {
                        change.remove("signout", &account.name, &session)
                    }
                    _ => Ok(()),
                }
            })
            .await
    }

    /// The account behind a session that has not been signed out. The session itself may have expired.
    pub fn session_account(&self, rows: &Directory, session: &str) -> Result<Option<(Account, Credential)>> {
        let Some(session) =
            rows.get::<Credential>(session)?.filter(|found| found.kind == CredentialKind::Session)
        else {
            return Ok(None);
        };
        match rows.of_tenant::<Account>(&session.tenant, &session.user)? {
            Some(account) if rows.is_active(&account)? => Ok(Some((account, session))),
            _ => Ok(None),
        }
    }
}
