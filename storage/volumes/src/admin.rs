//! Creates, changes and deletes volumes. The API restricts these operations to the administrator.

use crate::attach::require_detached;
use crate::overlay::{Extent, Overlay};
use crate::service::{Current, Volumes, invalid};
use crate::state::{Configured, Created, Deleted, Image, Replaced, Schedule, VOLUMES};
use crate::tree::MAX_SIZE;
use std::sync::Arc;
use stead_module::auth::Caller;
use stead_module::resources::trash;
use stead_module::retention::RetentionHeld;
use stead_module::state::{StateError, Transaction};
use stead_module::{Failure, codes};

pub const SECTOR_BYTES: u64 = 512;
const MAX_NAME_BYTES: usize = 63;
const MAX_VOLUMES: usize = 1000;

pub fn check_name(name: &str) -> Result<(), Failure> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.len() <= MAX_NAME_BYTES
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(allowed)
    {
        return Ok(());
    }
    Err(invalid(format!("invalid name {name:?}"))
        .next(format!("use up to {MAX_NAME_BYTES} letters, digits, dots, hyphens and underscores, starting with a letter or digit")))
}

pub fn check_size(size: u64) -> Result<(), Failure> {
    match (1..=MAX_SIZE).contains(&size) && size.is_multiple_of(SECTOR_BYTES) {
        true => Ok(()),
        false => Err(invalid(format!(
            "invalid size {size}: it must be a multiple of 512 bytes, from 512 bytes to 16 TiB"
        ))),
    }
}

impl Volumes {
    /// Fails if no volume can be created under this name.
    pub(crate) async fn check_new(&self, name: &str) -> Result<(), Failure> {
        check_name(name)?;
        if self.host.state().read(&self.system).await?.get(&VOLUMES, name)?.is_some() {
            return Err(Failure::new(codes::CONFLICT, format!("volume {name} already exists"))
                .next("choose another name"));
        }
        match self.list()?.len() < MAX_VOLUMES {
            true => Ok(()),
            false => {
                Err(invalid(format!("the limit of {MAX_VOLUMES} volumes is reached")).next("delete a volume"))
            }
        }
    }

    /// Creates an empty volume, on the nodes' disks or in a Ceph store.
    pub(crate) async fn create(
        &self,
        caller: &Caller,
        name: &str,
        size: u64,
        write_back: bool,
        store: Option<String>,
    ) -> Result<(), Failure> {
        check_size(size)?;
        self.check_new(name).await?;
        let rbd = match store {
            Some(_) if write_back => return Err(invalid("volumes in Ceph do not support write-back")),
            Some(store) => Some(self.create_rbd(name, store, size).await?),
            None => None,
        };
        self.commit_new(caller, name, Created { image: Image { size, root: None }, write_back, rbd }).await
    }

    /// The caller must keep the image's blocks pinned.
    pub(crate) async fn commit_new(
        &self,
        caller: &Caller,
        name: &str,
        event: Created,
    ) -> Result<(), Failure> {
        loop {
            self.check_new(name).await?;
            let mut transaction = self.host.state().transaction(caller);
            transaction.reuse(name, 0, event.image.root.map(|root| root.cid));
            transaction.append(name, &event)?;
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(drop)?),
            }
        }
    }

    /// `None` keeps a setting, and `Some(None)` removes the schedule.
    pub(crate) async fn configure(
        &self,
        caller: &Caller,
        name: &str,
        write_back: Option<bool>,
        schedule: Option<Option<Schedule>>,
    ) -> Result<(), Failure> {
        let change = self.change(caller, name, |current, transaction| {
            if write_back == Some(true) || matches!(schedule, Some(Some(_))) {
                current.volume.require_blocks("write-back or snapshots")?;
            }
            let schedule = match (schedule.clone(), current.volume.schedule.clone()) {
                (Some(Some(new)), _) => {
                    Some(new.resolve(current.volume.latest_schedule(), self.host.context().now())?)
                }
                (new, old) => new.unwrap_or(old),
            };

            if let Some((old, new)) = current.volume.latest_schedule().zip(schedule.as_ref())
                && let Some(holds) =
                    current.volume.holds.after_change(&old.rule(), &new.rule(), &self.host)?
            {
                transaction.append(name, &RetentionHeld { holds })?;
            }

            let event = Configured { write_back: write_back.unwrap_or(current.volume.write_back), schedule };
            Ok(transaction.append(name, &event)?)
        });
        change.await
    }

    pub(crate) async fn resize(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        size: u64,
        shrink: bool,
    ) -> Result<(), Failure> {
        check_size(size)?;
        let changed = || {
            Failure::new(codes::PRECONDITION, format!("volume {name} was changed concurrently"))
                .next("try again")
        };
        let old_size = self.current(name).await?.volume.image.size;
        if size >= old_size {
            let grow = self.change(caller, name, |current, transaction| match current.volume.image {
                image if image.size > size => Err(changed()),
                Image { root, .. } => replace(current, transaction, Image { size, root }),
            });
            return grow.await;
        }
        self.current(name).await?.volume.require_blocks("shrinking")?;
        self.require_unreserved(name)?;
        if !shrink {
            return Err(invalid("shrinking a volume discards the data at its end")
                .next("shrink its file system first, then repeat the command with --shrink"));
        }
        let claim = self.claim(name).await?;
        self.recover(&claim, false).await?;
        let base = self.current(name).await?.volume.image.root;
        let mut tail = Overlay::default();
        tail.insert(Extent::new(size..MAX_SIZE, None));
        let (root, _pins) = self.store(self.tree(), base, tail).await?;
        let shrink = self.change(caller, name, |current, transaction| {
            require_detached(current)?;
            match current.volume.image.root == base {
                true => replace(current, transaction, Image { size, root }),
                false => Err(changed()),
            }
        });
        shrink.await
    }

    /// Also works on a full disk or after the journal was lost. The trash then gets only the last checkpoint.
    pub async fn delete(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        with_snapshots: bool,
    ) -> Result<(), Failure> {
        let check = |current: &Current| match with_snapshots
            || current.snapshots()?.iter().all(|(name, _)| crate::is_temporary_snapshot(name))
        {
            true => Ok(()),
            false => Err(Failure::new(codes::CONFLICT, format!("volume {name} has snapshots"))
                .next("add --snapshots to delete them too")),
        };
        check(&self.current(name).await?)?;
        self.require_unreserved(name)?;
        let claim = self.claim(name).await?;
        let has_trash = trash::is_available(&self.host).await;
        if has_trash
            && let Err(failure) = self.recover(&claim, false).await
            && failure.is(crate::IN_USE)
        {
            return Err(failure);
        }
        let fenced = self.fence(&claim).await?;
        let rbd = self.current(name).await?.volume.rbd;
        if let Some(rbd) = rbd.filter(|_| !has_trash) {
            self.remove_rbd(rbd).await?;
        }
        let delete = self.change(caller, name, |current, transaction| {
            check(current)?;
            if current.volume.attachment != fenced {
                require_detached(current)?;
            }
            if has_trash {
                let mut entry = trash::Entry::new("volume", name, current.volume.image.allocated());
                entry.incomplete = current.volume.attachment.is_some();
                trash::keep(transaction, &entry)?;
            }
            Ok(transaction.append(name, &Deleted {})?)
        });
        delete.await
    }
}

pub fn replace(current: &Current, transaction: &mut Transaction, image: Image) -> Result<(), Failure> {
    current.reuse(transaction, image.root);
    Ok(transaction.append(&current.name, &Replaced { image })?)
}
