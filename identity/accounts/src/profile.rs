//! An account's personal data and sign-in factors, which are stored as one sealed document.

use crate::passkey::Passkey;
use crate::password::Password;
use crate::store::Change;
use crate::totp::Totp;
use crate::{Account, Accounts, Directory, Result, Row, row};
use serde::{Deserialize, Serialize};
use stead_event::Tenant;
use stead_module::api::ApiError;
use stead_module::auth::ObjectError;

/// The private part of an account.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Profile {
    /// The full name.
    pub display_name: String,
    /// The email address. Only an administrator or a provider can set it, so applications may trust it.
    pub email: String,
    /// The registered passkeys.
    pub passkeys: Vec<Passkey>,
    pub(crate) password: Option<Password>,
    pub(crate) totp: Option<Totp>,
    /// The hashes of the unused recovery codes.
    pub(crate) recovery_codes: Vec<String>,
}

impl Profile {
    /// Whether a password is set.
    pub fn has_password(&self) -> bool {
        self.password.is_some()
    }

    /// Whether an authenticator app is enrolled.
    pub fn has_totp(&self) -> bool {
        self.totp.is_some()
    }

    /// The number of unused recovery codes.
    pub fn recovery_codes_left(&self) -> usize {
        self.recovery_codes.len()
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct SealedProfile {
    tenant: Tenant,
    user: String,
    sealed: String,
}

row!(SealedProfile, "profile", |row| format!("{}/{}", row.tenant, row.user));

impl SealedProfile {
    /// A row that only identifies the account's.
    pub fn of(account: &Account) -> Self {
        Self { tenant: account.tenant.clone(), user: account.id.clone(), sealed: String::new() }
    }
}

pub fn missing_key(account: &Account) -> ApiError {
    ObjectError::Behind(format!("this node lacks the key of user {}; see `stead doctor`", account.name))
        .into()
}

/// `main` has the keys of the cluster or backup that the rows belong to.
pub fn open_profile(
    main: &stead_objects::ReadContext,
    rows: &Directory,
    account: &Account,
) -> Result<Profile> {
    let Some(row) = rows.get::<SealedProfile>(&account.key())? else {
        return Ok(Profile::default());
    };
    let json = account.unseal((&main.secrets, main.keyring()), &row.key(), &row.sealed);
    serde_json::from_str(&json.map_err(|_| missing_key(account))?)
        .map_err(|_| ApiError::internal("cannot decode a profile"))
}

impl Accounts {
    /// Opens an account's profile. The caller must have authorized this.
    pub fn profile(&self, rows: &Directory, account: &Account) -> Result<Profile> {
        open_profile(self.context(), rows, account)
    }

    /// A number that changes when the account's password or other factors do.
    pub fn profile_revision(&self, rows: &Directory, account: &Account) -> Result<u64> {
        Ok(rows.revision(&crate::store::subject(&SealedProfile::of(account)))?)
    }

    pub(crate) fn put_profile(
        &self,
        change: &mut Change,
        action: &str,
        account: &Account,
        profile: &Profile,
    ) -> Result<()> {
        let (row, json) = (SealedProfile::of(account), serde_json::json!(profile).to_string());
        change.put(
            action,
            &account.name,
            &SealedProfile { sealed: self.seal_for(account, &row.key(), &json)?, ..row },
        )
    }

    pub(crate) fn seal_for(&self, account: &Account, label: &str, text: &str) -> Result<String> {
        let context = self.context();
        account
            .seal((&context.secrets, context.keyring()), label, text, &context.rng)
            .map_err(|_| missing_key(account))
    }
}
