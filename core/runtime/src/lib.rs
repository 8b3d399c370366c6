//! Clock, randomness and tasks: the only crate that may read time, draw numbers or spawn.
//!
//! Owns: [`Clock`], [`Rng`], [`Tasks`], the [`Threads`] of blocking work, values that are changed while everything runs
//! ([`Adjustable`]), [`Buffers`] that are used again, and the free-space probe.
//! Promises: every task has a kind, can be listed, is told to stop, and is waited for no longer than a
//! bound. Tests put their own clock and seed in.
//! Never: knows what the tasks do.

mod adjustable;
mod backoff;
mod buffers;
mod clock;
#[doc(hidden)]
pub mod internal;
mod opaque;
mod rng;
mod space;
mod tasks;
mod timers;

pub use adjustable::{Adjustable, Changes};
pub use backoff::Backoff;
pub use buffers::{Buffer, Buffers, keep_large_buffers};
pub use clock::{Clock, ManualTime, TimeSource};
pub use opaque::Opaque;
pub use rng::Rng;
pub use space::{Space, SpaceHold, free_bytes, total_bytes};
pub use tasks::{Shutdown, TaskInfo, TaskKind, Tasks, Threads, blocking, blocking_behind};
pub use timers::scaled;
