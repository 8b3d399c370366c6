//! Tells an account that its provider has suspended from one that an administrator has disabled.
//!
//! Both are `disabled`, so every protocol refuses them. A suspended account also has a ticket as its mark.

use crate::store::Change;
use crate::tickets::{MARK_SECONDS, Ticket};
use crate::{Account, Accounts, Directory, Result};

fn mark_id(account: &Account) -> String {
    format!("suspension/{}", account.id)
}

impl Accounts {
    /// Whether an account is disabled only until its provider admits the user again.
    pub fn is_suspended(&self, rows: &Directory, account: &Account) -> Result<bool> {
        Ok(account.disabled && rows.get::<Ticket>(&mark_id(account))?.is_some())
    }

    /// Returns whether it changed `account`, which the caller must store. It never overrides an administrator.
    pub(crate) fn set_suspended(
        &self,
        change: &mut Change,
        account: &mut Account,
        wanted: bool,
    ) -> Result<bool> {
        let mark = self.ticket(mark_id(account), account, MARK_SECONDS);
        if wanted && !account.disabled {
            self.end_sessions(change, account, "")?;
            change.put("", "", &mark)?;
        } else if !wanted && self.is_suspended(&change.rows, account)? {
            change.remove("", "", &mark)?;
        } else {
            return Ok(false);
        }
        account.disabled = wanted;
        Ok(true)
    }

    /// Removes the mark after an administrator's decision, so that the provider cannot undo that.
    pub(crate) fn override_suspension(&self, change: &mut Change, account: &Account) -> Result<()> {
        // The row of an account that stays disabled does not change, so this event records the decision.
        let action = if account.disabled && !account.deleted { "user.disabled" } else { "" };
        match change.rows.get::<Ticket>(&mark_id(account))? {
            Some(mark) => change.remove(action, &account.name, &mark),
            None => Ok(()),
        }
    }
}
