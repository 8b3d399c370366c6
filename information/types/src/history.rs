//! The versions of one schema, and the conversion of values between them.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use stead_event::{Cid, Timestamp};
use stead_module::api::ApiError;
use stead_schema::{Error, Ipld, MigrationStep, Schema};

/// A type, written `SCHEMA:Type`, or at one version of its schema, `SCHEMA:Type@VERSION`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tag {
    /// The schema's name.
    pub schema: String,
    /// The type's name.
    pub name: String,
    /// Counts from 1.
    pub version: Option<u32>,
}

impl Tag {
    /// The same type at another version, or at none.
    #[must_use]
    pub fn at(&self, version: Option<u32>) -> Self {
        Self { version, ..self.clone() }
    }

    pub(crate) fn is_same_type(&self, other: &Self) -> bool {
        self.schema == other.schema && self.name == other.name
    }
}

impl FromStr for Tag {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let invalid = || {
            ApiError::invalid(format!("invalid type {text:.100}"))
                .next("write it as SCHEMA:Type, such as billing:Invoice")
        };
        let (schema, rest) = text.split_once(':').ok_or_else(invalid)?;
        let (name, version) =
            rest.split_once('@').map_or((rest, None), |(name, version)| (name, Some(version)));
        let version = version.map(str::parse).transpose().map_err(|_| invalid())?;
        Ok(Self { schema: schema.into(), name: name.into(), version })
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.schema, self.name)?;
        self.version.map_or(Ok(()), |version| write!(f, "@{version}"))
    }
}

pub struct Version {
    pub number: u32,
    pub cid: Cid,
    pub source: String,
    pub schema: Schema,
    /// Converts the values of the previous version.
    pub steps: Vec<MigrationStep>,
    pub added: Timestamp,
}

/// All versions, oldest first. Never empty.
pub struct History(pub Vec<Version>);

impl History {
    pub fn latest(&self) -> &Version {
        &self.0[self.0.len() - 1]
    }

    pub fn get(&self, number: u32) -> Option<&Version> {
        self.0.get(number.checked_sub(1)? as usize)
    }

    /// The schema at the tag's version, or else the latest.
    pub fn schema_of(&self, tag: &Tag) -> &Schema {
        let version = tag.version.and_then(|number| self.get(number));
        &version.unwrap_or(self.latest()).schema
    }

    /// Converts a value that is valid at version `from` to the latest version.
    pub fn upcast(&self, name: &str, from: u32, value: &mut Ipld) -> Result<(), Error> {
        let mut later = self.0.windows(2).filter(|pair| pair[0].number >= from);
        later.try_for_each(|pair| pair[0].schema.apply_migration(&pair[1].steps, name, value))
    }
}
