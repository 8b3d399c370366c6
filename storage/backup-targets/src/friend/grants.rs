//! Invitations, and the management of friends.

use super::{Address, FriendStorage, Invitation, Request, token_hash};
use crate::api::AcceptInvitation;
use crate::kit::{Destination, Kit};
use crate::service::{self, Backups, MAX_ENTRIES, invalid, not_found};
use crate::state::{FriendHeld, GRANTS, Grant, Removed, subject};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_auth::Caller;
use stead_module::Failure;
use stead_module::state::{Position, Transaction};

const INVITATION_SECONDS: i64 = 7 * 86_400;
const PURGE_TIMEOUT: Duration = Duration::from_secs(600);

/// The space that a friend gets.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub struct Offer {
    pub quota_bytes: u64,
    /// How long data is kept after the friend has deleted it.
    pub retention_secs: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Invite {
    pub offer: Offer,
    /// `HOST:PORT` at which the friend reaches this node, instead of the mesh's own addresses.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// Revokes the token of an existing friend and moves it to this node. Its directory keeps its name.
    #[serde(default)]
    pub renew: bool,
}

impl Offer {
    fn check(&self) -> Result<(), Failure> {
        match (1 << 20..=1 << 52).contains(&self.quota_bytes)
            && (1..=3650 * 86_400).contains(&self.retention_secs)
        {
            true => Ok(()),
            false => Err(invalid(
                "the quota must be from 1 MiB to 4 PiB, and the retention from 1 s to 10 years",
                "see `stead friend invite --help`",
            )),
        }
    }
}

impl Grant {
    fn has_files(&self) -> bool {
        self.expires.is_none() || self.renewed
    }
}

