//! Clock, randomness and tasks. No other crate may read the time, draw random numbers or spawn.
//!
//! Every task has a kind, can be listed, receives a shutdown signal, and is awaited with a timeout. Tests inject their
//! own clock and seed.
//!
//! The crate also has the shared file plumbing: [`durable`] replacement, the pool's [`Mirror`], and free space.

mod adjustable;
mod backoff;
mod buffers;
pub mod checked_json;
mod clock;
pub mod device;
pub mod durable;
pub mod logging;
pub mod mirror;
mod opaque;
pub mod owner;
pub mod priority;
mod rng;
mod space;
mod tasks;
mod timers;

pub use adjustable::{Adjustable, Changes};
pub use backoff::Backoff;
pub use buffers::{Buffer, Buffers, keep_large_buffers};
pub use clock::{Clock, ManualTime, TimeSource};
pub use mirror::Mirror;
pub use opaque::Opaque;
pub use rng::Rng;
pub use space::{Space, SpaceHold, free_bytes, total_bytes};
pub use tasks::{Shutdown, TaskInfo, TaskKind, Tasks, Threads, blocking, blocking_detached};
pub use timers::scaled;
