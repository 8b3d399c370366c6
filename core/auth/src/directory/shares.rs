//! The rows that share folders. They belong to the `sharing` module.

use super::Row;
use serde::{Deserialize, Serialize};
use stead_event::{Position, Tenant, Timestamp};

/// The module that owns the rows.
pub const SHARING_MODULE: &str = "sharing";

/// The user or group that receives a share. A later one of the same name does not inherit it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Recipient {
    /// An account, by its id.
    User(String),
    /// A group, by its number.
    Group(u64),
}

impl Recipient {
    /// The start of the index keys of the recipient's shares.
    pub fn index_prefix(&self, tenant: &Tenant) -> String {
        match self {
            Self::User(id) => format!("{tenant}/user/{id}/"),
            Self::Group(number) => format!("{tenant}/group/{number}/"),
        }
    }
}

/// A shared folder. It grants access only while its owner is active, and has that access through its own roles.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FolderShare {
    /// Unique in the tenant.
    pub id: String,
    /// Its tenant.
    pub tenant: Tenant,
    /// The id of the account that shared it; none for the root user.
    pub owner: Option<String>,
    /// The folder's bucket.
    pub bucket: String,
    /// Empty for the whole bucket; otherwise it ends with a slash.
    pub prefix: String,
    /// The user or group that gets access.
    pub recipient: Recipient,
    /// Whether the recipient may change the contents.
    pub writable: bool,
    /// The position in the tenant's log from which the recipient may read removed states.
    pub history_start: Position,
    /// When it was created.
    pub created: Timestamp,
}

impl FolderShare {
    /// A read-only share of the root user.
    pub fn new(
        (tenant, id): (Tenant, String),
        (bucket, prefix): (String, String),
        recipient: Recipient,
        (history_start, created): (Position, Timestamp),
    ) -> Self {
        Self { id, tenant, owner: None, bucket, prefix, recipient, writable: false, history_start, created }
    }
}

impl Row for FolderShare {
    const NAME: &'static str = "share";
    const REMOVED: &'static str = "share-removed";
    const SERIALIZED: bool = true;

    fn key(&self) -> String {
        format!("{}/{}", self.tenant, self.id)
    }

    fn tenant(&self) -> &Tenant {
        &self.tenant
    }

    fn index_keys(&self) -> Vec<String> {
        vec![self.recipient.index_prefix(&self.tenant) + &self.id]
    }
}
