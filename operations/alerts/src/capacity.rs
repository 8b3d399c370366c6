//! An early warning for disk space. The core's `disk` check warns only shortly before writes are refused.

use crate::Settings;
use std::path::Path;
use stead_module::Host;
use stead_module::health::{self, Check};
use stead_module::text::size;

const NAME: &str = "capacity";

/// One result for each block directory.
pub(crate) fn checks(host: &Host) -> Vec<Check> {
    let minimum = host.settings::<Settings>().unwrap_or_default().min_free_percent;
    let directories = host.context().store.directories();
    directories
        .iter()
        // The `disks` check reports a missing disk.
        .filter(|directory| directory.total > 0)
        .map(|directory| check(&directory.path, directory.free, directory.total, minimum))
        .collect()
}

/// Uses the store's measurements, because a call to a stalled disk would not return.
fn check(path: &Path, free: u64, total: u64, min_percent: u64) -> Check {
    let percent = free.saturating_mul(100) / total;
    let free = size(free);
    let message = format!("{}: {free} free ({percent}%)", path.display());
    match percent < min_percent {
        true => health::warn(
            NAME,
            message,
            "add a disk or delete data, or lower alerts.min_free_percent",
        ),
        false => health::ok(NAME, message),
    }
}
