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
        .map(|directory| check(&directory.path, minimum))
        .collect()
}

fn check(path: &Path, min_percent: u64) -> Check {
    let stat = match rustix::fs::statvfs(path) {
        Ok(stat) => stat,
        Err(error) => {
            return health::warn(
                NAME,
                format!("{}: {error}", path.display()),
                "check that the disk is mounted",
            );
        }
    };
    let percent = stat.f_bavail.saturating_mul(100) / stat.f_blocks.max(1);
    let free = size(stat.f_bavail.saturating_mul(stat.f_frsize));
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
