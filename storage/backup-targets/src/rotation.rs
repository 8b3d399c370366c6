//! Replaces recovery kits, and later deletes the snapshots that the old ones can read.
//!
//! A new key starts a separate backup in the same storage. The old backup is never written again, and stays
//! restorable until the operator has presented the new kit and a test restore with it has passed.
//!
//! Every snapshot holds the kits of all targets. One append therefore replaces all keys and fences all jobs:
//! otherwise an old kit would lead to another target, whose next snapshot holds the new key.

use crate::connector::Connector;
use crate::kit::{Destination, Kit};
use crate::repository::Purpose;
use crate::service::{Backups, own_caller};
use crate::state::{Job, KitReplaced, OldKit, OldKitsRevoked, Removed, Target, subject};
use crate::{CANNOT_REPLACE, CANNOT_REVOKE};
use futures::{StreamExt, TryStreamExt, stream};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_auth::Caller;
use stead_module::Failure;
use stead_module::api::Progress;
use stead_module::state::StateError;
use stead_remote::{Storage, StorageError};

/// Per target.
const MAX_OLD_KITS: usize = 16;
const CONCURRENT_DELETES: usize = 8;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct KitsRevoked {
    /// The snapshot that passed the test restore with the new kit.
    pub tested_snapshot: u64,
    pub deleted_snapshots: u64,
    /// Whether the target is a friend, which retains deleted files.
    pub retained_by_friend: bool,
}

impl Target {
    /// Whether the kit was replaced, and the new one has no snapshot yet.
    pub fn awaits_first_backup(&self) -> bool {
        let newest = self.old_kits.last();
        newest.is_some_and(|old| old.last_snapshot == self.last_snapshot)
    }

    /// The old kit that reads this snapshot, if the current one does not.
    pub fn old_kit_of(&self, snapshot: u64) -> Option<&OldKit> {
        self.old_kits.iter().find(|old| snapshot <= old.last_snapshot)
    }
}

fn cannot_revoke(why: impl std::fmt::Display, next: impl Into<String>) -> Failure {
    Failure::new(CANNOT_REVOKE.code, format!("nothing was deleted: {why}")).next(next.into())
}

impl Backups {
    /// Gives every target a new key, and returns their names. It contacts no storage, so targets may be
    /// offline.
    pub async fn replace_kits(&self, caller: &Caller) -> Result<Vec<String>, Failure> {
        self.host.state().read(&own_caller()).await?;
        let names = Vec::from_iter(self.targets()?.into_iter().map(|(name, _)| name));
        if names.is_empty() {
            let failure = Failure::new(CANNOT_REPLACE.code, "there is no backup target, and so no kit");
            return Err(failure.next("add one with `stead backup target add`"));
        }
        let (context, mut transaction) = (self.host.context(), self.host.state().transaction(caller));
        for name in &names {
            let (target, Kit(_, mut destination)) = self.target(name)?;
            if target.old_kits.len() >= MAX_OLD_KITS {
                let message = format!("target {name} has reached the limit of {MAX_OLD_KITS} old kits");
                return Err(Failure::new(CANNOT_REPLACE.code, message)
                    .next(format!("run `stead backup revoke-kit {name} --kit FILE`")));
            }
            if let Destination::Friend(address) = &mut destination {
                address.tagged = true;
            }
            let bytes = crate::kit::wrap(&Kit(context.rng.bytes().into(), destination));
            let event = KitReplaced {
                sealed: context.secrets.seal(crate::NAME, &hex::encode(bytes), &context.rng),
                paused: self.is_paused(&target),
            };
            transaction.expect(&subject("target", name), target.changed.0);
            transaction.append(&subject("target", name), &event)?;
            transaction.append(&subject("job", name), &Removed {})?;
        }
        transaction.commit().await?;
        Ok(names)
    }

    /// An old key with the target's present address and credentials.
    pub fn old_kit(&self, old: &OldKit, current: &Kit) -> Result<Kit, Failure> {
        let (old, mut destination) = (self.unseal(&old.sealed)?, current.1.clone());
        if let Destination::Friend(address) = &mut destination {
            address.tagged = old.tag().is_some();
        }
        Ok(Kit(old.0, destination))
    }

    /// The kit that reads a snapshot, by default the newest.
    pub fn kit_of(&self, name: &str, snapshot: Option<u64>) -> Result<Kit, Failure> {
        let (target, current) = self.target(name)?;
        self.kit_reading(&target, &current, snapshot)
    }

    /// Like [`Self::kit_of`], with the address and credentials of `current`.
    pub fn kit_reading(&self, target: &Target, current: &Kit, snapshot: Option<u64>) -> Result<Kit, Failure> {
        match target.old_kit_of(snapshot.unwrap_or(target.last_snapshot)) {
            Some(old) => self.old_kit(old, current),
            None => Ok(current.clone()),
        }
    }

    /// A target with the kit of its newest snapshot. The directory of a later kit may not exist yet.
    pub fn target_with_newest_kit(&self, name: &str) -> Result<(Target, Kit), Failure> {
        let (target, current) = self.target(name)?;
        let kit = self.kit_reading(&target, &current, None)?;
        Ok((target, kit))
    }

