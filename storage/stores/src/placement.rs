//! A snapshot of where data belongs and where it is, and the rules by which GC may delete a copy.
//!
//! A copy may go only if every reference to its block has another one, *and* the leader has recorded that it has
//! handled that reference. Recording changes the [`PLACEMENT`] revision, which stops any GC run that was about to
//! delete the other copy.

use crate::state::{
    BLOCKS, BUCKETS, Digest, LOCAL, OBJECTS, PACKS, PLACEMENT, PROGRESS, Pack, Place, Progress, block_key,
};
use crate::store::Store;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use stead_block::backend::Key;
use stead_block::{BlockError, RequiredCopy};
use stead_module::state::{Position, Reader, StateError};
use stead_objects::stores::DataPlacement;
use stead_remote::PackId;
use stead_view::Names;
use stead_view::names::{Reference, ReferenceKind};
use stead_view::number_in_store;
use tokio::runtime::Handle;

pub const MAX_STORES: usize = 32;
const MAX_CONFIRMED: usize = 100_000;

pub struct Placement {
    pub tables: Reader,
    pub revision: Position,
    pub progress: Progress,
    pub stores: BTreeMap<u64, Arc<Store>>,
    bucket_ids: HashMap<String, u64>,
    bucket_stores: HashMap<u64, u64>,
    /// Whether each pack was found in its store.
    confirmed: Mutex<HashMap<[u8; 16], bool>>,
}

pub fn digest_of(key: &Key) -> Digest {
    *key.0.last_chunk().expect("a key ends with its digest")
}

pub fn id_of(key: &[u8]) -> u64 {
    key.last_chunk().map_or(0, |id| u64::from_be_bytes(*id))
}

/// An error that stops GC.
pub fn unreadable(error: impl ToString) -> BlockError {
    BlockError::io("reading the index of external stores", std::io::Error::other(error.to_string()))
}

/// The copies of a block, each with its store's id.
pub fn locate(tables: &Reader, digest: &Digest) -> Result<Vec<(u64, Place)>, StateError> {
    let rows = tables.scan(&BLOCKS, digest, None, MAX_STORES)?;
    Ok(rows.into_iter().map(|(key, place)| (id_of(&key), place)).collect())
}

impl Placement {
    pub fn new(tables: Reader, names: &Names, stores: BTreeMap<u64, Arc<Store>>) -> Result<Self, StateError> {
        let assigned = tables.scan(&BUCKETS, b"", None, usize::MAX)?.into_iter();
        Ok(Self {
            revision: tables.revision(PLACEMENT)?,
            progress: tables.get(&PROGRESS, b"")?.unwrap_or_default(),
            stores,
            bucket_ids: names.buckets()?.into_iter().map(|(name, bucket)| (name, bucket.id)).collect(),
            bucket_stores: assigned.map(|(key, store)| (id_of(&key), store)).collect(),
            confirmed: Mutex::default(),
            tables,
        })
    }

    fn accepts(&self, store: &u64) -> bool {
        self.stores.get(store).is_some_and(|store| !store.row.draining)
    }

    fn store_by_id(&self, bucket: Option<&u64>) -> u64 {
        let store = bucket.and_then(|bucket| self.bucket_stores.get(bucket));
        store.copied().filter(|store| self.accepts(store)).unwrap_or(LOCAL)
    }

    /// The buckets that are in external stores, each with its store's id.
    pub fn buckets(&self) -> impl Iterator<Item = (&String, u64)> {
        let all = self.bucket_ids.iter().map(|(name, id)| (name, self.store_by_id(Some(id))));
        all.filter(|(_, store)| *store != LOCAL)
    }

    /// The store of an object. `bucket_id` identifies a bucket that may have been deleted.
    pub fn store_of(
        &self,
        bucket: &str,
        bucket_id: Option<u64>,
        object: Position,
    ) -> Result<u64, StateError> {
        let moved = self.tables.get(&OBJECTS, object.to_be_bytes())?.filter(|store| self.accepts(store));
        Ok(moved.unwrap_or_else(|| self.store_by_id(bucket_id.as_ref().or(self.bucket_ids.get(bucket)))))
    }

    /// The store of a reference. `None` if it is neither an object nor an archived segment, and so has no store of its own.
    pub fn store_of_reference(&self, reference: &Reference) -> Result<Option<u64>, StateError> {
        let store = |object| self.store_of(&reference.bucket, reference.bucket_id(), object);
        number_in_store(reference).map(store).transpose()
    }

