//! The shared buckets, and the rules for their names.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::Host;
use stead_module::api::ApiError;
use stead_module::auth::{Caller, ObjectError};
use stead_module::resources::{Result, conflict};
use stead_module::state::{EventKind, Schema, Table};
use stead_units::Size;

/// By bucket id, so that a new bucket of the same name is not shared.
pub const SHARES: Table<Share> = Table::new("shares");
/// The limit of a DNS label, so that every share can be announced.
const MAX_NAME_BYTES: usize = 63;
/// Sections that have a meaning of their own in Samba's configuration.
const RESERVED_NAMES: [&str; 4] = ["GLOBAL", "GLOBALS", "HOMES", "PRINTERS"];

/// A bucket that SMB clients can open.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SmbShare")]
pub struct Share {
    pub bucket: String,
    /// The bucket's id.
    pub id: u64,
    /// The name that clients see.
    pub name: String,
    /// Whether the name was given, rather than taken from the bucket.
    pub named: bool,
    pub read_only: bool,
    pub case_sensitive: bool,
    /// Whether macOS offers the share for backups.
    pub time_machine: bool,
    /// The disk size reported to Time Machine.
    pub max_bytes: Option<u64>,
}

/// A share in a request, and in a bucket's definition.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "NewSmbShare")]
pub struct Options {
    /// The name that clients see. Defaults to the bucket's.
    pub name: Option<String>,
    pub read_only: bool,
    /// Matches names exactly, so that creating a file does not read its whole directory.
    pub case_sensitive: bool,
    /// Offers the share to macOS for backups.
    pub time_machine: bool,
    /// The disk size reported to Time Machine, such as `500 GB`.
    pub max_size: Option<Size>,
}

#[derive(Serialize, Deserialize)]
pub struct Unshared {
    pub id: u64,
}

impl EventKind for Share {
    const KIND: &'static str = "shared";
}

impl EventKind for Unshared {
    const KIND: &'static str = "unshared";
    const DELETES: bool = true;
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Share>(|tables, event| tables.put(&SHARES, event.data.id.to_be_bytes(), &event.data))
        .on::<Unshared>(|tables, event| tables.remove(&SHARES, event.data.id.to_be_bytes()))
}

/// Samba ignores case and spaces when it compares names.
pub fn folded(name: &str) -> String {
    name.replace(' ', "").to_uppercase()
}

/// The name becomes a section of Samba's configuration, so it must not contain any of its syntax.
fn check_name(name: &str) -> Result {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(char::is_alphanumeric)
        && !name.ends_with([' ', '.'])
        && name.chars().all(|c| c.is_alphanumeric() || " ._-".contains(c));
    if !is_valid {
        return Err(ApiError::invalid(format!("invalid share name {name:.80?}")).next(format!(
            "use up to {MAX_NAME_BYTES} bytes of letters, digits, spaces and the characters . _ -, starting with a letter or digit"
        )));
    }
    match RESERVED_NAMES.contains(&folded(name).as_str()) {
        true => Err(ApiError::invalid(format!("Samba reserves the share name {name}"))
            .next("choose another with --name")),
        false => Ok(()),
    }
}

impl Options {
    /// Checks everything that does not depend on the bucket.
    pub fn check(&self) -> Result {
        self.name.as_deref().map_or(Ok(()), check_name)?;
        let problem = match self.max_size {
            _ if self.time_machine && self.read_only => "a Time Machine share cannot be read-only",
            Some(_) if !self.time_machine => "a maximum size applies only to a Time Machine share",
            Some(Size(0)) => "the maximum size must be above 0",
            _ => return Ok(()),
        };
        Err(ApiError::invalid(problem))
    }

    /// The share's name, if it is valid and no other bucket has it.
    pub fn free_name(&self, host: &Host, bucket: &str) -> Result<String> {
        let name = self.name.as_deref().unwrap_or(bucket);
        self.check().and_then(|()| check_name(name))?;
        let has_name = |other: &Share| other.bucket != bucket && folded(&other.name) == folded(name);
        match all(host)?.into_iter().find(has_name) {
            Some(other) => Err(conflict(
                format!("bucket {} is already shared as {}", other.bucket, other.name),
                "choose another name with --name",
            )),
            None => Ok(name.to_owned()),
        }
    }
}

impl From<Share> for Options {
    fn from(share: Share) -> Self {
        Self {
            name: share.named.then_some(share.name),
            read_only: share.read_only,
            case_sensitive: share.case_sensitive,
            time_machine: share.time_machine,
            max_size: share.max_bytes.map(Size),
        }
    }
}

/// The shares of existing buckets, oldest bucket first, as this node knows them.
pub fn all(host: &Host) -> Result<Vec<Share>> {
    let (names, mut shares) = (host.context().views.names()?, Vec::new());
    let tables = host.state().read_local(&crate::node())?;
    for (_, share) in tables.scan(&SHARES, b"", None, usize::MAX)? {
        if names.bucket(&share.bucket)?.is_some_and(|bucket| bucket.id == share.id) {
            shares.push(share);
        }
    }
    Ok(shares)
}

/// Removes the shares whose name an older bucket has, and returns the first of them. A concurrent change or a bucket
/// that returns from the trash can cause that, and Samba would merge the two sections.
pub fn remove_duplicates(shares: &mut Vec<Share>) -> Option<Share> {
    let mut seen = BTreeSet::new();
    let duplicates = Vec::from_iter(shares.extract_if(.., |share| !seen.insert(folded(&share.name))));
    duplicates.into_iter().next()
}

pub fn bucket_id(host: &Host, bucket: &str) -> Result<u64> {
    let found = host.context().views.names()?.bucket(bucket)?;
    Ok(found.ok_or_else(|| ObjectError::NoSuchBucket(bucket.to_owned()))?.id)
}

/// Shares a bucket, or replaces the options of its share.
pub async fn add(host: &Host, caller: &Caller, bucket: &str, options: &Options) -> Result {
    let share = Share {
        bucket: bucket.to_owned(),
        id: bucket_id(host, bucket)?,
        name: options.free_name(host, bucket)?,
        named: options.name.is_some(),
        read_only: options.read_only,
        case_sensitive: options.case_sensitive,
        time_machine: options.time_machine,
        max_bytes: options.max_size.map(|size| size.0),
    };
    let mut transaction = host.state().transaction(caller);
    transaction.append(bucket, &share)?;
    Ok(transaction.commit().await.map(drop)?)
}

pub async fn remove(host: &Host, caller: &Caller, bucket: &str) -> Result {
    let (id, mut transaction) = (bucket_id(host, bucket)?, host.state().transaction(caller));
    transaction.append(bucket, &Unshared { id })?;
    Ok(transaction.commit().await.map(drop)?)
}
