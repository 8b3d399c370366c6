//! Reads images, schedules their decoding and caches the results.

use crate::cache::{Cache, Key};
use crate::decode::{self, Reason};
use crate::external::Decoder;
use crate::render::{self, Size};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::codes::{self, Code};
use stead_module::space::Erasable;
use stead_module::{Failure, Host, health};
use stead_objects::{ByteRange, ObjectError, Reader};
use stead_runtime::{Clock, blocking};
use stead_sandbox as sandbox;
use stead_view::ObjectRecord;
use tokio::sync::{Notify, Semaphore};

const MAX_FILE_BYTES: u64 = 50 << 20;
/// The start of a file, which identifies its format and has a camera's metadata.
const HEAD_BYTES: u64 = 256 << 10;
const CONCURRENT_DECODES: usize = 2;
const CONCURRENT_HEADS: usize = 4;
const JPEG_TIMEOUT: Duration = Duration::from_secs(20);
/// Also ends a program that waits instead of computing.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(60);
/// An unused thumbnail stays in memory for one or two of these intervals.
const ROTATION_INTERVAL: Duration = Duration::from_secs(15 * 60);

#[derive(Clone)]
pub enum Thumbnail {
    Embedded(Bytes),
    Decoded(Bytes),
    Placeholder(Reason),
    /// A placeholder, because this Debian package is not installed.
    NeedsPackage(&'static str),
}

pub struct Thumbnails {
    cache: Mutex<Cache>,
    inserted: Notify,
    /// Separate from `decodes`, so that embedded previews do not wait for whole photos.
    heads: Arc<Semaphore>,
    decodes: Arc<Semaphore>,
    /// The programs that a request has needed and not found.
    missing: Mutex<BTreeSet<&'static str>>,
    clock: Clock,
    created: Family<[(&'static str, &'static str); 1], Counter>,
    cache_hits: Counter,
    cache_bytes: Gauge,
}

impl Thumbnails {
    pub fn new(host: &Host) -> Self {
        let this = Self {
            cache: Mutex::default(),
            inserted: Notify::new(),
            heads: Arc::new(Semaphore::new(CONCURRENT_HEADS)),
            decodes: Arc::new(Semaphore::new(CONCURRENT_DECODES)),
            missing: Mutex::default(),
            clock: host.context().clock.clone(),
            created: Family::default(),
            cache_hits: Counter::default(),
            cache_bytes: Gauge::default(),
        };
        host.context().metrics.register(host.name(), |registry| {
            registry.register("created", "Thumbnails and placeholders created", this.created.clone());
            registry.register("cache_hits", "Thumbnails served from memory", this.cache_hits.clone());
            registry.register("cache_bytes", "Size of the thumbnail cache", this.cache_bytes.clone());
        });
        this
    }

    /// The thumbnail of an object that the caller may read. Read errors are not cached.
    pub async fn get(
        self: Arc<Self>,
        reader: &Reader,
        record: &ObjectRecord,
        key: Key,
    ) -> Result<Thumbnail, ObjectError> {
        let full =
            Key { size: if key.size == Size::Quick { Size::Thumbnail } else { key.size }, ..key.clone() };
        if let Some(thumbnail) = self.cached(&full).or_else(|| self.cached(&key)) {
            return Ok(thumbnail);
        }
        if record.size == 0 {
            return Ok(self.store(full, Thumbnail::Placeholder(Reason::Unsupported)));
        }
        let permit = self.heads.clone().acquire_owned().await;
        let range = ByteRange::From(0, Some(HEAD_BYTES - 1));
        let head = reader.body(record, Some(range), None).await?.body.into_bytes().await?;
        if !decode::is_supported(&head) {
            drop(permit);
            return match Decoder::of(&head) {
                Some(Decoder::Heif) if record.size > MAX_FILE_BYTES => {
                    Ok(self.store(full, Thumbnail::Placeholder(Reason::TooLarge)))
                }
                Some(decoder) => self.decode_with(decoder, reader, record, full).await,
                None => Ok(self.store(full, Thumbnail::Placeholder(Reason::Unsupported))),
            };
        }
        let wants_embedded = key.size == Size::Quick;
        let embedded = blocking(move || {
            let _permit = permit;
            wants_embedded.then(|| guarded(|| render::embedded(&head)).ok())?
        });
        match embedded.await {
            Some(jpeg) => Ok(self.store(key, Thumbnail::Embedded(jpeg))),
            None if record.size > MAX_FILE_BYTES => {
                Ok(self.store(full, Thumbnail::Placeholder(Reason::TooLarge)))
            }
            None => self.decode(reader, record, full).await,
        }
    }

