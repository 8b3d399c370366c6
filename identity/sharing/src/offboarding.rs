//! Lists and ends the shares and links of a user who leaves.

use crate::{Sharing, grants};
use stead_accounts::{Account, Result};
use stead_module::auth::Caller;
use stead_module::offboarding::{Arrangement, Offboarding};
use stead_module::{Host, async_trait};

pub struct Offboarder;

#[async_trait]
impl Offboarding for Offboarder {
    async fn list(&self, host: &Host, _: &Caller, account: &Account) -> Result<Vec<Arrangement>> {
        let (sharing, mut found) = (host.require::<Sharing>()?, Vec::new());
        let (mut shares, links) = grants::suspended(&sharing.store.rows()?, &account.tenant)?;
        shares.extend(sharing.shares(&account.tenant)?);
        for share in shares {
            if share.owner.as_ref() == Some(&account.id) {
                found.push(Arrangement::new("share", &share.id, sharing.describe_share(&share)?.summary()));
            }
        }
        let links = sharing.links(&account.tenant)?.into_iter().chain(links);
        let own = links.filter(|link| link.owner.as_ref() == Some(&account.id));
        found
            .extend(own.map(|link| Arrangement::new("link", &link.id, format!("a link to {}", link.path()))));
        Ok(found)
    }

    async fn end(&self, host: &Host, caller: &Caller, account: &Account, item: &Arrangement) -> Result<()> {
        host.require::<Sharing>()?.remove(caller, &account.tenant, &item.name).await
    }
}
