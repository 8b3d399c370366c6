//! Sizes, durations and CPU counts as Compose files write them.

/// Parses `512m` or `1.5GiB`. All units are binary, as in Docker.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    stead_units::parse_docker_size(text).ok_or_else(|| "expected a size such as 512M or 10G".into())
}

/// Parses `1m30s` to milliseconds.
pub fn parse_millis(text: &str) -> Result<u64, String> {
    match stead_units::parse_duration(text).map(|duration| duration.as_millis()) {
        Ok(millis @ ..100_000_000_000) => Ok(millis as u64),
        _ => Err("expected a duration such as 30s or 1m30s".into()),
    }
}

/// Parses a number of cores to thousandths.
pub fn parse_cores(text: &str) -> Result<u64, String> {
    match text.parse::<f64>() {
        Ok(cores @ 0.0..1e15) => Ok((cores * 1000.0).round() as u64),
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
