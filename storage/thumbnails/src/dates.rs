//! Lists the dates on which the photos and videos of a folder were taken.

use crate::cache::Key;
use crate::taken;
use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::panic::{AssertUnwindSafe, catch_unwind};
use stead_module::Failure;
use stead_module::api::{
    Access, ApiContext, ApiError, Authorizer, Endpoint, Extension, Json, Path, Query, Service, get,
};
use stead_module::auth::Caller;
use stead_module::space::Erasable;
use stead_objects::{ByteRange, ObjectError, Reader};
use stead_runtime::blocking;
use stead_view::{ListQuery, ObjectRecord};
use tokio::sync::Semaphore;

const PAGE_KEYS: usize = 200;
const CONCURRENT_FILES: usize = 2;
const MAX_CACHED: usize = 200_000;
const CHUNK_BYTES: u64 = 128 << 10;
/// The search in one file ends after so many chunks.
const MAX_CHUNKS: u32 = 6;
const EXTENSIONS: [&str; 12] =
    ["jpg", "jpeg", "heic", "heif", "hif", "avif", "png", "webp", "mp4", "m4v", "mov", "3gp"];

#[derive(Deserialize, JsonSchema)]
struct DatesQuery {
    /// The folder, with a trailing slash.
    #[serde(default)]
    prefix: String,
    /// `next` of the previous page.
    after: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct DatesTaken {
    /// RFC 3339 times by file name. A time has no offset if the camera has recorded none.
    dates: BTreeMap<String, String>,
    /// Null on the last page.
    next: Option<String>,
}

pub fn route() -> Endpoint {
    let summary = "Lists the dates on which the photos and videos in a folder were taken";
    get("/api/v1/dates-taken/{bucket}", "objects", summary, list)
        .access(Access::Authenticated)
        .for_tenants()
        .label("ListDatesTaken")
        .query::<DatesQuery>()
        .json::<DatesTaken>()
}

async fn list(
    api: ApiContext,
    Service(cache): Service<Dates>,
    caller: Caller,
    Extension(may): Extension<Authorizer>,
    Path(bucket): Path<String>,
    Query(DatesQuery { prefix, after }): Query<DatesQuery>,
) -> Result<Json<DatesTaken>, ApiError> {
    may.list(&bucket, &prefix, false)?;
    let query = ListQuery {
        prefix: prefix.clone(),
        after: after.map(|name| format!("{prefix}{name}")),
        delimiter: Some("/".into()),
        max: PAGE_KEYS,
    };
    let reader = Reader::new(api.read().clone());
    let (mut page, _) = reader.list(&caller.identity, &bucket, &query)?;
    page.objects.retain(|(key, record)| {
        let extension = key.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
        EXTENSIONS.contains(&extension.as_str())
            && may.read(&bucket, key, record).is_ok()
            && reader.check_key(record, None).is_ok()
    });
    let name = |key: &str| key.strip_prefix(&prefix).unwrap_or(key).to_owned();
    let find = async |(key, record): (String, ObjectRecord)| {
        let date = cache.get(&api, record).await;
        // One unreadable photo must not keep the others from being sorted.
        let date =
            date.inspect_err(|error| tracing::warn!(bucket, key, %error, "cannot read the date of a photo"));
        Some((name(&key), date.ok()??))
    };
    let found: Vec<_> = stream::iter(page.objects).map(find).buffered(CONCURRENT_FILES).collect().await;
    Ok(Json(DatesTaken {
        dates: found.into_iter().flatten().collect(),
        next: page.next.as_deref().map(name),
    }))
}

/// The dates that this node has read, by a hash of the content's key.
pub struct Dates {
    known: Mutex<HashMap<u64, Option<Box<str>>>>,
    readers: Semaphore,
}

impl Dates {
    pub fn new() -> Self {
        Self { known: Mutex::default(), readers: Semaphore::new(2 * CONCURRENT_FILES) }
    }

    async fn get(&self, api: &ApiContext, record: ObjectRecord) -> Result<Option<String>, ObjectError> {
        let id = self.known.lock().hasher().hash_one(Key::of(api, &record));
        if let Some(date) = self.known.lock().get(&id) {
            return Ok(date.as_deref().map(str::to_owned));
        }
        let _permit = self.readers.acquire().await;
        let mut file = ObjectFile {
            reader: Reader::new(api.read().clone()),
            record,
            position: 0,
            chunk: (0, Bytes::new()),
            chunks_read: 0,
            failure: None,
        };
        let search = move || {
            let date = catch_unwind(AssertUnwindSafe(|| taken::read(&mut BufReader::new(&mut file))));
            file.failure.map_or(Ok(date.unwrap_or_default()), Err)
        };
        let date = blocking(search).await?;
        let mut known = self.known.lock();
        if known.len() >= MAX_CACHED {
            known.clear();
        }
        known.insert(id, date.as_deref().map(Into::into));
        Ok(date)
    }
}

#[stead_module::async_trait]
impl Erasable for Dates {
    async fn erase(&self) -> Result<(), Failure> {
        self.known.lock().clear();
        Ok(())
    }
}

/// An object as a file that appears to end after [`MAX_CHUNKS`]. Blocking.
struct ObjectFile {
    reader: Reader,
    record: ObjectRecord,
    position: u64,
    /// The offset and bytes of the last chunk.
    chunk: (u64, Bytes),
    chunks_read: u32,
    failure: Option<ObjectError>,
}

impl Read for ObjectFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (start, bytes) = &self.chunk;
        if !(*start..start + bytes.len() as u64).contains(&self.position) {
            if self.position >= self.record.size || self.chunks_read == MAX_CHUNKS {
                return Ok(0);
            }
            self.chunks_read += 1;
            let range = ByteRange::From(self.position, Some(self.position + CHUNK_BYTES - 1));
            let read =
                async { self.reader.body(&self.record, Some(range), None).await?.body.into_bytes().await };
            match tokio::runtime::Handle::current().block_on(read) {
                Ok(bytes) => self.chunk = (self.position, bytes),
                Err(error) => return Err(io::Error::other(self.failure.insert(error).to_string())),
            }
        }
        let (start, bytes) = &self.chunk;
        let length = (&bytes[(self.position - start) as usize..]).read(buffer)?;
        self.position += length as u64;
        Ok(length)
    }
}

impl Seek for ObjectFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
            SeekFrom::End(offset) => self.record.size.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
