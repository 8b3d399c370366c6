//! Reads samples for selectors and subqueries, and slides a window over them.

use crate::eval::{Column, Evaluator, Grid, duplicate, labels_size};
use crate::plan::{At, Matrix, MatrixInput, RangeFunction, Scalar, Selector, Shift, Window};
use crate::{Error, Labels, Sample, Series, is_stale, require_at_most};
use std::collections::HashSet;

/// Windows are read one by one, and the samples between them skipped, if the step exceeds a window by this
/// factor.
const SPARSE_FACTOR: i64 = 4;
/// The work of one read from the source, in values.
const READ_COST: usize = 100;

/// Receives the labels and samples of one series.
type Visitor<'v, 'a> = &'v mut dyn FnMut(&mut Evaluator<'a>, Labels, &[Sample]) -> Result<(), Error>;

/// The samples from `start` to `end`, inclusive.
fn slice(samples: &[Sample], start: i64, end: i64) -> &[Sample] {
    let samples = &samples[samples.partition_point(|(time, _)| *time < start)..];
    &samples[..samples.partition_point(|(time, _)| *time <= end)]
}

impl<'a> Evaluator<'a> {
    /// The end of the window at each step.
    fn window_ends(&self, shift: Shift, grid: Grid) -> Grid {
        let (start, interval) = match shift.at {
            None => (grid.start, grid.interval),
            Some(At::Start) => (self.bounds.0, 0),
            Some(At::End) => (self.bounds.1, 0),
            Some(At::Time(time)) => (time, 0),
        };
        Grid { start: start - shift.offset_ms, interval, count: grid.count }
    }

    /// Visits each series that has a sample in a window, in the order of their labels.
    fn read(
        &mut self,
        selector: &Selector,
        ends: Grid,
        width: i64,
        visit: Visitor<'_, 'a>,
    ) -> Result<(), Error> {
        let (from, to) = (ends.start - width, ends.last());
        let mut selected = self.source.select(&selector.matchers, from, to)?;
        selected.sort_by(|a, b| a.1.cmp(&b.1));
        let spans: Vec<_> = match ends.interval > SPARSE_FACTOR * width {
            true => (0..ends.count).map(|step| (ends.time(step) - width, ends.time(step))).collect(),
            false => vec![(from, to)],
        };
        let (mut samples, limit) = (Vec::new(), self.limits.series_samples);
        for (series, labels) in selected {
            samples.clear();
            for (from, to) in &spans {
                self.work(READ_COST)?;
                self.source.read(series, *from, *to, limit + 1 - samples.len(), &mut samples)?;
                require_at_most(samples.len(), limit, "samples of one series; use a shorter range")?;
            }
            self.read_samples += samples.len();
            let unit = "samples read by a query; select fewer series or use a shorter range";
            require_at_most(self.read_samples, self.limits.read_samples, unit)?;
            self.work(samples.len())?;
            if !samples.is_empty() {
                visit(self, labels, &samples)?;
            }
        }
        Ok(())
    }

    /// The latest value or time of each series, unless it is stale or older than the lookback.
    pub fn select(&mut self, selector: &Selector, grid: Grid, times: bool) -> Result<Vec<Column>, Error> {
        let (ends, width) = (self.window_ends(selector.shift, grid), self.lookback_ms);
        let mut columns = Vec::new();
        self.read(selector, ends, width, &mut |evaluator, labels, samples| {
            let (mut column, mut next) = (evaluator.column(labels, grid)?, 0);
            for step in 0..grid.count {
                let end = ends.time(step);
                while next < samples.len() && samples[next].0 <= end {
                    next += 1;
                }
                if let Some(&(time, value)) = samples[..next].last()
                    && time >= end - width
                    && !is_stale(value)
                {
                    column.set(step, Some(if times { time as f64 / 1000.0 } else { value }));
                }
            }
            if times {
                column.labels.drop_name();
            }
            columns.push(column);
            Ok(())
        })?;
        Ok(columns)
    }

