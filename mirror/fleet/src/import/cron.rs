//! Crontab lines and their intervals.

use super::context::{Place, Text};
use crate::Period;
use std::collections::BTreeSet;

pub struct Entry {
    pub place: Place,
    /// False for a variable.
    pub is_job: bool,
    pub interval: Option<Period>,
    /// Shell code. In a system crontab, it starts with a user name.
    pub command: String,
}

/// The entries of a crontab, or `None` if the text is something else.
pub fn entries(text: &Text) -> Option<Vec<Entry>> {
    let entries = text.statements().into_iter().map(|(place, line)| {
        let is_job = line.starts_with(|c: char| c.is_ascii_digit() || "*@".contains(c));
        if !is_job {
            let (name, value) = line.split_once('=')?;
            let value = shlex::try_quote(value.trim().trim_matches(['"', '\''])).ok()?;
            let command = format!("{}={value}", name.trim());
            return super::variables::is_name(name.trim()).then_some(Entry {
                place,
                is_job,
                interval: None,
                command,
            });
        }
        let (mut fields, mut rest) = (Vec::new(), line.as_str());
        for _ in 0..if line.starts_with('@') { 1 } else { 5 } {
            let (field, tail) = rest.split_once([' ', '\t'])?;
            fields.push(field);
            rest = tail.trim_start();
        }
        Some(Entry { place, is_job, interval: interval(&fields), command: rest.into() })
    });
    let entries: Vec<_> = entries.collect::<Option<_>>()?;
    entries.iter().any(|entry| entry.is_job).then_some(entries)
}

/// The average time between runs, rounded down to minutes. `None` for calendar dates.
fn interval(fields: &[&str]) -> Option<Period> {
    let runs_per_week = match fields {
        ["@hourly"] => 7 * 24,
        ["@daily" | "@midnight"] => 7,
        ["@weekly"] => 1,
        [minute, hour, "*", "*", weekday] => {
            count(minute, 59)? * count(hour, 23)? * count(weekday, 7)?.min(7)
        }
        _ => return None,
    };
    Some(Period(7 * 24 * 60 / runs_per_week * 60))
}

/// The number of values that a field selects. It is never 0.
fn count(field: &str, max: u8) -> Option<u64> {
    let mut values = BTreeSet::new();
    for item in field.split(',') {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let (first, last) = match range.split_once('-').unwrap_or((range, range)) {
            ("*", _) => (0, max),
            (first, last) => (first.parse().ok()?, last.parse().ok()?),
        };
        values.extend((first..=last.min(max)).step_by(step.parse().ok().filter(|step| *step > 0)?));
    }
    (!values.is_empty()).then_some(values.len() as u64)
}
