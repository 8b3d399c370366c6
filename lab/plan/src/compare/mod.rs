//! Two labs side by side: what came, went and changed, and what follows from it.
//!
//! Owns: the comparison and its text. Promises: pure; two files that say the same in another order or with other
//! comments are the same, unless the order matters (who votes goes by it); what cannot be called better or worse for
//! certain is called neither.
//! Never: finds out by itself what a lab takes or bears; that is the [budget](crate::budget)'s and the
//! [forecasts](crate::failures)'.

mod figures;
mod text;
mod things;
mod verdicts;

pub use figures::Shift;
pub use things::{Change, Fact, Happened};
pub use verdicts::Turn;

use crate::budget::Budget;
use crate::failures::{Forecaster, Single, Verdict};
use crate::lab::Resolved;
use serde::Serialize;

/// Which way something went.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trend {
    /// Certainly better.
    Better,
    /// Certainly worse.
    Worse,
    /// Neither, or nobody can say.
    Neither,
}

impl Trend {
    fn words(self) -> &'static str {
        match self {
            Self::Better => "better",
            Self::Worse => "worse",
            Self::Neither => "",
        }
    }
}

/// What follows from a lab.
struct Judged {
    budget: Budget,
    /// What is with nothing failing.
    now: Verdict,
    singles: Vec<Single>,
}

impl Judged {
    fn of(lab: &Resolved) -> Self {
        let at = Forecaster::new(lab);
        Self { now: at.judge(&[]).worst(), singles: at.singles(), budget: at.budget }
    }
}

/// What differs between two labs.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Comparison {
    /// What the old one is called, such as its file.
    pub old: String,
    /// What the new one is called.
    pub new: String,
    /// What came, went and changed.
    pub things: Vec<Change>,
    /// Watts, money, room and time that are others now.
    pub figures: Vec<Shift>,
    /// Breakers, batteries, strips and switches that stand to their limits otherwise now.
    pub limits: Vec<Turn>,
    /// Single failures that do something else now.
    pub failures: Vec<Turn>,
}

impl Comparison {
    /// Of two labs, each with what it is called.
    pub fn of((old_name, old): (&str, &Resolved), (new_name, new): (&str, &Resolved)) -> Self {
        let (was, is) = (Judged::of(old), Judged::of(new));
        Self {
            old: old_name.to_owned(),
            new: new_name.to_owned(),
            things: things::changes(old, new),
            figures: figures::shifts(&was, &is),
            limits: verdicts::limits(&was.budget, &is.budget),
            failures: verdicts::failures(&was, &is),
        }
    }

    /// Whether nothing differs.
    pub fn is_same(&self) -> bool {
        self.things.is_empty()
            && self.figures.is_empty()
            && self.limits.is_empty()
            && self.failures.is_empty()
    }
}
