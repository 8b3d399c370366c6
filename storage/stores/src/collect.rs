//! Garbage collection in external stores. It runs on the leader.
//!
//! A pack leaves the log before its object is deleted, and only if the placement has not changed since the marking.
//! An object that is not in the log is deleted only after its epoch is closed, so that no upload can still record it.

use crate::placement::{Placement, digest_of, unreadable};
use crate::state::{
    EpochClosed, EpochOpened, PACKS, PLACEMENT, Pack, PacksDropped, Place, epoch_subject, pack_key,
};
use crate::store::Store;
use crate::transfer::Transfer;
use crate::upload::{epoch_of, time_of};
use crate::worker::{StoreCollect, StorePins, Worker};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_block::backend::Key;
use stead_block::{Block, CollectOptions, CollectReport, InUse, Marks, RequiredCopy};
use stead_event::{Cid, cids};
use stead_module::MemberError;
use stead_module::state::StateError;
use stead_objects::ObjectError;
use stead_objects::stores::{DataPlacement, StoreCollection};
use stead_remote::PackId;
use stead_runtime::blocking;

const TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const PINS_TIMEOUT: Duration = Duration::from_secs(10);
/// Packs dropped by one event.
const DROP_BATCH: usize = 256;

#[derive(Default, Serialize, Deserialize)]
pub struct Collected {
    blocks: u64,
    bytes: u64,
    packs: u64,
    freed_bytes: u64,
}

impl Worker {
    pub async fn request_collection(&self, options: StoreCollection) -> Result<CollectReport, ObjectError> {
        let responses = self.host.request_all(&StoreCollect(options), TIMEOUT).await;
        let response = responses
            .into_iter()
            .filter(|(_, response)| !response.as_ref().is_err_and(MemberError::is_absent))
            .filter_map(|(_, response)| response.map_err(|error| error.to_string()).transpose())
            .min_by_key(Result::is_err);
        let failed =
            |why| ObjectError::Behind(format!("the disks were collected, but not an external store: {why}"));
        let done = response.unwrap_or_else(|| Err("the leader did not respond".into())).map_err(failed)?;
        Ok(CollectReport {
            deleted: done.blocks,
            deleted_bytes: done.bytes,
            packs_removed: done.packs,
            freed_bytes: done.freed_bytes,
            ..CollectReport::default()
        })
    }

    /// Collects every store, and returns the last error if one failed.
    pub async fn collect(&self, options: StoreCollection) -> Result<Collected, StateError> {
        self.host.context().log().caught_up().await?;
        let (mut collected, mut result) = (Collected::default(), Ok(()));
        for store in self.catalog.stores() {
            let mut cursor = self.cursor.lock().await;
            // Objects that the mover has not recorded keep all their copies. Its errors are reported elsewhere.
            if !options.dry_run {
                let _ = self.step(&mut cursor, true).await;
            }
            result = self.collect_store(&store, options, &mut collected).await.and(result);
        }
        result.map(|()| collected)
    }

    async fn collect_store(
        &self,
        store: &Arc<Store>,
        options: StoreCollection,
        collected: &mut Collected,
    ) -> Result<(), StateError> {
        store.check_present().await?;
        let is_conclusive =
            self.check_owner(store, &*store.storage().await?).await.map_err(|error| store.error(error))?;
        if !is_conclusive {
            return Err(store.error("cannot verify its owner without a leader and a quorum").into());
        }
        if store.condition.lock().conflict {
            return Err(store
                .error("another copy of this cluster has used it; see `stead store list`")
                .into());
        }
        let placement = Arc::new(self.catalog.refresh()?);
        let mut marks = self.mark(store.row.id, placement.clone(), options).await?;
        let (mut transfer, mut dropped, mut after) = (Transfer::new(self, &placement), Vec::new(), None);
        loop {
            let packs = placement.packs(store.row.id, after.as_ref())?;
            for pack in &packs {
                let sweep = Sweep { store, placement: &placement, marks: &mut marks, options };
                if sweep.pack(pack, &mut transfer, collected).await? {
                    dropped.push(pack.id());
                }
            }
            after = packs.into_iter().next_back();
            if !dropped.is_empty() && (after.is_none() || dropped.len() >= DROP_BATCH) {
                self.drop_packs(store, &mut transfer, std::mem::take(&mut dropped)).await?;
            }
            if after.is_none() {
                break;
            }
            tokio::task::yield_now().await;
        }
        self.delete_orphans(store, options, collected).await
    }

