//! Default implementations of the optional [`Backend`] methods, built on the required ones.

use super::{Backend, Key, Pins, Sweep, SyncMode, Upload};
use crate::error::{HASH_MISMATCH, NO_PACK};
use crate::{BlockError, Damage, Evicted, ScrubOptions, ScrubProgress, ScrubReport};
use bytes::Bytes;
use std::sync::Arc;
use stead_event::cids;
use stead_runtime::{Clock, Shutdown};

const PAGE_KEYS: usize = 1024;

pub(super) struct PutUpload<B: ?Sized>(pub Arc<B>);

impl<B: Backend + ?Sized> Upload for PutUpload<B> {
    fn put(&mut self, key: Key, bytes: &Bytes, stored_at: u64) -> Result<(), BlockError> {
        self.0.put(&[(key, bytes)], stored_at)
    }

    fn commit(&mut self) -> Result<(), BlockError> {
        self.0.sync(SyncMode::Data)
    }
}

/// Visits keys while `visit` returns `true`. Returns whether it reached the end.
fn for_each_key(
    backend: &(impl Backend + ?Sized),
    mut visit: impl FnMut(&Key) -> Result<bool, BlockError>,
) -> Result<bool, BlockError> {
    let mut page = backend.list(None, PAGE_KEYS)?;
    while let Some(&last) = page.last() {
        for key in &page {
            if !visit(key)? {
                return Ok(false);
            }
        }
        page = backend.list(Some(last), PAGE_KEYS)?;
    }
    Ok(true)
}

pub(super) fn sweep(backend: &(impl Backend + ?Sized), sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
    for_each_key(backend, |key| {
        if backend.stored_at(key)?.is_some_and(|time| !sweep.retains(key, time)) {
            let size = backend.head(key)?.map_or(0, |info| info.size);
            sweep.delete(key, size, || backend.delete(key).map(drop))?;
        }
        Ok(true)
    })?;
    sweep.report.freed_bytes = sweep.report.deleted_bytes;
    Ok(())
}

pub(super) fn evict(
    backend: &(impl Backend + ?Sized),
    keys: &[Key],
    pins: &Pins,
) -> Result<Evicted, BlockError> {
    let mut count = 0;
    for key in keys {
        count += u64::from(pins.unless_pinned(key, || backend.delete(key)).unwrap_or(Ok(false))?);
    }
    Ok(Evicted::new(move || Ok(count)))
}

pub(super) fn scrub(
    backend: &(impl Backend + ?Sized),
    options: &ScrubOptions,
    progress: &mut dyn FnMut(ScrubProgress),
) -> Result<ScrubReport, BlockError> {
    let (started, total_bytes) = (Clock::system().instant(), backend.stat().bytes);
    let mut report = ScrubReport::default();
    report.complete = for_each_key(backend, |key| {
        let problem = match backend.get(key) {
            Ok(bytes) => {
                report.bytes += bytes.len() as u64;
                (!cids::verify(&key.cid(), &bytes)).then_some(HASH_MISMATCH)
            }
            // Deleted since it was listed.
            Err(BlockError::NotFound(_)) => return Ok(true),
            Err(BlockError::Damaged { why, .. }) => Some(why),
            Err(error) => return Err(error),
        };
        report.blocks += 1;
        report.damaged.extend(problem.map(|why| Damage {
            cid: Some(key.cid()),
            pack: NO_PACK,
            offset: 0,
            why,
        }));
        progress(ScrubProgress { blocks: report.blocks, bytes: report.bytes, total_bytes });
        options.throttle(report.bytes, started.elapsed());
        Ok(!options.shutdown.as_ref().is_some_and(Shutdown::is_set))
    })?;
    Ok(report)
}
