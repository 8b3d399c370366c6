//! Signs a command line in through the console, like the device flow of RFC 8628.
//!
//! Nothing is stored until a user approves, so anonymous requests cannot grow the log.

use crate::errors::{PENDING, refused};
use crate::tickets::Ticket;
use crate::{Account, Accounts, Issued, NewCredential, Result, actor};
use serde::{Deserialize, Serialize};
use stead_event::Via;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::Caller;

pub(crate) const PURPOSE: &str = "device";
const LIFETIME_SECONDS: i64 = 600;
/// Without vowels, codes form no words.
const ALPHABET: &[u8] = b"BCDFGHJKLMNPQRSTVWXZ";
/// Two more letters follow, which detect typing errors.
const RANDOM_LETTERS: usize = 10;

/// The start of a device's sign-in.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
pub struct DeviceRequest {
    /// The device's secret for polling.
    pub device_code: String,
    /// The code that the user enters.
    pub user_code: String,
    /// The page where the user approves.
    pub url: String,
    /// Seconds between two polls.
    pub interval_secs: u64,
}

/// A device's request for its session.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
pub struct DeviceCode {
    /// The secret from the start of the sign-in.
    pub device_code: String,
}

impl Accounts {
    fn with_check_letters(&self, letters: &str) -> String {
        let mac = self.context().secrets.sign(PURPOSE, letters.as_bytes());
        letters
            .chars()
            .chain(mac[..2].iter().map(|byte| char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()])))
            .collect()
    }

    /// Starts a sign-in.
    pub fn begin_device(&self, console_url: &str) -> DeviceRequest {
        let letter = |_| char::from(ALPHABET[self.context().rng.below(ALPHABET.len() as u64) as usize]);
        let code = self.with_check_letters(&String::from_iter((0..RANDOM_LETTERS).map(letter)));
        let user_code = [&code[..4], &code[4..8], &code[8..]].join("-");
        DeviceRequest {
            device_code: self.seal_token(PURPOSE, &code, LIFETIME_SECONDS),
            url: format!("{console_url}/account?device"),
            user_code,
            interval_secs: 1,
        }
    }

    /// Lets the device that shows `user_code` sign in as the caller.
    pub async fn approve_device(&self, caller: &Caller, user_code: &str) -> Result<()> {
        let code = user_code.to_ascii_uppercase().replace([' ', '-'], "");
        self.store
            .change(caller, |change| {
                let account = self.recently_signed_in(&change.rows, caller)?;
                let id = self.ticket_id(PURPOSE, &code);
                if code.get(..RANDOM_LETTERS).is_none_or(|letters| self.with_check_letters(letters) != code)
                    || change.rows.get::<Ticket>(&id)?.is_some()
                {
                    return Err(ApiError::invalid("the code is mistyped or already approved")
                        .next("compare it with the one that `stead login` shows"));
                }
                change.put("device.approved", &account.name, &self.ticket(id, &account, LIFETIME_SECONDS))
            })
            .await
    }

    /// Exchanges an approved device code for a session, once.
    pub async fn redeem_device(&self, device_code: &str, via: &Via) -> Result<Issued> {
        let code: String = self
            .open_token(PURPOSE, device_code)
            .ok_or_else(|| refused("the code has expired").next("run `stead login` again"))?;
        let approval = |rows: &crate::Directory| {
            let pending = || ApiError::new(StatusCode::CONFLICT, PENDING, "the code has not been approved");
            let ticket = rows.get::<Ticket>(&self.ticket_id(PURPOSE, &code))?.ok_or_else(pending)?;
            Ok::<_, ApiError>((
                rows.of_tenant::<Account>(&ticket.tenant, &ticket.user)?.ok_or_else(pending)?,
                ticket,
            ))
        };
        let name = approval(&self.rows()?)?.0.name;
        self.store
            .change(&actor(&name, via), |change| {
                let (account, ticket) = approval(&change.rows)?;
                change.remove("", "", &ticket)?;
                self.issue(change, &account, &NewCredential::device_session("command line"), false)
            })
            .await
    }
}
