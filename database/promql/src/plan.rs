//! The typed form of an expression. Everything that it can express is supported.

use crate::labels::Grouping;
use crate::{Labels, Matcher, Sample};
use jiff::civil::DateTime;
use regex::Regex;

pub enum Plan {
    Scalar(Scalar),
    Vector(Vector),
    Matrix(Matrix),
    String(String),
}

pub enum Scalar {
    Number(f64),
    Time,
    /// `scalar(vector)`
    Only(Box<Vector>),
    Binary(Operator, Box<Scalar>, Box<Scalar>),
}

pub enum Vector {
    Selector(Selector),
    /// `timestamp(selector)`, which returns the times of samples instead of steps.
    SampleTimes(Selector),
    /// `vector(scalar)`
    Scalar(Scalar),
    Negate(Box<Vector>),
    Map(MapFunction, Box<Vector>, Vec<Scalar>),
    Range(RangeFunction, Box<Matrix>, Vec<Scalar>),
    Aggregate(Aggregation, Grouping, Box<Vector>),
    /// An operation between a vector and a scalar.
    Broadcast {
        operator: Operator,
        vector: Box<Vector>,
        scalar: Scalar,
        scalar_is_left: bool,
    },
    Join(Operator, Matching, Box<Vector>, Box<Vector>),
    Set(SetOperator, Grouping, Box<Vector>, Box<Vector>),
    /// 1 with these labels where the vector is empty.
    Absent(Labels, Box<Vector>),
    HistogramQuantile(Scalar, Box<Vector>),
    /// Sets the named label.
    Relabel(String, LabelValue, Box<Vector>),
    Sort(Order, Box<Vector>),
}

pub struct Matrix {
    pub range_ms: i64,
    pub input: MatrixInput,
}

pub enum MatrixInput {
    Selector(Selector),
    Subquery { vector: Vector, step_ms: i64, shift: Shift },
}

pub struct Selector {
    pub matchers: Vec<Matcher>,
    pub shift: Shift,
}

/// The `@` and `offset` modifiers.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Shift {
    pub at: Option<At>,
    pub offset_ms: i64,
}

#[derive(Clone, Copy, PartialEq)]
pub enum At {
    Start,
    End,
    Time(i64),
}

#[derive(Clone, Copy)]
pub enum Operator {
    Arithmetic(fn(f64, f64) -> f64),
    /// Unlike the other arithmetic operators, it keeps the metric name.
    Atan2,
    /// A comparison that removes samples.
    Filter(fn(&f64, &f64) -> bool),
    /// A comparison with `bool`.
    Test(fn(&f64, &f64) -> bool),
}

#[derive(Clone, Copy, PartialEq)]
pub enum SetOperator {
    And,
    Or,
    Unless,
}

pub struct Matching {
    pub grouping: Grouping,
    /// The labels to copy, with `group_left` or `group_right`.
    pub include: Option<Vec<String>>,
    pub many_is_right: bool,
}

pub enum Aggregation {
    Fold(Fold),
    Quantile(Scalar),
    /// `topk` and `bottomk`
    First(Order, Scalar),
    CountValues(String),
}

#[derive(Clone, Copy)]
pub enum Fold {
    Sum,
    Avg,
    Min,
    Max,
    Count,
    Group,
    Stddev,
    Stdvar,
}

#[derive(Clone, Copy)]
pub enum Order {
    Ascending,
    Descending,
}

/// A function of one sample.
#[derive(Clone, Copy)]
pub enum MapFunction {
    Math(fn(f64) -> f64),
    Date(fn(DateTime) -> i32),
    Round,
    Clamp,
    ClampMin,
    ClampMax,
    Timestamp,
}

pub enum LabelValue {
    Replace { source: String, regex: Regex, replacement: String },
    Join { separator: String, sources: Vec<String> },
}

/// A function of the samples in a range.
#[derive(Clone, Copy)]
pub struct RangeFunction {
    pub apply: fn(&Window<'_>) -> Option<f64>,
    pub keeps_name: bool,
    /// Its parameters must be between 0 and 1.
    pub takes_factors: bool,
    /// It divides by the time between this many of the last samples. Zero if it does not divide by time.
    pub timed_samples: usize,
}

/// The input of a [`RangeFunction`] for one series and step.
pub struct Window<'a> {
    /// Never empty.
    pub samples: &'a [Sample],
    pub start: i64,
    pub end: i64,
    /// The time of the step, to which no modifier applies.
    pub time: i64,
    pub parameters: [f64; 2],
}
