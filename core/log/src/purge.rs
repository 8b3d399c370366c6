//! The event that removes a deleted tenant's log and tables.
//!
//! It is a module's event in the system log, so that a release that would ignore it cannot be a member.

use std::collections::BTreeMap;
use stead_event::body::Envelope;
use stead_event::{Body, EventError, Ipld, Position, Tenant, Via};

/// The module that declares the event.
pub const MODULE: &str = "resources";
/// The event's kind.
pub const KIND: &str = "tenant-purged";
/// The event's subject.
pub const SUBJECT: &str = "/tenants";

/// Ends a tenant's closed log, and removes a limited number of its rows. A large tenant needs several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Purge {
    /// Never `main` or `system`.
    pub tenant: Tenant,
    /// The last position of its log.
    pub position: Position,
}

impl Purge {
    /// The event's body.
    pub fn body(&self) -> Result<Body, EventError> {
        let data = BTreeMap::from([
            ("name".to_owned(), Ipld::from(self.tenant.as_str())),
            ("position".to_owned(), Ipld::from(self.position)),
        ]);
        let envelope = Envelope {
            data: Ipld::Map(data),
            deletes: false,
            expect: Vec::new(),
            kind: KIND.to_owned(),
            subject: SUBJECT.to_owned(),
            via: Via::default(),
        };
        Ok(envelope.into_ext(MODULE)?.into())
    }

    /// Decodes an event of `log`. Returns `None` for any other event.
    pub fn decode(log: &Tenant, body: &Body) -> Option<Self> {
        let Body::Ext(ext) = body else {
            return None;
        };
        if log.as_str() != "system" || ext.owner != MODULE {
            return None;
        }
        let envelope = ext.envelope().filter(|envelope| envelope.kind == KIND)?;
        let Ipld::Map(data) = envelope.data else {
            return None;
        };
        match (data.get("name")?, data.get("position")?) {
            (Ipld::String(name), Ipld::Integer(position)) if !["main", "system"].contains(&name.as_str()) => {
                Some(Self { tenant: name.parse().ok()?, position: (*position).try_into().ok()? })
            }
            _ => None,
        }
    }
}
