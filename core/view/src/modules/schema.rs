//! A module's declaration of its event kinds and their folds.

use super::{StateError, Writer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use stead_event::body::Envelope;
use stead_event::{Event, Position, Principal, Timestamp};

/// The payload of one kind of event: a struct with named fields, possibly none.
///
/// The log keeps events permanently, and members may run different releases. To change a payload, add a new kind and
/// keep the fold of the old one.
pub trait EventKind: Serialize + DeserializeOwned + 'static {
    /// The name in the log, unique within the module.
    const KIND: &'static str;
    /// Whether the event deletes its subject, whose revision then returns to 0. Such events may use the disk reserve.
    const DELETES: bool = false;
}

/// A committed event.
#[derive(Debug)]
#[non_exhaustive]
pub struct Recorded<E> {
    /// The entity that the event changes.
    pub subject: String,
    /// The payload.
    pub data: E,
    /// The position in the tenant's log.
    pub position: Position,
    /// The cluster time of the request.
    pub at: Timestamp,
    /// The principal that made the request.
    pub actor: Principal,
}

type Fold = dyn Fn(&mut Writer<'_, '_>, &Event, Envelope) -> Result<(), StateError> + Send + Sync;

/// The event kinds of a module, each with its fold.
#[derive(Clone)]
pub struct Schema {
    pub(crate) version: u32,
    folds: Vec<(&'static str, Arc<Fold>)>,
}

impl Schema {
    /// The version of the module's tables.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// A schema without events. Change `version` whenever a fold or a row type changes: the next start then rebuilds
    /// the tables. A new version must not link to blocks that an earlier one released, because GC may have freed them.
    pub fn new(version: u32) -> Self {
        Self { version, folds: Vec::new() }
    }

    /// Declares an event kind. The fold must depend only on its arguments. It cannot reject the event: an error or a
    /// panic makes the module's tables unavailable until a corrected program rebuilds them.
    #[must_use]
    pub fn on<E: EventKind>(
        mut self,
        fold: fn(&mut Writer<'_, '_>, Recorded<E>) -> Result<(), StateError>,
    ) -> Self {
        let decode_and_fold = move |tables: &mut Writer<'_, '_>, event: &Event, envelope: Envelope| {
            let recorded = Recorded {
                subject: envelope.subject,
                data: ipld_core::serde::from_ipld(envelope.data).map_err(StateError::invalid)?,
                position: event.seq,
                at: event.at,
                actor: event.actor.clone(),
            };
            fold(tables, recorded)
        };
        self.folds.push((E::KIND, Arc::new(decode_and_fold)));
        self
    }

    /// The declared event kinds.
    pub fn kinds(&self) -> impl Iterator<Item = &'static str> {
        self.folds.iter().map(|(kind, _)| *kind)
    }

    pub(super) fn fold(
        &self,
        tables: &mut Writer<'_, '_>,
        event: &Event,
        envelope: Envelope,
    ) -> Result<(), String> {
        let Some((_, fold)) = self.folds.iter().find(|(kind, _)| *kind == envelope.kind) else {
            return Err(format!("unknown event kind {:?}", envelope.kind));
        };
        // Rows that a failed fold leaves behind are never read.
        match catch_unwind(AssertUnwindSafe(|| fold(tables, event, envelope))) {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("the fold panicked".to_owned()),
        }
    }
}
