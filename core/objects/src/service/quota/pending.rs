//! The bytes that count against quotas before they are objects: unfinished uploads, and data that is still arriving.
//!
//! The parts of unfinished uploads are in the views, so all nodes see them. Arriving data is reserved in this node's
//! [`Ledger`], whose lock makes a check and its reservation atomic.

use super::{Area, SizeQuota};
use crate::{ObjectError, ReadContext, Reader};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};
use stead_event::body::Versioning;
use stead_event::{EventId, Position};
use stead_view::Names;

/// The size of an area's unfinished uploads is cached if it took more rows than this to read.
const MAX_UNCACHED_ROWS: u64 = 256;
/// The longest time for which a cached size omits the parts that other nodes have stored.
const CACHE_LIFETIME: Duration = Duration::from_secs(1);
/// [`Reservation::advance`] checks the quotas once per this many bytes.
const STEP_BYTES: u64 = 1 << 20;

/// A write in progress.
#[derive(Clone)]
struct Claim {
    bucket: String,
    key: String,
    /// The size that the object or part will have.
    size: u64,
    /// The size of the stored file that the write changes in place.
    base: u64,
    /// The upload and the number, if it is a part.
    part: Option<(EventId, u32)>,
    /// The log position at which its size was set.
    since: Position,
}

/// The reservations of one tenant on this node.
#[derive(Default)]
pub(crate) struct Ledger(Mutex<State>);

#[derive(Default)]
struct State {
    claims: HashMap<u64, Claim>,
    last_id: u64,
    /// An upper bound for the unfinished uploads of an area, and the time at which they were read.
    uploads: HashMap<Area, (u64, Instant)>,
}

/// The pending bytes of one key, and how many of them replace bytes that are already counted.
#[derive(Default)]
struct Pending {
    bytes: u64,
    replaced: u64,
}

impl Ledger {
    /// Fails if the growth does not fit beside the pending bytes.
    pub(super) fn check(&self, context: &ReadContext, quotas: &[SizeQuota]) -> Result<(), ObjectError> {
        for quota in quotas.iter().filter(|quota| quota.growth > 0) {
            self.0.lock().check(context, quota, quota.growth, None)?;
        }
        Ok(())
    }
}

impl State {
    /// `claim` is the write that is being checked, if it is among the claims.
    fn check(
        &mut self,
        context: &ReadContext,
        quota: &SizeQuota,
        growth: u64,
        claim: Option<&Claim>,
    ) -> Result<(), ObjectError> {
        // The views are read under the lock, so they contain every write that has released its claim.
        let names = context.views.names()?;
        let area = &quota.area;
        let stored = area.stored_bytes(context, &names)?.saturating_add(growth);

        let uploads = self.upload_bytes(context, &names, area)?;
        let claimed = self.claims_in(area).map(|claim| claim.size).fold(uploads, u64::saturating_add);
        if stored.saturating_add(claimed) <= quota.max {
            return Ok(());
        }

        // That sum ignores what the writes replace, so only the exact one may refuse.
        let charges = self.charges(&names, area)?;
        let size = charges.values().copied().fold(stored, u64::saturating_add);
        let own_charge = claim.and_then(|claim| charges.get(&(claim.bucket.clone(), claim.key.clone())));
        if size <= quota.max || own_charge == Some(&0) {
            return Ok(());
        }
        Err(ObjectError::QuotaExceeded { what: area.size_with_uploads(), size, max: quota.max })
    }

    fn claims_in<'a>(&'a self, area: &'a Area) -> impl Iterator<Item = &'a Claim> {
        self.claims.values().filter(move |claim| area.contains(&claim.bucket, &claim.key))
    }

    fn upload_bytes(
        &mut self,
        context: &ReadContext,
        names: &Names,
        area: &Area,
    ) -> Result<u64, ObjectError> {
        let now = context.clock.instant();
        self.uploads.retain(|_, (_, read)| now.duration_since(*read) < CACHE_LIFETIME);
        if let Some((bytes, _)) = self.uploads.get(area) {
            return Ok(*bytes);
        }

        let mut bytes = 0;
        let mut rows = 0;
        for (bucket, prefix) in area.prefixes(names)? {
            for upload in names.upload_sizes(&bucket, prefix)? {
                bytes += upload.bytes;
                rows += 1 + upload.parts;
            }
        }
        if rows > MAX_UNCACHED_ROWS {
            self.uploads.insert(area.clone(), (bytes, now));
        }
        Ok(bytes)
    }

