//! The envelope of a module's event: the part of an `ext` body that every node can read without the module.

use super::{Ext, Via};
use crate::{EventError, Position};
use ipld_core::ipld::Ipld;
use serde::{Deserialize, Serialize};

/// The body of a module's `ext` event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Envelope {
    /// The module's own payload.
    pub data: Ipld,
    /// Whether the subject's revision returns to 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletes: bool,
    /// Subjects of the same module and tenant, and the revisions that they must have before the append.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expect: Vec<(String, Position)>,
    /// The payload's type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The entity that the event changes. Its revision becomes the event's position.
    pub subject: String,
    pub via: Via,
}

impl Envelope {
    const VERSION: u32 = 1;

    /// Wraps the envelope in an event of `module`.
    pub fn into_ext(mut self, module: &str) -> Result<Ext, EventError> {
        // The payload is moved, because the conversion would copy it.
        let data = std::mem::replace(&mut self.data, Ipld::Null);
        let mut body =
            ipld_core::serde::to_ipld(self).map_err(|error| EventError::Malformed(error.to_string()))?;
        if let Ipld::Map(fields) = &mut body {
            fields.insert("data".to_owned(), data);
        }
        Ok(Ext { body, owner: module.to_owned(), version: Self::VERSION })
    }
}

impl Ext {
    /// The owners of the core's own `ext` events. Every other owner is a module.
    pub const CORE_OWNERS: &[&str] = &["access", "clock", "names"];

    /// Whether a module owns the event.
    pub fn is_module(&self) -> bool {
        !Self::CORE_OWNERS.contains(&self.owner.as_str())
    }

    /// The bucket in which the event renames a directory, if it does.
    pub fn renamed_bucket(&self) -> Option<&str> {
        let Ipld::Map(fields) = &self.body else {
            return None;
        };
        match fields.get("bucket") {
            Some(Ipld::String(bucket)) if self.owner == "names" && fields.contains_key("from") => {
                Some(bucket)
            }
            _ => None,
        }
    }

    /// Decodes a module's event. Returns `None` for a core event or an unknown format.
    pub fn envelope(&self) -> Option<Envelope> {
        if !self.is_module() || self.version != Envelope::VERSION {
            return None;
        }
        let mut body = self.body.clone();
        let data = match &mut body {
            Ipld::Map(fields) => fields.get_mut("data").map(|data| std::mem::replace(data, Ipld::Null)),
            _ => None,
        };
        let mut envelope: Envelope = ipld_core::serde::from_ipld(body).ok()?;
        if let Some(data) = data {
            envelope.data = data;
        }
        Some(envelope)
    }

    /// The envelope's [`expect`](Envelope::expect). It decodes the event only if it has that field.
    pub fn expected_revisions(&self) -> Vec<(String, Position)> {
        let has_any = matches!(&self.body, Ipld::Map(fields) if fields.contains_key("expect"));
        let envelope = has_any.then(|| self.envelope()).flatten();
        envelope.map(|envelope| envelope.expect).unwrap_or_default()
    }
}
