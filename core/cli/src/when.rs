//! Parses time and duration arguments.

use std::time::Duration;
use stead_event::{Position, Timestamp};
use stead_module::Failure;
use stead_runtime::Clock;

/// Converts `--at` to a log position or an RFC 3339 time, which the API accepts.
pub fn at(text: Option<&str>) -> Result<Option<String>, Failure> {
    text.map(|text| parse(text, Timestamp::from_micros(Clock::system().now_micros()))).transpose()
}

fn parse(text: &str, now: Timestamp) -> Result<String, Failure> {
    let text = text.trim().trim_end_matches(" UTC");
    if let Ok(position) = text.parse::<Position>() {
        return Ok(position.to_string());
    }
    if let Some(ago) = span(text) {
        return Ok(now.plus_secs(-i64::try_from(ago.as_secs()).unwrap_or(i64::MAX)).to_string());
    }
    // A date without a time means the end of that day, or now if it is today.
    let day = |hour: &str| format!("{text}T{hour}Z").parse::<Timestamp>();
    if let (Ok(begin), Ok(end)) = (day("00:00:00"), day("23:59:59.999999"))
        && begin <= now
    {
        return Ok(end.min(now).to_string());
    }
    let candidates = [
        text.to_owned(),
        text.replacen(' ', "T", 1),
        format!("{}Z", text.replacen(' ', "T", 1)),
        format!("{}:00Z", text.replacen(' ', "T", 1)),
        format!("{text}T23:59:59.999999Z"),
    ];
    candidates.iter().find_map(|text| text.parse::<Timestamp>().ok()).map(|at| at.to_string()).ok_or_else(|| {
        Failure::usage(format!("{text:?} is not a time or a log position"))
            .next("use a UTC time (2026-11-20, '2026-11-20 09:00', RFC 3339), an age (90m, 3h, 2d) or a position (1842)")
    })
}

/// A duration: `90s`, `90m`, `3h`, `2d`, `1w`.
pub fn duration(text: &str) -> Result<Duration, Failure> {
    span(text.trim()).ok_or_else(|| {
        Failure::usage(format!("{text:?} is not a duration"))
            .next("use a number and a unit: 90s, 90m, 12h, 7d, 2w")
    })
}

/// A duration in whole seconds.
fn span(text: &str) -> Option<Duration> {
    stead_units::parse_duration(text).ok().filter(|duration| duration.subsec_nanos() == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_positions_and_spans_are_understood() {
        let now: Timestamp = "2026-11-20T12:00:00Z".parse().unwrap();
        let of = |text: &str| parse(text, now).unwrap();
        assert_eq!(of("1842"), "1842");
        assert_eq!(of("3h"), "2026-11-20T09:00:00.000000Z");
        assert_eq!(of("2026-11-19"), "2026-11-19T23:59:59.999999Z");
        assert_eq!(of("2026-11-20"), "2026-11-20T12:00:00.000000Z", "today, so far");
        assert_eq!(of("2026-11-21"), "2026-11-21T23:59:59.999999Z");
        assert_eq!(of("2026-11-20 09:00"), "2026-11-20T09:00:00.000000Z");
        assert_eq!(of("2026-11-20 09:00:07"), "2026-11-20T09:00:07.000000Z");
        assert_eq!(of("2026-11-20T10:00:00+01:00"), "2026-11-20T09:00:00.000000Z");
        assert!(parse("yesterday", now).is_err());
        assert_eq!(duration("1w").unwrap(), Duration::from_secs(604_800));
        for (text, secs) in [("0s", 0), ("+90m", 5400), ("02d", 172_800)] {
            assert_eq!(span(text), Some(Duration::from_secs(secs)));
        }
        for text in ["5M", "5ms", "-1s", "18446744073709551615w"] {
            assert_eq!(span(text), None);
        }
        assert!(duration("5").is_err() && duration("d").is_err() && duration("").is_err());
    }
}
