//! Events, CIDs and the hash chain: the vocabulary that all crates share.
//!
//! It defines [`Event`] and its canonical line, the closed set of core kinds in [`Body`], identifiers, [`Timestamp`]
//! and [`Migrate`]. An event always encodes to the same bytes, and a line decodes to the same event. The crate has no
//! I/O, clock, randomness or async code.

pub mod body;
pub mod chain;
pub mod cids;
pub mod event;
pub mod ident;
pub mod migrate;
mod text_map;
pub mod timestamp;

pub use body::{Body, Via};
pub use chain::{ChainError, ChainHead};
pub use cid::Cid;
pub use event::{Event, EventError};
pub use ident::{EventId, IdentError, NodeId, Principal, Tenant};
pub use ipld_core::ipld::Ipld;
pub use migrate::{Migrate, MigrateError};
pub use text_map::TextMap;
pub use timestamp::{Timestamp, TimestampError};

/// A place in one tenant's log: the sequence number of an event, from 1. Zero is "before the first".
pub type Position = u64;
