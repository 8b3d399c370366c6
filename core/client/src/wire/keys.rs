//! Access keys and tokens.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use stead_event::body::Scope;

/// The permissions of an access key or token.
#[derive(JsonSchema)]
#[allow(dead_code)] // only its schema is used
struct KeyScope {
    /// Allow only reads.
    #[serde(default)]
    read_only: bool,
    /// The only resources that it reaches; no limit if empty. A request gives `KIND/NAME`, such as `db/shop`, or a name
    /// that only one kind has. A listed key has the names here, and the kinds in `grants`.
    #[serde(default)]
    buckets: Vec<String>,
}

/// An access key.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Key {
    pub access_key: String,
    pub name: String,
    /// The canonical id: 64 hexadecimal digits.
    pub id: String,
    #[schemars(with = "KeyScope")]
    pub scope: Scope,
    /// The only resources that it reaches, as `KIND/NAME`. `*/NAME` waits for the first resource of that name.
    #[serde(default)]
    pub grants: Vec<String>,
    /// Description of the key's permissions, before bucket policies apply.
    #[serde(default)]
    pub permissions: String,
    #[schemars(with = "String")]
    pub created: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub revoked: Option<Timestamp>,
}

/// `POST /api/v1/keys`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CreateKey {
    pub name: String,
    #[serde(default)]
    #[schemars(with = "KeyScope")]
    pub scope: Scope,
}

/// `PUT /api/v1/keys/{access_key}/grants`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NarrowKey {
    /// The grants that the key keeps, as `KIND/NAME`.
    pub grants: Vec<String>,
}

/// A new access key. The secret is returned only once.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct NewKey {
    pub access_key: String,
    pub secret_key: String,
    pub id: String,
    /// The resources that it is limited to, as in a listed key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<String>,
}

/// `POST /api/v1/console/link`
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLink {
    /// A single-use sign-in link.
    pub url: String,
    #[schemars(with = "String")]
    pub expires: Timestamp,
}

/// `POST /api/v1/tokens`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CreateToken {
    /// Lifetime in seconds: 15 minutes by default, at most 12 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_s: Option<u64>,
    /// Permissions, limited to those of the issuer.
    #[serde(default)]
    #[schemars(with = "KeyScope")]
    pub scope: Scope,
}

/// A token: for `Authorization: Bearer`, or (with GET and HEAD) for `?token=`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct NewToken {
    pub token: String,
    #[schemars(with = "String")]
    pub expires: Timestamp,
}
