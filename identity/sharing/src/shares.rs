//! Shares folders with users and groups.

use crate::api::{NewShare, ShareInfo};
use crate::grants::{Grant, Item};
use crate::target::is_folder;
use crate::{Sharing, manages, owner_id, tenant_of};
use stead_accounts::errors::{conflict, not_found};
use stead_accounts::{Account, FolderShare, Group, Recipient, Result};
use stead_event::Tenant;
use stead_module::api::ApiError;
use stead_module::auth::Caller;

/// The limit for one owner, and for one recipient, whose every request evaluates them.
const MAX_SHARES: usize = 200;

impl Sharing {
    fn recipient(&self, caller: &Caller, wanted: &NewShare) -> Result<Recipient> {
        let (rows, tenant) = (self.accounts.rows()?, tenant_of(caller));
        match (&wanted.user, &wanted.group) {
            (Some(name), None) => match self.accounts.account(&rows, &tenant, name)? {
                account if Some(&account.id) == owner_id(caller).as_ref() => {
                    Err(ApiError::invalid("you cannot share a folder with yourself"))
                }
                account => Ok(Recipient::User(account.id)),
            },
            (None, Some(name)) => {
                let group = rows.of_tenant::<Group>(&tenant, name)?;
                Ok(Recipient::Group(group.ok_or_else(|| not_found("group", name))?.number))
            }
            _ => Err(ApiError::invalid("name either a user or a group")),
        }
    }

    /// Shares a folder, or changes the access that the caller has given the same recipient.
    pub(crate) async fn share(&self, caller: &Caller, wanted: &NewShare) -> Result<ShareInfo> {
        let (tenant, owner) = (tenant_of(caller), owner_id(caller));
        let target = self.target(caller, &wanted.path, wanted.writable).await?;
        if !is_folder(&target.key) {
            return Err(ApiError::invalid(format!(
                "{target} is a file, and only folders can be shared with users"
            ))
            .next("share its folder, or create a link"));
        }
        let (recipient, context) = (self.recipient(caller, wanted)?, self.host.context());
        let mut share = FolderShare::new(
            (tenant.clone(), self.new_id()),
            (target.bucket, target.key),
            recipient,
            (context.views.position(&tenant) + 1, context.now()),
        );
        (share.owner, share.writable) = (owner, wanted.writable);
        self.store
            .change(caller, |change| {
                let all = change.rows.list::<FolderShare>(&format!("{tenant}/"))?;
                let (own, received) = (
                    Vec::from_iter(all.iter().filter(|other| other.owner == share.owner)),
                    all.iter()
                        .filter(|other| other.recipient == share.recipient)
                        .count(),
                );
                let key = |one: &FolderShare| (one.bucket.clone(), one.prefix.clone(), one.recipient.clone());
                match own.iter().find(|other| key(other) == key(&share)) {
                    Some(same) if same.writable == share.writable => return self.describe_share(same),
                    Some(same) => share.id.clone_from(&same.id),
                    None if own.len().max(received) >= MAX_SHARES => {
                        return Err(conflict(format!("the limit of {MAX_SHARES} shares is reached"))
                            .next("remove a share, or share a common parent folder"));
                    }
                    None => {}
                }
                // A suspended duplicate would return after this share is removed.
                for grant in change.rows.list::<Grant>(&format!("{tenant}/"))? {
                    if matches!(&grant.item, Item::Share(old) if old.owner == share.owner && key(old) == key(&share)) {
                        grant.remove(change, "")?;
                    }
                }
                let info = self.describe_share(&share)?;
                change
                    .put("share.created", &info.summary(), &share)
                    .map(|()| info)
            })
            .await
    }

    pub(crate) fn shares(&self, tenant: &Tenant) -> Result<Vec<FolderShare>> {
        let mut shares = self.store.rows()?.list::<FolderShare>(&format!("{tenant}/"))?;
        shares.sort_by_key(|share| share.created);
        Ok(shares)
    }

    pub(crate) fn describe_share(&self, share: &FolderShare) -> Result<ShareInfo> {
        let (rows, tenant) = (self.accounts.rows()?, &share.tenant);
        let (mut user, mut group, mut exists) = (None, None, false);
        match &share.recipient {
            Recipient::User(id) => {
                let account = rows.of_tenant::<Account>(tenant, id)?;
                exists = account.as_ref().is_some_and(|account| !account.deleted);
                user = account.map(|account| account.name);
            }
            Recipient::Group(number) => {
                let mut groups = rows.list::<Group>(&format!("{tenant}/"))?.into_iter();
                group = groups.find(|group| group.number == *number).map(|group| group.name);
                exists = group.is_some();
            }
            _ => {}
        }
        Ok(ShareInfo {
            id: share.id.clone(),
            path: format!("{}/{}", share.bucket, share.prefix),
            owner: self.owner_name(tenant, share.owner.as_ref())?,
            user,
            group,
            writable: share.writable,
            active: exists && self.host.context().credentials().is_in_effect(&rows, share)?,
            received: false,
            created: share.created,
        })
    }

    /// Removes a share or a link. A user may also leave a share that it has received.
    pub(crate) async fn remove(&self, caller: &Caller, tenant: &Tenant, id: &str) -> Result<()> {
        let who = &caller.identity;
        who.check_administer()?;
        let is_managed =
            |share: &FolderShare| manages(caller, share.owner.as_ref(), &share.bucket, &share.prefix);
        let receives = |share: &FolderShare| share.recipient == Recipient::User(who.canonical_id.clone());
        self.store
            .change(caller, |change| {
                let share = change.rows.of_tenant::<FolderShare>(tenant, id)?;
                if let Some(share) = share.filter(|share| is_managed(share) || receives(share)) {
                    return change.remove("share.removed", &self.describe_share(&share)?.summary(), &share);
                }
                if let Some(grant) = change.rows.of_tenant::<Grant>(tenant, id)? {
                    match &grant.item {
                        Item::Share(share) if is_managed(share) || receives(share) => {
                            return grant.remove(change, "removed");
                        }
                        Item::Link(link) if manages(caller, link.owner.as_ref(), &link.bucket, &link.key) => {
                            return grant.remove(change, "revoked");
                        }
                        _ => {}
                    }
                }
                let link = change.rows.of_tenant::<crate::links::Link>(tenant, id)?;
                match link.filter(|link| manages(caller, link.owner.as_ref(), &link.bucket, &link.key)) {
                    Some(link) => change.remove("link.revoked", &link.path(), &link),
                    None => Err(not_found("share or link", id).next("see `stead share list`")),
                }
            })
            .await
    }
}
