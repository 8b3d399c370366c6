//! Verifies passwords, codes and passkeys, under the throttle.

use crate::errors::{CODE_REQUIRED, SIGN_IN, THROTTLED, has_code, refused};
use crate::password::{self, Password};
use crate::profile::{Profile, SealedProfile};
use crate::tickets::Ticket;
use crate::{Account, Accounts, Issued, NewCredential, PasswordProvider, Result, actor, passkey};
use sha2::{Digest, Sha256};
use stead_event::{Tenant, Via};
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::throttle::Attempt;

pub const CHALLENGE: &str = "passkey challenge";
pub const CHALLENGE_SECONDS: i64 = 300;
const WRONG_PASSWORD: &str = "the user name or password is wrong";

/// Recovery codes are random, so a fast hash is enough.
pub fn recovery_hash(code: &str) -> String {
    hex::encode(Sha256::digest(code.to_ascii_lowercase().replace([' ', '-'], "")))
}

/// Uses up a code, and returns the name of the sign-in method.
fn redeem(profile: &mut Profile, code: Option<&str>, now: stead_event::Timestamp) -> Result<&'static str> {
    let Some(totp) = &mut profile.totp else {
        return Ok("password");
    };
    let required = || {
        ApiError::new(StatusCode::UNAUTHORIZED, CODE_REQUIRED, "enter the code from your authenticator app")
    };
    let code = code.filter(|code| !code.is_empty()).ok_or_else(required)?.replace(' ', "");
    if code.len() == 6 {
        return totp.redeem(&code, now).map(|()| "password and code").map_err(refused);
    }
    let index = profile.recovery_codes.iter().position(|hash| *hash == recovery_hash(&code));
    profile
        .recovery_codes
        .remove(index.ok_or_else(|| refused("the recovery code is wrong or has been used"))?);
    Ok("password and recovery code")
}

impl Accounts {
    /// Runs a sign-in unless it is blocked, and counts its failure. An unknown user has no `name`.
    pub async fn throttled<T>(
        &self,
        attempt: &Attempt<'_>,
        name: Option<(Tenant, String)>,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.check_throttle(attempt)?;
        let result = work.await;
        match &result {
            Ok(_) => self.context().throttle().succeeded(attempt),
            Err(error) if has_code(error, SIGN_IN) => {
                self.context().throttle().failed(attempt, name, &error.body.detail)
            }
            Err(_) => {}
        }
        result
    }

    fn check_throttle(&self, attempt: &Attempt<'_>) -> Result<()> {
        let blocked = self.context().throttle().check(attempt);
        blocked.map_err(|error| {
            ApiError::new(
                StatusCode::TOO_MANY_REQUESTS,
                THROTTLED,
                error.to_string().replace("; nothing was read or changed", ""),
            )
        })
    }

    /// Signs in with a password, and a code if the account has an authenticator app. `user` is `[TENANT/]NAME`.
    pub async fn sign_in(
        &self,
        user: &str,
        password: &str,
        code: Option<&str>,
        via: &Via,
        secure: bool,
    ) -> Result<Issued> {
        let user = user.trim().to_lowercase();
        let (tenant, name) = user.split_once('/').unwrap_or(("main", &user));
        self.with_password((tenant, name), password, via, secure, |account, verified| async move {
            self.store
                .change(&actor(&account.name, via), |change| {
                    let account = self.current(&change.rows, &account)?;
                    let mut profile = self.profile(&change.rows, &account)?;
                    if profile.password != verified {
                        return Err(refused(WRONG_PASSWORD));
                    }
                    let method = redeem(&mut profile, code, self.context().now())?;
                    match profile.has_totp() {
                        true => self.put_profile(change, "", &account, &profile)?,
                        false => change.depend_on(&SealedProfile::of(&account)).map(drop)?,
                    }
                    self.issue(change, &account, &NewCredential::session(method), false)
                })
                .await
        })
        .await
    }

    /// Verifies a password for a protocol that has no second step, and so refuses an account that needs one.
    pub async fn verify_password(
        &self,
        tenant: &Tenant,
        name: &str,
        password: &str,
        via: &Via,
        secure: bool,
    ) -> Result<Account> {
        self.with_password((tenant.as_str(), name), password, via, secure, |account, _| async move {
            match self.profile(&self.rows()?, &account)?.has_totp() {
                true => {
                    Err(refused("the account has a second factor; use the secret of one of its access keys"))
                }
                false => Ok(account),
            }
        })
        .await
    }

