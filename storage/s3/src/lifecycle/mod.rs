//! Lifecycle rules: their [stored form](rules), [XML](document), [due dates](due), [planning](plan) and
//! [execution](run).
//!
//! The plan depends only on the rules, the versions and the time, and never includes a locked version. The object
//! service decides how a deletion affects versions.

pub(crate) mod document;
pub(crate) mod due;
mod plan;
pub(crate) mod rules;
mod run;
#[cfg(test)]
mod tests;
mod transition;

pub use due::Day;
pub use run::{Lifecycle, Report};