    async fn mark(
        &self,
        swept: u64,
        placement: Arc<Placement>,
        options: StoreCollection,
    ) -> Result<Marks, StateError> {
        let context = self.host.context().clone();
        let names = context.views.names()?;
        let in_use = self.roots_in_use(names.position()?).await?;
        let partial = context.views.published()?.pins()?.into_iter().filter(|pin| pin.partial);
        let partial: Vec<Cid> = partial.map(|pin| pin.cid).collect();
        blocking(move || {
            let absent = stead_objects::partial::missing_blocks(&context.store, &partial);
            let references = names.retained_references(Some(options.since))?.map(|reference| {
                let reference = reference.map_err(unreadable)?;
                Ok((reference.root, placement.need_of(swept, &reference)?))
            });
            // A node that this member lacks is being read on another member, or belongs to an unfinished upload.
            let (local, remote): (Vec<Cid>, Vec<Cid>) =
                in_use.into_iter().partition(|cid| cid.codec() == cids::RAW || context.store.contains(cid));
            let mut in_use = InUse::default();
            in_use.trees = remote;
            let others = local.into_iter().map(|cid| (cid, RequiredCopy::Local));
            let holds = |store, key: &Key| {
                let is_swept = placement.place(swept, &digest_of(key)).map_err(unreadable)?.is_some();
                placement.holds(store, key, is_swept)
            };
            let options = CollectOptions { absent, ..CollectOptions::default() };
            match context.store.mark_with(references.chain(others.map(Ok)), &in_use, &holds, &options)? {
                (marks, 0) => Ok(marks),
                _ => Err(StateError::invalid("a tree node is unreadable; run `stead scrub`")),
            }
        })
        .await
    }

    /// The roots that a snapshot at `position` may miss: a copy pins its source, and then appears in the log.
    async fn roots_in_use(&self, mut position: u64) -> Result<Vec<Cid>, StateError> {
        let mut roots = Vec::new();
        for (node, pins) in self.host.request_members(&StorePins, PINS_TIMEOUT).await {
            let pins = pins.map_err(|error| {
                let node = self.host.cluster().display_name(&node);
                StateError::Unavailable(format!(
                    "the blocks in use on node {node} are unknown ({error}); start or remove that node"
                ))
            })?;
            for pin in pins {
                roots.push(pin.parse::<Cid>().map_err(StateError::invalid)?);
            }
        }
        let context = self.host.context();
        context.log().caught_up().await?;
        let end = context.views.position(&context.tenant);
        while position < end {
            let (objects, last) = self.new_objects(position, 4096).await?;
            roots.extend(objects.into_iter().map(|object| object.root));
            position = last;
        }
        Ok(roots)
    }

    async fn drop_packs(
        &self,
        store: &Store,
        transfer: &mut Transfer<'_>,
        packs: Vec<PackId>,
    ) -> Result<(), StateError> {
        transfer.flush().await?;
        let mut transaction = self.fenced(transfer.revision);
        let ids = packs.iter().map(|id| id.0.into()).collect();
        transaction.append(PLACEMENT, &PacksDropped { store: store.row.id, packs: ids })?;
        transfer.revision = transaction.commit().await?;
        for id in packs {
            store.storage().await?.delete(&id.name()).await.map_err(|error| store.error(error))?;
        }
        Ok(())
    }

