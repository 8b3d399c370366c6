//! Event payloads. The core kinds are a closed set. Modules use [`Ext`], which only its owner decodes.
//!
//! A body is a DAG-JSON map. Absent and empty fields are omitted, so that lines stay short and a new field does not
//! change how older events decode.
#![allow(missing_docs)] // a field is documented where its name alone does not say it

mod buckets;
mod grants;
mod keys;
mod leases;
mod locks;
mod module;
mod node;
mod objects;
mod published;
mod settings;
mod uploads;

pub use buckets::{BucketConfigured, BucketCreated, BucketDeleted, BucketVersioned, Versioning};
pub use grants::{Grant, Grantee, Permission};
pub use keys::{KeyCreated, KeyRevoked, Scope};
pub use leases::{LockAcquired, LockEnd, LockReleased};
pub use locks::{LockMode, Retention};
pub use module::Envelope;
pub use node::{LogSealed, NodeStarted};
pub use objects::{
    Checksum, Encryption, KeyHolder, ObjectDeleted, ObjectGranted, ObjectHeld, ObjectPut, ObjectRetained,
    ObjectStriped, ObjectTagged, Part,
};
pub use published::{IpfsPinned, IpfsPublished, IpfsRooted, IpfsUnpinned, IpfsUnpublished};
pub use settings::ConfigSet;
pub use uploads::{UploadAborted, UploadPart, UploadStarted};

use crate::EventError;
use ipld_core::ipld::Ipld;
use serde::{Deserialize, Serialize, Serializer};

/// The origin of a change: the protocol, and what it reported about the client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Via {
    /// `s3`, `api`, `cli`, …
    pub protocol: String,
    /// The client's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<String>,
    /// The client's user agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// The request id of the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

/// `ext`: a kind that only its owner can decode. Its body must round-trip through DAG-JSON ([`Body::check`]). That
/// excludes maps whose only key is `/`, non-finite floats, and integers wider than 64 bits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ext {
    pub body: Ipld,
    pub owner: String,
    pub version: u32,
}

/// Inlining the decoders of all kinds into one function makes the optimiser very slow.
#[inline(never)]
fn out_of_line<'de, T: Deserialize<'de>, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    T::deserialize(deserializer)
}

macro_rules! kinds {
    ($($variant:ident = $kind:literal,)*) => {
        /// The payload of an event.
        ///
        /// Serde writes it as a map with one entry, whose key is the kind. An adjacent tag would not work: DAG-CBOR
        /// sorts `body` before `kind`, and serde cannot buffer a link while it looks for the tag.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[allow(clippy::large_enum_variant)] // a body lives for one fold; a box each would cost more
        pub enum Body {
            $(
                #[doc = concat!("`", $kind, "`")]
                #[serde(rename = $kind, deserialize_with = "out_of_line")]
                $variant($variant),
            )*
        }

        impl Body {
            /// The names of all kinds.
            pub const KINDS: &[&str] = &[$($kind),*];

            /// The kind's name, as written in the line.
            pub fn kind(&self) -> &'static str {
                match self { $(Self::$variant(_) => $kind,)* }
            }

            /// Serializes the body without its kind.
            pub(crate) fn serialize_bare<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self { $(Self::$variant(body) => body.serialize(serializer),)* }
            }

            /// Decodes a body. Returns `None` for an unknown kind.
            pub(crate) fn from_ipld(
                kind: &str,
                body: Ipld,
            ) -> Option<Result<Self, ipld_core::serde::SerdeError>> {
                match kind {
                    $($kind => Some(ipld_core::serde::from_ipld(body).map(Self::$variant)),)*
                    _ => None,
                }
            }
        }

        $(impl From<$variant> for Body {
            fn from(body: $variant) -> Self {
                Self::$variant(body)
            }
        })*
    };
}

kinds! {
    BucketCreated = "bucket.created",
    BucketDeleted = "bucket.deleted",
    BucketVersioned = "bucket.versioned",
    BucketConfigured = "bucket.configured",
    ObjectPut = "object.put",
    ObjectDeleted = "object.deleted",
    ObjectTagged = "object.tagged",
    ObjectGranted = "object.granted",
    ObjectRetained = "object.retained",
    ObjectHeld = "object.held",
    ObjectStriped = "object.striped",
    UploadStarted = "upload.started",
    UploadPart = "upload.part",
    UploadAborted = "upload.aborted",
    KeyCreated = "key.created",
    KeyRevoked = "key.revoked",
    LockAcquired = "lock.acquired",
    LockReleased = "lock.released",
    ConfigSet = "config.set",
    NodeStarted = "node.started",
    LogSealed = "log.sealed",
    IpfsPublished = "ipfs.published",
    IpfsUnpublished = "ipfs.unpublished",
    IpfsRooted = "ipfs.rooted",
    IpfsPinned = "ipfs.pinned",
    IpfsUnpinned = "ipfs.unpinned",
    Ext = "ext",
}

