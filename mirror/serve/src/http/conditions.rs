//! Conditional and range requests (RFC 9110, sections 13 and 14).

use super::request::Head;
use http::Method;
use http::header::{IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE, RANGE};
use httpdate::HttpDate;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

const MAX_RANGES: usize = 64;
/// The end of the year 9999.
const MAX_DATE: i64 = 253_402_300_799;

/// The nearest date to a Unix time that HTTP can express.
pub(crate) fn http_date(seconds: i64) -> HttpDate {
    (UNIX_EPOCH + Duration::from_secs(seconds.clamp(0, MAX_DATE).unsigned_abs())).into()
}

/// The part of a file that a request selects.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    Whole,
    /// Non-empty ranges inside the file. An empty list means that the request is unsatisfiable.
    Ranges(Vec<Range<u64>>),
    NotModified,
    PreconditionFailed,
}

/// Identifies a version of a file. It omits the inode, so a download can resume on another node.
pub(crate) struct Validators {
    pub etag: String,
    pub modified: HttpDate,
    pub size: u64,
}

impl Validators {
    pub fn new(mtime: i64, size: u64) -> Self {
        Self { etag: format!("\"{mtime:x}-{size:x}\""), modified: http_date(mtime), size }
    }

    pub fn select(&self, head: &Head) -> Selection {
        let date = |name| head.header(name)?.parse::<HttpDate>().ok();
        let matches = |tag: &str| tag == "*" || tag == self.etag;
        let failed = match head.header(IF_MATCH) {
            Some(tags) => !tags.split(',').any(|tag| matches(tag.trim())),
            None => date(IF_UNMODIFIED_SINCE).is_some_and(|since| self.modified > since),
        };
        if failed {
            return Selection::PreconditionFailed;
        }
        let unchanged = match head.header(IF_NONE_MATCH) {
            Some(tags) => tags.split(',').any(|tag| matches(tag.trim().trim_start_matches("W/"))),
            None => date(IF_MODIFIED_SINCE).is_some_and(|since| self.modified <= since),
        };
        if unchanged {
            return Selection::NotModified;
        }
        let same_version = || {
            let value = head.parts.headers.get(IF_RANGE);
            value.is_none_or(|value| *value == self.etag || date(IF_RANGE) == Some(self.modified))
        };
        head.header(RANGE)
            .filter(|_| head.parts.method == Method::GET && same_version())
            .and_then(|value| parse_ranges(value, self.size))
            .map_or(Selection::Whole, Selection::Ranges)
    }
}

/// Returns `None` for a header to ignore: it is invalid, or would cost more than the whole file.
fn parse_ranges(value: &str, size: u64) -> Option<Vec<Range<u64>>> {
    let requested = stead_net::range::parse(value)?;
    let ranges = Vec::from_iter(requested.into_iter().filter_map(|range| range.resolve(size)));

    // Overlapping ranges must not add up to more than the file.
    ranges.iter().try_fold(size, |remaining, range| remaining.checked_sub(range.end - range.start))?;
    (size > 0 && ranges.len() <= MAX_RANGES).then_some(ranges)
}