    /// The kits that have snapshots, oldest first, each with the highest number that it reads.
    pub fn kits_with_snapshots(&self, name: &str) -> Result<Vec<(Kit, u64)>, Failure> {
        let ((target, kit), mut kits, mut covered) = (self.target(name)?, Vec::new(), 0);
        for old in &target.old_kits {
            if old.last_snapshot > covered {
                kits.push((self.old_kit(old, &kit)?, old.last_snapshot));
                covered = old.last_snapshot;
            }
        }
        kits.extend((!target.awaits_first_backup()).then_some((kit, u64::MAX)));
        Ok(kits)
    }

    /// Connects for writing. The directory of a new key is created only beside the old one, never on an empty
    /// mount point.
    pub async fn connect(
        &self,
        connector: &Connector,
        target: &Target,
        kit: &Kit,
    ) -> Result<Arc<dyn Storage>, Failure> {
        match (connector.connect(kit, Purpose::Use).await, target.old_kits.first()) {
            (Err(_), Some(old)) if target.awaits_first_backup() => {
                connector.connect(&self.old_kit(old, kit)?, Purpose::Use).await?;
                connector.connect(kit, Purpose::Create).await
            }
            (result, _) => result,
        }
    }

    /// Deletes the backups of a target's old kits. `saved` is the operator's copy of the current kit. It can
    /// be repeated.
    pub async fn revoke_kits(
        self: Arc<Self>,
        caller: &Caller,
        name: &str,
        saved: &Kit,
        progress: Progress,
    ) -> Result<KitsRevoked, Failure> {
        self.host.state().read(&own_caller()).await?;
        let (target, kit) = self.target(name)?;
        let through = self.check_revocation(name, &target, *saved == kit)?;
        let tested = self.clone().run(name, Job::Test, progress).await?;
        if let Some(error) = tested.error {
            return Err(cannot_revoke(
                format_args!("the test restore with the new kit failed: {error}"),
                format!("fix the cause, run `stead backup create --target {name}`, and repeat the command"),
            ));
        }

        let connector = self.connector(name).await?;
        self.require_no_archive(name, Some(&connector.read(&kit).await?))?;

        let mut deleted_snapshots = 0;
        // At a friend, the first kit's listing includes all other objects, so it comes last.
        for old in target.old_kits.iter().rev() {
            deleted_snapshots += self.delete_backup(&connector, name, &target, &kit, old).await?;
        }
        self.append(caller, &subject("kit", name), None, &OldKitsRevoked { through }).await?;
        Ok(KitsRevoked {
            tested_snapshot: tested.snapshot.unwrap_or_default(),
            deleted_snapshots,
            retained_by_friend: matches!(kit.1, Destination::Friend(_)),
        })
    }

    /// Returns the log position of the last replacement.
    fn check_revocation(&self, name: &str, target: &Target, is_saved: bool) -> Result<u64, Failure> {
        let (why, next) = match target.old_kits.last() {
            None => ("has no old kit", "run `stead backup replace-kit` first".into()),
            Some(_) if self.is_paused(target) => (
                "is paused, because this cluster was restored",
                format!("if the original cluster is gone, run `stead backup target set {name} --resume`"),
            ),
            Some(_) if !is_saved => (
                "has a different kit than the one given",
                format!(
                    "save the output of `stead backup kit {name}` outside the cluster, and pass that copy"
                ),
            ),
            Some(_) if target.awaits_first_backup() => (
                "has no snapshot that the new kit can read",
                format!("run `stead backup create --target {name}`"),
            ),
            Some(newest) => return Ok(newest.replaced.0),
        };
        Err(cannot_revoke(format_args!("target {name} {why}"), next))
    }

    /// Deletes the objects of an old kit, and returns the number of its snapshots.
    async fn delete_backup(
        &self,
        connector: &Connector,
        name: &str,
        target: &Target,
        kit: &Kit,
        old: &OldKit,
    ) -> Result<u64, Failure> {
        let failed = |error: StorageError| kit.failure(error).next("fix the cause and repeat the command");
        // The test restore has shown that the storage is mounted. A kit without a backup may have no
        // directory.
        let old_kit = self.old_kit(old, kit)?;
        let storage = connector.connect(&old_kit, Purpose::Create).await?;
        let current_tag = kit.tag().map(hex::encode);
        // At a friend, all keys share one owner.
        let owner = if current_tag.is_some() { &target.owner } else { &old.owner };
        if let Err(error) = crate::owner::check(&*storage, owner).await {
            let prefix = old_kit.prefix();
            let next =
                format!("if no other cluster needs {prefix}, delete it by hand and repeat the command");
            return Err(kit.failure(format_args!("the old backup: {error}")).next(next));
        }
        let mut snapshots = 0;
        for directory in ["snapshots", "index", "packs"] {
            let mut names = storage.list(directory).await.map_err(failed)?;
            names.retain(|name| current_tag.as_ref().is_none_or(|tag| !name.starts_with(tag)));
            // The untagged listing would also include the objects of a key that is newer than `kit`.
            self.host.state().read(&own_caller()).await?;
            if self.target(name)?.1 != *kit {
                return Err(StateError::Conflict.into());
            }
            if directory == "snapshots" {
                snapshots = names.iter().filter(|name| name.parse::<u32>().is_ok()).count() as u64;
            }
            let delete = |name: String| {
                let storage = storage.clone();
                async move { storage.delete(&format!("{directory}/{name}")).await }
            };
            let deletes = stream::iter(names).map(delete).buffer_unordered(CONCURRENT_DELETES);
            deletes.try_collect::<()>().await.map_err(failed)?;
        }
        Ok(snapshots)
    }
}
