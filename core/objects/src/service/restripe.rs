//! Converts stored objects to and from erasure coding after a bucket's redundancy changes.
//!
//! The leader does this, and restarts interrupted conversions. Objects stay readable and keep their CIDs, because their
//! data blocks do not change. Past states that are no longer versions are not converted.

use super::{Editor, ObjectError, Objects, bucket_redundancy};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stead_block::extents::{Extents, is_tree};
use stead_block::stripe::{self, Scheme};
use stead_block::unixfs::LEAF_BYTES;
use stead_block::{Block, BlockError, BlockStore, Durability, Redundancy};
use stead_event::body::ObjectStriped;
use stead_event::{Cid, Via, cids};
use stead_log::Precondition;
use stead_runtime::blocking;
use stead_view::{ObjectRecord, VersionEntry, VersionQuery};
use tokio::time::Instant;

/// The poll interval for bucket changes.
const TICK: Duration = Duration::from_secs(5);
/// The interval of full passes, which retry failed conversions.
const FULL_PASS_INTERVAL: Duration = Duration::from_secs(3600);
/// Versions that are looked at in one go.
const PAGE: usize = 1000;
/// Leaves that are read in one batch.
const READ_LEAVES: usize = 4;
/// Smaller blocks of an extent tree are replicated, because parity is as large as the largest block of its stripe.
const MIN_CODED_BYTES: usize = LEAF_BYTES / 2;

/// Bytes a second at most, as that is now.
type Rate = Arc<dyn Fn() -> u64 + Send + Sync>;

/// The data blocks of a file, by how an erasure-coded bucket keeps them.
#[derive(Default)]
struct DataBlocks {
    coded: Vec<Cid>,
    replicated: Vec<Cid>,
}

impl DataBlocks {
    /// Blocking.
    fn of(store: &BlockStore, root: Cid, size: u64) -> Result<Self, BlockError> {
        let (mut blocks, mut seen) = (Self::default(), HashSet::new());
        for extent in Extents::new(|cid: &Cid| store.read(cid), root, size, 0..size) {
            let Some(slice) = extent?.slice().copied() else {
                continue;
            };
            let cid = slice.cid();
            match is_tree(&root) {
                true if !seen.insert(cids::digest(&cid)) => {}
                true if (slice.size as usize) < MIN_CODED_BYTES => blocks.replicated.push(cid),
                _ => blocks.coded.push(cid),
            }
        }
        Ok(blocks)
    }
}

/// The background worker that converts buckets.
pub struct Restriping {
    objects: Objects,
    bytes_per_second: Rate,
    /// An object could not be converted.
    incomplete: AtomicBool,
}

impl Restriping {
    /// Creates a worker with a limit on the bytes read per second.
    pub fn new(
        objects: impl Into<Objects>,
        bytes_per_second: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        Self {
            objects: objects.into(),
            bytes_per_second: Arc::new(bytes_per_second),
            incomplete: AtomicBool::new(false),
        }
    }

    /// Whenever a bucket was configured, and now and then; for ever.
    pub async fn run(self) {
        let mut done: Option<(u64, Instant)> = None;
        // The log position of the last pass, if that left nothing to retry.
        let mut complete_at = None;
        loop {
            tokio::time::sleep(TICK).await;
            let context = self.objects.context();
            if !context.is_leader() {
                done = None;
                continue;
            }
            let revision = context.views.configured();
            let position = context.views.position(&context.tenant);
            if done.is_some_and(|(of, at)| {
                of == revision && (at.elapsed() < FULL_PASS_INTERVAL || complete_at == Some(position))
            }) {
                continue;
            }
            self.incomplete.store(false, Ordering::Relaxed);
            let result = self.pass().await;
            complete_at = (result.is_ok() && !self.incomplete.load(Ordering::Relaxed)).then_some(position);
            match result {
                Ok(0) => {}
                Ok(changed) => tracing::info!(changed, "converted objects to their bucket's redundancy"),
                Err(error) => {
                    tracing::warn!(%error, "cannot convert all objects to their bucket's redundancy")
                }
            }
            done = Some((revision, Instant::now()));
        }
    }

    /// Visits all buckets once, and returns the number of converted versions. Skips versions that cannot be converted
    /// now.
    pub async fn pass(&self) -> Result<u64, ObjectError> {
        let names = self.objects.context().views.names()?;
        let mut changed = 0;
        for (bucket, _) in names.buckets()? {
            let scheme = match bucket_redundancy(&names, &bucket)? {
                Some(Redundancy::Erasure(scheme)) => Some(scheme),
                _ => None,
            };
            changed += self.bucket(&bucket, scheme).await?;
        }
        Ok(changed)
    }

    async fn bucket(&self, bucket: &str, scheme: Option<Scheme>) -> Result<u64, ObjectError> {
        let mut query = VersionQuery { max: PAGE, ..VersionQuery::default() };
        let mut changed = 0;
        loop {
            let names = self.objects.context().views.names()?;
            let page = names.list_versions(bucket, &query)?;
            drop(names);
            for VersionEntry { key, record, .. } in page.versions {
                match self.version(bucket, &key, &record, scheme).await {
                    Ok(true) => changed += 1,
                    Ok(false) => {}
                    Err(error) => {
                        self.incomplete.store(true, Ordering::Relaxed);
                        tracing::warn!(bucket, key, %error, "cannot convert the object; keeping its current redundancy")
                    }
                }
            }
            let Some((key, version)) = page.next else {
                return Ok(changed);
            };
            (query.key_marker, query.version_marker) = (Some(key), version);
            tokio::task::yield_now().await;
        }
    }