    fn matrix_ends(&self, matrix: &Matrix, grid: Grid) -> Grid {
        match &matrix.input {
            MatrixInput::Selector(Selector { shift, .. }) | MatrixInput::Subquery { shift, .. } => {
                self.window_ends(*shift, grid)
            }
        }
    }

    /// Visits the series of a range selector or subquery, without staleness markers.
    fn matrix(&mut self, matrix: &Matrix, ends: Grid, visit: Visitor<'_, 'a>) -> Result<(), Error> {
        let (vector, interval) = match &matrix.input {
            MatrixInput::Subquery { vector, step_ms, .. } => (vector, *step_ms),
            MatrixInput::Selector(selector) => {
                return self.read(selector, ends, matrix.range_ms, &mut |evaluator, labels, samples| {
                    if !samples.iter().any(|(_, value)| is_stale(*value)) {
                        return visit(evaluator, labels, samples);
                    }
                    let live = samples.iter().copied().filter(|(_, value)| !is_stale(*value));
                    visit(evaluator, labels, &live.collect::<Vec<_>>())
                });
            }
        };
        // The steps of a subquery are multiples of its interval.
        let from = ends.start - matrix.range_ms;
        let start = from + (-from).rem_euclid(interval);
        let count = (ends.last() - start).div_euclid(interval) + 1;
        let count = usize::try_from(count.max(0)).unwrap_or(usize::MAX);
        require_at_most(count, self.limits.subquery_steps, "steps in a subquery")?;
        if count == 0 {
            return Ok(());
        }
        let grid = Grid { start, interval, count };
        for column in self.vector(vector, grid)? {
            let (labels, samples) = column.into_series(grid);
            visit(self, labels, &samples)?;
        }
        Ok(())
    }

    /// The result of an instant query whose expression is a range selector or subquery.
    pub fn raw_matrix(&mut self, matrix: &Matrix, grid: Grid) -> Result<Vec<Series>, Error> {
        let (mut series, mut total) = (Vec::new(), 0);
        self.matrix(matrix, self.matrix_ends(matrix, grid), &mut |evaluator, labels, samples| {
            total += samples.len();
            evaluator.check_result(total)?;
            evaluator.hold(2 * samples.len() + labels_size(&labels))?;
            if !samples.is_empty() {
                series.push((labels, samples.to_vec()));
            }
            Ok(())
        })?;
        Ok(series)
    }

    pub fn range(
        &mut self,
        function: RangeFunction,
        matrix: &Matrix,
        parameters: &[Scalar],
        grid: Grid,
    ) -> Result<Vec<Column>, Error> {
        let (ends, parameters) = (self.matrix_ends(matrix, grid), self.parameters(parameters, grid)?);
        let (mut columns, mut seen) = (Vec::new(), HashSet::new());
        self.matrix(matrix, ends, &mut |evaluator, mut labels, samples| {
            if !function.keeps_name {
                labels.drop_name();
            }
            let mut column = evaluator.column(labels, grid)?;
            for (step, &parameters) in parameters.iter().enumerate() {
                let (time, end) = (grid.time(step), ends.time(step));
                let start = end - matrix.range_ms;
                let samples = slice(samples, start, end);
                if samples.is_empty() {
                    continue;
                }
                if function.takes_factors && parameters.iter().any(|factor| *factor <= 0.0 || *factor >= 1.0)
                {
                    return Err(Error::Execution("smoothing factors must be between 0 and 1".into()));
                }
                if let [first, .., last] = &samples[samples.len().saturating_sub(function.timed_samples)..]
                    && first.0 == last.0
                {
                    let labels = &column.labels;
                    let message =
                        format!("cannot compute a rate from samples of {labels} in one millisecond");
                    return Err(Error::Execution(message));
                }

                evaluator.work(samples.len())?;
                column.set(step, (function.apply)(&Window { samples, start, end, time, parameters }));
            }
            if !column.is_empty() && !seen.insert(column.labels.clone()) {
                return Err(duplicate(&column.labels));
            }
            columns.push(column);
            Ok(())
        })?;
        Ok(columns)
    }
}
