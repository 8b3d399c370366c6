//! Statistics that aggregations and range functions share.

use crate::plan::Order;
use std::cmp::Ordering;

/// A sum that tracks its rounding error (Kahan-Babuška).
#[derive(Clone, Copy, Default)]
pub struct Sum {
    pub rounded: f64,
    error: f64,
}

impl Sum {
    pub fn add(&mut self, term: f64) {
        let next = self.rounded + term;
        self.error += match self.rounded.abs() >= term.abs() {
            true => (self.rounded - next) + term,
            false => (term - next) + self.rounded,
        };
        self.rounded = next;
    }

    pub fn total(self) -> f64 {
        match self.rounded.is_infinite() {
            true => self.rounded,
            false => self.rounded + self.error,
        }
    }
}

/// Whether a running mean stays as it is, because it is infinite and the value cannot make it NaN.
pub fn absorbs(mean: f64, value: f64) -> bool {
    mean.is_infinite() && (value.is_finite() || value == mean)
}

/// Interpolates linearly between the two nearest values. NaN counts as the smallest value.
pub fn quantile(quantile: f64, values: &mut [f64]) -> f64 {
    if let Some(result) = quantile_out_of_range(quantile) {
        return result;
    }
    values.sort_unstable_by(|a, b| Order::Descending.compare(*b, *a));
    let rank = quantile * (values.len() - 1) as f64;
    let (lower, weight) = (rank as usize, rank.fract());
    values[lower] * (1.0 - weight) + values[(lower + 1).min(values.len() - 1)] * weight
}

pub fn quantile_out_of_range(quantile: f64) -> Option<f64> {
    (!(0.0..=1.0).contains(&quantile)).then_some(quantile * f64::INFINITY)
}

impl Order {
    /// NaN is last in both directions.
    pub fn compare(self, a: f64, b: f64) -> Ordering {
        let ordering = match self {
            Self::Ascending => a.partial_cmp(&b),
            Self::Descending => b.partial_cmp(&a),
        };
        ordering.unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
    }
}
