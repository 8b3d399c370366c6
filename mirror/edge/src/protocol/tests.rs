//! Tests of signatures, replay protection, tokens and the refusal of outdated releases.

use super::*;
use serde_json::{Value, json};
use stead_mirror_fleet::{Upgrade, UpgradeReport};

fn member(cluster: u8) -> Verifier {
    Verifier::new(SecretKey::from_seed([cluster; 32]), Rng::system())
}

fn token() -> Token {
    Token::generate("a", member(1).public_key(), Contact::default(), &Rng::seeded(1))
}

fn edge() -> Identity {
    Identity::generate(&token(), &Rng::system())
}

#[test]
fn one_member_accepts_a_request_once() {
    let (first, edge) = (member(1), edge());
    let request = first.open(&edge.request(Poll::default())).unwrap();
    assert_eq!((request.key, request.token), (edge.public_key(), token().id()));
    let Err(Reply::Retry(sequence)) = first.check_sequence(&request) else {
        panic!("the first request was accepted");
    };
    for sequence in [sequence, sequence.wrapping_add(1)] {
        let request = first.open(&edge.request(Poll { sequence, ..Poll::default() })).unwrap();
        assert!(first.check_sequence(&request).is_ok());
        assert!(first.check_sequence(&request).is_err());
        assert!(member(1).check_sequence(&request).is_err());
    }
}

#[test]
fn a_request_is_bound_to_its_node_key_and_cluster() {
    let body = String::from_utf8(edge().request(Poll::default())).unwrap();
    let renamed = body.replace(r#"\"a\""#, r#"\"b\""#);
    assert!(matches!(member(1).open(renamed.as_bytes()), Err(ProtocolError::Signature)));
    assert!(matches!(member(2).open(body.as_bytes()), Err(ProtocolError::Mismatch("cluster"))));
    let copied_proof = Identity { proof: edge().proof, ..edge() }.request(Poll::default());
    assert!(matches!(member(1).open(&copied_proof), Err(ProtocolError::Mismatch("edge"))));
}

#[test]
fn a_response_is_bound_to_its_request() {
    let (own, nonce) = (edge(), [7; 16]);
    let request = member(1).open(&own.request(Poll { nonce, ..Poll::default() })).unwrap();
    let body = member(1).reply(&request, Reply::Revoked);
    assert!(matches!(own.open(&body, Some(nonce)), Ok(Reply::Revoked)));
    assert!(own.open(&body, Some([8; 16])).is_err());
    assert!(edge().open(&body, Some(nonce)).is_err());
    assert!(own.open(&member(2).reply(&request, Reply::Revoked), Some(nonce)).is_err());
}

#[test]
fn tokens_survive_line_wrapping_and_detect_damage() {
    let text = token().encode();
    let wrapped = format!("\u{feff}{}\r\n {}\r\n", &text[..72], &text[72..]);
    assert_eq!(Token::decode(&wrapped).unwrap().id(), token().id());
    for index in 0..text.len() {
        let (before, rest) = text.split_at(index);
        let other = if rest.starts_with('A') { 'B' } else { 'A' };
        assert!(Token::decode(before).is_err());
        assert!(Token::decode(&format!("{before}{other}{}", &rest[1..])).is_err());
    }
}

/// A report of one project, from an edge that accepts upgrades.
fn reporting_poll() -> Poll {
    Poll {
        report: Some(Report {
            projects: [("demo".into(), Default::default())].into(),
            upgrade: Some(UpgradeReport::default()),
            ..Report::default()
        }),
        details: [("demo".into(), Default::default())].into(),
        ..Poll::default()
    }
}

#[test]
fn a_current_edge_always_sends_claims_and_is_not_refused() {
    assert_eq!(json!(Poll::default())["claims"], json!({}));

    let request = member(1).open(&edge().request(reporting_poll())).unwrap();
    assert!(!request.must_refuse(&Assignment::default()));
    assert_eq!(request.report, reporting_poll().report);
}

#[test]
fn an_outdated_edge_can_only_enrol_and_upgrade() {
    let send = |poll| {
        let poll = Poll { claims: None, ..poll };
        assert!(json!(poll).get("claims").is_none());
        member(1).open(&edge().request(poll)).unwrap()
    };
    let mut assignment = Assignment::default();
    assert!(!send(Poll::default()).must_refuse(&assignment));

    let request = send(reporting_poll());
    assert!(request.must_refuse(&assignment));
    assert!(OUTDATED_EDGE.len() <= 200);

    assignment.upgrade = Some(Upgrade {
        rollout: "1".into(),
        sha256: String::new(),
        size: 1,
        signature: None,
        soak_secs: 1,
        timeout_secs: 1,
    });
    assert!(!request.must_refuse(&assignment));

    let report = request.report.unwrap();
    assert!(report.projects.is_empty() && request.details.is_empty());
    assert!(report.upgrade.is_some());
    assert_eq!(report.errors, [OUTDATED_EDGE]);
}

/// A response in the form that any release may have sent.
#[derive(Serialize, Deserialize)]
struct RawResponse(Value);

impl Message for RawResponse {
    const DOMAIN: &'static str = ResponseBody::DOMAIN;
}

#[test]
fn an_outdated_cluster_is_refused_but_its_saved_response_opens() {
    let edge = edge();
    let nonce = [7u8; 16];
    let update =
        json!({ "revision": "1", "assignment": Assignment::default(), "contact": Contact::default() });

    for (instructions, is_current) in [
        (Value::Null, false),
        (json!({ "options": {}, "turns": {} }), false),
        (json!({ "options": {}, "turns": {}, "verdicts": {} }), true),
    ] {
        let response = RawResponse(json!({
            "edge": edge.public_key(),
            "nonce": nonce,
            "reply": { "update": update },
            "instructions": instructions,
        }));
        let body = SecretKey::from_seed([1; 32]).sign(&response).to_bytes();

        assert!(matches!(edge.open(&body, None), Ok(Reply::Update(_))));
        match edge.open(&body, Some(nonce)) {
            Err(ProtocolError::OutdatedCluster) => assert!(!is_current),
            result => assert!(result.is_ok() && is_current),
        }
    }
}

#[test]
fn an_update_keeps_its_turns_and_verdicts() {
    let edge = edge();
    let request = member(1).open(&edge.request(Poll::default())).unwrap();
    let sent = Update::new(
        Assignment::default(),
        Contact::default(),
        Options::default(),
        [("demo".into(), Turn::default())].into(),
        [("demo".into(), Default::default())].into(),
    );

    let body = member(1).reply(&request, Reply::Update(Box::new(sent.clone())));
    let Ok(Reply::Update(received)) = edge.open(&body, Some(request.nonce)) else {
        panic!("the response has no update");
    };
    assert_eq!(received.turns, sent.turns);
    assert_eq!(received.verdicts, sent.verdicts);
}
