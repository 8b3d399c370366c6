//! Sends single requests to a node, and classifies their failures.

use crate::shared::{self, NO_CLIENT};
use bytes::Bytes;
use http::Method;
use http::header::CONTENT_LENGTH;
use serde::de::DeserializeOwned;
use stead_cli::client::{self, Client, Url};
use stead_files::wire::{self, Request};
use stead_files::{CLIENT_HEADER, ErrorKind, MOUNT_USER_HEADER};
use stead_module::{Failure, codes};

/// One bucket at one node.
pub struct Connection {
    client: Client,
    url: Url,
    /// The mount's only user, unless that is root, whom the kernel refuses nothing.
    only_user: Option<u32>,
}

impl Connection {
    pub fn new(client: Client, bucket: &str, allow_other: bool) -> Self {
        let url = Url::new("/api/v1/files").segment(bucket);
        let uid = rustix::process::geteuid();
        let only_user = (!allow_other && !uid.is_root()).then(|| uid.as_raw());
        Self { client, url, only_user }
    }

    /// Returns the encoded response.
    pub async fn send(&self, request: &Request) -> Result<Bytes, Failure> {
        let frames = wire::encode_request(request)?;
        let len: usize = frames.iter().map(Bytes::len).sum();
        // Only a body of one frame can be signed.
        let body = match &frames[..] {
            [only] => client::bytes_body(only.clone()),
            _ => client::streamed(futures::stream::iter(frames.into_iter().map(Ok))),
        };
        let mut request = client::request(Method::POST, self.url.clone(), body)?;
        request.headers_mut().insert(CONTENT_LENGTH, len.into());
        if shared::client() != NO_CLIENT {
            request.headers_mut().insert(CLIENT_HEADER, shared::client().into());
        }
        if let Some(uid) = self.only_user {
            request.headers_mut().insert(MOUNT_USER_HEADER, uid.into());
        }
        client::read_bytes(self.client.send(request).await?).await
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &'static str) -> Result<T, Failure> {
        // Boxed, so that it does not enlarge the task of every request.
        Box::pin(self.client.get(Url::new(path))).await
    }
}

pub fn kind_of(failure: &Failure) -> ErrorKind {
    let is_any = |list: &[codes::Code]| list.iter().any(|code| failure.is(*code));
    match () {
        () if is_any(&[codes::ACCESS_DENIED, codes::UNKNOWN_KEY]) => ErrorKind::Denied,
        // A proxy reports a stopped node as a protocol error.
        () if is_any(&[
            codes::NOT_RUNNING,
            codes::UNAVAILABLE,
            codes::BUSY,
            codes::PROTOCOL,
            codes::MODULE_DISABLED,
        ]) =>
        {
            ErrorKind::Unavailable
        }
        () => ErrorKind::Io,
    }
}
