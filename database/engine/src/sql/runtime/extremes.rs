//! `min`, `max`, `greatest` and `least` of values from `stead_rank`, which may be equal but spelled differently.
//!
//! Among equal values, PostgreSQL's aggregates return the last, and `greatest` and `least` the first.

use super::{PURE, RANK_SEPARATOR};
use rusqlite::Connection;
use rusqlite::functions::{Aggregate, Context, WindowAggregate};
use std::cmp::Ordering;
use std::collections::VecDeque;

pub fn register(connection: &Connection) -> rusqlite::Result<()> {
    let functions =
        [("stead_min", "stead_least", Ordering::Less), ("stead_max", "stead_greatest", Ordering::Greater)];
    for (aggregate, scalar, wanted) in functions {
        connection.create_aggregate_function(aggregate, 1, PURE, Extreme(wanted))?;
        connection.create_window_function(aggregate, 2, PURE, Extreme(wanted))?;
        connection.create_scalar_function(scalar, -1, PURE, move |call| {
            let values = (0..call.len()).filter_map(|index| call.get_raw(index).as_str().ok());
            let best = values.reduce(|best, next| if compare(next, best) == wanted { next } else { best });
            Ok(best.map(String::from))
        })?;
    }
    Ok(())
}

/// Compares the sort keys, and ignores the spellings.
fn compare(left: &str, right: &str) -> Ordering {
    left.split(RANK_SEPARATOR).next().cmp(&right.split(RANK_SEPARATOR).next())
}

/// `min` or `max`. A window passes a second argument.
struct Extreme(Ordering);

#[derive(Default)]
struct Frame {
    /// The values that beat all later ones, with their positions. The first is the result.
    candidates: VecDeque<(usize, String)>,
    added: usize,
    removed: usize,
}

impl Aggregate<Frame, Option<String>> for Extreme {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<Frame> {
        Ok(Frame::default())
    }

    fn step(&self, call: &mut Context<'_>, frame: &mut Frame) -> rusqlite::Result<()> {
        if let Some(value) = call.get::<Option<String>>(0)? {
            while frame.candidates.back().is_some_and(|(_, last)| compare(last, &value) != self.0) {
                frame.candidates.pop_back();
            }
            // Outside a window, no row leaves, so only the best value matters.
            if frame.candidates.is_empty() || call.len() > 1 {
                frame.candidates.push_back((frame.added, value));
            }
        }
        frame.added += 1;
        Ok(())
    }

    fn finalize(&self, _: &mut Context<'_>, mut frame: Option<Frame>) -> rusqlite::Result<Option<String>> {
        self.value(frame.as_mut())
    }
}

impl WindowAggregate<Frame, Option<String>> for Extreme {
    fn value(&self, frame: Option<&mut Frame>) -> rusqlite::Result<Option<String>> {
        Ok(frame.and_then(|frame| frame.candidates.front().map(|(_, value)| value.clone())))
    }

    fn inverse(&self, _: &mut Context<'_>, frame: &mut Frame) -> rusqlite::Result<()> {
        if frame.candidates.front().is_some_and(|(position, _)| *position == frame.removed) {
            frame.candidates.pop_front();
        }
        frame.removed += 1;
        Ok(())
    }
}
