//! Tests that replaying a recorded join handshake admits no node.

use super::*;

fn node(letter: &str) -> NodeId {
    NodeId(letter.repeat(64))
}

fn request(drawn: &Nonce) -> JoinRequest {
    JoinRequest {
        drawn: Bytes::copy_from_slice(drawn),
        label: "cellar".into(),
        addresses: Vec::new(),
        release: "0.1.0".into(),
        witness: false,
        features: Default::default(),
        facts: Facts::default(),
    }
}

fn knock(joins: &Joins, who: &NodeId, drawn: &Nonce) -> Result<(), Reply> {
    joins.note(who, &node("e"), request(drawn)).map(drop)
}

#[test]
fn a_joining_that_is_said_again_has_another_code_or_none() {
    let (joins, rng, drawn) = (Joins::default(), Rng::seeded(1), [7; 32]);
    let (cellar, thief) = (node("a"), node("b"));
    assert!(matches!(joins.meet(&cellar, &commitment(&drawn), &rng), Reply::Met(_)));
    assert!(knock(&joins, &cellar, &drawn).is_ok());
    let [(_, _, code)] = &joins.waiting()[..] else { panic!("one waits") };

    // By somebody else, who has never committed to anything, or to this.
    assert!(matches!(knock(&joins, &thief, &drawn), Err(Reply::Unmet)));
    joins.meet(&thief, &commitment(&drawn), &rng);
    assert!(knock(&joins, &thief, &drawn).is_ok());
    let others = joins.waiting();
    let (_, _, thiefs) = others.iter().find(|(who, ..)| *who == thief).expect("waits");
    assert_ne!(thiefs, code, "the code is of both keys");

    // With a number that was not committed to.
    assert!(matches!(knock(&joins, &cellar, &[8; 32]), Err(Reply::Unmet)));

    // Replay the whole handshake. The member picks a new nonce, so the earlier approval does not apply.
    joins.meet(&cellar, &commitment(&drawn), &rng);
    assert!(knock(&joins, &cellar, &drawn).is_ok());
    assert!(joins.find(code).expect("no two have it").is_none(), "the old code is of no use");

    // A restarted member has no record of the handshake.
    assert!(matches!(knock(&Joins::default(), &cellar, &drawn), Err(Reply::Unmet)));
}

#[test]
fn a_code_lets_in_once() {
    let (joins, rng, drawn) = (Joins::default(), Rng::seeded(2), [7; 32]);
    let cellar = node("a");
    joins.meet(&cellar, &commitment(&drawn), &rng);
    assert!(knock(&joins, &cellar, &drawn).is_ok());
    let (_, _, code) = joins.waiting().remove(0);
    assert!(joins.find(&code).expect("no two have it").is_some());
    joins.decide(&cellar, Reply::Done);
    assert!(joins.find(&code).expect("no two have it").is_none());
}

#[test]
fn who_was_let_in_keeps_nobody_from_waiting() {
    let (joins, rng, drawn) = (Joins::default(), Rng::seeded(3), [7; 32]);
    let come = |name: String| {
        let who = node(&name);
        let met = joins.meet(&who, &commitment(&drawn), &rng);
        matches!(met, Reply::Met(_)) && knock(&joins, &who, &drawn).is_ok()
    };
    for number in 0..3 * WAITING {
        assert!(come(format!("{number}")), "{number}");
        joins.decide(&node(&format!("{number}")), Reply::Done);
    }
    for number in 0..WAITING {
        assert!(come(format!("w{number}")), "{number} wait");
    }
    assert!(!come("one more".into()));
}
