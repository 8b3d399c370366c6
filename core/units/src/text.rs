//! The parsers for sizes and durations that all commands and files share.

use std::time::Duration;

const SECONDS: [(&str, f64); 8] = [
    ("us", 1e-6),
    ("ms", 1e-3),
    ("min", 60.0),
    ("s", 1.0),
    ("m", 60.0),
    ("h", 3600.0),
    ("d", 86_400.0),
    ("w", 604_800.0),
];

/// A decimal number, and the text after it.
pub(crate) fn split(text: &str) -> Option<(f64, &str)> {
    let text = text.trim();
    let (number, rest) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    Some((number.parse().ok()?, rest.trim_start()))
}

/// The factor of a single letter, such as `G`. It is binary, as in `qemu-img` and LVM.
pub(crate) fn binary_factor(letter: &str) -> Option<u64> {
    let power = ["k", "m", "g", "t", "p"].iter().position(|known| known.eq_ignore_ascii_case(letter))?;
    Some(1024 << (10 * power))
}

/// Parses a size as Docker does: the unit is optional, ignores case, and is always binary.
pub fn parse_docker_size(text: &str) -> Option<u64> {
    let (number, unit) = split(text).filter(|(number, _)| *number < 1e15)?;
    let unit = unit.to_ascii_lowercase();
    let factor = match unit.strip_suffix("ib").or(unit.strip_suffix('b')).unwrap_or(&unit) {
        "" => 1,
        letter => binary_factor(letter)?,
    };
    Some((number * factor as f64) as u64)
}

/// Unlike humantime, this rounds fractions, and accepts `.5h`.
fn sum(mut rest: &str) -> Option<Duration> {
    let mut seconds = 0.0;
    while rest != "0" {
        let (number, tail) = split(rest)?;
        let (tail, factor) =
            SECONDS.into_iter().find_map(|(unit, factor)| Some((tail.strip_prefix(unit)?, factor)))?;
        (rest, seconds) = (tail, seconds + number * factor);
        if rest.is_empty() {
            break;
        }
    }
    Duration::try_from_secs_f64(seconds).ok()
}

fn invalid(text: &str) -> String {
    format!("invalid duration {text:?}; expected a value such as 30s, 1h30m, 2d or 1w")
}

/// Parses `90s`, `1.5h`, `1h30m` or `2 weeks`. It refuses `5M`, which could mean minutes or months.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    match text.contains('M') {
        true => Err(invalid(text)),
        false => parse_duration_with_months(text),
    }
}

/// Like [`parse_duration`], for the options in which `M` means months.
pub fn parse_duration_with_months(text: &str) -> Result<Duration, String> {
    let trimmed = text.trim().trim_start_matches('+');
    humantime::parse_duration(trimmed).ok().or_else(|| sum(trimmed)).ok_or_else(|| invalid(text))
}

/// Parses a duration in whole seconds, for the options that also take a bare number.
pub fn parse_seconds(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| match parse_duration(text)? {
        duration if duration.subsec_nanos() == 0 => Ok(duration.as_secs()),
        _ => Err(format!("{text:?} is not a whole number of seconds")),
    })
}

/// Panics if a parsed value changes when it is printed and parsed again.
pub fn fuzz(text: &str) {
    let _ = (parse_docker_size(text), parse_duration_with_months(text));
    if let Ok(size) = text.parse::<crate::Size>() {
        assert_eq!(size.to_string().parse(), Ok(size));
    }
    if let Ok(period) = text.parse::<crate::Period>() {
        assert_eq!(period.to_string().parse(), Ok(period));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Size;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn released_inputs_keep_their_meaning() {
        for (text, millis) in [
            ("0", 0),
            ("+90m", 5_400_000),
            (".5 min", 30_000),
            ("0.333h", 1_198_800),
            ("1m30s", 90_000),
            ("1.5ms", 1),
            ("2weeks", 1_209_600_000),
        ] {
            assert_eq!(parse_duration(text).unwrap().as_millis(), millis, "{text}");
        }
        for text in ["", "5", "d", "-1s", "5M", "1h5", "18446744073709551615w"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        assert_eq!(parse_duration_with_months("1M").unwrap().as_secs(), 2_630_016);
        assert_eq!(
            ["2g", "2 GiB", "2GB", "2Gb", "2"].map(|text| text.parse().ok()),
            [Some(Size(2 << 30)), Some(Size(2 << 30)), Some(Size(2_000_000_000)), None, None]
        );
        assert_eq!(["2GB", "2gb", "2"].map(parse_docker_size), [2 << 30, 2 << 30, 2].map(Some));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn values_survive_printing(text in "([0-9]{1,9}([.][0-9]{0,3})? ?(s|m|min|h|w|G|kB|TiB|µ|)){1,2}") {
            fuzz(&text);
        }
    }
}