impl Body {
    /// The root of the content that the event stores, if any.
    pub fn content(&self) -> Option<&crate::Cid> {
        match self {
            Self::ObjectPut(put) => Some(&put.cid),
            Self::UploadPart(part) => Some(&part.cid),
            Self::LogSealed(sealed) => Some(&sealed.cid),
            Self::IpfsRooted(rooted) => Some(&rooted.cid),
            Self::IpfsPinned(pinned) => Some(&pinned.cid),
            _ => None,
        }
    }

    /// Checks that the body round-trips through a log line. Only an [`Ext`] can fail. Call it before proposing an
    /// append, because a committed event must be writable.
    pub fn check(&self) -> Result<(), EventError> {
        let Self::Ext(ext) = self else { return Ok(()) };
        if is_plain_json(&ext.body, PLAIN_DEPTH) {
            return Ok(());
        }
        let written =
            serde_ipld_dagjson::to_vec(&ext.body).map_err(|e| EventError::Malformed(e.to_string()))?;
        match serde_ipld_dagjson::from_slice::<Ipld>(&written) {
            Ok(read) if read == ext.body => Ok(()),
            Ok(_) => Err(EventError::Malformed(format!(
                "ext of {}: the body changes when encoded and decoded",
                ext.owner
            ))),
            Err(e) => Err(EventError::Malformed(format!("ext of {}: {e}", ext.owner))),
        }
    }

    /// The stream of the event, which identifies its subject.
    pub fn stream(&self) -> String {
        match self {
            Self::BucketCreated(BucketCreated { bucket, .. })
            | Self::BucketDeleted(BucketDeleted { bucket, .. })
            | Self::BucketVersioned(BucketVersioned { bucket, .. })
            | Self::BucketConfigured(BucketConfigured { bucket, .. })
            | Self::ObjectPut(ObjectPut { bucket, .. })
            | Self::ObjectDeleted(ObjectDeleted { bucket, .. })
            | Self::ObjectTagged(ObjectTagged { bucket, .. })
            | Self::ObjectGranted(ObjectGranted { bucket, .. })
            | Self::ObjectRetained(ObjectRetained { bucket, .. })
            | Self::ObjectHeld(ObjectHeld { bucket, .. })
            | Self::ObjectStriped(ObjectStriped { bucket, .. })
            | Self::UploadStarted(UploadStarted { bucket, .. })
            | Self::UploadPart(UploadPart { bucket, .. })
            | Self::UploadAborted(UploadAborted { bucket, .. })
            | Self::IpfsPublished(IpfsPublished { bucket, .. })
            | Self::IpfsUnpublished(IpfsUnpublished { bucket, .. })
            | Self::IpfsRooted(IpfsRooted { bucket, .. })
            | Self::IpfsPinned(IpfsPinned { bucket, .. })
            | Self::IpfsUnpinned(IpfsUnpinned { bucket, .. }) => format!("bucket/{bucket}"),
            Self::KeyCreated(KeyCreated { access_key, .. })
            | Self::KeyRevoked(KeyRevoked { access_key, .. }) => format!("key/{access_key}"),
            Self::LockAcquired(LockAcquired { name, .. }) | Self::LockReleased(LockReleased { name, .. }) => {
                format!("lock/{name}")
            }
            Self::ConfigSet(_) => "config".into(),
            Self::NodeStarted(NodeStarted { node, .. }) => format!("node/{node}"),
            Self::LogSealed(LogSealed { tenant, .. }) => format!("log/{tenant}"),
            Self::Ext(ext) => match ext.renamed_bucket() {
                Some(bucket) => format!("bucket/{bucket}"),
                None => format!("ext/{}", ext.owner),
            },
        }
    }
}

/// Well within the recursion limit of the JSON decoder.
const PLAIN_DEPTH: usize = 32;

/// Whether a value is certain to survive DAG-JSON, because it uses none of its special cases.
fn is_plain_json(value: &Ipld, depth: usize) -> bool {
    let is_plain = |child| depth > 0 && is_plain_json(child, depth - 1);
    match value {
        Ipld::Null | Ipld::Bool(_) | Ipld::String(_) => true,
        Ipld::Integer(number) => i64::try_from(*number).is_ok(),
        Ipld::List(items) => items.iter().all(is_plain),
        Ipld::Map(fields) => !fields.contains_key("/") && fields.values().all(is_plain),
        Ipld::Float(_) | Ipld::Bytes(_) | Ipld::Link(_) => false,
    }
}
