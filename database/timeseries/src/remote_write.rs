//! Decodes Prometheus remote write 1.0. A metric becomes a measurement with the field `value`.

use prost::Message;
use stead_database::{Error, Value};
use stead_models::series::{Batch, Refusals, Tags};

/// Limits memory, because a decoded message is many times larger than its encoding.
const MAX_SERIES_BYTES: usize = 1 << 20;
/// The key of field 1 with a length-delimited value.
const SERIES_KEY: u8 = 0x0a;

#[derive(Message)]
pub struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    pub labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    pub samples: Vec<Sample>,
}

/// The fields of a `TimeSeries` that Stead cannot store.
#[derive(Message)]
struct Unsupported {
    #[prost(message, repeated, tag = "3")]
    exemplars: Vec<()>,
    #[prost(message, repeated, tag = "4")]
    histograms: Vec<()>,
}

#[derive(Message)]
pub struct Label {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

#[derive(Message)]
pub struct Sample {
    #[prost(double, tag = "1")]
    pub value: f64,
    #[prost(int64, tag = "2")]
    pub timestamp_ms: i64,
}

fn malformed(cause: impl std::fmt::Display) -> Error {
    Error::invalid(format!("invalid remote write request: {cause}"))
}

/// Decodes an uncompressed `WriteRequest`, one series at a time. Refuses exemplars and native histograms.
///
/// Prometheus sends metadata by default, and its own receiver ignores it, as this one does.
pub fn decode(mut message: &[u8]) -> Result<(Batch, Refusals), Error> {
    let mut batch = Batch::default();
    let mut refusals = Refusals::default();

    while let [key, rest @ ..] = message {
        if key & 0x87 != 2 {
            return Err(malformed("unexpected field"));
        }
        message = rest;
        let length = prost::decode_length_delimiter(&mut message).map_err(malformed)?;
        let field = message.split_off(..length).ok_or_else(|| malformed("it is truncated"))?;
        match *key {
            SERIES_KEY if length > MAX_SERIES_BYTES => return Err(malformed("a series exceeds 1 MiB")),
            SERIES_KEY => add(&mut batch, &mut refusals, field)?,
            _ => {}
        }
    }
    Ok((batch, refusals))
}

fn add(batch: &mut Batch, refusals: &mut Refusals, encoded: &[u8]) -> Result<(), Error> {
    let series = TimeSeries::decode(encoded).map_err(malformed)?;
    let labels = series.labels.into_iter().filter(|label| !label.value.is_empty());
    let mut tags: Tags = labels.map(|label| (label.name, label.value)).collect();
    let name = tags.remove("__name__").ok_or_else(|| malformed("a series has no __name__ label"))?;

    let unsupported = Unsupported::decode(encoded).map_err(malformed)?;
    refusals.add(unsupported.histograms.len(), || {
        format!(
            "{name:.200} has a native histogram, which Stead cannot store; turn off send_native_histograms"
        )
    });
    refusals.add(unsupported.exemplars.len(), || {
        format!("{name:.200} has an exemplar, which Stead cannot store; turn off send_exemplars")
    });

    if series.samples.is_empty() {
        return Ok(());
    }
    let index = batch.add_series(&name, "value", &tags)?;
    series.samples.into_iter().try_for_each(|sample| {
        let time = sample
            .timestamp_ms
            .checked_mul(1_000_000)
            .ok_or_else(|| malformed("a timestamp is out of range"))?;
        batch.push(index, time, Value::Real(sample.value))
    })
}

/// Decodes arbitrary bytes, which must not panic.
pub fn fuzz_remote_write(data: &[u8]) {
    if let Ok((batch, _)) = decode(data) {
        assert!(batch.points() <= data.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(22), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn requests_decode_and_damaged_ones_never_panic(
            values in prop::collection::vec(prop::num::f64::ANY, 1..20), position: Index, byte: u8,
        ) {
            let series = TimeSeries {
                labels: vec![Label { name: "__name__".into(), value: "up".into() }],
                samples: values.iter().zip(0..).map(|(&value, timestamp_ms)| Sample { value, timestamp_ms }).collect(),
            };
            let mut message = [vec![SERIES_KEY], series.encode_length_delimited_to_vec()].concat();
            prop_assert_eq!(decode(&message).unwrap().0.points(), values.len());
            let position = position.index(message.len());
            prop_assert!(position == 0 || decode(&message[..position]).is_err());
            message[position] = byte;
            fuzz_remote_write(&message);
        }
    }
}
