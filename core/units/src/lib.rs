//! Quantities that are written with a unit. Each serializes as text that parses to the same value.

mod text;

pub use text::{fuzz, parse_docker_size, parse_duration, parse_duration_with_months, parse_seconds};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Units and their factors, largest first.
type Units = [(&'static str, u64)];

const BYTES: &Units = &[
    ("PiB", 1 << 50),
    ("PB", 10u64.pow(15)),
    ("TiB", 1 << 40),
    ("TB", 10u64.pow(12)),
    ("GiB", 1 << 30),
    ("GB", 10u64.pow(9)),
    ("MiB", 1 << 20),
    ("MB", 10u64.pow(6)),
    ("KiB", 1 << 10),
    ("kB", 1000),
    ("KB", 1000),
    ("B", 1),
];
const BITS: &Units = &[("Gbit", 125_000_000), ("Mbit", 125_000), ("kbit", 125)];
const SECONDS: &Units = &[("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];

/// The largest size. It keeps sums far from overflow.
pub const MAX_BYTES: u64 = 1 << 52;
/// Keeps deadlines far from overflow.
const MAX_SECONDS: u64 = 3650 * 86_400;

/// Units are case-sensitive, because `Gb` and `GB` differ.
fn factor(units: &Units, unit: &str) -> Option<u64> {
    units.iter().find(|(name, _)| *name == unit).map(|(_, factor)| *factor)
}

fn parse(text: &str, factor: fn(&str) -> Option<u64>) -> Option<u64> {
    let (number, unit) = text::split(text)?;
    let bytes = (number * factor(unit)? as f64).round() as u64;
    (bytes <= MAX_BYTES).then_some(bytes)
}

/// The value in the largest unit that divides it.
fn exact(value: u64, units: &Units) -> Option<(u64, &'static str)> {
    let (name, factor) = units.iter().find(|(_, factor)| value.max(1).is_multiple_of(*factor))?;
    Some((value / factor, name))
}

/// A number of bytes: `2 TB`, `1.5 GiB`, or `10G` for 10 GiB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String")]
pub struct Size(pub u64);

impl Size {
    /// The size in decimal units, as disks are sold: `1.92 TB`.
    pub fn rounded(self) -> String {
        match BYTES.iter().find(|(_, factor)| factor.is_multiple_of(1000) && self.0 >= *factor) {
            Some((unit, factor)) => format!("{:.2} {unit}", self.0 as f64 / *factor as f64),
            None => format!("{} B", self.0),
        }
    }
}

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse(text, |unit| factor(BYTES, unit).or(text::binary_factor(unit))).map(Self).ok_or_else(|| {
            format!("invalid size {text:?}; expected a value such as \"2 TB\" or \"500 GiB\", up to 4 PiB")
        })
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, unit) = exact(self.0, BYTES).unwrap_or((self.0, "B"));
        write!(f, "{number} {unit}")
    }
}

/// Bytes per second, never zero: `1 Gbit/s`, `25 MiB/s`, `2 TB/day`, `50 TB/month`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String")]
pub struct Rate(pub u64);

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let rate = text.replace("bps", "bit/s").split_once('/').and_then(|(amount, per)| {
            let seconds = match per.trim() {
                "s" => 1,
                "day" => 86_400,
                "month" => 30 * 86_400,
                _ => return None,
            };
            Some(parse(amount, |unit| factor(BYTES, unit).or(factor(BITS, unit)))? / seconds)
        });
        rate.filter(|rate| *rate > 0).map(Self).ok_or_else(|| {
            format!("invalid rate {text:?}; expected a value such as \"1 Gbit/s\", \"25 MiB/s\" or \"50 TB/month\"")
        })
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let forms = [exact(self.0, BYTES), exact(self.0, BITS)];
        let (number, unit) = forms.into_iter().flatten().min().unwrap_or((self.0, "B"));
        write!(f, "{number} {unit}/s")
    }
}

/// A duration in whole seconds, never zero: `30s`, `15m`, `4h`, `2d`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String")]
pub struct Period(pub u64);

impl Period {
    /// Converts to the standard type.
    pub fn duration(self) -> Duration {
        Duration::from_secs(self.0)
    }
}

impl FromStr for Period {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_duration(text)
            .ok()
            .map(|duration| duration.as_secs_f64().round() as u64)
            .filter(|seconds| (1..=MAX_SECONDS).contains(seconds))
            .map(Self)
            .ok_or_else(|| {
                format!(
                    "invalid duration {text:?}; expected a value such as \"30s\", \"15m\", \"4h\" or \"2d\""
                )
            })
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, unit) = exact(self.0, SECONDS).unwrap_or((self.0, "s"));
        write!(f, "{number}{unit}")
    }
}

/// When a job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema)]
#[schemars(with = "String")]
pub enum Schedule {
    /// At this interval, and on request.
    Every(Period),
    /// Only on request.
    Manual,
}

impl Schedule {
    /// The time between scheduled runs.
    pub fn interval(self) -> Option<Duration> {
        match self {
            Self::Every(period) => Some(period.duration()),
            Self::Manual => None,
        }
    }
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "manual" => Ok(Self::Manual),
            "hourly" => Ok(Self::Every(Period(3600))),
            "daily" => Ok(Self::Every(Period(86_400))),
            _ => text.trim_start_matches("every ").parse().map(Self::Every).map_err(|_| {
                format!("invalid schedule {text:?}; expected an interval such as \"4h\", or \"manual\"")
            }),
        }
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Every(period) => period.fmt(f),
            Self::Manual => f.write_str("manual"),
        }
    }
}

macro_rules! serde_as_text {
    ($($name:ty),*) => {$(
        impl Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                // A bare number also reaches the parser, whose error shows the units.
                let text = match serde_json::Value::deserialize(deserializer)? {
                    serde_json::Value::String(text) => text,
                    other => other.to_string(),
                };
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    )*};
}

serde_as_text!(Size, Rate, Period, Schedule);
