//! Moves shares and links with their file or folder.

use crate::grants::{Grant, Item, Suspension};
use crate::target::is_folder;
use crate::{Sharing, tenant_of};
use std::sync::Arc;
use stead_accounts::store::Change;
use stead_accounts::{Result, Row};
use stead_event::Position;
use stead_module::auth::Caller;
use stead_module::state::feature;
use stead_module::{FollowsMoves, async_trait};
use stead_objects::moves::changes_owner;

/// The rest of a key, if it is the file `path` or lies in the folder `path`.
fn below<'a>(key: &'a str, path: &str) -> Option<&'a str> {
    key.strip_prefix(path).filter(|rest| rest.is_empty() || is_folder(path))
}

pub fn start(sharing: &Arc<Sharing>) {
    let follower = Follower(sharing.clone());
    sharing.host.provide::<Box<dyn FollowsMoves>>(Arc::new(Box::new(follower)));
}

struct Follower(Arc<Sharing>);

#[async_trait]
impl FollowsMoves for Follower {
    async fn moved(&self, caller: &Caller, bucket: &str, from: &str, to: &str) {
        if let Err(error) = self.0.follow(caller, bucket, from, to).await {
            tracing::warn!(bucket, error = error.body.detail, "shares and links did not follow a rename");
        }
    }
}

impl Sharing {
    /// Suspends a grant until its folder is restored, or removes it if a member has not reported support for that.
    pub(crate) fn suspend(&self, change: &mut Change, mut grant: Grant, position: Position) -> Result<()> {
        if grant.suspension.is_some() {
            return Ok(());
        }
        grant.remove(change, "ended")?;

        // After an upgrade with all nodes stopped, a member reports only when it starts. The grant must end even so.
        let needed = feature(self.host.name(), Grant::NAME);
        if !self.host.cluster().members_lacking(&needed).is_empty() {
            return Ok(());
        }

        let at = self.host.context().now();
        grant.suspension = Some(Suspension { position, at });
        grant.save(change, "")
    }

    fn owner_may_share(&self, grant: &Grant) -> Result<bool> {
        let credentials = self.host.context().credentials();
        match &grant.item {
            Item::Share(share) => Ok(credentials.is_in_effect(&self.accounts.rows()?, share)?),
            Item::Link(link) => Ok(self.link_identity(link)?.is_some()),
        }
    }

    /// Moves the grants at or below `from`, and ends those at the destination. A grant stays behind, suspended, if it
    /// would enter another home or if its owner may not share the new path.
    async fn follow(&self, caller: &Caller, bucket: &str, from: &str, to: &str) -> Result<()> {
        let (tenant, context) = (tenant_of(caller), self.host.context());
        let leaves_home = changes_owner(bucket, from, to);
        let affected = || -> Result<Vec<Grant>> {
            let mut grants = Grant::list(&self.store.rows()?, &format!("{tenant}/"), context.now())?;
            grants.retain(|grant| {
                let (own_bucket, key) = grant.target();
                own_bucket == bucket && below(key, from).or(below(key, to)).is_some()
            });
            Ok(grants)
        };
        // Most renames concern no share, and must not wait for the log again.
        if affected()?.is_empty() {
            return Ok(());
        }
        let update = |change: &mut Change| -> Result<()> {
            let position = context.views.position(&tenant);
            for old in affected()? {
                let Some(rest) = below(old.target().1, from) else {
                    old.remove(change, "ended")?;
                    continue;
                };
                let moved = old.moved(format!("{to}{rest}"), position);
                if leaves_home || (self.owner_may_share(&old)? && !self.owner_may_share(&moved)?) {
                    self.suspend(change, old, position)?;
                } else {
                    moved.save(change, "")?;
                }
            }
            Ok(())
        };
        self.store.change(caller, update).await
    }
}