    /// Calls `then` with the account and its verified hash, which an external user does not have.
    async fn with_password<T, F: Future<Output = Result<T>>>(
        &self,
        (tenant, name): (&str, &str),
        password: &str,
        via: &Via,
        secure: bool,
        then: impl FnOnce(Account, Option<Password>) -> F,
    ) -> Result<T> {
        self.context().plaintext().check(via, secure)?;

        let subject = format!("{tenant}/{name}");
        let (attempt, tenant) = (
            Attempt { via, subject: &subject, is_password: true },
            tenant.parse::<Tenant>().unwrap_or_else(|_| Tenant::system()),
        );
        let account = self.rows()?.account_named(&tenant, name)?.filter(|account| !account.keys_only);
        let known = account.as_ref().map(|account| (tenant.clone(), account.name.clone()));
        self.throttled(&attempt, known, async {
            if password.is_empty() || password.len() > password::MAX_BYTES {
                return Err(refused("the password is empty or longer than 1,024 bytes"));
            }
            let provider = self.host.registry().service::<Box<dyn PasswordProvider>>();
            if let Some(provider) =
                provider.filter(|_| account.as_ref().is_none_or(|account| account.external.is_some()))
                && let Some(account) = provider.verify(&tenant, name, password, via).await?
            {
                return then(account, None).await;
            }
            let stored = account
                .as_ref()
                .map(|account| self.profile(&self.rows()?, account))
                .transpose()?
                .and_then(|profile| profile.password);
            let turn = self.hashing.acquire().await;
            // Parallel guesses have all passed the first check.
            self.check_throttle(&attempt)?;
            // An unknown user takes as long as a wrong password.
            let matches =
                password::matches(&stored.clone().unwrap_or_else(|| Password::unset([0; 16])), password)
                    .await?;
            drop(turn);
            let account = account.filter(|_| matches).ok_or_else(|| refused(WRONG_PASSWORD))?;
            if !self.rows()?.is_active(&account)? {
                return Err(crate::errors::disabled(name));
            }
            then(account, stored).await
        })
        .await
    }

    /// A challenge for a sign-in with a passkey.
    pub fn passkey_challenge(&self) -> String {
        self.seal_token(CHALLENGE, &"", CHALLENGE_SECONDS)
    }

    /// Signs in with a passkey, which counts as both factors.
    pub async fn sign_in_with_passkey(&self, response: &passkey::Response, via: &Via) -> Result<Issued> {
        let id = hex::encode(passkey::decode(&response.user).unwrap_or_default());
        let account = self.rows()?.find::<Account>(&format!("id/{id}"))?;
        let known = account.as_ref().map(|account| (account.tenant.clone(), account.name.clone()));
        let attempt = Attempt { via, subject: "passkey", is_password: false };
        self.throttled(&attempt, known, async {
            let unknown = || refused("this passkey is not registered");
            let (account, checked) =
                (account.ok_or_else(unknown)?, response.check("webauthn.get").map_err(refused)?);
            let (spent, used) = (
                || refused("the challenge has expired or has been used"),
                self.ticket_id("challenge", &checked.challenge),
            );
            self.open_token::<String>(CHALLENGE, &checked.challenge)
                .filter(String::is_empty)
                .ok_or_else(spent)?;
            self.store
                .change(&actor(&account.name, via), |change| {
                    let account = self.current(&change.rows, &account)?;
                    if change.rows.get::<Ticket>(&used)?.is_some() {
                        return Err(spent());
                    }
                    let mut profile = self.profile(&change.rows, &account)?;
                    let passkey = profile
                        .passkeys
                        .iter_mut()
                        .find(|passkey| passkey.id == response.id)
                        .ok_or_else(unknown)?;
                    passkey.verify(response, &checked).map_err(refused)?;
                    self.put_profile(change, "", &account, &profile)?;
                    change.put("", "", &self.ticket(used.clone(), &account, CHALLENGE_SECONDS))?;
                    self.issue(change, &account, &NewCredential::session("passkey"), false)
                })
                .await
        })
        .await
    }
}
