//! The events and tables of external stores.
//!
//! Every event that changes where data belongs, or that removes a copy, has the subject [`PLACEMENT`]. A worker expects
//! the revision that it read before it made its decisions, so two workers never rely on each other's stale copies.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use serde::{Deserialize, Serialize};
use serde_bytes::{ByteArray, ByteBuf};
use stead_module::state::{EventKind, Position, Schema, StateError, Table, Writer};
use stead_remote::PackId;

/// The id of the members' own disks.
pub const LOCAL: u64 = 0;
pub const PLACEMENT: &str = "placement";
/// The subject of the list of stores.
pub const STORES_SUBJECT: &str = "stores";
pub const PACKS_SUBJECT: &str = "packs";
pub const LEADER_SUBJECT: &str = "leader";

pub type Digest = [u8; 32];

/// By store id.
pub const STORES: Table<StoreRow> = Table::new("stores");
pub const USAGE: Table<Usage> = Table::new("usage");
/// The store of each bucket id.
pub const BUCKETS: Table<u64> = Table::new("buckets");
/// The store of each object that a lifecycle rule has moved, by the object's log position.
pub const OBJECTS: Table<u64> = Table::new("objects");
/// By digest and store id.
pub const BLOCKS: Table<Place> = Table::new("blocks");
/// By store id and pack id.
pub const PACKS: Table<Pack> = Table::new("packs");
/// One row, with an empty key.
pub const PROGRESS: Table<Progress> = Table::new("progress");

/// An upload expects this subject at revision 0, so it fails once its store is removed.
pub fn store_subject(store: u64) -> String {
    format!("store/{store}")
}

/// An upload expects this subject at revision 0, so it fails once GC may have deleted its unrecorded packs.
pub fn epoch_subject(epoch: u32) -> String {
    format!("epoch/{epoch}")
}

pub fn block_key(digest: &Digest, store: u64) -> Vec<u8> {
    [&digest[..], &store.to_be_bytes()].concat()
}

pub fn pack_key(store: u64, pack: &PackId) -> Vec<u8> {
    [&store.to_be_bytes()[..], &pack.0].concat()
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoreRow {
    /// The log position that added the store.
    pub id: u64,
    pub name: String,
    /// The S3 storage class.
    pub class: String,
    /// The encrypted [`crate::store::Access`].
    pub sealed: String,
    pub draining: bool,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    pub packs: u64,
    /// Includes garbage.
    pub bytes: u64,
    pub blocks: u64,
    pub damaged: u64,
}

/// The place of a block in a store.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Place {
    #[serde(rename = "p")]
    pub pack: ByteArray<16>,
    /// The number of preceding records in the pack, and the sum of their lengths.
    #[serde(rename = "o")]
    pub after: (u32, u32),
    #[serde(rename = "l")]
    pub length: u32,
    #[serde(rename = "d")]
    pub damaged: bool,
}

/// A pack and its blocks, in order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pack {
    id: ByteArray<16>,
    /// In base64: the SHA-256 digest and the big-endian length of each block.
    blocks: String,
}

impl Pack {
    pub fn new(id: PackId, blocks: &[(Digest, u32)]) -> Self {
        let bytes =
            blocks.iter().flat_map(|(digest, length)| digest.iter().copied().chain(length.to_be_bytes()));
        Self { id: id.0.into(), blocks: BASE64.encode(Vec::from_iter(bytes)) }
    }

    pub fn id(&self) -> PackId {
        PackId(*self.id)
    }

    pub fn blocks(&self) -> Result<Vec<(Digest, Place)>, StateError> {
        let (bytes, mut after) = (BASE64.decode(&self.blocks).map_err(StateError::invalid)?, (0, 0));
        let blocks = bytes.as_chunks::<36>().0.iter().filter_map(|entry| {
            let length = u32::from_be_bytes(*entry.last_chunk()?);
            let place = Place { pack: self.id, after, length, damaged: false };
            after = (after.0 + 1, after.1.saturating_add(length));
            Some((*entry.first_chunk()?, place))
        });
        Ok(blocks.collect())
    }
}

impl Place {
    /// Whether both are the same record.
    pub fn is_at(&self, other: &Self) -> bool {
        (self.pack, self.after) == (other.pack, other.after)
    }
}

