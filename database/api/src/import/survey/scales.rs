//! Finds columns whose trailing zeros carry meaning, as in the versions `3.9` and `3.10`.

use super::Example;
use crate::import::number::{Mark, Number, is_digits};
use std::collections::HashMap;

#[derive(Default)]
pub struct Scales {
    /// Ambiguous numbers such as `1.500` are read with a decimal point here.
    values: Values,
    /// The values with a decimal comma. They differ only after the first ambiguous number.
    with_comma: Option<Values>,
    versions: Versions,
}

impl Scales {
    /// `number` is the parsed `text`. At most `limit` values are kept.
    pub fn observe(&mut self, line: u64, number: &Number<'_>, text: &str, limit: usize) {
        self.versions.observe(line, text.trim());

        // A value with a unit is an amount, however it is padded.
        if number.unit.is_some() {
            return;
        }
        if self.with_comma.is_none() && number.ambiguous_separator().is_some() {
            self.with_comma = Some(self.values.clone());
        }

        if let Some(plain) = number.plain(Some(Mark::Point)) {
            self.values.observe(line, plain, text, limit);
        }
        if let Some(values) = &mut self.with_comma
            && let Some(plain) = number.plain(Some(Mark::Comma))
        {
            values.observe(line, plain, text, limit);
        }
    }

    /// The reason why numbers would not keep the meaning of the column's values.
    pub fn obstacle(&self, mark: Option<Mark>) -> Option<String> {
        let values = self.with_comma.as_ref().filter(|_| mark == Some(Mark::Comma)).unwrap_or(&self.values);
        values.obstacle().or_else(|| self.versions.obstacle())
    }
}

/// Tells versions and section numbers from amounts, which are padded to a fixed number of places or not at all.
#[derive(Default)]
struct Versions {
    /// Whether a value has a sign, a unit, a separator or a fraction such as `.05`, which no version has.
    is_amount: bool,
    first_places: Option<usize>,
    has_mixed_places: bool,
    trailing_zero: Example,
}

impl Versions {
    fn observe(&mut self, line: u64, text: &str) {
        let (major, minor) = text.split_once('.').unwrap_or((text, ""));
        let has_leading_zero = minor.len() > 1 && minor.starts_with('0');
        self.is_amount |= major.is_empty() || !is_digits(major) || !is_digits(minor) || has_leading_zero;

        // Price lists write whole amounts and zero without the usual places.
        if self.is_amount || minor.is_empty() || text == "0.0" {
            return;
        }
        self.has_mixed_places |= *self.first_places.get_or_insert(minor.len()) != minor.len();
        self.trailing_zero.offer(minor.len() > 1 && minor.ends_with('0'), line, text);
    }

    fn obstacle(&self) -> Option<String> {
        let reason = "looks like a version among values with other decimal places";
        self.trailing_zero.because(reason).filter(|_| self.has_mixed_places && !self.is_amount)
    }
}

/// Finds values that differ only in trailing zeros, such as `1.1` and `1.10`.
#[derive(Clone, Default)]
struct Values {
    /// The written decimal places of each value, by the bits of its float.
    by_value: HashMap<u64, usize>,
    /// The written decimal places for each count of significant ones. A column that always pads in the same
    /// way cannot have such a pair, however long it is.
    by_significant: HashMap<usize, usize>,
    is_full: bool,
    irregular: Example,
    merged: Example,
}

impl Values {
    /// `plain` is `text` in SQL's syntax.
    fn observe(&mut self, line: u64, plain: &str, text: &str, limit: usize) {
        let Some(value) = plain.parse::<f64>().ok().filter(|_| !plain.contains(['e', 'E'])) else {
            return;
        };
        let fraction = plain.split_once('.').map_or("", |(_, fraction)| fraction);
        // Price lists mix `5` with `5.00`, and `0` with `0.0`, but versions and codes do not.
        let places = if fraction == "00" || value == 0.0 { 0 } else { fraction.len() };
        let significant = fraction.trim_end_matches('0').len();
        self.irregular.offer(*self.by_significant.entry(significant).or_insert(places) != places, line, text);

        match self.by_value.get(&value.to_bits()) {
            Some(known) => self.merged.offer(*known != places, line, text),
            None if self.by_value.len() >= limit => self.is_full = true,
            None => drop(self.by_value.insert(value.to_bits(), places)),
        }
    }

    /// The reason why numbers would not keep the column's values apart.
    fn obstacle(&self) -> Option<String> {
        self.irregular.0.as_ref()?;

        let unproven = "has other trailing zeros than the values before it, which are too many to compare";
        let merged = self.merged.because("would become the same number as an earlier value");
        merged.or_else(|| self.irregular.because(unproven).filter(|_| self.is_full))
    }
}