    pub fn place(&self, store: u64, digest: &Digest) -> Result<Option<Place>, StateError> {
        self.tables.get(&BLOCKS, block_key(digest, store))
    }

    /// Asks the store whether it still has a pack, up to its last block in use. Blocking.
    fn has_pack(&self, store: &Store, place: &Place) -> bool {
        let mut confirmed = self.confirmed.lock();
        if confirmed.len() >= MAX_CONFIRMED {
            confirmed.clear();
        }
        *confirmed.entry(*place.pack).or_insert_with(|| {
            let pack = self.tables.get(&PACKS, crate::state::pack_key(store.row.id, &PackId(*place.pack)));
            let is_used = |(digest, place): &(Digest, Place)| {
                self.place(store.row.id, digest).is_ok_and(|current| current == Some(*place))
            };
            let Some((_, last)) =
                pack.ok().flatten().and_then(|pack| pack.blocks().ok()?.into_iter().rfind(is_used))
            else {
                return false;
            };
            // The checksum or tag at the end of the last record.
            let end = Place { after: (last.after.0, last.after.1 + last.length), length: 0, ..last };
            let read = Handle::current().block_on(store.get(PackId(*place.pack), Some(&end)));
            if let Err(error) = &read {
                store.condition.lock().offline.get_or_insert_with(|| error.to_string());
            }
            read.is_ok_and(|bytes| bytes.is_some_and(|bytes| bytes.len() == store.codec.overhead() as usize))
        })
    }

    /// A page of a store's packs.
    pub fn packs(&self, store: u64, after: Option<&Pack>) -> Result<Vec<Pack>, StateError> {
        let after = after.map(|pack| crate::state::pack_key(store, &pack.id()));
        let rows = self.tables.scan(&PACKS, &store.to_be_bytes(), after.as_deref(), 64)?;
        Ok(rows.into_iter().map(|(_, pack)| pack).collect())
    }

    /// Counts a store's packs that are not among `names`, which must have been listed after this snapshot was taken.
    pub fn missing_packs(&self, store: u64, names: &[String]) -> Result<u64, StateError> {
        let present: HashSet<PackId> = names.iter().filter_map(|name| PackId::parse(name)).collect();
        let (mut missing, mut after) = (0, None);
        loop {
            let packs = self.packs(store, after.as_ref())?;
            missing += packs.iter().filter(|pack| !present.contains(&pack.id())).count() as u64;
            after = packs.into_iter().next_back();
            if after.is_none() {
                return Ok(missing);
            }
        }
    }

    /// A reference's retention requirement for the copies in `swept`.
    pub fn need_of(&self, swept: u64, reference: &Reference) -> Result<RequiredCopy, BlockError> {
        // The index cannot show that a block is on the members; only a complete scan can.
        let is_recalled =
            self.progress.scan.is_none() && self.progress.failed == 0 && !self.progress.deferred;
        let is_handled = match number_in_store(reference) {
            Some(position) if position > self.progress.followed => {
                let transitioned = self.tables.get(&OBJECTS, position.to_be_bytes());
                transitioned.map_err(unreadable)?.is_some()
            }
            position => position.is_some(),
        };
        Ok(match self.store_of_reference(reference).map_err(unreadable)? {
            Some(store) if store != swept && is_handled && (store != LOCAL || is_recalled) => {
                RequiredCopy::Store(store)
            }
            Some(_) => RequiredCopy::Local,
            None if swept == LOCAL => match reference.kind {
                ReferenceKind::Pin | ReferenceKind::Publication => RequiredCopy::AnyCopy,
                _ => RequiredCopy::Local,
            },
            None if !self.accepts(&swept) && is_recalled => RequiredCopy::Store(LOCAL),
            None => RequiredCopy::AnyCopy,
        })
    }
}

impl DataPlacement for Placement {
    fn need(&self, reference: &Reference) -> Result<RequiredCopy, BlockError> {
        self.need_of(LOCAL, reference)
    }

    fn holds(&self, id: u64, key: &Key, confirm: bool) -> Result<bool, BlockError> {
        let Some(store) = self.stores.get(&id).filter(|store| store.condition.lock().is_trusted()) else {
            return Ok(id == LOCAL);
        };
        let place = self.place(id, &digest_of(key)).map_err(unreadable)?;
        Ok(place.is_some_and(|place| !place.damaged && (!confirm || self.has_pack(store, &place))))
    }
}