    /// Deletes what failed uploads and interrupted runs have left, and notices packs that the store has lost.
    async fn delete_orphans(
        &self,
        store: &Store,
        options: StoreCollection,
        collected: &mut Collected,
    ) -> Result<(), StateError> {
        let (storage, placement) = (store.storage().await?, self.catalog.refresh()?);
        let names = storage.list("packs").await.map_err(|error| store.error(error))?;
        store.check_present().await?;
        if placement.missing_packs(store.row.id, &names)? > 0 {
            store.condition.lock().wrong_bytes = true;
        }
        let now = self.host.context().clock.now_micros() as u64 / 1_000_000;
        let orphans = |names: Vec<String>| -> Result<Vec<(String, u32)>, StateError> {
            let (tables, mut orphans) = (self.catalog.tables()?, Vec::new());
            for name in names {
                let Some(id) = name.get(..32).and_then(PackId::parse) else {
                    continue;
                };
                let is_old = u64::from(time_of(&id)).saturating_add(options.grace_secs) <= now;
                if is_old && (name.len() > 32 || tables.get(&PACKS, pack_key(store.row.id, &id))?.is_none()) {
                    orphans.push((name, epoch_of(&id)));
                }
            }
            Ok(orphans)
        };
        let candidates = orphans(names)?;
        if options.dry_run {
            collected.packs += candidates.len() as u64;
            return Ok(());
        }
        let Some(newest) = candidates.iter().map(|(_, epoch)| *epoch).max() else {
            return Ok(());
        };
        let open_from = self.close_epochs(newest).await?;
        // An upload may have recorded its packs before its epoch was closed.
        for (name, epoch) in orphans(candidates.into_iter().map(|(name, _)| name).collect())? {
            if epoch < open_from {
                storage.delete(&format!("packs/{name}")).await.map_err(|error| store.error(error))?;
                collected.packs += 1;
            }
        }
        Ok(())
    }

    /// Closes the epochs up to `newest` that no reachable member uses. Returns the first epoch that is still open.
    async fn close_epochs(&self, newest: u32) -> Result<u32, StateError> {
        let progress = self.catalog.refresh()?.progress;
        if newest >= progress.epoch {
            let mut transaction = self.transaction();
            transaction.append("epochs", &EpochOpened {})?;
            transaction.commit().await?;
        }
        let oldest = self.reports(false).await.iter().map(|(_, report)| report.oldest_epoch).min();
        for epoch in progress.open_from..oldest.unwrap_or_default() {
            let mut transaction = self.transaction();
            transaction.append(&epoch_subject(epoch), &EpochClosed { epoch })?;
            transaction.commit().await?;
        }
        Ok(self.catalog.refresh()?.progress.open_from)
    }
}

struct Sweep<'a> {
    store: &'a Store,
    placement: &'a Placement,
    marks: &'a mut Marks,
    options: StoreCollection,
}

impl Sweep<'_> {
    /// Copies the live blocks out of a pack that is mostly garbage. Returns whether the pack can be dropped.
    async fn pack(
        self,
        pack: &Pack,
        transfer: &mut Transfer<'_>,
        collected: &mut Collected,
    ) -> Result<bool, StateError> {
        let (blocks, store) = (pack.blocks()?, self.store.row.id);
        let (mut live, mut dead): (Vec<(Cid, Place)>, Vec<u64>) = Default::default();
        for (digest, place) in &blocks {
            let cid = cids::from_digest(cids::RAW, *digest);
            match self.placement.place(store, digest)?.filter(|current| current.is_at(place)) {
                Some(_) if self.marks.retains(&Key::of(&cid)?)? => live.push((cid, *place)),
                Some(_) => dead.push(place.length.into()),
                None => {}
            }
        }
        let total: u64 = blocks.iter().map(|(_, place)| u64::from(place.length)).sum();
        let garbage = total - live.iter().map(|(_, place)| u64::from(place.length)).sum::<u64>();
        if !live.is_empty() && garbage * 100 <= total * u64::from(self.options.compact_percent) {
            return Ok(false);
        }
        if !live.is_empty() && !self.options.dry_run {
            // A full store can still drop whole packs, and a damaged block keeps its pack.
            if self.store.check_writable().is_err() {
                return Ok(false);
            }
            let bytes = self.store.get(pack.id(), None).await?.unwrap_or_default();
            let extract = |(cid, place): &(Cid, Place)| {
                Some(Block { cid: *cid, bytes: self.store.extract(&cids::digest(cid)?, place, &bytes)? })
            };
            let Some(blocks) = live.iter().map(extract).collect::<Option<Vec<_>>>() else {
                return Ok(false);
            };
            for block in blocks {
                transfer.write(store, block).await?;
            }
        }
        collected.blocks += dead.len() as u64;
        collected.bytes += dead.iter().sum::<u64>();
        collected.packs += 1;
        collected.freed_bytes += garbage;
        Ok(!self.options.dry_run)
    }
}
