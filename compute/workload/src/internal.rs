//! Shared by Stead's own crates. These items are not public API.

pub use crate::location::{Location, check_routes, fold_path, fuzz_path};
pub use crate::plan::moves::plan_move;
pub use crate::unmounted::{Comparison, Unmounted, settings, unmounted};
use crate::{Options, extensible};

extensible! {
    /// The settings of a service that have no public field in [`Options`]. Both are one object in JSON.
    pub struct ExtraOptions {
        /// The time between health checks during the start period.
        health_start_interval_millis: Option<u64>,
    }
}

/// The extra settings of a service.
pub fn extra(options: &Options) -> &ExtraOptions {
    &options.extra
}

/// Like [`extra`], for changes.
pub fn extra_mut(options: &mut Options) -> &mut ExtraOptions {
    &mut options.extra
}
