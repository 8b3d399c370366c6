//! Finds values that differ only in trailing zeros, such as the versions `1.1` and `1.10`.

use super::Example;
use std::collections::HashMap;

#[derive(Default)]
pub struct Scales {
    /// The written decimal places of each value, by the bits of its float.
    by_value: HashMap<u64, usize>,
    /// The written decimal places for each count of significant ones. A column that always pads in the same
    /// way cannot have such a pair, however long it is.
    by_significant: HashMap<usize, usize>,
    is_full: bool,
    irregular: Example,
    merged: Example,
}

impl Scales {
    /// `plain` is `text` in SQL's syntax. At most `limit` values are kept.
    pub fn observe(&mut self, line: u64, plain: &str, text: &str, limit: usize) {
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
    pub fn obstacle(&self) -> Option<String> {
        self.irregular.0.as_ref()?;

        let unproven = "has other trailing zeros than the values before it, which are too many to compare";
        let merged = self.merged.because("would become the same number as an earlier value");
        merged.or_else(|| self.irregular.because(unproven).filter(|_| self.is_full))
    }
}
