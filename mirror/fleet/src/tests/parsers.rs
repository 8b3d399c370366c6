//! Seeded property tests that damage valid input.

use super::{FLEET, fleet};
use crate::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const SCRIPT: &str = "UPSTREAM=hub.test\n{% if 'a' in hostedprojects %}\n\
    rsync --exclude '/x' --bwlimit=1M rsync://$UPSTREAM/a/b/ /data/mirror/a/b/\n";
const LOG: &str = "192.0.2.7 - - [01/Mar/2026:00:10:00 +0000] \"GET /epel/9/a HTTP/1.1\" 200 1000";

pub fn damaged(text: &'static str) -> impl Strategy<Value = String> {
    (0..text.len(), 0..4usize, "[ -~\né\u{a0}]{0,3}").prop_map(move |(start, length, insert)| {
        [&text[..start], &insert, &text[text.len().min(start + length)..]].concat()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    #[test]
    fn units_round_trip(number in 1..4000u64, factor in prop::sample::select(vec![1, 60, 125, 1000, 1024, 1 << 40])) {
        let value = number * factor;
        prop_assert_eq!(Size(value).to_string().parse(), Ok(Size(value)));
        prop_assert_eq!(Rate(value).to_string().parse(), Ok(Rate(value)));
        prop_assert_eq!(Period(number).to_string().parse(), Ok(Period(number)));
    }

    #[test]
    fn a_fleet_file_round_trips_or_names_a_line(text in damaged(FLEET)) {
        match Fleet::parse(&text) {
            Ok((fleet, _)) => prop_assert_eq!(Fleet::parse(&toml::to_string(&fleet).unwrap()).unwrap().0, fleet),
            Err(error) => prop_assert!(error.message.starts_with("line ")),
        }
    }

    #[test]
    fn an_import_keeps_the_host_or_fails(script in damaged(SCRIPT)) {
        let hosts = [("a.test".into(), "hostedprojects: [a]".into())].into();
        let result = import::import(&import::Inventory { hosts, script, upstream: None });
        prop_assert!(result.map_or_else(|error| error.code == 502, |file| file.nodes == 1));
    }

    #[test]
    fn every_log_line_is_counted(line in damaged(LOG)) {
        let (fleet, text) = (fleet(), format!("{LOG}\n").repeat(4) + &line);
        let locate = |address| route::Client { address, asn: None, location: Location::default() };
        let mut logs = plan::AccessLogs::new(&fleet, plan::Scope::Country, "", &locate);
        let summary = logs.read("log", text.as_bytes()).unwrap();
        let lines = text.lines().filter(|line| !line.trim().is_empty()).count();
        prop_assert_eq!(summary.downloads + summary.ignored + summary.malformed, lines as u64);
    }

    #[test]
    fn an_include_cancels_the_same_exclude(pattern in r"[ab/*?!\[\]\\-]{0,8}", path in "[ab/é]{0,8}") {
        let project = Project { include: vec![pattern.clone()], exclude: vec![pattern], ..Project::default() };
        prop_assert!(Selection::default().covers(&project, &path));
    }
}
