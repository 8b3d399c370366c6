//! The object service, and the contexts that all services run in.
//!
//! [`Objects`] turns request bodies into blocks and events, and [`Reader`] turns them back. Lengths and checksums are
//! verified before the append, an acknowledged write is durable, and the [`transfer`] budget bounds buffer memory.

pub mod context;
pub mod fence;
mod guard;
mod history;
mod peers;
mod service;
pub mod tokens;
pub mod transfer;

pub use context::{Limits, ReadContext, WriteContext};
pub use fence::Fence;
pub use guard::Guarded;
pub use peers::Peers;
pub use service::*;
pub use stead_auth::{Caller, IpfsError};
