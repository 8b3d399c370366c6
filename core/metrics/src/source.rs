//! Values that are read from the node at each scrape.

use std::ops::Deref;
use stead_event::Position;
use stead_runtime::Clock;

/// The node's state at one scrape.
pub struct Sample {
    /// The node's clock.
    pub clock: Clock,
    /// The last applied log position.
    pub position: Position,
    /// The number of stored blocks.
    pub blocks: u64,
    /// Their total size.
    pub block_bytes: u64,
    /// Free disk space in bytes, if known.
    pub disk_free: Option<u64>,
    /// The number of running tasks.
    pub tasks: usize,
}

/// Provides samples. The contexts of `stead-objects` implement it.
pub trait Source {
    /// Reads the current values.
    fn sample(&self) -> Sample;
}

impl<T: Deref<Target: Source>> Source for T {
    fn sample(&self) -> Sample {
        (**self).sample()
    }
}
