//! The date formats of HTTP and S3.

use jiff::civil::DateTime;
use s3s::dto::Timestamp as S3Timestamp;
use stead_event::Timestamp;
// `s3s` exposes its timestamps only as this type.
use time::OffsetDateTime;

/// The three forms of RFC 9110 §5.6.7, after the weekday.
const HTTP_FORMATS: [&str; 3] = ["%d %b %Y %T GMT", "%d-%b-%y %T GMT", "%b %e %T %Y"];

/// Parses an HTTP date or an ISO 8601 time into seconds since the epoch. The weekday is ignored.
pub fn parse_http(text: &str) -> Option<i64> {
    let text = text.trim();
    if let Ok(at) = text.parse::<Timestamp>() {
        return Some(at.as_secs());
    }

    let (_weekday, date) = text.split_once(' ')?;
    let at = HTTP_FORMATS.iter().find_map(|format| DateTime::strptime(format, date).ok())?;
    Some(Timestamp::from(at).as_secs())
}

/// Formats a time in UTC with a `strftime` pattern.
pub fn format(at: Timestamp, pattern: &str) -> String {
    at.to_datetime().strftime(pattern).to_string()
}

/// `Sun, 06 Nov 1994 08:49:37 GMT`.
pub fn http(at: Timestamp) -> String {
    format(at, "%a, %d %b %Y %T GMT")
}

/// `1994-11-06T08:49:37.000Z`, as headers have it.
pub fn millis(at: Timestamp) -> String {
    let text = at.to_string();
    // Six decimals and a `Z` end it.
    match text.len().checked_sub(4) {
        Some(cut) => format!("{}Z", &text[..cut]),
        None => text,
    }
}

/// Converts a time for a response document. It keeps the fraction of a second, or `aws s3 sync` would consider a file
/// newer than the object that it just uploaded.
pub fn s3(at: Timestamp) -> S3Timestamp {
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.as_micros()) * 1000);
    at.unwrap_or(OffsetDateTime::UNIX_EPOCH).into()
}

/// Converts a time from a request document.
pub fn from_s3(at: S3Timestamp) -> Timestamp {
    // The years that `s3s` can parse fit in 64 bits of microseconds.
    Timestamp::from_micros((OffsetDateTime::from(at).unix_timestamp_nanos() / 1000) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_http_is_read() {
        for text in [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Mon, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
            "1994-11-06T08:49:37Z",
        ] {
            assert_eq!(parse_http(text), Some(784_111_777), "{text}");
        }
        assert_eq!(parse_http("Fri, 31 Dec 9999 23:59:59 GMT"), Some(253_402_300_799));
        assert_eq!(parse_http("1994"), None);
        let at = Timestamp::from_micros(784_111_777_654_321);
        assert_eq!(http(at), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(millis(at), "1994-11-06T08:49:37.654Z");
    }
}
