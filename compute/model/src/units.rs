//! Sizes, durations and CPU counts as Compose files write them.

fn split(text: &str) -> Option<(f64, &str)> {
    let (number, unit) = text.split_at(
        text.find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(text.len()),
    );
    Some((number.parse().ok().filter(|number| *number < 1e15)?, unit))
}

/// Parses `512m` or `1.5GiB`. All units are binary, as in Docker.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    let parse = || {
        let (number, unit) = split(text)?;
        let unit = unit.trim().to_ascii_lowercase();
        let prefix = unit
            .strip_suffix("ib")
            .or(unit.strip_suffix('b'))
            .unwrap_or(&unit);
        let power = ["", "k", "m", "g", "t"]
            .iter()
            .position(|known| *known == prefix)?;
        Some((number * 1024f64.powi(power as i32)) as u64)
    };
    parse().ok_or_else(|| "expected a size such as 512M or 10G".into())
}

/// Parses `1m30s` to milliseconds.
pub fn parse_millis(text: &str) -> Result<u64, String> {
    let parse = || {
        let (mut rest, mut total) = (text, 0.0);
        while rest != "0" {
            let (number, tail) = split(rest)?;
            let units = [
                ("us", 0.001),
                ("ms", 1.0),
                ("s", 1e3),
                ("m", 6e4),
                ("h", 3.6e6),
                ("d", 8.64e7),
            ];
            let (unit, factor) = units.into_iter().find(|(unit, _)| tail.starts_with(unit))?;
            (rest, total) = (&tail[unit.len()..], total + number * factor);
            if rest.is_empty() {
                break;
            }
        }
        (total < 1e11).then_some(total as u64)
    };
    parse().ok_or_else(|| "expected a duration such as 30s or 1m30s".into())
}

/// Parses a number of cores to thousandths.
pub fn parse_cores(text: &str) -> Result<u64, String> {
    match split(text) {
        Some((cores, "")) => Ok((cores * 1000.0).round() as u64),
        _ => Err("expected a number of CPUs such as 0.5".into()),
    }
}

/// Formats thousandths as a decimal number.
pub fn cores(millis: u64) -> String {
    (millis as f64 / 1000.0).to_string()
}

pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes >> 20)
}
