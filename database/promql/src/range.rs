//! Functions of the samples in a range: `rate`, `avg_over_time` and their relatives.

use crate::Sample;
use crate::math::{Sum, absorbs, quantile};
use crate::plan::{RangeFunction, Window};

/// A series is assumed to start or end inside a range if the gap exceeds its mean interval by this factor.
const GAP_FACTOR: f64 = 1.1;

pub fn by_name(name: &str) -> Option<RangeFunction> {
    let apply: fn(&Window<'_>) -> Option<f64> = match name {
        "rate" => |window| extrapolate(window, true, seconds(window.end - window.start)),
        "increase" => |window| extrapolate(window, true, 1.0),
        "delta" => |window| extrapolate(window, false, 1.0),
        "irate" => |window| {
            let [before, last] = window.samples.last_chunk()?;
            let increase = if last.1 < before.1 { last.1 } else { last.1 - before.1 };
            Some(increase / seconds(last.0 - before.0))
        },
        "idelta" => |window| window.samples.last_chunk().map(|[before, last]| last.1 - before.1),
        "resets" => |window| count_pairs(window, |before, after| after < before),
        "changes" => |window| count_pairs(window, |a, b| a != b && !(a.is_nan() && b.is_nan())),
        "deriv" => |window| regression(window.samples, window.samples[0].0).map(|(slope, _)| slope),
        "predict_linear" => |window| {
            let (slope, intercept) = regression(window.samples, window.time)?;
            Some(slope * window.parameters[0] + intercept)
        },
        "double_exponential_smoothing" => smooth,
        "sum_over_time" => |window| {
            let mut sum = Sum::default();
            values(window).for_each(|value| sum.add(value));
            Some(sum.total())
        },
        "avg_over_time" => |window| Some(mean(window)),
        "min_over_time" => |window| values(window).reduce(f64::min),
        "max_over_time" => |window| values(window).reduce(f64::max),
        "count_over_time" => |window| Some(window.samples.len() as f64),
        "last_over_time" => |window| window.samples.last().map(|sample| sample.1),
        "present_over_time" | "absent_over_time" => |_| Some(1.0),
        "stdvar_over_time" => |window| Some(variance(window)),
        "stddev_over_time" => |window| Some(variance(window).sqrt()),
        "quantile_over_time" => {
            |window| Some(quantile(window.parameters[0], &mut values(window).collect::<Vec<_>>()))
        }
        _ => return None,
    };
    Some(RangeFunction {
        apply,
        // `absent_over_time` discards the labels, which therefore must not collide.
        keeps_name: matches!(name, "last_over_time" | "absent_over_time"),
        takes_factors: name == "double_exponential_smoothing",
        timed_samples: match name {
            "irate" => 2,
            "rate" | "increase" | "delta" | "deriv" | "predict_linear" => usize::MAX,
            _ => 0,
        },
    })
}

fn seconds(millis: i64) -> f64 {
    millis as f64 / 1000.0
}

fn values<'a>(window: &Window<'a>) -> impl Iterator<Item = f64> + 'a {
    window.samples.iter().map(|sample| sample.1)
}

fn count_pairs(window: &Window<'_>, counts: fn(f64, f64) -> bool) -> Option<f64> {
    let pairs = window.samples.windows(2);
    Some(pairs.filter(|pair| counts(pair[0].1, pair[1].1)).count() as f64)
}

/// The change between the first and the last sample, extended to the ends of the range and divided by
/// `divisor`.
fn extrapolate(window: &Window<'_>, is_counter: bool, divisor: f64) -> Option<f64> {
    let [first, .., last] = window.samples else {
        return None;
    };
    let mut change = last.1 - first.1;
    let covered = seconds(last.0 - first.0);
    let (mut before, after) = (seconds(first.0 - window.start), seconds(window.end - last.0));
    if is_counter {
        for pair in window.samples.windows(2) {
            if pair[1].1 < pair[0].1 {
                change += pair[0].1;
            }
        }
        // A counter is not extended to below zero.
        if change > 0.0 && first.1 >= 0.0 {
            before = before.min(covered * (first.1 / change));
        }
    }
    let interval = covered / (window.samples.len() - 1) as f64;
    let extension = |gap| {
        if gap < interval * GAP_FACTOR { gap } else { interval / 2.0 }
    };
    Some(change * ((covered + extension(before) + extension(after)) / covered / divisor))
}

/// The least-squares slope per second, and the value at `origin`.
fn regression(samples: &[Sample], origin: i64) -> Option<(f64, f64)> {
    let [(_, first), _, ..] = samples else {
        return None;
    };
    if first.is_finite() && samples.iter().all(|(_, value)| value == first) {
        return Some((0.0, *first));
    }
    let mut sums = [Sum::default(); 4];
    for &(time, y) in samples {
        let x = seconds(time - origin);
        sums.iter_mut().zip([x, y, x * y, x * x]).for_each(|(sum, term)| sum.add(term));
    }
    if !sums[1].total().is_finite() {
        return Some((f64::NAN, f64::NAN));
    }
    let ([x, y, xy, xx], count) = (sums.map(Sum::total), samples.len() as f64);
    let slope = (xy - x * y / count) / (xx - x * x / count);
    Some((slope, y / count - slope * x / count))
}

/// Holt's linear method.
fn smooth(window: &Window<'_>) -> Option<f64> {
    let ([first, second, ..], [level_factor, trend_factor]) = (window.samples, window.parameters) else {
        return None;
    };
    let (mut level, mut trend) = (first.1, second.1 - first.1);
    for value in values(window).skip(1) {
        let next = level_factor * value + (1.0 - level_factor) * (level + trend);
        trend = trend_factor * (next - level) + (1.0 - trend_factor) * trend;
        level = next;
    }
    Some(level)
}

/// A running mean, which cannot overflow.
fn mean(window: &Window<'_>) -> f64 {
    let mut mean = Sum::default();
    for (value, count) in values(window).zip(1_u32..) {
        if !absorbs(mean.rounded, value) {
            mean.add(value / f64::from(count) - mean.rounded / f64::from(count));
        }
    }
    mean.total()
}

/// Welford's algorithm.
fn variance(window: &Window<'_>) -> f64 {
    let (mut mean, mut squares) = (Sum::default(), Sum::default());
    for (value, count) in values(window).zip(1_u32..) {
        let deviation = value - mean.total();
        mean.add(deviation / f64::from(count));
        squares.add(deviation * (value - mean.total()));
    }
    match mean.total().is_finite() {
        true => squares.total() / window.samples.len() as f64,
        false => f64::NAN,
    }
}