    /// Converts one version. Returns false if it needed no change.
    async fn version(
        &self,
        bucket: &str,
        key: &str,
        record: &ObjectRecord,
        scheme: Option<Scheme>,
    ) -> Result<bool, ObjectError> {
        let Some(cid) = record.cid else {
            return Ok(false);
        };
        let stores = self.objects.context().stores();
        let is_external = || stores.is_some_and(|stores| stores.is_external(bucket, record.seq));
        // A truncated file can have one leaf that is still in a stripe.
        let is_large = record.size > LEAF_BYTES as u64 || record.stripes.is_some();
        let wanted = scheme.filter(|_| is_large && !is_external());
        if self.listed(record.stripes)? == wanted && !self.has_outgrown_stripes(cid, record).await? {
            return Ok(false);
        }
        if record.stripes.is_none() && is_tree(&cid) && self.blocks(cid, record.size).await?.coded.len() < 2 {
            return Ok(false);
        }
        let (stripes, pin) = match wanted {
            None if is_external() => (None, None),
            // GC may delete the old parity as soon as the event commits, so the new replicas or parity come first.
            _ => {
                let durability =
                    wanted.map_or_else(Durability::default, |scheme| Redundancy::Erasure(scheme).into());
                let blocks = self.blocks(cid, record.size).await?;
                // A small block may so far have depended on a stripe.
                let (_, replicas) = self.rewrite(&blocks.replicated, Durability::default()).await?;
                let (stripes, pin) = self.rewrite(&blocks.coded, durability).await?;
                (stripes, Some((replicas, pin)))
            }
        };
        if stripes == record.stripes {
            return Ok(false);
        }
        let version = record.version_id().to_owned();
        let require = vec![Precondition::VersionExists {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            version: version.clone(),
        }];
        let striped = ObjectStriped {
            bucket: bucket.to_owned(),
            cid,
            key: key.to_owned(),
            stripes,
            version: Some(version),
            via: Via { protocol: "stripes".into(), ..Via::default() },
        };
        let who = stead_auth::Identity::local(&stead_event::Principal::node().0);
        let appended = self.objects.append_one(&who, require, striped).await;
        drop(pin);
        match appended {
            // Deleted meanwhile.
            Err(ObjectError::NoSuchVersion { .. }) => Ok(false),
            appended => appended.map(|_| true),
        }
    }

    /// Whether edits have left more than an eighth of a file's leaves replicated; a last leaf often is. An extent tree
    /// also qualifies if as many blocks of its stripes are unused.
    async fn has_outgrown_stripes(&self, root: Cid, record: &ObjectRecord) -> Result<bool, ObjectError> {
        let Some(list) = record.stripes.filter(|_| Editor::wrote(record) || is_tree(&root)) else {
            return Ok(false);
        };
        let (store, blocks) = (self.objects.context().store.clone(), self.blocks(root, record.size).await?);
        blocking(move || {
            let (used, mut striped) =
                (blocks.coded.iter().map(cids::digest).collect::<HashSet<_>>(), HashSet::new());
            stripe::each(list, &mut |cid| store.read(cid), &mut |_, stripe| {
                striped.extend(stripe.data.iter().map(|(leaf, _)| cids::digest(leaf)));
            })?;
            let limit = 1 + used.len() / 8;
            Ok(used.difference(&striped).count() > limit
                || is_tree(&root) && striped.difference(&used).count() > limit)
        })
        .await
    }

    async fn blocks(&self, root: Cid, size: u64) -> Result<DataBlocks, ObjectError> {
        let store = self.objects.context().store.clone();
        Ok(blocking(move || DataBlocks::of(&store, root, size)).await?)
    }

    /// The scheme of a list of stripes.
    fn listed(&self, stripes: Option<Cid>) -> Result<Option<Scheme>, ObjectError> {
        let Some(list) = stripes else { return Ok(None) };
        let bytes = self.objects.context().store.read(&list)?;
        Ok(stripe::read_list(&list, &bytes).map(|(scheme, _)| scheme))
    }

    async fn rewrite(
        &self,
        blocks: &[Cid],
        durability: Durability,
    ) -> Result<(Option<Cid>, stead_block::Pin), ObjectError> {
        let store = self.objects.context().store.clone();
        let (began, mut bytes) = (Instant::now(), 0);
        let mut writer = store.writer_for(durability);
        for some in blocks.chunks(READ_LEAVES) {
            let (names, reading) = (some.to_vec(), store.clone());
            let read = move || {
                let block = |cid: Cid| reading.read(&cid).map(|bytes| Block { cid, bytes });
                names.into_iter().map(block).collect::<Result<Vec<_>, _>>()
            };
            for block in blocking(read).await? {
                bytes += block.bytes.len() as u64;
                writer.write(block).await?;
            }
            let due = Duration::from_secs_f64(bytes as f64 / (self.bytes_per_second)().max(1) as f64);
            tokio::time::sleep_until(began + due).await;
        }
        let written = writer.finish().await?;
        Ok((written.stripes, written.pin))
    }
}
