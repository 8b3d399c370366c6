//! Reads and writes a backup directory through the member that has it.
//!
//! Requests name the directory in sealed form, so a witness, which lacks the cluster's key, cannot make them.

use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_location::Location;
use stead_module::{Host, async_trait};
use stead_remote::{MAX_OBJECT_BYTES, Storage, StorageError, timeout_for};
use tokio::time::Instant;

const RPC_PREFIX: &[u8] = b"backup-directory\0";
const SEAL_PURPOSE: &str = "backup directory";

/// A member stops reading a request after 10 s, which is too short for a whole pack on a link between sites.
const CHUNK_BYTES: usize = 256 << 10;
/// Keeps a listing far below the limit on a message.
const PAGE_NAMES: usize = 100_000;
/// An upload without a new chunk for this long was abandoned.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
enum Request {
    Open { create: bool },
    Put { name: String, chunk: Chunk },
    Get { name: String, range: Option<Range<u64>> },
    Delete { name: String },
    List { directory: String, after: String },
}

/// A part of an object.
#[derive(Serialize, Deserialize)]
struct Chunk {
    upload: u64,
    offset: usize,
    bytes: Bytes,
    is_last: bool,
}

#[derive(Serialize, Deserialize)]
enum Response {
    Done,
    Object(Bytes),
    /// In order.
    Names {
        names: Vec<String>,
        is_last: bool,
    },
    NotFound,
}

/// Seals a path for a request to another member.
pub fn seal_path(host: &Host, path: &Path) -> String {
    let context = host.context();
    context.secrets.seal(SEAL_PURPOSE, &path.to_string_lossy(), &context.rng)
}

/// The inverse of [`seal_path`].
pub fn unseal_path(host: &Host, sealed: &str) -> Result<PathBuf, String> {
    let path = host.context().secrets.unseal(SEAL_PURPOSE, sealed);
    path.map(PathBuf::from).map_err(|error| error.to_string())
}

/// A backup directory on another member.
pub struct RelayedStorage {
    host: Host,
    node: NodeId,
    sealed_path: String,
}

impl RelayedStorage {
    /// Opens the directory of one kit. Without `create`, it must exist.
    pub async fn open(host: &Host, node: &NodeId, path: &Path, create: bool) -> Result<Self, StorageError> {
        let storage = Self { host: host.clone(), node: node.clone(), sealed_path: seal_path(host, path) };
        storage.call(Request::Open { create }).await?;
        Ok(storage)
    }

    fn failure(&self, error: impl std::fmt::Display) -> StorageError {
        StorageError::Failed(format!("node {}: {error}", self.host.cluster().display_name(&self.node)))
    }

    async fn request(&self, request: Request) -> Result<Response, StorageError> {
        let encoded = serde_ipld_dagcbor::to_vec(&(&self.sealed_path, request));
        let message = [RPC_PREFIX, &encoded.map_err(StorageError::failed)?].concat();

        // The mesh notices a dead member within seconds, so this limit is only for slow disks and links.
        let timeout = timeout_for(MAX_OBJECT_BYTES);
        let response = self.host.cluster().request_peer(&self.node, message.into(), timeout).await;
        let response = response.map_err(|error| self.failure(error))?;

        match serde_ipld_dagcbor::from_slice(&response).map_err(|error| self.failure(error))? {
            Response::NotFound => Err(StorageError::NotFound),
            response => Ok(response),
        }
    }

    async fn call(&self, request: Request) -> Result<(), StorageError> {
        match self.request(request).await? {
            Response::Done => Ok(()),
            _ => Err(self.failure("unexpected response")),
        }
    }
}

#[async_trait]
impl Storage for RelayedStorage {
    async fn put(&self, name: &str, mut bytes: Bytes) -> Result<(), StorageError> {
        let upload = self.host.context().rng.below(u64::MAX);
        let size = bytes.len();

        loop {
            let offset = size - bytes.len();
            let part = bytes.split_to(bytes.len().min(CHUNK_BYTES));
            let chunk = Chunk { upload, offset, bytes: part, is_last: bytes.is_empty() };
            self.call(Request::Put { name: name.to_owned(), chunk }).await?;

            if bytes.is_empty() {
                return Ok(());
            }
        }
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        match self.request(Request::Get { name: name.to_owned(), range }).await? {
            Response::Object(bytes) => Ok(bytes),
            _ => Err(self.failure("unexpected response")),
        }
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        self.call(Request::Delete { name: name.to_owned() }).await
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        let mut all: Vec<String> = Vec::new();
        loop {
            let after = all.last().cloned().unwrap_or_default();
            let response = self.request(Request::List { directory: directory.to_owned(), after }).await?;
            let Response::Names { names, is_last } = response else {
                return Err(self.failure("unexpected response"));
            };

            all.extend(names);
            if is_last {
                return Ok(all);
            }
        }
    }
}

