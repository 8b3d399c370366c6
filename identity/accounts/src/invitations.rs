//! Single-use links that set a user's password.

use crate::errors::refused;
use crate::tickets::Ticket;
use crate::{Account, Accounts, Result, actor};
use stead_event::{Tenant, Timestamp, Via};
use stead_module::auth::Caller;
use stead_module::auth::throttle::Attempt;

const PURPOSE: &str = "invitation";
const LIFETIME_SECONDS: i64 = 7 * 86_400;

fn tickets(rows: &crate::Directory, account: &Account) -> Result<Vec<Ticket>> {
    Ok(rows.find_all(&format!("{}/{PURPOSE}/", account.id))?)
}

impl Accounts {
    /// Returns a token and its expiry. The user's earlier invitations end.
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
                self.end_invitations(change, &account)?;
                let ticket = self.ticket(self.ticket_id(PURPOSE, &token), &account, LIFETIME_SECONDS);
                change.put("user.invited", name, &ticket).map(|()| (token.clone(), ticket.expires))
            })
            .await
    }

    pub(crate) fn end_invitations(&self, change: &mut crate::store::Change, account: &Account) -> Result<()> {
        tickets(&change.rows, account)?.iter().try_for_each(|ticket| change.remove("", "", ticket))
    }

    /// Whether an account has an invitation that has not been used or expired.
    pub fn is_invited(&self, rows: &crate::Directory, account: &Account) -> Result<bool> {
        let now = self.context().now();
        Ok(tickets(rows, account)?.iter().any(|ticket| now < ticket.expires))
    }

    /// Ends an account's invitation, if it has one.
    pub async fn cancel_invitation(&self, caller: &Caller, account: &Account) -> Result<()> {
        self.manage(caller, Some(&account.tenant))?;
        self.store
            .change(caller, |change| {
                tickets(&change.rows, account)?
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
    pub async fn accept_invitation(&self, token: &str, password: &str, via: &Via) -> Result<Account> {
        self.throttled(&Attempt { via, subject: PURPOSE, is_password: false }, None, async {
            let name = self.invited(&self.rows()?, token)?.name;
            let hash = self.hash_password(password).await?;
            self.store
                .change(&actor(&name, via), |change| {
                    let account = self.invited(&change.rows, token)?;
                    let mut profile = self.profile(&change.rows, &account)?;
                    profile.password = Some(hash.clone());
                    self.end_invitations(change, &account)?;
                    self.end_sessions(change, &account, "")?;
                    self.put_profile(change, "invitation.accepted", &account, &profile).map(|()| account)
                })
                .await
        })
        .await
    }
}