/// How far the leader has brought the data to where it belongs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// The cursor of the scan over all references, while one runs.
    pub scan: Option<ByteBuf>,
    /// References that the scan has checked, and those among them that could not be read.
    pub checked: u64,
    pub failed: u64,
    /// Objects were skipped because a store was unavailable. Another scan will follow.
    pub deferred: bool,
    /// The scan covers the objects up to this log position. Later ones are found by following the log.
    pub followed: Position,
    pub moved_bytes: u64,
    pub scans_finished: u64,
    /// New packs are named after `epoch`. Uploads of epochs before `open_from` can no longer commit.
    pub epoch: u32,
    pub open_from: u32,
}

macro_rules! events {
    ($($(#[$doc:meta])* $name:ident = $kind:literal { $($field:ident: $type:ty),* })*) => {$(
        $(#[$doc])*
        #[derive(Serialize, Deserialize)]
        pub struct $name { $(pub $field: $type),* }

        impl EventKind for $name {
            const KIND: &'static str = $kind;
        }
    )*};
}

events! {
    StoreAdded = "store-added" { name: String, class: String, sealed: String }
    /// Here and below, `name` is the store's name for its history. The events of release 5e0e1292 lack it.
    StoreChanged = "store-changed" { store: u64, name: Option<String>, sealed: String, draining: bool }
    StoreRemoved = "store-removed" { store: u64, name: Option<String> }
    BucketAssigned = "bucket-assigned" { bucket: String, id: u64, store: u64, name: Option<String> }
    ObjectsMoved = "objects-moved" { store: u64, objects: Vec<Position> }
    PacksAdded = "packs-added" { store: u64, packs: Vec<Pack> }
    PacksDropped = "packs-dropped" { store: u64, packs: Vec<ByteArray<16>> }
    /// The indexes of the damaged blocks in a pack. All others are intact.
    PackChecked = "pack-checked" { store: u64, pack: ByteArray<16>, damaged: Vec<u32> }
    /// Starts a scan over all references.
    ScanRequested = "scan-requested" {}
    /// The counts are increments.
    Progressed = "progressed" { scan: Option<ByteBuf>, followed: Position, checked: u64, failed: u64, bytes: u64, deferred: bool }
    EpochOpened = "epoch-opened" {}
    EpochClosed = "epoch-closed" { epoch: u32 }
    /// Makes the log differ from that of any other copy of the cluster.
    LeaderStarted = "leader-started" {}
}

type Tables<'a, 't> = Writer<'a, 't>;
type Folded = Result<(), StateError>;

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<StoreAdded>(|tables, event| {
            if tables.scan(&STORES, b"", None, 1)?.is_empty() {
                progress(tables, |progress| progress.followed = event.position)?;
            }
            let (id, StoreAdded { name, class, sealed }) = (event.position, event.data);
            tables.put(&STORES, id.to_be_bytes(), &StoreRow { id, name, class, sealed, draining: false })
        })
        .on::<StoreChanged>(|tables, event| {
            let StoreChanged { store, sealed, draining, .. } = event.data;
            let Some(row) = tables.get(&STORES, store.to_be_bytes())? else {
                return Ok(());
            };
            tables.put(&STORES, store.to_be_bytes(), &StoreRow { sealed, draining, ..row })
        })
        .on::<StoreRemoved>(|tables, event| remove_store(tables, event.data.store))
        .on::<BucketAssigned>(|tables, event| {
            tables.put(&BUCKETS, event.data.id.to_be_bytes(), &event.data.store)
        })
        .on::<ObjectsMoved>(|tables, event| {
            let ObjectsMoved { store, objects } = event.data;
            objects.iter().try_for_each(|object| tables.put(&OBJECTS, object.to_be_bytes(), &store))
        })
        .on::<PacksAdded>(|tables, event| {
            let PacksAdded { store, packs } = event.data;
            with_usage(tables, store, |tables, usage| {
                packs.iter().try_for_each(|pack| add_pack(tables, usage, store, pack))
            })
        })
        .on::<PacksDropped>(|tables, event| {
            let PacksDropped { store, packs } = event.data;
            with_usage(tables, store, |tables, usage| {
                packs.iter().try_for_each(|id| drop_pack(tables, usage, store, PackId(**id)))
            })
        })
        .on::<PackChecked>(|tables, event| {
            with_usage(tables, event.data.store, |tables, usage| check_pack(tables, usage, &event.data))
        })
        .on::<ScanRequested>(|tables, event| {
            progress(tables, |progress| {
                (progress.scan, progress.followed) = (Some(ByteBuf::new()), event.position);
                (progress.checked, progress.failed, progress.deferred) = (0, 0, false);
            })
        })
        .on::<Progressed>(|tables, event| {
            progress(tables, |progress| {
                progress.scans_finished += u64::from(progress.scan.is_some() && event.data.scan.is_none());
                (progress.scan, progress.followed) = (event.data.scan, event.data.followed);
                progress.checked += event.data.checked;
                progress.failed += event.data.failed;
                progress.moved_bytes += event.data.bytes;
                progress.deferred |= event.data.deferred;
            })
        })
        .on::<EpochOpened>(|tables, _| progress(tables, |progress| progress.epoch += 1))
        .on::<EpochClosed>(|tables, event| {
            progress(tables, |progress| progress.open_from = progress.open_from.max(event.data.epoch + 1))
        })
        .on::<LeaderStarted>(|_, _| Ok(()))
}

fn progress(tables: &mut Tables<'_, '_>, change: impl FnOnce(&mut Progress)) -> Folded {
    let mut progress = tables.get(&PROGRESS, b"")?.unwrap_or_default();
    change(&mut progress);
    tables.put(&PROGRESS, b"", &progress)
}

fn with_usage(
    tables: &mut Tables<'_, '_>,
    store: u64,
    change: impl FnOnce(&mut Tables<'_, '_>, &mut Usage) -> Folded,
) -> Folded {
    let mut usage = tables.get(&USAGE, store.to_be_bytes())?.unwrap_or_default();
    change(tables, &mut usage)?;
    tables.put(&USAGE, store.to_be_bytes(), &usage)
}

/// A block that the store already has gets the new place. Its old record becomes garbage.
fn add_pack(tables: &mut Tables<'_, '_>, usage: &mut Usage, store: u64, pack: &Pack) -> Folded {
    for (digest, place) in pack.blocks()? {
        let key = block_key(&digest, store);
        match tables.get(&BLOCKS, &key)? {
            Some(old) => usage.damaged -= u64::from(old.damaged),
            None => usage.blocks += 1,
        }
        usage.bytes += u64::from(place.length);
        tables.put(&BLOCKS, key, &place)?;
    }
    usage.packs += 1;
    tables.put(&PACKS, pack_key(store, &pack.id()), pack)
}

fn drop_pack(tables: &mut Tables<'_, '_>, usage: &mut Usage, store: u64, id: PackId) -> Folded {
    let Some(pack) = tables.get(&PACKS, pack_key(store, &id))? else {
        return Ok(());
    };
    for (digest, place) in pack.blocks()? {
        let key = block_key(&digest, store);
        usage.bytes -= u64::from(place.length);
        if let Some(current) = tables.get(&BLOCKS, &key)?.filter(|current| current.is_at(&place)) {
            usage.blocks -= 1;
            usage.damaged -= u64::from(current.damaged);
            tables.remove(&BLOCKS, key)?;
        }
    }
    usage.packs -= 1;
    tables.remove(&PACKS, pack_key(store, &id))
}

fn check_pack(tables: &mut Tables<'_, '_>, usage: &mut Usage, checked: &PackChecked) -> Folded {
    let Some(pack) = tables.get(&PACKS, pack_key(checked.store, &PackId(*checked.pack)))? else {
        return Ok(());
    };
    for (digest, place) in pack.blocks()? {
        let (key, damaged) = (block_key(&digest, checked.store), checked.damaged.contains(&place.after.0));
        if let Some(current) = tables.get(&BLOCKS, &key)?.filter(|current| current.is_at(&place)) {
            usage.damaged = usage.damaged + u64::from(damaged) - u64::from(current.damaged);
            tables.put(&BLOCKS, key, &Place { damaged, ..place })?;
        }
    }
    Ok(())
}

/// Buckets and objects that still name the store fall back to the members' disks.
fn remove_store(tables: &mut Tables<'_, '_>, store: u64) -> Folded {
    with_usage(tables, store, |tables, usage| {
        while let Some((_, pack)) = tables.scan(&PACKS, &store.to_be_bytes(), None, 1)?.pop() {
            drop_pack(tables, usage, store, pack.id())?;
        }
        Ok(())
    })?;
    tables.remove(&USAGE, store.to_be_bytes())?;
    tables.remove(&STORES, store.to_be_bytes())
}
