//! Aggregation operators.

use crate::eval::{Column, Evaluator, Grid, group_by};
use crate::functions::sort_instant;
use crate::labels::Grouping;
use crate::math::{absorbs, quantile};
use crate::plan::{Aggregation, Fold, Order, Scalar, Vector};
use crate::value::format_number;
use crate::{Error, Labels};
use std::collections::{BTreeMap, HashMap};

impl Fold {
    /// `values` is not empty.
    fn apply(self, values: &[f64]) -> f64 {
        let (first, rest) = (values[0], values[1..].iter().copied());
        match self {
            Self::Sum => rest.fold(first, |sum, value| sum + value),
            Self::Min => rest.fold(first, f64::min),
            Self::Max => rest.fold(first, f64::max),
            Self::Count => values.len() as f64,
            Self::Group => 1.0,
            // A running mean cannot overflow.
            Self::Avg => rest.zip(2_u32..).fold(first, |mean, (value, count)| match absorbs(mean, value) {
                true => mean,
                false => mean + (value / f64::from(count) - mean / f64::from(count)),
            }),
            Self::Stddev => Self::Stdvar.apply(values).sqrt(),
            Self::Stdvar => {
                let (mut mean, mut squares) = (first, 0.0);
                for (value, count) in rest.zip(2_u32..) {
                    let deviation = value - mean;
                    mean += deviation / f64::from(count);
                    squares += deviation * (value - mean);
                }
                squares / values.len() as f64
            }
        }
    }
}

type Groups = Vec<(Labels, Vec<Column>)>;

impl Evaluator<'_> {
    pub fn aggregate(
        &mut self,
        aggregation: &Aggregation,
        grouping: &Grouping,
        input: &Vector,
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let columns = self.vector(input, grid)?;
        let groups = |columns| group_by(columns, |column: &Column| grouping.key(&column.labels));
        match aggregation {
            Aggregation::Fold(fold) => self.fold(groups(columns), grid, &|_, values| fold.apply(values)),
            Aggregation::Quantile(parameter) => {
                let quantiles = self.scalar(parameter, grid)?;
                self.fold(groups(columns), grid, &|step, values| quantile(quantiles[step], values))
            }
            Aggregation::First(order, count) => self.first(groups(columns), *order, count, grid),
            Aggregation::CountValues(label) => self.count_values(columns, grouping, label, grid),
        }
    }

    fn fold(
        &mut self,
        groups: Groups,
        grid: Grid,
        function: &dyn Fn(usize, &mut [f64]) -> f64,
    ) -> Result<Vec<Column>, Error> {
        let (mut outputs, mut values) = (Vec::new(), Vec::new());
        for (labels, members) in groups {
            let mut output = self.column(labels, grid)?;
            for step in 0..grid.count {
                self.work(members.len())?;
                values.clear();
                values.extend(members.iter().filter_map(|member| member.get(step)));
                if !values.is_empty() {
                    output.set(step, Some(function(step, &mut values)));
                }
            }
            outputs.push(output);
        }
        Ok(outputs)
    }

    /// Keeps the first `count` values of each group and step. Among equal values, earlier series win.
    fn first(
        &mut self,
        groups: Groups,
        order: Order,
        count: &Scalar,
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let counts = self.scalar(count, grid)?;
        if let Some(count) = counts.iter().find(|count| count.is_nan() || count.abs() > i64::MAX as f64) {
            return Err(Error::Execution(format!("topk and bottomk cannot keep {count:e} series")));
        }
        let (mut outputs, mut ranked) = (Vec::new(), Vec::new());
        for (_, mut members) in groups {
            for (step, count) in counts.iter().enumerate() {
                self.work(members.len())?;
                let values = members.iter().enumerate();
                ranked.clear();
                ranked.extend(values.filter_map(|(index, member)| Some((index, member.get(step)?))));
                ranked.sort_by(|a, b| order.compare(a.1, b.1));
                for (index, _) in ranked.iter().skip(*count as usize) {
                    members[*index].set(step, None);
                }
            }
            sort_instant(&mut members, order, grid);
            outputs.append(&mut members);
        }
        Ok(outputs)
    }

    fn count_values(
        &mut self,
        columns: Vec<Column>,
        grouping: &Grouping,
        label: &str,
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let (mut positions, mut outputs) = (BTreeMap::new(), Vec::<Column>::new());
        for column in columns {
            // The output of each value of this series, by its bits.
            let (mut labels, mut known) = (column.labels.clone(), HashMap::new());
            self.work(grid.count)?;
            for (step, value) in column.iter() {
                let position = match known.get(&value.to_bits()) {
                    Some(position) => *position,
                    None => {
                        labels.set(label, &format_number(value));
                        let key = grouping.key(&labels);
                        let position = *positions.entry(key.clone()).or_insert(outputs.len());
                        if position == outputs.len() {
                            outputs.push(self.column(key, grid)?);
                        }
                        self.work(100)?;
                        known.insert(value.to_bits(), position);
                        position
                    }
                };
                let output = &mut outputs[position];
                output.set(step, Some(output.get(step).unwrap_or(0.0) + 1.0));
            }
        }
        Ok(outputs)
    }
}
