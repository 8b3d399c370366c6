//! Property tests of the parsers. The commands are compared with Valkey in `tests/cluster`.

use crate::geohash::{Point, Shape};
use crate::parser::parse_in_chunks;
use crate::reply::{Reply, format_double};
use crate::{args, commands, fuzz_requests, glob, lua};
use mlua::{Function, Lua, MultiValue, Value};
use proptest::prelude::*;

pub fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), cases, ..Default::default() }
}

/// The definition of a glob without sets or escapes.
fn glob_by_recursion(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern, text) {
        ([b'*', rest @ ..], _) => (0..=text.len()).any(|skip| glob_by_recursion(rest, &text[skip..])),
        ([item, rest @ ..], [byte, text @ ..]) => {
            (*item == b'?' || item == byte) && glob_by_recursion(rest, text)
        }
        _ => pattern.is_empty() && text.is_empty(),
    }
}

proptest! {
    #![proptest_config(seeded(2000))]

    #[test]
    fn commands_round_trip_in_any_chunks(words in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..9), 1..5), chunk in 1..20_usize) {
        let mut wire = b"*0\r\n\r\n".to_vec();
        Reply::from_iter(words.clone()).encode(&mut wire, false);
        let words: Vec<_> = words.into_iter().map(bytes::Bytes::from).collect();
        prop_assert_eq!(parse_in_chunks(&wire.repeat(2), chunk), (vec![words.clone(), words], None));
    }

    #[test]
    fn no_input_panics(input in r"([*$][-0-9]{0,2}(99999999999999999)?\r\n|[a%bf1()^$?*+ \[\]\\\r\n-]){0,20}") {
        fuzz_requests(input.as_bytes());
    }

    #[test]
    fn a_search_covers_every_point_of_its_shape(
        (longitude, latitude) in (-180.0..=180.0, -85.05..=85.05),
        (east, north) in (-1.0..=1.0_f64, -1.0..=1.0_f64),
        exponent in -5.0..2.6,
        is_box: bool,
    ) {
        let (center, degrees) = (Point { longitude, latitude }, 10_f64.powf(exponent));
        let point = Point {
            longitude: (longitude + east * degrees + 540.0).rem_euclid(360.0) - 180.0,
            latitude: latitude + north * degrees,
        };
        let (score, point) = (point.score(), Point::from_score(point.score()));
        // The smallest shape that contains the point.
        let corner = Point { latitude: point.latitude, ..center };
        let shape = match is_box {
            true => Shape::Box {
                width_m: 2.0 * point.distance_m(corner),
                height_m: 2.0 * corner.distance_m(center),
            },
            false => Shape::Circle { radius_m: center.distance_m(point) },
        };
        let cover = shape.cover(center);
        prop_assert!(shape.locate(center, point).is_some() && cover.len() <= 32);
        prop_assert_eq!(cover.iter().filter(|scores| scores.contains(&(score as u64))).count(), 1);
    }

    #[test]
    fn doubles_round_trip(number: f64) {
        prop_assert_eq!(args::float(format_double(number).as_bytes()).ok(), Some(number));
    }

    #[test]
    fn globs_match_their_definition(pattern in "[ab*?]{0,7}", text in "[ab]{0,7}") {
        let (pattern, text) = (pattern.as_bytes(), text.as_bytes());
        prop_assert_eq!(glob::matches(pattern, text), glob_by_recursion(pattern, text));
    }

    #[test]
    fn patterns_match_as_in_lua(
        pattern in r"([ab.()^$*+?-]|%[adsD1.]|%bab|%f\[a\]|\[\^?(\]|a-c|%d|-|b){1,2}\]){0,6}",
        text in r"[abc1 .\]-]{0,8}",
        start in -9..10_i64,
    ) {
        let state = Lua::new();
        let native: Function = state.load("return string.find").eval().unwrap();
        let ours = state.create_function(|state, arguments| lua::pattern::find(state, arguments, &|| true)).unwrap();
        let [expected, actual] = [native, ours].map(|find| {
            let values = find.call::<MultiValue>((&*text, &*pattern, start)).ok()?;
            values.iter().map(Value::to_string).collect::<Result<Vec<_>, _>>().ok()
        });
        prop_assert_eq!(expected, actual);
    }
}

proptest! {
    #![proptest_config(seeded(100))]

    #[test]
    fn any_sketch_has_an_estimate(runs in prop::collection::vec(0x80..=0xff_u8, 0..300), noise: Vec<u8>) {
        let zeros = 16_383 - runs.iter().map(|code| u16::from(code & 3) + 1).sum::<u16>();
        commands::hyperloglog::fuzz(&[&runs[..], &(0x4000 | zeros).to_be_bytes()].concat());
        commands::hyperloglog::fuzz(&noise);
    }
}
