//! The modification time of a file, as clients store it in an object's metadata.

use stead_event::{TextMap, Timestamp};
use stead_view::ObjectRecord;

/// Seconds with a fraction, as rclone and s3fs store them.
pub const MTIME: &str = "mtime";
const NANOS: i64 = 1_000_000_000;

/// The stored time, in nanoseconds since the Unix epoch.
pub fn mtime(metadata: &TextMap) -> Option<i64> {
    let text = metadata.get(MTIME)?;
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction: u32 = format!("{fraction:0<9.9}").parse().ok()?;
    let sign = if seconds.starts_with('-') { -1 } else { 1 };
    seconds.parse::<i64>().ok()?.checked_mul(NANOS)?.checked_add(sign * i64::from(fraction))
}

/// The stored time, or else that of the upload.
pub fn modified(record: &ObjectRecord) -> Timestamp {
    mtime(&record.metadata).map_or(record.at, |nanos| Timestamp::from_micros(nanos / 1000))
}