impl Backups {
    /// Grants space on this node to the holder of `token`. An invitation that was not accepted is replaced.
    async fn grant(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        invite: Invite,
        token: [u8; 32],
        accepted: bool,
    ) -> Result<Address, Failure> {
        stead_location::check_name(name)?;
        invite.offer.check()?;
        let is_address = |address: &String| {
            address.len() < 260
                && address
                    .rsplit_once(':')
                    .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        if invite.addresses.len() > 4 || !invite.addresses.iter().all(is_address) {
            return Err(invalid(
                "expected at most four addresses of the form HOST:PORT",
                "see `stead friend invite --help`",
            ));
        }
        let (context, tables, subject) = (self.host.context(), self.tables()?, subject("friend", name));
        let old = tables.get(&GRANTS, name)?;
        if old
            .as_ref()
            .is_some_and(|old| old.has_files() && !invite.renew && old.token_hash != token_hash(&token))
        {
            return Err(invalid(
                format!("friend {name} already exists"),
                "choose another name, or replace their access with `stead friend invite --renew`",
            ));
        }
        if old.is_none() && self.grants()?.len() >= MAX_ENTRIES {
            return Err(invalid(format!("the limit of {MAX_ENTRIES} friends is reached"), "remove one"));
        }
        let mut grant = Grant {
            renewed: old.as_ref().is_some_and(Grant::has_files),
            node: context.node.clone(),
            directory: old.as_ref().map_or_else(
                || format!("{name}-{}", hex::encode(context.rng.bytes::<4>())),
                |old| old.directory.clone(),
            ),
            token_hash: token_hash(&token),
            quota: invite.offer.quota_bytes,
            retention_secs: invite.offer.retention_secs,
            holds: old.as_ref().map(|old| old.holds.clone()).unwrap_or_default(),
            expires: (!accepted).then(|| context.now().plus_secs(INVITATION_SECONDS)),
        };

        // Preparing the directory expires files, so it must already see the hold.
        let transaction =
            self.change_grant(caller, name, old.as_ref(), &mut grant, tables.revision(&subject)?)?;
        let (ticket, relay) = self.listen().await?;
        let prepared = self.hosting.maintain(grant.clone(), true).await;
        prepared.map_err(|error| Failure::io("cannot prepare the friend's directory", &error))?;
        transaction.commit().await?;
        let own = ticket.addresses.iter().take(4).map(ToString::to_string).collect();
        let hosts = if invite.addresses.is_empty() { own } else { invite.addresses };
        Ok(Address {
            node: ticket.node.public_key().unwrap_or_default().into(),
            hosts,
            relay,
            token: token.into(),
            tagged: false,
        })
    }

    /// Prepares the transaction that stores a grant. A shorter retention first adds a hold to it.
    fn change_grant(
        &self,
        caller: &Caller,
        name: &str,
        old: Option<&Grant>,
        new: &mut Grant,
        revision: Position,
    ) -> Result<Transaction, Failure> {
        let subject = subject("friend", name);
        let mut transaction = self.host.state().transaction(caller);
        transaction.expect(&subject, revision);

        if let Some(old) = old.filter(|old| old.has_files())
            && let Some(holds) =
                old.holds.after_change(&old.retention_secs, &new.retention_secs, &self.host)?
        {
            new.holds = holds;
            transaction.append(&subject, &FriendHeld {})?;
        }

        transaction.append(&subject, &*new)?;
        Ok(transaction)
    }

    /// Returns the invitation, and where it leads.
    pub async fn invite(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        invite: Invite,
    ) -> Result<(String, Address), Failure> {
        let offer = invite.offer;
        let address = self.grant(caller, name, invite, self.host.context().rng.bytes(), false).await?;
        Ok((Invitation(address.clone(), offer).to_string(), address))
    }

    /// Adds the friend as a target, and may grant it space in return. An interrupted call can be repeated, because the
    /// new tokens are derived from the invitation.
    pub async fn accept(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        request: AcceptInvitation,
    ) -> Result<Offer, Failure> {
        let AcceptInvitation { invitation, grant: back, schedule, renew } = request;
        let (Invitation(invited, offer), context) = (invitation.parse()?, self.host.context());
        // A bad schedule must not use the invitation up.
        let schedule = self.resolve(name, schedule)?;
        let existing = renew.then(|| self.target(name)).transpose()?;
        match &existing {
            None => self.check_new_target(name)?,
            Some((_, Kit(_, Destination::Friend(_)))) => {}
            Some(_) => {
                return Err(invalid(
                    format!("target {name} is not a friend"),
                    "run `stead backup target list`",
                ));
            }
        }
        let host = stead_event::NodeId::from_public_key(&invited.node);
        if self.host.cluster().nodes().await.iter().any(|member| member.node == host) {
            return Err(invalid(
                "the invitation is from this cluster",
                "run `stead friend accept` on your friend's cluster",
            ));
        }
        let derive = |purpose| context.secrets.sign(purpose, &*invited.token);
        let lasting = Address {
            token: derive("friend-token").into(),
            tagged: existing.as_ref().is_some_and(|(_, kit)| kit.tag().is_some()),
            ..invited.clone()
        };
        let is_lasting = |(name, _): &(String, _)| {
            self.target(name).is_ok_and(
                |(_, kit)| matches!(kit.1, Destination::Friend(other) if other.token == lasting.token),
            )
        };
        if let Some((other, _)) = self.targets()?.into_iter().find(is_lasting) {
            return Err(invalid(
                format!("the invitation was already accepted, as target {other}"),
                "run `stead backup target list`",
            ));
        }
        let connect = |address: &Address| FriendStorage::new(address.clone(), false, context.tasks.clone());
        let failed = |error| {
            let next = "ask your friend to check `stead friend list`, mesh.listen and mesh.relay, or for a new invitation";
            Failure::new(crate::TARGET_FAILED.code, format!("cannot use the {invited}: {error}")).next(next)
        };
        let friend = connect(&invited);
        match friend.call(Request::Hello, None).await {
            Ok(()) => {
                let granted = back.map(|back| self.grant(caller, name, back, derive("friend-grant"), true));
                let offer = futures::future::OptionFuture::from(granted).await.transpose()?;
                friend
                    .call(Request::Accept { token_hash: token_hash(&lasting.token), offer }, None)
                    .await
                    .map_err(failed)?;
            }
            Err(error) => connect(&lasting).call(Request::Hello, None).await.map_err(|_| failed(error))?,
        }
        let destination = Destination::Friend(lasting);
        match existing {
            Some((target, Kit(key, _))) => {
                self.save_target(caller, name, &Kit(key, destination), target.schedule.explicit(), false)
                    .await?
            }
            None => self.add_target(caller, name, destination, schedule).await?,
        }
        Ok(offer)
    }

    pub async fn set_friend(
        &self,
        caller: &Caller,
        name: &str,
        quota: Option<u64>,
        retention: Option<u64>,
    ) -> Result<(), Failure> {
        let (tables, subject) = (self.tables()?, subject("friend", name));
        let grant = tables.get(&GRANTS, name)?.ok_or_else(|| not_found("friend", name))?;
        let (quota, retention_secs) =
            (quota.unwrap_or(grant.quota), retention.unwrap_or(grant.retention_secs));
        Offer { quota_bytes: quota, retention_secs }.check()?;

        let mut changed = Grant { quota, retention_secs, ..grant.clone() };
        let transaction =
            self.change_grant(caller, name, Some(&grant), &mut changed, tables.revision(&subject)?)?;
        transaction.commit().await?;
        Ok(())
    }

    /// Revokes a friend's token and deletes its backups.
    pub async fn remove_friend(&self, caller: &Caller, name: &str, force: bool) -> Result<(), Failure> {
        let grant = self.tables()?.get(&GRANTS, name)?.ok_or_else(|| not_found("friend", name))?;
        if grant.has_files() && !force {
            return Err(invalid(
                format!("removing {name} deletes the backups that you keep for them"),
                "tell them, then repeat the command with --force",
            ));
        }
        self.append(caller, &subject("friend", name), None, &Removed {}).await?;
        self.host
            .request(&grant.node, &service::FriendPurge(grant.directory.clone()), PURGE_TIMEOUT)
            .await
            .map_err(|why| {
                let next = format!("delete {} in that node's friends directory by hand", grant.directory);
                Failure::new(
                    stead_module::codes::FILE,
                    format!("{name} was removed, but not their files: {why}"),
                )
                .next(next)
            })
    }
}
