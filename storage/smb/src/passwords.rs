//! The users' SMB passwords. NTLM needs a weak hash, so they are separate from the accounts' own passwords.

use crate::nt_hash::nt_hash;
use serde::{Deserialize, Serialize};
use stead_event::{Tenant, Timestamp};
use stead_module::Host;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::Permission;
use stead_module::auth::directory::{Account, Credential, Directory};
use stead_module::auth::{Caller, ObjectError};
use stead_module::resources::{Result, not_found};
use stead_module::state::{EventKind, Schema, Table};
use stead_runtime::Rng;

/// By account id, in the system log.
const PASSWORDS: Table<Password> = Table::new("passwords");
const LENGTHS: std::ops::RangeInclusive<usize> = 10..=127;
/// How recent a user's own sign-in must be, so that a stolen session cannot create lasting access.
const RECENT_SECONDS: i64 = 15 * 60;
/// A provider does not report that it has removed a user, so the password expires like the user's access keys.
const EXTERNAL_SECONDS: i64 = 90 * 86_400;

#[derive(Clone, Serialize, Deserialize)]
pub struct Password {
    id: String,
    audit: Audit,
    /// The NT hash, sealed under the account's key. Deleting the user destroys that key.
    sealed_hash: String,
    pub expires: Option<Timestamp>,
}

#[derive(Serialize, Deserialize)]
struct Removed {
    id: String,
    audit: Audit,
}

/// `stead audit` shows the events of the system log that have this field.
#[derive(Clone, Serialize, Deserialize)]
struct Audit {
    action: String,
    tenant: Tenant,
    /// The user's name.
    target: String,
}

impl Audit {
    fn new(action: &str, account: &Account) -> Self {
        Self { action: action.into(), tenant: account.tenant.clone(), target: account.name.clone() }
    }
}

impl EventKind for Password {
    const KIND: &'static str = "password_set";
}

impl EventKind for Removed {
    const KIND: &'static str = "password_removed";
    const DELETES: bool = true;
}

pub fn declare(schema: Schema) -> Schema {
    schema
        .on::<Password>(|tables, event| tables.put(&PASSWORDS, &event.data.id, &event.data))
        .on::<Removed>(|tables, event| tables.remove(&PASSWORDS, &event.data.id))
}

fn label(account: &Account) -> String {
    format!("smb/{}", account.id)
}

impl Password {
    /// The account's SMB password, unless a later password reset has ended it.
    pub fn of(host: &Host, account: &Account) -> Result<Option<Self>> {
        let tables = host.system_state().read_local(&crate::node())?;
        let Some(password) = tables.get(&PASSWORDS, &account.id)? else {
            return Ok(None);
        };

        let reset = Directory::open(&host.context().views)?.last_password_reset(account)?;
        Ok((tables.revision(&account.id)? > reset).then_some(password))
    }

    /// `None` once the password has expired, and while this node lacks the account's key.
    pub fn nt_hash(&self, host: &Host, account: &Account) -> Option<String> {
        let context = host.context();
        let hash = account.unseal((&context.secrets, context.keyring()), &label(account), &self.sealed_hash);
        hash.ok().filter(|_| self.expires.is_none_or(|expires| context.now() < expires))
    }
}

/// Five groups of four characters that are hard to confuse: about 99 bits.
pub fn generate(rng: &Rng) -> String {
    const ALPHABET: &[u8] = b"abcdefghjkmnpqrstuvwxyz23456789";
    let character = |_| char::from(ALPHABET[rng.below(ALPHABET.len() as u64) as usize]);
    Vec::from_iter((0..5).map(|_| String::from_iter((0..4).map(character)))).join("-")
}

/// The account whose password the caller may change: any for an administrator, and its own after a recent sign-in.
fn authorize(host: &Host, caller: &Caller, user: &str) -> Result<Account> {
    let (context, who) = (host.context(), &caller.identity);
    let directory = Directory::open(&context.views)?;
    let account = directory.account_named(&Tenant::main(), user)?;
    let is_own = who.is_session() && account.as_ref().is_some_and(|own| own.id == who.canonical_id);
    if !is_own || Permission::ManageUsers.allows(who) {
        context.check_caller(who)?;
        Permission::AdministerCluster.require(who)?;
    } else if directory
        .get::<Credential>(&who.access_key)?
        .is_none_or(|session| context.now() >= session.created.plus_secs(RECENT_SECONDS))
    {
        let message = "this change needs a sign-in within the last 15 minutes";
        let error = ApiError::new(StatusCode::FORBIDDEN, stead_module::codes::ACCESS_DENIED, message);
        return Err(error.next("run `stead login` again"));
    }
    account.ok_or_else(|| {
        not_found(format!("user {user:.80} does not exist"))
            .next("create it with `stead user create`, or sign in to SMB with an access key and its secret")
    })
}

pub async fn set(host: &Host, caller: &Caller, user: &str, password: &str) -> Result<Option<Timestamp>> {
    let (context, account) = (host.context(), authorize(host, caller, user)?);
    if !LENGTHS.contains(&password.chars().count()) || password.chars().any(char::is_control) {
        return Err(ApiError::invalid(format!(
            "an SMB password must have {} to {} characters, without control characters",
            LENGTHS.start(),
            LENGTHS.end()
        )));
    }
    let keys = (&context.secrets, context.keyring());
    let sealed = account.seal(keys, &label(&account), &nt_hash(password), &context.rng);
    let event = Password {
        audit: Audit::new("smb_password.set", &account),
        sealed_hash: sealed
            .map_err(|_| ObjectError::Behind(format!("this node lacks the key of user {user}")))?,
        expires: account.external.map(|_| context.now().plus_secs(EXTERNAL_SECONDS)),
        id: account.id,
    };
    let mut transaction = host.system_state().transaction(caller);
    transaction.append(&event.id, &event)?;
    transaction.commit().await?;
    Ok(event.expires)
}

pub async fn remove(host: &Host, caller: &Caller, user: &str) -> Result {
    let account = authorize(host, caller, user)?;
    let Some(Password { id, .. }) = Password::of(host, &account)? else {
        return Err(not_found(format!("user {user} has no SMB password")).next("run `stead smb users`"));
    };
    let mut transaction = host.system_state().transaction(caller);
    let audit = Audit::new("smb_password.removed", &account);
    transaction.append(&account.id, &Removed { id, audit })?;
    Ok(transaction.commit().await.map(drop)?)
}
