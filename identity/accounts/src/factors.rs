//! The changes that users make to their own password, authenticator app, recovery codes and passkeys.

use crate::errors::{SIGN_IN_AGAIN, conflict, denied, not_found};
use crate::passkey::{self, Passkey};
use crate::signin::{CHALLENGE, CHALLENGE_SECONDS, recovery_hash};
use crate::totp::Totp;
use crate::{Account, Accounts, Directory, Profile, Result};
use data_encoding::BASE32_NOPAD;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::Caller;

const RECENT_SECONDS: i64 = 15 * 60;
const ENROLMENT: &str = "totp enrolment";
const MAX_PASSKEYS: usize = 20;

impl Accounts {
    /// The account of a caller that has signed in. An access key cannot manage its account.
    pub fn signed_in(&self, rows: &Directory, caller: &Caller) -> Result<(Account, crate::Credential)> {
        let session =
            self.session_account(rows, &caller.identity.access_key)?.filter(|_| caller.identity.is_session());
        session.ok_or_else(|| {
            denied(caller, "use an account", "without signing in to it")
                .next("sign in to the console as a user, or run `stead login`")
        })
    }

    /// Keeps a stolen or unattended session from creating lasting access.
    pub fn recently_signed_in(&self, rows: &Directory, caller: &Caller) -> Result<Account> {
        let (account, session) = self.signed_in(rows, caller)?;
        match self.context().now() < session.created.plus_secs(RECENT_SECONDS) {
            true => Ok(account),
            false => Err(ApiError::new(
                StatusCode::FORBIDDEN,
                SIGN_IN_AGAIN,
                "this change needs a sign-in within the last 15 minutes",
            )),
        }
    }

    async fn change_profile<T>(
        &self,
        caller: &Caller,
        action: &str,
        mut edit: impl FnMut(&Account, &mut Profile) -> Result<T>,
    ) -> Result<T> {
        self.store
            .change(caller, |change| {
                let account = self.recently_signed_in(&change.rows, caller)?;
                let mut profile = self.profile(&change.rows, &account)?;
                let before = profile.password.clone();
                let output = edit(&account, &mut profile)?;
                if profile.password != before {
                    self.end_sessions(change, &account, &caller.identity.access_key)?;
                }
                self.put_profile(change, action, &account, &profile).map(|()| output)
            })
            .await
    }

    /// Replaces the caller's password, and ends its other sessions.
    pub async fn set_own_password(&self, caller: &Caller, password: &str) -> Result<()> {
        Self::require_local(&self.recently_signed_in(&self.rows()?, caller)?)?;
        let hash = self.hash_password(caller, password).await?;
        self.change_profile(caller, "password.set", |_, profile| {
            profile.password = Some(hash.clone());
            Ok(())
        })
        .await
    }

    /// Returns a new secret in base32, and the token that [`Self::confirm_totp`] needs. Nothing is stored yet.
    pub fn begin_totp(&self, caller: &Caller) -> Result<(String, String)> {
        let (account, secret) =
            (self.recently_signed_in(&self.rows()?, caller)?, self.context().rng.bytes::<20>());
        Ok((BASE32_NOPAD.encode(&secret), self.seal_token(ENROLMENT, &(account.id, secret), RECENT_SECONDS)))
    }

    /// Enrols the app that produced `code`, and returns new recovery codes.
    pub async fn confirm_totp(&self, caller: &Caller, token: &str, code: &str) -> Result<Vec<String>> {
        self.change_profile(caller, "totp.enabled", |account, profile| {
            let enrolment =
                self.open_token::<(String, [u8; 20])>(ENROLMENT, token).filter(|(id, _)| *id == account.id);
            let mut totp = Totp {
                secret: enrolment
                    .ok_or_else(|| ApiError::invalid("the enrolment has expired").next("start again"))?
                    .1,
                last_step: 0,
            };
            totp.redeem(&code.replace(' ', ""), self.context().now())
                .map_err(|why| ApiError::invalid(why).next("enter the app's current code"))?;
            profile.totp = Some(totp);
            Ok(self.new_recovery_codes(profile))
        })
        .await
    }

    /// Removes the authenticator app and the recovery codes.
    pub async fn remove_totp(&self, caller: &Caller) -> Result<()> {
        self.change_profile(caller, "totp.disabled", |_, profile| {
            (profile.totp, profile.recovery_codes) = Default::default();
            Ok(())
        })
        .await
    }

    /// Replaces the recovery codes.
    pub async fn renew_recovery_codes(&self, caller: &Caller) -> Result<Vec<String>> {
        self.change_profile(caller, "recovery-codes.renewed", |_, profile| match profile.has_totp() {
            true => Ok(self.new_recovery_codes(profile)),
            false => Err(conflict("recovery codes replace an authenticator app, and none is enrolled")
                .next("enrol one first")),
        })
        .await
    }

    fn new_recovery_codes(&self, profile: &mut Profile) -> Vec<String> {
        let random = || BASE32_NOPAD.encode(&self.context().rng.bytes::<10>()).to_lowercase();
        let codes: Vec<_> =
            (0..10).map(|_| random()).map(|code| format!("{}-{}", &code[..8], &code[8..])).collect();
        profile.recovery_codes = codes.iter().map(|code| recovery_hash(code)).collect();
        codes
    }

    /// A challenge for registering a passkey.
    pub fn begin_passkey(&self, caller: &Caller) -> Result<String> {
        let account = self.recently_signed_in(&self.rows()?, caller)?;
        Self::require_local(&account).map(|()| self.seal_token(CHALLENGE, &account.id, CHALLENGE_SECONDS))
    }

    /// Registers a passkey.
    pub async fn add_passkey(&self, caller: &Caller, response: &passkey::Response) -> Result<()> {
        self.change_profile(caller, "passkey.added", |account, profile| {
            crate::users::check_text("the passkey's name", &response.name)?;
            let checked = response.check("webauthn.create").map_err(ApiError::invalid)?;
            if self.open_token::<String>(CHALLENGE, &checked.challenge).as_ref() != Some(&account.id) {
                return Err(ApiError::invalid("the challenge has expired").next("start again"));
            }
            profile.passkeys.retain(|passkey| passkey.id != response.id);
            if profile.passkeys.len() >= MAX_PASSKEYS {
                return Err(conflict(format!("the limit of {MAX_PASSKEYS} passkeys is reached")));
            }
            profile
                .passkeys
                .push(Passkey::register(response, checked, self.context().now()).map_err(ApiError::invalid)?);
            Ok(())
        })
        .await
    }

    /// Removes a passkey.
    pub async fn remove_passkey(&self, caller: &Caller, id: &str) -> Result<()> {
        self.change_profile(caller, "passkey.removed", |_, profile| {
            let index = profile.passkeys.iter().position(|passkey| passkey.id == id);
            profile.passkeys.remove(index.ok_or_else(|| not_found("passkey", id))?);
            Ok(())
        })
        .await
    }
}
