//! Functions of instant vectors.

use crate::eval::{Column, Evaluator, Grid};
use crate::plan::{LabelValue, MapFunction, Order, Scalar, Vector};
use crate::{Error, Labels, require_at_most};
use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use std::f64::consts::PI;

const UNIX_EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
/// Nested calls could otherwise double a label at each level.
const MAX_LABEL_BYTES: usize = 16 << 10;

pub fn by_name(name: &str) -> Option<MapFunction> {
    use MapFunction::{Date, Math};
    Some(match name {
        "abs" => Math(f64::abs),
        "ceil" => Math(f64::ceil),
        "floor" => Math(f64::floor),
        "exp" => Math(f64::exp),
        "sqrt" => Math(f64::sqrt),
        "ln" => Math(f64::ln),
        "log2" => Math(f64::log2),
        "log10" => Math(f64::log10),
        "sgn" => Math(|x| if x == 0.0 { x } else { x.signum() }),
        "sin" => Math(f64::sin),
        "cos" => Math(f64::cos),
        "tan" => Math(f64::tan),
        "asin" => Math(f64::asin),
        "acos" => Math(f64::acos),
        "atan" => Math(f64::atan),
        "sinh" => Math(f64::sinh),
        "cosh" => Math(f64::cosh),
        "tanh" => Math(f64::tanh),
        "asinh" => Math(f64::asinh),
        "acosh" => Math(f64::acosh),
        "atanh" => Math(f64::atanh),
        "deg" => Math(|x| x * 180.0 / PI),
        "rad" => Math(|x| x * PI / 180.0),
        "minute" => Date(|time| time.minute().into()),
        "hour" => Date(|time| time.hour().into()),
        "day_of_week" => Date(|time| time.weekday().to_sunday_zero_offset().into()),
        "day_of_month" => Date(|time| time.day().into()),
        "day_of_year" => Date(|time| time.day_of_year().into()),
        "days_in_month" => Date(|time| time.days_in_month().into()),
        "month" => Date(|time| time.month().into()),
        "year" => Date(|time| time.year().into()),
        "round" => MapFunction::Round,
        "clamp" => MapFunction::Clamp,
        "clamp_min" => MapFunction::ClampMin,
        "clamp_max" => MapFunction::ClampMax,
        "timestamp" => MapFunction::Timestamp,
        _ => return None,
    })
}

/// The greater value. Unlike with `f64::max`, NaN wins over everything but infinity.
fn at_least(value: f64, bound: f64) -> f64 {
    match value.max(bound) {
        greater if greater != f64::INFINITY && (value.is_nan() || bound.is_nan()) => f64::NAN,
        greater => greater,
    }
}

fn at_most(value: f64, bound: f64) -> f64 {
    -at_least(-value, -bound)
}

fn to_date(seconds: f64) -> Option<DateTime> {
    UNIX_EPOCH.checked_add(SignedDuration::from_secs(seconds as i64)).ok().filter(|_| !seconds.is_nan())
}

impl MapFunction {
    fn apply(self, value: f64, [first, second]: [f64; 2], time: i64) -> Option<f64> {
        Some(match self {
            Self::Math(function) => function(value),
            Self::Date(part) => part(to_date(value)?).into(),
            Self::Round => {
                // Dividing by the inverse gives 0.3 where multiplying by 0.1 gives 0.30000000000000004.
                let inverse = 1.0 / first;
                (value * inverse + 0.5).floor() / inverse
            }
            Self::Clamp if second < first => return None,
            Self::Clamp => at_least(at_most(value, second), first),
            Self::ClampMin => at_least(value, first),
            Self::ClampMax => at_most(value, first),
            Self::Timestamp => time as f64 / 1000.0,
        })
    }
}

impl LabelValue {
    /// `None` leaves the labels unchanged.
    fn compute(&self, labels: &Labels) -> Result<Option<String>, Error> {
        let check = |bytes| require_at_most(bytes, MAX_LABEL_BYTES, "bytes in a label");
        let mut value = String::new();
        match self {
            Self::Replace { source, regex, replacement } => {
                let Some(captures) = regex.captures(labels.get(source)) else {
                    return Ok(None);
                };
                // Bounds the expansion before it is allocated.
                check(replacement.matches('$').count() * labels.get(source).len() / 64)?;
                captures.expand(replacement, &mut value);
            }
            Self::Join { separator, sources } => {
                let parts: Vec<_> = sources.iter().map(|source| labels.get(source)).collect();
                check(parts.iter().map(|part| part.len() + separator.len()).sum())?;
                value = parts.join(separator);
            }
        }
        check(value.len())?;
        Ok(Some(value))
    }
}

impl Evaluator<'_> {
    pub fn map(
        &mut self,
        function: MapFunction,
        input: &Vector,
        parameters: &[Scalar],
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let (mut columns, parameters) = (self.vector(input, grid)?, self.parameters(parameters, grid)?);
        for column in &mut columns {
            self.work(grid.count)?;
            if matches!(function, MapFunction::Date(_))
                && let Some((_, value)) = column.iter().find(|(_, value)| to_date(*value).is_none())
            {
                let message = format!("{value:e} is not a time in seconds between the years -9999 and 9999");
                return Err(Error::Execution(message));
            }

            column.labels.drop_name();
            column.update(|step, value| function.apply(value, parameters[step], grid.time(step)));
        }
        Ok(columns)
    }

    pub fn negate(&mut self, input: &Vector, grid: Grid) -> Result<Vec<Column>, Error> {
        self.map(MapFunction::Math(|value| -value), input, &[], grid)
    }

    pub fn absent(&mut self, labels: &Labels, input: &Vector, grid: Grid) -> Result<Vec<Column>, Error> {
        let (columns, mut output) = (self.vector(input, grid)?, self.column(labels.clone(), grid)?);
        for step in 0..grid.count {
            output.set(step, columns.iter().all(|column| column.get(step).is_none()).then_some(1.0));
        }
        Ok(vec![output])
    }

    pub fn relabel(
        &mut self,
        target: &str,
        value: &LabelValue,
        input: &Vector,
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let mut columns = self.vector(input, grid)?;
        for column in &mut columns {
            self.work(1000)?;
            if let Some(value) = value.compute(&column.labels)? {
                self.hold((target.len() + value.len()) / 8)?;
                column.labels.set(target, &value);
            }
        }
        Ok(columns)
    }

    /// Only the result of an instant query has an order.
    pub fn sort(&mut self, order: Order, input: &Vector, grid: Grid) -> Result<Vec<Column>, Error> {
        let mut columns = self.vector(input, grid)?;
        sort_instant(&mut columns, order, grid);
        Ok(columns)
    }
}

pub fn sort_instant(columns: &mut [Column], order: Order, grid: Grid) {
    if grid.count == 1 {
        let value = |column: &Column| column.get(0).unwrap_or(f64::NAN);
        columns.sort_by(|a, b| order.compare(value(a), value(b)));
    }
}
