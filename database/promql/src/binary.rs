//! Binary operators and vector matching. Series are matched step by step, so one may succeed another.

use crate::eval::{Column, Evaluator, Grid, group_by};
use crate::labels::Grouping;
use crate::plan::{Matching, Operator, Scalar, SetOperator, Vector};
use crate::{Error, Labels, METRIC_NAME};
use std::collections::HashMap;

impl Operator {
    /// A comparison that filters returns `kept` or nothing.
    pub fn apply(self, left: f64, right: f64, kept: f64) -> Option<f64> {
        match self {
            Self::Arithmetic(function) => Some(function(left, right)),
            Self::Atan2 => Some(left.atan2(right)),
            Self::Filter(holds) => holds(&left, &right).then_some(kept),
            Self::Test(holds) => Some(holds(&left, &right).into()),
        }
    }

    fn keeps_name(self) -> bool {
        matches!(self, Self::Filter(_) | Self::Atan2)
    }
}

impl Matching {
    fn result_labels(&self, operator: Operator, many: &Labels, one: &Labels) -> Labels {
        let mut labels = match (&self.include, &self.grouping) {
            (Some(_), _) => many.clone(),
            (None, Grouping::Only(_)) => self.grouping.key(many),
            (None, Grouping::Except(names)) => many.filter(|name| names.iter().all(|each| each != name)),
        };
        if !operator.keeps_name() {
            labels.drop_name();
        }
        for name in self.include.iter().flatten() {
            if name != METRIC_NAME || !matches!(operator, Operator::Test(_)) {
                labels.set(name, one.get(name));
            }
        }
        labels
    }

    fn ambiguous(&self, key: &Labels, on_many_side: bool) -> Error {
        let side = if on_many_side == self.many_is_right { "right" } else { "left" };
        let advice = match on_many_side {
            true => "use group_left or group_right for many-to-one matching",
            false => "the matching labels must be unique on one side",
        };
        Error::Execution(format!("several series on the {side} side match {key}: {advice}"))
    }
}

/// Whether any column has a value, by step.
fn occupied(columns: &[Column], grid: Grid) -> Vec<bool> {
    let mut occupied = vec![false; grid.count];
    columns.iter().flat_map(Column::iter).for_each(|(step, _)| occupied[step] = true);
    occupied
}

fn by_key(columns: Vec<Column>, grouping: &Grouping) -> Vec<(Labels, Vec<Column>)> {
    group_by(columns, |column| grouping.key(&column.labels))
}

/// The series with one key on the side where keys are unique.
struct Partners {
    labels: Vec<Labels>,
    /// An index into `labels` and its value, by step.
    values: Vec<Option<(u32, f64)>>,
    /// The steps at which a one-to-one match has produced a value.
    used: Vec<bool>,
}

impl Evaluator<'_> {
    pub fn broadcast(
        &mut self,
        operator: Operator,
        vector: &Vector,
        scalar: &Scalar,
        scalar_is_left: bool,
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let (mut columns, scalars) = (self.vector(vector, grid)?, self.scalar(scalar, grid)?);
        for column in &mut columns {
            self.work(grid.count)?;
            if !operator.keeps_name() {
                column.labels.drop_name();
            }
            column.update(|step, value| match scalar_is_left {
                true => operator.apply(scalars[step], value, value),
                false => operator.apply(value, scalars[step], value),
            });
        }
        Ok(columns)
    }

    pub fn set(
        &mut self,
        operator: SetOperator,
        grouping: &Grouping,
        [left, right]: [&Vector; 2],
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let (mut left, mut right) = (self.vector(left, grid)?, self.vector(right, grid)?);
        let (filtered, reference) = match operator {
            SetOperator::Or => (&mut right, &left),
            _ => (&mut left, &right),
        };
        let mut present = HashMap::<_, Vec<bool>>::new();
        for column in reference {
            self.work(grid.count)?;
            let steps = present.entry(grouping.key(&column.labels));
            let steps = steps.or_insert_with(|| vec![false; grid.count]);
            column.iter().for_each(|(step, _)| steps[step] = true);
        }
        for column in filtered {
            self.work(grid.count)?;
            let steps = present.get(&grouping.key(&column.labels));
            let keeps =
                |step: usize| steps.is_some_and(|steps| steps[step]) == (operator == SetOperator::And);
            column.update(|step, value| keeps(step).then_some(value));
        }
        if operator == SetOperator::Or {
            left.append(&mut right);
        }
        Ok(left)
    }

    pub fn join(
        &mut self,
        operator: Operator,
        matching: &Matching,
        [left, right]: [&Vector; 2],
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let (left, right) = (self.vector(left, grid)?, self.vector(right, grid)?);
        let (many, one) = if matching.many_is_right { (right, left) } else { (left, right) };
        let mut partners = self.partners(one, &occupied(&many, grid), matching)?;
        let mut outputs = Vec::<Column>::new();
        for column in many {
            self.work(grid.count)?;
            let key = matching.grouping.key(&column.labels);
            // The output for each partner.
            let mut positions = HashMap::new();
            if let Some(partners) = partners.get_mut(&key) {
                let mut latest = None;
                for (step, value) in column.iter() {
                    let Some((partner, other)) = partners.values[step] else {
                        continue;
                    };
                    let (left, right) = if matching.many_is_right { (other, value) } else { (value, other) };
                    let Some(result) = operator.apply(left, right, left) else {
                        continue;
                    };
                    if matching.include.is_none() && std::mem::replace(&mut partners.used[step], true) {
                        return Err(matching.ambiguous(&key, true));
                    }
                    let position = match latest {
                        Some((known, position)) if known == partner => position,
                        _ => *positions.entry(partner).or_insert(outputs.len()),
                    };
                    latest = Some((partner, position));
                    if position == outputs.len() {
                        let one = &partners.labels[partner as usize];
                        outputs
                            .push(self.column(matching.result_labels(operator, &column.labels, one), grid)?);
                    }
                    outputs[position].set(step, Some(result));
                }
            }
            self.held_values -= column.size();
        }
        Ok(outputs)
    }

    /// Duplicate keys are an error at the steps where the other side has any value.
    fn partners(
        &mut self,
        columns: Vec<Column>,
        other_side: &[bool],
        matching: &Matching,
    ) -> Result<HashMap<Labels, Partners>, Error> {
        let mut all = HashMap::new();
        for (key, members) in by_key(columns, &matching.grouping) {
            self.hold(2 * other_side.len())?;
            let mut partners = Partners {
                labels: Vec::new(),
                values: vec![None; other_side.len()],
                used: vec![false; other_side.len()],
            };
            for (member, index) in members.into_iter().zip(0..) {
                self.work(other_side.len())?;
                for (step, value) in member.iter() {
                    if partners.values[step].replace((index, value)).is_some() && other_side[step] {
                        return Err(matching.ambiguous(&key, false));
                    }
                }
                self.held_values -= other_side.len();
                partners.labels.push(member.labels);
            }
            all.insert(key, partners);
        }
        Ok(all)
    }
}
