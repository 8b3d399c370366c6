//! Tests of signatures, replay protection and tokens.

use super::*;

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
        let request = first
            .open(&edge.request(Poll {
                sequence,
                ..Poll::default()
            }))
            .unwrap();
        assert!(first.check_sequence(&request).is_ok());
        assert!(first.check_sequence(&request).is_err());
        assert!(member(1).check_sequence(&request).is_err());
    }
}

#[test]
fn a_request_is_bound_to_its_node_key_and_cluster() {
    let body = String::from_utf8(edge().request(Poll::default())).unwrap();
    let renamed = body.replace(r#"\"a\""#, r#"\"b\""#);
    assert!(matches!(
        member(1).open(renamed.as_bytes()),
        Err(ProtocolError::Signature)
    ));
    assert!(matches!(
        member(2).open(body.as_bytes()),
        Err(ProtocolError::Mismatch("cluster"))
    ));
    let copied_proof = Identity {
        proof: edge().proof,
        ..edge()
    }
    .request(Poll::default());
    assert!(matches!(
        member(1).open(&copied_proof),
        Err(ProtocolError::Mismatch("edge"))
    ));
}

#[test]
fn a_response_is_bound_to_its_request() {
    let (own, nonce) = (edge(), [7; 16]);
    let request = member(1)
        .open(&own.request(Poll {
            nonce,
            ..Poll::default()
        }))
        .unwrap();
    let body = member(1).reply(&request, Reply::Revoked);
    assert!(matches!(own.open(&body, Some(nonce)), Ok((Reply::Revoked, _))));
    assert!(own.open(&body, Some([8; 16])).is_err());
    assert!(edge().open(&body, Some(nonce)).is_err());
    assert!(
        own.open(&member(2).reply(&request, Reply::Revoked), Some(nonce))
            .is_err()
    );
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
