//! Converts a number with a unit to the unit of its field, to suggest a fix for `1 TB` in a field of gigabytes.

/// Converts the number at the start of a text: `1.2 kW` in watts is 1200. Without a prefix, the number is unchanged.
pub(super) fn in_unit(text: &str, unit: &str) -> Option<f64> {
    let text = text.trim();
    let end = text.find(|letter: char| !letter.is_ascii_digit() && letter != '.');
    let (number, written) = text.split_at(end.unwrap_or(text.len()));
    let number: f64 = number.parse().ok()?;
    let (up, down) = prefix(written.trim_start(), unit).unwrap_or((1.0, 1.0));
    Some(number * up / down)
}

/// The multiplier and divisor of a unit's prefix.
fn prefix(written: &str, unit: &str) -> Option<(f64, f64)> {
    let (symbol, own) = match unit {
        "watts" | "watt hours" => ('w', 1.0),
        "volts" => ('v', 1.0),
        "amperes" => ('a', 1.0),
        "gigabytes" => ('b', 1e9),
        "megabits per second" => ('b', 1e6),
        _ => return None,
    };
    let mut letters = written.chars();
    let first = letters.next()?;
    let rest = letters.as_str().to_lowercase();
    let (each, rest) = match rest.strip_prefix('i') {
        Some(rest) => (1024.0, rest),
        None => (1e3, rest.as_str()),
    };
    let times = match first {
        'm' if symbol != 'b' => 0,
        'k' | 'K' => 1,
        'm' | 'M' => 2,
        'g' | 'G' => 3,
        't' | 'T' => 4,
        _ => return None,
    };
    let down = if times == 0 { 1e3 } else { own };
    let up = (0..times).fold(1.0, |up, _| up * each);
    (rest.is_empty() || rest.starts_with(symbol)).then_some((up, down))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_count() {
        for (text, unit, number) in [
            ("65 W", "watts", Some(65.0)),
            ("1.2 kW", "watts", Some(1_200.0)),
            ("500 mW", "watts", Some(0.5)),
            ("1.1kWh", "watt hours", Some(1_100.0)),
            ("1TB", "gigabytes", Some(1_000.0)),
            ("512 MB", "gigabytes", Some(0.512)),
            ("2T", "gigabytes", Some(2_000.0)),
            ("8 GB", "gigabytes", Some(8.0)),
            ("1 GiB", "gigabytes", Some(1.073741824)),
            ("1 Gbit/s", "megabits per second", Some(1_000.0)),
            ("80", "percent", Some(80.0)),
            ("3 months", "amperes", Some(3.0)),
            ("much", "watts", None),
            ("", "watts", None),
        ] {
            assert_eq!(in_unit(text, unit), number, "{text} in {unit}");
        }
    }
}
