//! Seeded property tests of the payload codec. `tests/cluster` exchanges payloads with real servers.

use super::packed::Listpack;
use super::*;
use crate::reply::Fault;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use proptest::sample::Index;

/// Bodies in the encodings that only Redis writes, in hexadecimal.
const SAMPLES: &str = include_str!("samples.txt");

fn samples() -> Vec<Vec<u8>> {
    let lines = SAMPLES.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| hex::decode(line).unwrap()).collect()
}

fn text() -> impl Strategy<Value = Bytes> {
    let repeated = (0..70_usize, 0..70_usize).prop_map(|(rows, columns)| vec![b'x'; rows * columns]);
    prop_oneof![9 => vec(any::<u8>(), 0..4), 1 => repeated].prop_map(Bytes::from)
}

fn stream() -> impl Strategy<Value = Stream> {
    let id = || any::<u128>().prop_map(u128::to_be_bytes);
    let fields = vec(["[ab]".prop_map(Bytes::from).boxed(), text().boxed()], 1..3);
    let entries = btree_map(id(), fields.prop_map(Vec::into_flattened), 0..120);
    (entries, btree_set(id(), 0..4), text(), 0..i64::MAX).prop_map(|(entries, pending, name, number)| {
        let consumer = Consumer {
            name: name.clone(),
            seen_ms: number,
            active_ms: Some(number).filter(|number| number % 2 == 0),
            pending: pending.into_iter().map(|id| (id, number, number)).collect(),
        };
        Stream {
            last: entries.keys().copied().max().unwrap_or_default(),
            max_deleted: [1; 16],
            added: number.max(120),
            entries: entries.into_iter().collect(),
            groups: vec![Group { name, last: [99; 16], consumers: vec![consumer] }],
        }
    })
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        text().prop_map(Value::String),
        vec(text(), 1..9).prop_map(Value::List),
        btree_set(text(), 1..9).prop_map(|names| Value::Set(Vec::from_iter(names))),
        btree_map(text(), text(), 1..9).prop_map(|fields| Value::Hash(Vec::from_iter(fields))),
        btree_map(text(), any::<f64>(), 1..9).prop_map(|members| Value::SortedSet(Vec::from_iter(members))),
        stream().prop_map(Value::Stream),
    ]
}

fn refusal(body: Vec<u8>) -> String {
    match decode(&seal(body, REDIS_7_2).into()) {
        Err(Fault::Reply(message)) => message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn samples_decode_and_their_prefixes_do_not() {
    for body in samples() {
        decode(&seal(body.clone(), REDIS_7_2).into()).unwrap();
        (0..body.len()).for_each(|length| drop(refusal(body[..length].to_vec())));
    }
}

#[test]
fn stated_lengths_are_not_believed() {
    for tag in [tag::STRING, tag::LIST, tag::HASH, tag::LIST_LISTPACKS, tag::STREAM_3] {
        assert_eq!(refusal([&[tag, 0x81], &[0xff; 8][..]].concat()), "ERR Bad data format");
    }
    let compressed = [&[tag::STRING, 0xc3, 2, 0x81], &[0xff; 8][..], &[0, b'x']].concat();
    assert!(refusal(compressed).contains("32 MiB"));
}

#[test]
fn shared_field_names_count_for_each_entry() {
    let mut node = Listpack::default();
    [40, 0, 1].into_iter().for_each(|number| node.integer(number));
    node.text(&vec![b'x'; 1 << 20]);
    node.integer(0);
    (0..40).flat_map(|ms| [2, ms, 0, 7, 4]).for_each(|number| node.integer(number));
    let mut body = vec![tag::STREAM_3, 1];
    put_string(&mut body, &[0; 16]);
    put_string(&mut body, &node.finish());
    assert!(refusal(body).contains("32 MiB"));
}

proptest! {
    #![proptest_config(crate::tests::seeded(200))]

    #[test]
    fn values_round_trip_and_damage_is_detected(value in value(), position: Index, flip in 1..=255_u8) {
        let mut payload = encode(&value);
        prop_assert_eq!(decode(&payload.clone().into()).ok(), Some(value));
        *position.get_mut(&mut payload) ^= flip;
        prop_assert!(decode(&payload.into()).is_err());
    }

    #[test]
    fn changed_samples_are_refused_or_round_trip(changes in vec(any::<(Index, u8)>(), 300)) {
        for (sample, changes) in samples().iter().cycle().zip(changes.chunks(2)) {
            let mut body = sample.clone();
            for (position, byte) in changes {
                *position.get_mut(&mut body) = *byte;
                fuzz(&body);
            }
        }
    }
}
