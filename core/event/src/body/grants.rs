//! Access control list entries in object and upload events.
#![allow(missing_docs)] // a field is documented where its name alone does not say it

use serde::{Deserialize, Serialize};

/// The recipient of a grant. It is serialized as a canonical id or a group name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Grantee {
    /// One user, by canonical id.
    Canonical(String),
    /// Every client, including anonymous ones.
    Everyone,
    /// Every client that signs with a valid access key.
    Authenticated,
    /// S3's log delivery group. The grant is stored and returned, but has no effect.
    LogDelivery,
}

const EVERYONE: &str = "everyone";
const AUTHENTICATED: &str = "authenticated";
const LOG_DELIVERY: &str = "log-delivery";

impl From<String> for Grantee {
    fn from(text: String) -> Self {
        match text.as_str() {
            EVERYONE => Self::Everyone,
            AUTHENTICATED => Self::Authenticated,
            LOG_DELIVERY => Self::LogDelivery,
            _ => Self::Canonical(text),
        }
    }
}

impl From<Grantee> for String {
    fn from(grantee: Grantee) -> Self {
        match grantee {
            Grantee::Canonical(id) => id,
            Grantee::Everyone => EVERYONE.to_owned(),
            Grantee::Authenticated => AUTHENTICATED.to_owned(),
            Grantee::LogDelivery => LOG_DELIVERY.to_owned(),
        }
    }
}

/// A permission, named as in S3's access control lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Permission {
    /// All other permissions.
    FullControl,
    /// Read an object, or list a bucket.
    Read,
    /// Put and delete objects in a bucket.
    Write,
    /// Read the access control list.
    ReadAcp,
    /// Change the access control list.
    WriteAcp,
}

/// One entry of an access control list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub permission: Permission,
    pub to: Grantee,
}
