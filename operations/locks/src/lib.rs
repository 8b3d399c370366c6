//! Named locks with leases and fencing tokens.
//!
//! The log decides which of two contenders gets a lock. The holder loses it if it does not renew the lease in time, and
//! no earlier, unless an administrator breaks it. The token increases with every acquisition, also across a restore, so
//! a resource can reject late requests from a former holder. Stead does this for each write that carries a
//! [`Fence`](stead_objects::Fence). A holder must stop by itself before its lease expires.
//!
//! As an example of a module, start with `module.rs`, which declares everything else: the routes in `api.rs`, the
//! commands in `cli/`, the lease worker in `keeper.rs`, and the page `console.js`. Lock events belong to the core, because
//! object writes depend on them; `examples/kv` shows a module with its own tables.
//!
//! Fencing tokens, and leases that restart under a new leader, follow M. Burrows, "The Chubby lock service", OSDI 2006,
//! sections 2.4 and 2.9.

mod api;
mod cli;
mod deadlines;
mod keeper;
mod module;
mod service;
mod tokens;

pub use module::LocksModule;
pub use service::{LockRequest, LockService};
