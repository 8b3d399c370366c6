//! The time index over a log with wrong timestamps.
#![allow(missing_docs, clippy::unwrap_used)]

use crate::support::*;
use stead_event::Timestamp;

#[test]
fn runs_of_wrong_timestamps_do_not_hide_other_events() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::open(directory.path());
    node.append(create("b"));
    for batch in 0..35 {
        let bodies = (0..100).map(|key| put("b", &key.to_string(), "x")).collect();
        let mut append = node.compose(Vec::new(), bodies);
        for event in &mut append.events {
            // Batches 10, 20 and 30 contain indexed positions.
            event.at = match batch {
                5 | 10 | 30 => event.at.plus_secs(10 * 365 * 86_400),
                15 | 20 => Timestamp::default(),
                _ => event.at,
            };
        }
        node.batch(vec![append]).remove(0).unwrap();
    }
    let position_at = |seconds| node.views.position_at(moment(seconds)).unwrap();
    for position in [0, 1, 501, 602, 1001, 1102, 1700, 2001, 2102, 3001, 3102, 3501] {
        assert_eq!(position_at(position), position as u64);
    }
    assert_eq!((position_at(1050), position_at(2050)), (1001, 2001));
}
