//! Password resets, and the single-use links that set a user's password.

use crate::errors::refused;
use crate::store::Change;
use crate::tickets::{MARK_SECONDS, Ticket};
use crate::{Account, Accounts, Result, actor};
use stead_event::{Tenant, Timestamp, Via};
use stead_module::auth::Caller;
use stead_module::auth::identity::Conditions;
use stead_module::auth::throttle::Attempt;

const PURPOSE: &str = "invitation";
const LIFETIME_SECONDS: i64 = 7 * 86_400;

fn tickets(rows: &crate::Directory, account: &Account, purpose: &str) -> Result<Vec<Ticket>> {
    Ok(rows.find_all(&format!("{}/{purpose}/", account.id))?)
}

fn end_tickets(change: &mut Change, account: &Account, purpose: &str) -> Result<()> {
    tickets(&change.rows, account, purpose)?.iter().try_for_each(|ticket| change.remove("", "", ticket))
}

impl Accounts {
    /// Resets the user's password, and returns a token that sets a new one, with its expiry.
    pub async fn invite(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        name: &str,
    ) -> Result<(String, Timestamp)> {
        let (tenant, token) = (self.manage(caller, tenant)?, self.random_token());
        self.store
            .change(caller, |change| {
                let account = self.account(&change.rows, &tenant, name)?;
                Self::require_local(&account)?;

                // Administrators who reset their own password need their session to receive the link.
                self.end_password_access(change, &account, &caller.identity.access_key)?;
                let mut profile = self.profile(&change.rows, &account)?;
                if profile.password.take().is_some() {
                    self.put_profile(change, "", &account, &profile)?;
                }

                let ticket = self.ticket(self.ticket_id(PURPOSE, &token), &account, LIFETIME_SECONDS);
                change.put("user.invited", name, &ticket).map(|()| (token.clone(), ticket.expires))
            })
            .await
    }

    /// Ends all access that the old password may have given, except for one session. The caller replaces the password.
    pub(crate) fn end_password_access(
        &self,
        change: &mut Change,
        account: &Account,
        except: &str,
    ) -> Result<()> {
        self.end_sessions(change, account, except)?;
        end_tickets(change, account, PURPOSE)?;
        end_tickets(change, account, crate::device::PURPOSE)?;

        // This ends the SMB password, even while that module is disabled.
        change.put("", "", &self.ticket(account.reset_mark_id(), account, MARK_SECONDS))
    }

    /// Whether an account has an invitation that has not been used or expired.
    pub fn is_invited(&self, rows: &crate::Directory, account: &Account) -> Result<bool> {
        let now = self.context().now();
        Ok(tickets(rows, account, PURPOSE)?.iter().any(|ticket| now < ticket.expires))
    }

    /// Ends an account's invitation, if it has one.
    pub async fn cancel_invitation(&self, caller: &Caller, account: &Account) -> Result<()> {
        self.manage(caller, Some(&account.tenant))?;
        self.store
            .change(caller, |change| {
                tickets(&change.rows, account, PURPOSE)?
                    .iter()
                    .try_for_each(|ticket| change.remove("invitation.cancelled", &account.name, ticket))
            })
            .await
    }

    /// The account that a token invites.
    pub fn invited(&self, rows: &crate::Directory, token: &str) -> Result<Account> {
        let ticket = rows
            .get::<Ticket>(&self.ticket_id(PURPOSE, token))?
            .filter(|ticket| self.context().now() < ticket.expires);
        match ticket
            .map(|ticket| rows.of_tenant::<Account>(&ticket.tenant, &ticket.user))
            .transpose()?
            .flatten()
        {
            Some(account) if rows.is_active(&account)? => Ok(account),
            _ => Err(refused("the invitation has expired or has been used")
                .next("ask an administrator to run `stead user invite NAME`")),
        }
    }

    /// Sets the password, and ends the user's sessions. A second factor stays in place.
    pub async fn accept_invitation(
        &self,
        token: &str,
        password: &str,
        via: &Via,
        secure: bool,
    ) -> Result<Account> {
        self.throttled(&Attempt { via, subject: PURPOSE, is_password: false }, None, async {
            let name = self.invited(&self.rows()?, token)?.name;
            let caller = actor(&name, via).with_conditions(Conditions { secure, ..Conditions::default() });
            let hash = self.hash_password(&caller, password).await?;
            self.store
                .change(&caller, |change| {
                    let account = self.invited(&change.rows, token)?;
                    let mut profile = self.profile(&change.rows, &account)?;
                    profile.password = Some(hash.clone());
                    end_tickets(change, &account, PURPOSE)?;
                    self.end_sessions(change, &account, "")?;
                    self.put_profile(change, "invitation.accepted", &account, &profile).map(|()| account)
                })
                .await
        })
        .await
    }
}
