//! The encoding of permissions in object metadata.
//!
//! A metadata name with a colon cannot be an HTTP header, so S3 clients neither receive nor set it.

use super::Acl;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use stead_event::TextMap;

/// A signature, a space, and the POSIX attributes as JSON.
pub const POSIX_METADATA: &str = "stead-posix";
/// The POSIX access ACL. It is stored apart, so that a permission check decodes nothing else.
pub const ACCESS_ACL_METADATA: &str = "stead:acl";
/// The POSIX default ACL of a directory.
pub const DEFAULT_ACL_METADATA: &str = "stead:default-acl";
/// The extended attributes that S3 clients do not see, including the Windows ACL.
pub const XATTRS_METADATA: &str = "stead:xattrs";
/// The extended attribute in which Samba stores a Windows ACL.
pub const WINDOWS_ACL: &str = "security.NTACL";

/// The POSIX attributes that decide access. They need no signature: a writer may choose them for its own upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ownership {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    /// The user who stands in for a `uid` that belongs to no user; 0 for nobody.
    pub closed_by: Option<u32>,
}

fn posix_json(metadata: &TextMap) -> Option<&str> {
    Some(metadata.get(POSIX_METADATA)?.split_once(' ')?.1)
}

impl Ownership {
    /// The stored form of no attributes.
    pub const EMPTY: &str = "- {}";

    pub fn read(metadata: &TextMap) -> Self {
        posix_json(metadata).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    /// Replaces these attributes, and keeps the others. The result is unsigned, like that of a copy.
    pub fn write(self, metadata: &mut TextMap) {
        if self == Self::read(metadata) {
            return;
        }

        let stored = posix_json(metadata).and_then(|json| serde_json::from_str(json).ok());
        let mut fields: Map<String, Value> = stored.unwrap_or_default();
        if let Value::Object(own) = json!(self) {
            fields.extend(own);
        }
        fields.retain(|_, value| !value.is_null());

        metadata.insert(POSIX_METADATA.into(), format!("- {}", Value::Object(fields)));
    }
}

fn stored(metadata: &TextMap, name: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(metadata.get(name)?).ok()
}

/// The extended attributes under one metadata name.
pub fn stored_xattrs(metadata: &TextMap, name: &str) -> BTreeMap<String, Bytes> {
    stored(metadata, name).and_then(|bytes| serde_ipld_dagcbor::from_slice(&bytes).ok()).unwrap_or_default()
}

/// The POSIX ACL under one metadata name.
pub fn stored_acl(metadata: &TextMap, name: &str) -> Option<Acl> {
    Acl::parse(&stored(metadata, name)?).ok()?
}

pub(super) fn set_acl(metadata: &mut TextMap, name: &str, acl: Option<&Acl>) {
    match acl {
        Some(acl) => metadata.insert(name.into(), BASE64_STANDARD.encode(acl.to_bytes())),
        None => metadata.remove(name),
    };
}

pub(super) fn set_windows_acl(metadata: &mut TextMap, acl: Option<&Bytes>) {
    let mut xattrs = stored_xattrs(metadata, XATTRS_METADATA);
    if xattrs.get(WINDOWS_ACL) == acl {
        return;
    }

    match acl {
        Some(acl) => xattrs.insert(WINDOWS_ACL.into(), acl.clone()),
        None => xattrs.remove(WINDOWS_ACL),
    };
    let encoded = serde_ipld_dagcbor::to_vec(&xattrs).expect("a map of byte strings has an encoding");
    metadata.insert(XATTRS_METADATA.into(), BASE64_STANDARD.encode(encoded));
}
