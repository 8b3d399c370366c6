//! Decides when a job runs next, and which of its snapshots are kept. No I/O.

mod calendar;
mod retention;
mod rule;
#[cfg(test)]
mod tests;

pub use calendar::Calendar;
pub use retention::Retention;
pub use rule::Rule;
