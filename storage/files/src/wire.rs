//! The protocol between `stead mount` and a node: one DAG-CBOR request per `POST /api/v1/files/BUCKET`.
//!
//! The response is a [`Result`](crate::Result) of the type that the [`Share`](crate::Share) method returns. The route
//! also takes an [`Extension`], which an older node refuses with [`INVALID_MESSAGE`].

mod payload;

pub use payload::{decode_read, encode_request};
pub(crate) use payload::{decode_write, encode_read};

use crate::{Change, ErrorKind, LockRequest, NewFile, Node, Result, Stat, Xattrs};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The most bytes in a write that every release accepts, also behind a proxy that limits request bodies to 1 MiB.
pub const MAX_WRITE_BYTES: u32 = 512 << 10;
/// The most entries in a request that names several.
pub const MAX_BATCH_ENTRIES: usize = 512;
/// The largest file that [`Extension::ReadFiles`] returns.
pub const MAX_BULK_FILE_BYTES: u64 = 128 << 10;
/// Starts the error for a message that the receiver cannot decode.
pub const INVALID_MESSAGE: &str = "invalid file system message";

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

/// The requests that not every release knows. Each is safe to repeat. The names must differ from those of [`Request`].
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Extension {
    /// Returns the [`Description`] of a node.
    Describe(Node),
    /// Returns the [`Description`] of a name in a directory.
    DescribeName(Node, String),
    /// Lists a directory after a cookie. Returns the entries, each a [`Listed`], and whether they are the last.
    DescribePage(Node, u64),
    /// Returns the name, [`Description`] and content of those names in a directory that are small, readable files.
    /// The node omits names to limit the response.
    ReadFiles(Node, Vec<String>),
    /// Calls [`Share::punch`](crate::Share::punch).
    Punch(Node, u64, u64),
    /// Calls [`Share::seek`](crate::Share::seek).
    Seek(Node, u64, bool),
    /// Creates names in existing directories, in one append unless some are refused. [`NewFile::target`] also holds a
    /// file's content. Returns a result with a [`Description`] for each. A name that exists with the same token counts
    /// as created, and so does any existing directory for a directory.
    CreateAll(Vec<(Node, String, NewFile)>),
    /// Changes the mode, owner and times of directories other than the root. Returns an empty result for each.
    SetAll(Vec<(Node, Change)>),
}

/// The data that a mount needs to stat, check and open a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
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
        Self {
            stat,
            xattrs: None,
            permits: None,
        }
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
        .map_err(|error| ErrorKind::Io.with(format!("{INVALID_MESSAGE}: {error}")))
}