/// The unfinished uploads, each with the time of its last chunk.
#[derive(Default)]
struct Uploads(HashMap<u64, (Instant, Vec<u8>)>);

impl Uploads {
    /// Returns the object once it is complete.
    fn add(&mut self, chunk: Chunk, now: Instant) -> Result<Option<Bytes>, StorageError> {
        self.0.retain(|_, (updated, _)| now.duration_since(*updated) < UPLOAD_TIMEOUT);

        // After a restart or a timeout, the earlier chunks are gone, and the rest must not pass for the object.
        let mut object = self.0.remove(&chunk.upload).map(|(_, object)| object).unwrap_or_default();
        if object.len() != chunk.offset {
            return Err(StorageError::failed("the upload was interrupted"));
        }
        if object.len() + chunk.bytes.len() > MAX_OBJECT_BYTES {
            return Err(StorageError::failed("the object is too large"));
        }

        object.extend_from_slice(&chunk.bytes);
        if chunk.is_last {
            return Ok(Some(object.into()));
        }
        self.0.insert(chunk.upload, (now, object));
        Ok(None)
    }
}

struct Server {
    host: Host,
    uploads: Mutex<Uploads>,
}

/// Serves this node's backup directories to the other members.
pub fn serve(host: &Host) {
    let server = Arc::new(Server { host: host.clone(), uploads: Mutex::default() });

    host.registry().add_binary_rpc(host.name(), RPC_PREFIX.to_vec(), move |message| {
        let server = server.clone();
        let decoded = serde_ipld_dagcbor::from_slice::<(String, Request)>(message);

        async move {
            let (sealed_path, request) = decoded.map_err(|error| error.to_string())?;
            let path = unseal_path(&server.host, &sealed_path)?;

            let response = match server.respond(&path, request).await {
                Err(StorageError::NotFound) => Response::NotFound,
                result => result.map_err(|error| error.to_string())?,
            };
            serde_ipld_dagcbor::to_vec(&response).map(Bytes::from).map_err(|error| error.to_string())
        }
        .boxed()
    });
}

impl Server {
    /// Each request opens the directory again, so that it notices a disk that was unmounted.
    async fn open(&self, path: &Path, create: bool) -> Result<Arc<dyn Storage>, StorageError> {
        let (root, prefix) =
            path.parent().zip(path.file_name()).ok_or_else(|| StorageError::failed("invalid directory"))?;
        if create {
            let separate = stead_node::backup::check_separate(root, self.host.data());
            separate.map_err(|failure| StorageError::Failed(failure.message))?;
        }

        let location = Location::Dir { path: root.to_owned() };
        location.open(crate::NAME, &prefix.to_string_lossy(), create, self.host.tasks()).await
    }

    async fn respond(&self, path: &Path, request: Request) -> Result<Response, StorageError> {
        match request {
            Request::Open { create } => self.open(path, create).await.map(|_| Response::Done),
            Request::Put { name, chunk } => {
                let object = self.uploads.lock().add(chunk, Instant::now())?;
                if let Some(object) = object {
                    self.open(path, false).await?.put(&name, object).await?;
                }
                Ok(Response::Done)
            }
            Request::Get { name, range } => {
                self.open(path, false).await?.get(&name, range).await.map(Response::Object)
            }
            Request::Delete { name } => {
                self.open(path, false).await?.delete(&name).await.map(|()| Response::Done)
            }
            Request::List { directory, after } => {
                let mut names = self.open(path, false).await?.list(&directory).await?;
                names.retain(|name| *name > after);
                names.sort_unstable();

                let is_last = names.len() <= PAGE_NAMES;
                names.truncate(PAGE_NAMES);
                Ok(Response::Names { names, is_last })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(upload: u64, offset: usize, text: &'static str, is_last: bool) -> Chunk {
        Chunk { upload, offset, bytes: Bytes::from(text), is_last }
    }

    #[test]
    fn an_object_needs_all_its_chunks() {
        let now = Instant::now();
        let mut uploads = Uploads::default();

        assert_eq!(uploads.add(chunk(1, 0, "ab", false), now).unwrap(), None);
        assert_eq!(uploads.add(chunk(2, 0, "xy", false), now).unwrap(), None);
        assert_eq!(uploads.add(chunk(1, 2, "c", true), now).unwrap(), Some(Bytes::from("abc")));

        assert!(uploads.add(chunk(3, 2, "c", true), now).is_err());
        assert!(uploads.add(chunk(2, 2, "z", true), now + UPLOAD_TIMEOUT).is_err());
        assert!(uploads.0.is_empty());
    }
}
