//! The protocol between `stead mount` and a node: one DAG-CBOR request per `POST /api/v1/files/BUCKET`.
//!
//! The response is a [`Result`](crate::Result) of the type that the [`Share`](crate::Share) method returns. A request is
//! encoded by the name of its variant.

mod payload;

pub use payload::{decode_read, encode_request};
pub(crate) use payload::{decode_write, encode_read};

use crate::{Change, ErrorKind, LockRequest, NewFile, Node, Result, Stat, Xattrs};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The most bytes in a write that passes a proxy which limits request bodies to 1 MiB.
pub const MAX_WRITE_BYTES: u32 = 512 << 10;
/// The most entries in a request that names several.
pub const MAX_BATCH_ENTRIES: usize = 512;
/// The largest file that [`Request::ReadFiles`] returns.
pub const MAX_BULK_FILE_BYTES: u64 = 128 << 10;

/// A file system operation. A variant without a comment calls the [`Share`](crate::Share) method of the same name.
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
    /// Returns the [`Description`] of a node.
    Describe(Node),
    /// Returns the [`Description`] of a name in a directory.
    DescribeName(Node, String),
    /// Lists a directory after a cookie. Returns the entries, each a [`Listed`], and whether they are the last.
    DescribePage(Node, u64),
    /// Returns the name, [`Description`] and content of those names in a directory that are small, readable files.
    /// The node omits names to limit the response.
    ReadFiles(Node, Vec<String>),
    Punch(Node, u64, u64),
    Seek(Node, u64, bool),
    /// Creates names in existing directories, in one append unless some are refused. [`NewFile::target`] also holds a
    /// file's content. Returns a result with a [`Description`] for each. A name that exists with the same token counts
    /// as created, and so does any existing directory for a directory.
    CreateAll(Vec<(Node, String, NewFile)>),
    /// Changes the mode, owner and times of directories other than the root. Returns an empty result for each.
    SetAll(Vec<(Node, Change)>),
    /// Like `Create`, but pairs the result with the descriptions of the new node and its directory, which Samba reads next.
    CreateDescribed(Node, String, NewFile),
    /// Like `Set`, but pairs the result with the description of the node.
    SetDescribed(Node, Change, bool),
    /// Calls [`Share::usage_at`](crate::Share::usage_at).
    #[serde(rename = "usage_at")]
    UsageAt(Node),
}

/// The data that a mount needs to stat, check and open a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Description {
    /// The attributes.
    pub stat: Stat,
    /// The extended attributes, unless they are large. A caller who may not read the node gets only its POSIX ACLs.
    pub xattrs: Option<Xattrs>,
    /// Whether the policy lets the caller read and change the node.
    pub permits: Option<(bool, bool)>,
}

/// The name, cookie and description of a directory entry.
pub type Listed = (String, u64, Description);

impl From<Stat> for Description {
    fn from(stat: Stat) -> Self {
        Self { stat, xattrs: None, permits: None }
    }
}

/// The directory cookie of a file that was just created: the position of its event, which its inode contains.
pub fn cookie_of_new_file(node: Node) -> u64 {
    node.inode % (1 << crate::tree::POSITION_BITS)
}

/// Encodes a request or a response.
pub fn encode(message: &impl Serialize) -> Result<Bytes> {
    serde_ipld_dagcbor::to_vec(message)
        .map(Bytes::from)
        .map_err(|error| ErrorKind::Io.with(error.to_string()))
}

/// Decodes a request or a response.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    decode_borrowed(bytes)
}

fn decode_borrowed<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T> {
    serde_ipld_dagcbor::from_slice(bytes)
        .map_err(|error| ErrorKind::Io.with(format!("invalid file system message: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_usage_request_has_the_released_encoding() {
        let released = encode(&BTreeMap::from([("usage_at", Node::ROOT)])).unwrap();
        assert_eq!(encode(&Request::UsageAt(Node::ROOT)).unwrap(), released);
        assert!(matches!(decode(&released), Ok(Request::UsageAt(_))));
    }
}
