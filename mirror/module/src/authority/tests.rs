//! Quorums, records and repairs in a small fleet.

use super::*;
use crate::observations::Observation;
use crate::state::{ManifestConfirmed, Snapshot};
use serde_json::{from_value, json};
use std::sync::Arc;
use std::time::Duration;

fn manifest(hash: &str) -> Manifest {
    from_value(json!({"hash": hash, "selection": {}})).unwrap()
}

/// Each vote is a node, its hash, and the age of its sync in seconds. `a` and `a2` share a network.
pub fn fleet(recorded: &[&str], votes: &[(&str, &str, u64)]) -> View {
    let nodes = json!({"a": {"asn": [1]}, "a2": {"asn": [1]}, "b": {}, "hub": {"trusted": true}});
    let file = json!({"project": {"p": {}}, "node": nodes});
    let mut snapshot = Snapshot::default();
    snapshot.fleet = from_value(file.clone()).unwrap();
    snapshot.options = from_value(file).unwrap();
    snapshot.hosted = snapshot.fleet.resolve(&snapshot.placement);
    let record = |hash: &&str| Record { manifest: manifest(hash), voters: Vec::new() };
    let records = recorded.iter().map(record).collect();
    let event = ManifestConfirmed { records };
    snapshot.manifests.insert("manifest/p".into(), (1, event));
    let now = stead_runtime::Clock::system().instant() + Duration::from_secs(100);
    let observations = votes.iter().map(|(node, hash, age)| {
        let claim = from_value(json!({"manifest": manifest(hash), "from_upstream": true})).unwrap();
        let copy = json!({"state": "synced", "started_age_secs": age, "success_age_secs": age});
        let report = from_value(json!({"projects": {"p": copy}})).unwrap();
        let mut observation = Observation {
            claims: Arc::new([("p".into(), (now - Duration::from_secs(*age), claim))].into()),
            details: Arc::new(from_value(json!({"p": {"checked_serial": 0}})).unwrap()),
            received: Some((now, Arc::new(report))),
            ..Observation::default()
        };
        observation.http.add(Ok(()));
        (node.to_string(), observation)
    });
    View { snapshot: Arc::new(snapshot), observations: Arc::new(observations.collect()), now, now_secs: 0 }
}

pub fn claim_of<'a>(view: &'a mut View, node: &str) -> &'a mut Claim {
    let observation = Arc::make_mut(&mut view.observations).get_mut(node).unwrap();
    &mut Arc::make_mut(&mut observation.claims).get_mut("p").unwrap().1
}

#[test]
fn only_independent_or_trusted_votes_confirm_a_manifest() {
    let mut view = fleet(&[], &[("a", "x", 0), ("a2", "x", 0), ("b", "x", 0)]);
    assert_eq!(view.new_records("a", "p").unwrap()[0].voters, ["a", "b"]);
    claim_of(&mut view, "b").from_upstream = false;
    assert!(view.new_records("a", "p").is_none());
    claim_of(&mut view, "b").from_upstream = true;
    claim_of(&mut view, "b").manifest.as_mut().unwrap().content_time = Some(i64::MAX);
    assert!(view.new_records("b", "p").is_none());
}

#[test]
fn a_new_record_keeps_the_recent_and_the_claimed_ones() {
    let view = fleet(&["4", "3", "2", "1"], &[("hub", "5", 0), ("a", "1", 0)]);
    let records = view.new_records("hub", "p").unwrap();
    let hashes = Vec::from_iter(records.iter().map(|record| record.manifest.hash.as_str()));
    assert_eq!(hashes, ["5", "4", "3", "1"]);
    let view = fleet(&["5"], &[("hub", "5", 0)]);
    assert!(view.new_records("hub", "p").is_none());
}

#[test]
fn a_check_is_only_as_recent_as_its_witness() {
    let view = fleet(&["x"], &[("a", "x", 0), ("a2", "x", 0), ("b", "x", 90)]);
    assert_eq!(view.confirmed_check("a", "p"), Some((0, 90)));
    let view = fleet(&["x"], &[("a", "x", 0), ("b", "y", 0)]);
    assert_eq!(view.confirmed_check("a", "p"), None);
}

#[test]
fn only_a_quorum_of_later_syncs_outvotes_a_copy() {
    for (age, expected) in [(10, Some(Repair::Sync)), (90, None)] {
        let mut view = fleet(&["x"], &[("a", "x", 0), ("b", "x", age), ("a2", "y", 50)]);
        assert_eq!(view.repair("a2", "p"), expected);
        // A whole copy cannot pass as a part of the record.
        claim_of(&mut view, "a2").part_of = Some("x".into());
        assert_eq!(view.repair("a2", "p"), expected);
    }
}
