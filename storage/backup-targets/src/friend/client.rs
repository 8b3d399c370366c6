//! A friend as object storage.

use super::{Address, MAX_MESSAGE_BYTES, Request, Response};
use bytes::Bytes;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use stead_cluster::{Guest, Ticket};
use stead_event::NodeId;
use stead_module::async_trait;
use stead_remote::{MAX_OBJECT_BYTES, Storage, StorageError, timeout_for};
use stead_runtime::Tasks;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// Stops a host from filling this node's memory. With 8 MiB packs it allows 30 TiB.
const MAX_NAMES: usize = 4_000_000;
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);

pub struct FriendStorage {
    address: Address,
    /// Whether reads include the objects that the host retains after their deletion.
    deleted: bool,
    tasks: Tasks,
    guest: Mutex<Option<Arc<Guest>>>,
}

fn unexpected() -> StorageError {
    StorageError::failed("the friend sent an invalid response")
}

impl FriendStorage {
    pub fn new(address: Address, deleted: bool, tasks: Tasks) -> Self {
        Self { address, deleted, tasks, guest: Mutex::default() }
    }

    async fn connect(&self) -> io::Result<Arc<Guest>> {
        let mut guest = self.guest.lock().await;
        if let Some(guest) = guest.as_ref().filter(|guest| guest.is_open()) {
            return Ok(guest.clone());
        }
        let mut addresses = Vec::new();
        for host in self.address.hosts.iter().take(16) {
            if let Ok(Ok(found)) = timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(host)).await {
                addresses.extend(found);
            }
        }
        if addresses.is_empty() && self.address.relay.is_none() {
            return Err(io::Error::other("its address is not a HOST:PORT that resolves"));
        }
        let host = Ticket { node: NodeId::from_public_key(&self.address.node), addresses };
        Ok(guest
            .insert(Guest::connect(&host, self.address.relay.as_ref(), self.tasks.clone()).await?)
            .clone())
    }

    async fn exchange(
        &self,
        guest: &Guest,
        request: &Request,
        object: Option<&Bytes>,
    ) -> io::Result<Response> {
        let mut stream = guest.open().await?;
        stream.write(&(self.address.token, request)).await?;
        // A host that refuses does not read the object, and its response says why.
        if let Some(object) = object {
            let _ = stream.write(object).await;
        }
        stream.read(MAX_MESSAGE_BYTES).await
    }

    /// Every request can be repeated safely, so a lost connection is retried.
    pub(super) async fn request(
        &self,
        request: Request,
        object: Option<Bytes>,
    ) -> Result<Response, StorageError> {
        let mut attempts = 1..3;
        let response = loop {
            let guest = self.connect().await;
            let guest =
                guest.map_err(|error| StorageError::Failed(format!("cannot reach the friend: {error}")))?;
            match timeout(timeout_for(MAX_OBJECT_BYTES), self.exchange(&guest, &request, object.as_ref()))
                .await
            {
                Ok(Ok(response)) => break response,
                Ok(Err(_)) if attempts.next().is_some() => {}
                Ok(Err(error)) => {
                    return Err(StorageError::Failed(format!(
                        "the connection to the friend failed: {error}"
                    )));
                }
                Err(_) => return Err(StorageError::failed("the friend did not respond in time")),
            }
        };
        match response {
            Response::NotFound => Err(StorageError::NotFound),
            Response::Refused(why) => {
                let why: String = why.chars().filter(|c| !c.is_control()).take(300).collect();
                Err(StorageError::Failed(format!("the friend refused: {why}")))
            }
            response => Ok(response),
        }
    }

    pub(super) async fn call(&self, request: Request, object: Option<Bytes>) -> Result<(), StorageError> {
        matches!(self.request(request, object).await?, Response::Done).then_some(()).ok_or_else(unexpected)
    }
}

#[async_trait]
impl Storage for FriendStorage {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        self.call(Request::Put { name: name.into() }, Some(bytes)).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        let range = range.map(|range| (range.start, range.end));
        match self.request(Request::Get { name: name.into(), range, deleted: self.deleted }, None).await? {
            Response::Object(bytes) => Ok(bytes),
            _ => Err(unexpected()),
        }
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        self.call(Request::Delete { name: name.into() }, None).await
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        let mut names: Vec<String> = Vec::new();
        while names.len() < MAX_NAMES {
            let (directory, after) = (directory.to_owned(), names.last().cloned().unwrap_or_default());
            match self.request(Request::List { directory, after, deleted: self.deleted }, None).await? {
                Response::Names(page) if page.is_empty() => return Ok(names),
                Response::Names(page) if page.iter().all(|name| super::files::is_name(name)) => {
                    names.extend(page)
                }
                _ => break,
            }
        }
        Err(unexpected())
    }
}