    /// The pending bytes of each bucket and key. The object that they replace makes room for them, but only once.
    fn charges(&self, names: &Names, area: &Area) -> Result<HashMap<(String, String), u64>, ObjectError> {
        let mut by_key = HashMap::<(String, String), Pending>::new();
        for (bucket, prefix) in area.prefixes(names)? {
            for upload in names.upload_sizes(&bucket, prefix)? {
                by_key.entry((bucket.clone(), upload.key)).or_default().bytes += upload.bytes;
            }
        }

        let mut stored_parts = HashSet::new();
        for claim in self.claims_in(area) {
            let pending = by_key.entry((claim.bucket.clone(), claim.key.clone())).or_default();
            pending.bytes = pending.bytes.saturating_add(claim.size);
            if let Some((upload, number)) = claim.part {
                // The part is being sent again, or has just been committed.
                if let Some(part) = names.part(&upload, number)?
                    && stored_parts.insert((upload, number))
                {
                    pending.bytes = pending.bytes.saturating_sub(part.size.min(claim.size));
                }
            } else {
                pending.replaced = pending.replaced.max(claim.counted_bytes(names)?);
            }
        }

        let mut charges = HashMap::new();
        for ((bucket, key), pending) in by_key {
            let keeps_versions = keeps_versions(names, &bucket)?;
            let current = names.object(&bucket, &key)?.filter(|old| !keeps_versions && old.version.is_none());
            let replaced = current.map_or(0, |old| old.size).max(pending.replaced);
            charges.insert((bucket, key), pending.bytes.saturating_sub(replaced));
        }
        Ok(charges)
    }
}

fn keeps_versions(names: &Names, bucket: &str) -> Result<bool, ObjectError> {
    Ok(names.bucket(bucket)?.is_some_and(|record| record.versioning == Versioning::Enabled))
}

impl Claim {
    /// The bytes of this write that the views already count. A write is committed before it releases its claim.
    fn counted_bytes(&self, names: &Names) -> Result<u64, ObjectError> {
        let current = names.object(&self.bucket, &self.key)?;
        if current.is_some_and(|current| current.seq > self.since && current.size == self.size) {
            return Ok(self.size);
        }
        Ok(if keeps_versions(names, &self.bucket)? { 0 } else { self.base })
    }
}

/// Room in every quota above a key, for data that is still arriving. Keep it until the write is committed.
pub struct Reservation {
    reader: Reader,
    claim: Claim,
    /// Its entry in the ledger. A write without a size quota has none.
    id: Option<u64>,
}

impl Reader {
    /// An empty reservation for a new object.
    pub fn reservation(&self, bucket: &str, key: &str) -> Reservation {
        let claim =
            Claim { bucket: bucket.to_owned(), key: key.to_owned(), size: 0, base: 0, part: None, since: 0 };
        Reservation { reader: self.clone(), claim, id: None }
    }
}

impl Reservation {
    /// The reserved size.
    pub(crate) fn size(&self) -> u64 {
        self.claim.size
    }

    /// Makes it the reservation of a part.
    pub(crate) fn for_part(mut self, upload: EventId, number: u32) -> Self {
        self.claim.part = Some((upload, number));
        self
    }

    /// Makes it the reservation of a change to a stored file of `size` bytes, which may have been renamed.
    pub fn follow(&mut self, key: &str, size: u64) {
        key.clone_into(&mut self.claim.key);
        self.claim.base = size;
    }

    /// Like [`Self::resize`], for a stream of small writes. It lags by less than 1 MiB, so resize it before the commit.
    pub fn advance(&mut self, size: u64) -> Result<(), ObjectError> {
        if size.saturating_sub(self.claim.size) < STEP_BYTES {
            return Ok(());
        }
        self.resize(size)
    }

    /// Releases what exceeds `size`.
    pub fn shrink(&mut self, size: u64) {
        self.claim.size = self.claim.size.min(size);
        if let Some(id) = self.id {
            self.reader.context().ledger().0.lock().claims.insert(id, self.claim.clone());
        }
    }

    /// Sets the size that the object or part will have. If that exceeds a quota, it fails and changes nothing.
    pub fn resize(&mut self, size: u64) -> Result<(), ObjectError> {
        if size <= self.claim.size {
            self.shrink(size);
            return Ok(());
        }

        let context = self.reader.context();
        let mut claim = Claim { size, ..self.claim.clone() };
        let quotas = self.reader.check_stored(&claim.bucket, [(claim.key.as_str(), Some(size))])?;
        if quotas.is_empty() && self.id.is_none() {
            self.claim = claim;
            return Ok(());
        }

        let mut state = context.ledger().0.lock();
        let id = *self.id.get_or_insert_with(|| {
            state.last_id += 1;
            state.last_id
        });
        claim.since = context.views.position(&context.tenant);
        let previous = state.claims.insert(id, claim.clone());

        let checked = quotas.iter().try_for_each(|quota| state.check(context, quota, 0, Some(&claim)));
        match (&checked, previous) {
            (Ok(()), _) => self.claim = claim,
            (Err(_), Some(previous)) => drop(state.claims.insert(id, previous)),
            (Err(_), None) => drop(state.claims.remove(&id)),
        }
        checked
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let Some(id) = self.id else {
            return;
        };
        let mut state = self.reader.context().ledger().0.lock();
        let Some(claim) = state.claims.remove(&id).filter(|claim| claim.part.is_some()) else {
            return;
        };

        // The part may have been stored.
        for (area, (bytes, _)) in &mut state.uploads {
            if area.contains(&claim.bucket, &claim.key) {
                *bytes = bytes.saturating_add(claim.size);
            }
        }
    }
}
