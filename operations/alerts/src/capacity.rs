//! An early warning for disk space. The core's `disk` check warns only shortly before writes are refused.

use crate::Settings;
use std::path::Path;
use stead_block::DirectoryState;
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
        .filter(|directory| !matches!(directory.state, DirectoryState::Offline | DirectoryState::Failed))
        .map(|directory| check(&directory.path, directory.free, directory.total, minimum))
        .collect()
}

/// Uses the store's measurements, because a call to a stalled disk would not return.
fn check(path: &Path, free: u64, total: u64, min_percent: u64) -> Check {
    let Some(percent) = free.saturating_mul(100).checked_div(total) else {
        let message = format!("{}: cannot measure the free space", path.display());
        return health::warn(NAME, message, "check the disk and its mount point");
    };
    let free = size(free);
    let message = format!("{}: {free} free ({percent}%)", path.display());
    match percent < min_percent {
        true => health::warn(NAME, message, "add a disk or delete data, or lower alerts.min_free_percent"),
        false => health::ok(NAME, message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_cannot_be_measured_is_reported() {
        assert!(format!("{:?}", check(Path::new("disk"), 0, 0, 10)).contains("cannot measure"));
    }
}
