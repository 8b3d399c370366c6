//! The object service, and the contexts that all services run in.
//!
//! [`Objects`] turns request bodies into blocks and events, and [`Reader`] turns them back. Lengths and checksums are
//! verified before the append, an acknowledged write is durable, and the [`transfer`] budget bounds buffer memory.
//!
//! Every method that takes a caller authorizes it. The views, store and log of a context are unchecked: they are for
//! implementing services, and a gateway should not serve from them.

mod authorize;
mod bucket_history;
pub mod context;
pub mod fence;
pub mod file_protocols;
mod guard;
mod history;
pub mod key_stamp;
mod log_index;
pub mod moves;
pub mod partial;
mod peers;
pub mod restore;
mod service;
pub mod stores;
pub mod tokens;
pub mod transfer;
pub mod trash;

pub use bucket_history::{check_bucket_kept, is_pinned, wait_for_budget};
pub use context::{Limits, ReadContext, WriteContext};
pub use fence::Fence;
pub use guard::Guarded;
pub use peers::Peers;
pub use service::*;
pub use stead_auth::{Caller, IpfsError};
pub use stead_block::ReadGuard;
