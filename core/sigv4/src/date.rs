//! The date format of signatures, which is the basic form of ISO 8601: `20130524T000000Z`.

use jiff::civil::DateTime;
use stead_event::Timestamp;

const FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// Formats a time. One that is out of range becomes the epoch.
pub fn format_date(at: Timestamp) -> String {
    at.to_datetime().strftime(FORMAT).to_string()
}

/// Parses exactly the text that [`format_date`] writes.
pub fn parse_date(text: &str) -> Option<Timestamp> {
    let at = Timestamp::from(DateTime::strptime(FORMAT, text).ok()?);

    // `strptime` also accepts short fields and leap seconds, but the signature covers the formatted date.
    (format_date(at) == text).then_some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_form_is_accepted() {
        assert_eq!(parse_date("19941106T084937Z").map(Timestamp::as_secs), Some(784_111_777));
        for text in ["", "19941106T08493Z", "19941106T084960Z", "19941106T084937", "19940231T084937Z"] {
            assert_eq!(parse_date(text), None, "{text}");
        }
    }
}
