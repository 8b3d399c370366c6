//! The results of queries, and their JSON form.

use crate::Labels;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fmt::Write;

/// The NaN with which Prometheus marks the end of a series.
pub const STALE: f64 = f64::from_bits(0x7ff0_0000_0000_0002);

/// Whether a value is the staleness marker, and not an ordinary NaN.
pub fn is_stale(value: f64) -> bool {
    value.to_bits() == STALE.to_bits()
}

/// A time and a value.
pub type Sample = (i64, f64);

/// Labels and their samples, oldest first.
pub type Series = (Labels, Vec<Sample>);

/// The result of a query.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Value {
    /// A number.
    Scalar(Sample),
    /// A time and a string.
    String(i64, String),
    /// One sample of each series.
    Vector(Vec<Series>),
    /// Series that are sorted by their labels.
    Matrix(Vec<Series>),
}

/// Formats a number without an exponent.
pub fn format_number(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".into(),
        f64::NEG_INFINITY => "-Inf".into(),
        _ => value.to_string(),
    }
}

fn write_sample(output: &mut String, (time, value): Sample) {
    let seconds = time as f64 / 1000.0;
    let _ = match value.abs() {
        size if size.is_normal() && !(1e-6..1e21).contains(&size) => {
            write!(output, "[{seconds},\"{value:e}\"]")
        }
        _ => write!(output, "[{seconds},\"{}\"]", format_number(value)),
    };
}

fn write_list<T>(output: &mut String, items: &[T], write: impl Fn(&mut String, &T)) {
    output.push('[');
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            output.push(',');
        }
        write(output, item);
    }
    output.push(']');
}

impl Value {
    /// The `data` member of a response of Prometheus's query API.
    pub fn to_json(&self) -> String {
        let kind = match self {
            Self::Scalar(_) => "scalar",
            Self::String(..) => "string",
            Self::Vector(_) => "vector",
            Self::Matrix(_) => "matrix",
        };
        let mut output = format!(r#"{{"resultType":"{kind}","result":"#);
        match self {
            Self::Scalar(sample) => write_sample(&mut output, *sample),
            Self::String(time, text) => output.push_str(&json!([*time as f64 / 1000.0, text]).to_string()),
            Self::Vector(all) | Self::Matrix(all) => {
                write_list(&mut output, all, |output, (labels, samples)| {
                    let _ = write!(output, r#"{{"metric":{},"#, json!(labels));
                    if let (Self::Vector(_), [sample]) = (self, &samples[..]) {
                        output.push_str(r#""value":"#);
                        write_sample(output, *sample);
                    } else {
                        output.push_str(r#""values":"#);
                        write_list(output, samples, |output, sample| write_sample(output, *sample));
                    }
                    output.push('}');
                })
            }
        }
        output + "}"
    }
}
