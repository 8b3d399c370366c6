//! Replicated state for modules.
//!
//! A module declares a [`Schema`] of event kinds, each with a pure fold into [`Table`]s. It changes its state with a
//! [`Transaction`] and reads it with [`State::read`]. Links in table rows are the module's GC roots.
//!
//! Every event has a *subject*, such as a key or a volume name. The core tracks each subject's *revision*, the position
//! of its last event. To enforce a rule, check it against a [`Reader`] and [expect](Transaction::expect) the revisions
//! that the decision depends on.

pub(crate) mod appender;
mod blocks;
mod transaction;

pub use blocks::Blob;
pub use stead_block::Block;
pub use stead_event::{Cid, Position};
pub use stead_log::Precondition;
pub use stead_view::modules::{EventKind, Reader, Recorded, Schema, StateError, Table, Writer};
pub use transaction::Transaction;

use crate::{Failure, Host, Manifest, codes};
use std::time::Duration;
use stead_auth::Caller;
use stead_event::Tenant;
use stead_objects::ObjectError;

/// The feature of members that evaluate the expected revisions in module events.
pub const FEATURE: &str = "module-events";

/// The feature of members that decrypt the data of stream events in the tenant `main`.
pub const SEALED_STREAMS_FEATURE: &str = "streams.sealed-data";

/// The feature of members that can fold an event kind.
pub fn feature(module: &str, kind: &str) -> String {
    format!("{module}/{kind}")
}

impl Manifest {
    /// Declares the module's state. The node folds it whether or not the module is enabled.
    #[must_use]
    pub fn state(self, schema: Schema) -> Self {
        self.declare(schema)
    }
}

impl Host {
    /// The state that [`Manifest::state`] declared.
    pub fn state(&self) -> State {
        State { host: self.clone(), tenant: None }
    }

    /// The module's state in the system log, which belongs to no tenant.
    pub fn system_state(&self) -> State {
        State { host: self.clone(), tenant: Some(Tenant::system()) }
    }
}

/// Reads and changes one module's state. The module's service must authorize each caller first. Cheap to clone.
#[derive(Clone)]
pub struct State {
    host: Host,
    /// Overrides the caller's tenant.
    tenant: Option<Tenant>,
}

impl State {
    /// The tables of the caller's tenant, including every write that any node has acknowledged. Requires a quorum.
    pub async fn read(&self, caller: &Caller) -> Result<Reader, StateError> {
        self.host.context().log().caught_up().await?;
        self.read_local(caller)
    }

    /// Like [`Self::read`], but contacts no other node and may be stale.
    pub fn read_local(&self, caller: &Caller) -> Result<Reader, StateError> {
        self.host.context().views.module(self.host.name(), self.tenant(caller))
    }

    /// Returns once this node has applied an event of `subject` after `revision`.
    pub async fn changed(&self, caller: &Caller, subject: &str, revision: Position) {
        let (tail, tenant) = (&self.host.context().tail, self.tenant(caller));
        loop {
            let head = tail.head(tenant).seq;
            if self
                .read_local(caller)
                .and_then(|tables| tables.revision(subject))
                .is_ok_and(|now| now != revision)
            {
                return;
            }
            tail.wait_past(tenant, head).await;
            // Limits the reads while other writes keep the log busy.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Whether every member can fold an event kind. It allows a few seconds for their reports.
    pub async fn is_supported(&self, kind: &str) -> bool {
        transaction::wait_for_support(self, [feature(self.host.name(), kind)].into()).await.is_ok()
    }

    /// Starts an atomic change to the state of the caller's tenant.
    pub fn transaction(&self, caller: &Caller) -> Transaction {
        Transaction::new(self.clone(), caller.clone())
    }

    fn tenant<'a>(&'a self, caller: &'a Caller) -> &'a Tenant {
        self.tenant.as_ref().or(caller.identity.tenant()).unwrap_or(&self.host.context().tenant)
    }
}

impl From<StateError> for Failure {
    fn from(error: StateError) -> Self {
        let message = error.to_string();
        let code = match error {
            StateError::Conflict => codes::PRECONDITION,
            StateError::Invalid(_) => codes::INVALID,
            StateError::Log(error) => ObjectError::from(error).code(),
            StateError::Block(error) => ObjectError::from(*error).code(),
            StateError::Rebuilding => codes::REBUILDING,
            _ => codes::MODULE_STATE,
        };
        Self::new(code, message)
    }
}

/// Declares event structs: `"kind" Name { field: Type }`. The calling crate must depend on `serde`.
#[macro_export]
macro_rules! events {
    ($($(#[$doc:meta])* $kind:literal $name:ident { $($field:ident: $type:ty),* })*) => {$(
        $(#[$doc])*
        #[derive(::serde::Serialize, ::serde::Deserialize)]
        pub struct $name { $(pub $field: $type),* }

        impl $crate::state::EventKind for $name {
            const KIND: &'static str = $kind;
        }
    )*};
}