    async fn decode(
        self: Arc<Self>,
        reader: &Reader,
        record: &ObjectRecord,
        key: Key,
    ) -> Result<Thumbnail, ObjectError> {
        let permit = self.decodes.clone().acquire_owned().await;
        // Another request may have decoded the image meanwhile.
        if let Some(thumbnail) = self.cached(&key) {
            return Ok(thumbnail);
        }
        let file = reader.body(record, None, None).await?.body.into_bytes().await?;
        // The thread owns the permit and stores the result, because it continues if the client disconnects.
        let work = move || {
            let (_permit, deadline) = (permit, self.clock.instant() + JPEG_TIMEOUT);
            let jpeg = guarded(|| render::thumbnail(&file, key.size, &|| self.clock.instant() > deadline));
            self.store(key, jpeg.map_or_else(Thumbnail::Placeholder, Thumbnail::Decoded))
        };
        Ok(blocking(work).await)
    }

    /// Like [`Self::decode`], with another program. Only results that depend on the file are cached.
    async fn decode_with(
        self: Arc<Self>,
        decoder: Decoder,
        reader: &Reader,
        record: &ObjectRecord,
        key: Key,
    ) -> Result<Thumbnail, ObjectError> {
        let Some(program) = sandbox::find(decoder.program()) else {
            self.missing.lock().insert(decoder.program());
            return Ok(Thumbnail::NeedsPackage(decoder.program()));
        };
        let permit = self.decodes.clone().acquire_owned().await;
        if let Some(thumbnail) = self.cached(&key) {
            return Ok(thumbnail);
        }
        let mut parts = Vec::new();
        for range in decoder.ranges(record.size).into_iter().filter(|range| !range.is_empty()) {
            let opened = reader.body(record, Some(ByteRange::From(range.start, Some(range.end - 1))), None);
            parts.push((range.start, opened.await?.body.into_bytes().await?));
        }
        let work = move || {
            let (_permit, file) = (permit, sandbox::memory_file()?);
            for (offset, bytes) in parts {
                file.write_all_at(&bytes, offset)?;
            }
            let deadline = self.clock.instant() + PROGRAM_TIMEOUT;
            let png = decoder.decode(&program, file, key.size, &|| self.clock.instant() > deadline)?;
            let jpeg = png.and_then(|png| guarded(|| render::thumbnail(&png, key.size, &|| false)));
            Ok::<_, std::io::Error>(
                self.store(key, jpeg.map_or_else(Thumbnail::Placeholder, Thumbnail::Decoded)),
            )
        };
        Ok(blocking(work).await.unwrap_or_else(|error| {
            tracing::warn!(program = decoder.program(), %error, "cannot create a thumbnail");
            Thumbnail::Placeholder(Reason::Unsupported)
        }))
    }

    /// Names the packages that users' files have needed.
    pub fn checks(&self) -> Vec<(Code, health::Check)> {
        let mut missing = self.missing.lock();
        missing.retain(|program| sandbox::find(program).is_none());
        let packages = Vec::from_iter(missing.iter().copied()).join(" ");
        // The packages are optional, so a warning would make a healthy node look degraded.
        let message =
            format!("some photos or videos have no thumbnails; for those, run `sudo apt install {packages}`");
        let advice = || (codes::START, health::ok("thumbnails", message));
        Vec::from_iter((!packages.is_empty()).then(advice))
    }

    fn cached(&self, key: &Key) -> Option<Thumbnail> {
        let thumbnail = self.cache.lock().get(key)?;
        self.cache_hits.inc();
        Some(thumbnail)
    }

    fn store(&self, key: Key, thumbnail: Thumbnail) -> Thumbnail {
        let result = match &thumbnail {
            Thumbnail::Embedded(_) => "embedded",
            Thumbnail::Decoded(_) => "decoded",
            Thumbnail::Placeholder(reason) => reason.as_str(),
            Thumbnail::NeedsPackage(_) => Reason::Unsupported.as_str(),
        };
        self.created.get_or_create(&[("result", result)]).inc();
        self.change_cache(|cache| cache.insert(key, thumbnail.clone()));
        self.inserted.notify_one();
        thumbnail
    }

    fn change_cache(&self, change: impl FnOnce(&mut Cache)) {
        let mut cache = self.cache.lock();
        change(&mut cache);
        self.cache_bytes.set(cache.bytes() as i64);
    }

    /// Frees unused thumbnails. It sets no timer while the cache is empty.
    pub async fn expire(self: Arc<Self>) {
        loop {
            self.inserted.notified().await;
            while self.cache_bytes.get() > 0 {
                tokio::time::sleep(ROTATION_INTERVAL).await;
                self.change_cache(Cache::rotate);
            }
        }
    }
}

#[stead_module::async_trait]
impl Erasable for Thumbnails {
    async fn erase(&self) -> Result<(), Failure> {
        self.change_cache(|cache| *cache = Cache::default());
        Ok(())
    }
}

/// Treats a decoder's panic as a damaged image.
fn guarded(work: impl FnOnce() -> Result<Bytes, Reason>) -> Result<Bytes, Reason> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or(Err(Reason::Damaged))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decoder_panic_becomes_a_placeholder() {
        let result = guarded(|| std::panic::resume_unwind(Box::new("index out of bounds")));
        assert_eq!(result, Err(Reason::Damaged));
    }
}
