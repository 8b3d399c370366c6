//! `histogram_quantile` for classic histograms, whose buckets are series with the label `le`.

use crate::Error;
use crate::eval::{Column, Evaluator, Grid, group_by};
use crate::math::quantile_out_of_range;
use crate::plan::{Order, Scalar, Vector};

const BOUND_LABEL: &str = "le";

/// An upper bound, and the number of observations up to it.
type Bucket = (f64, f64);

/// Interpolates linearly inside the bucket that contains the quantile. The buckets are sorted by bound.
fn bucket_quantile(quantile: f64, buckets: &mut Vec<Bucket>) -> f64 {
    if let Some(result) = quantile_out_of_range(quantile) {
        return result;
    }
    // Bounds such as `1` and `1.0` are one bucket.
    buckets.dedup_by(|next, kept| {
        let is_same = next.0 == kept.0;
        if is_same {
            kept.1 += next.1;
        }
        is_same
    });
    // Buckets that were scraped at different moments need not be cumulative.
    for index in 1..buckets.len() {
        if buckets[index].1 < buckets[index - 1].1 {
            buckets[index].1 = buckets[index - 1].1;
        }
    }
    let [finite @ .., (f64::INFINITY, total)] = &buckets[..] else {
        return f64::NAN;
    };
    if finite.is_empty() || *total == 0.0 {
        return f64::NAN;
    }
    let rank = quantile * total;
    let Some(index) = finite.iter().position(|(_, count)| *count >= rank) else {
        return finite[finite.len() - 1].0;
    };
    let (upper, count) = finite[index];
    let (lower, below) = match index {
        0 if upper <= 0.0 => return upper,
        0 => (0.0, 0.0),
        _ => finite[index - 1],
    };
    lower + (upper - lower) * ((rank - below) / (count - below))
}

impl Evaluator<'_> {
    pub fn histogram_quantile(
        &mut self,
        quantile: &Scalar,
        input: &Vector,
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let (quantiles, columns) = (self.scalar(quantile, grid)?, self.vector(input, grid)?);
        let bounded = |column: Column| Some((column.labels.get(BOUND_LABEL).parse::<f64>().ok()?, column));
        let columns = columns.into_iter().filter_map(bounded).collect();
        let histograms = group_by(columns, |(_, column)| column.labels.filter(|name| name != BOUND_LABEL));
        let (mut outputs, mut buckets) = (Vec::new(), Vec::new());
        for (mut labels, mut members) in histograms {
            labels.drop_name();
            members.sort_by(|a, b| Order::Ascending.compare(a.0, b.0));
            let mut output = self.column(labels, grid)?;
            for (step, quantile) in quantiles.iter().enumerate() {
                self.work(members.len())?;
                buckets.clear();
                buckets
                    .extend(members.iter().filter_map(|(bound, column)| Some((*bound, column.get(step)?))));
                if !buckets.is_empty() {
                    output.set(step, Some(bucket_quantile(*quantile, &mut buckets)));
                }
            }
            outputs.push(output);
        }
        Ok(outputs)
    }
}
