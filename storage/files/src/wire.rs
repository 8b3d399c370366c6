//! The protocol between `stead mount` and a node: one DAG-CBOR request per `POST /api/v1/files/BUCKET`.
//!
//! The response is a [`Result`](crate::Result) of the type that the [`Share`](crate::Share) method returns.

use crate::{Change, ErrorKind, LockRequest, NewFile, Node, Result};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The most bytes in a write, which must fit the API's limit on request bodies.
pub const MAX_WRITE_BYTES: u32 = 512 << 10;

/// A call of the [`Share`](crate::Share) method of the same name.
#[derive(Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Request {
    /// The attributes of the root directory, now or at a log position or an RFC 3339 time.
    Root(Option<String>),
    Stat(Node),
    Lookup(Node, String),
    List(Node, u64),
    Read(Node, u64, u32),
    Xattrs(Node),
    Permits(Node),
    Usage,
    Write(Node, u64, Bytes),
    Sync(Node),
    Set(Node, Change, bool),
    Create(Node, String, NewFile),
    Link(Node, Node, String),
    Remove(Node, String, bool),
    Rename((Node, String), (Node, String), bool),
    Lock(Node, LockRequest),
}

/// Encodes a request or a response.
pub fn encode(message: &impl Serialize) -> Result<Bytes> {
    serde_ipld_dagcbor::to_vec(message)
        .map(Bytes::from)
        .map_err(|error| ErrorKind::Io.with(error.to_string()))
}

/// Decodes a request or a response.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_ipld_dagcbor::from_slice(bytes)
        .map_err(|error| ErrorKind::Io.with(format!("invalid file system message: {error}")))
}
