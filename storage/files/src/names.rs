//! File names, and their form in keys.
//!
//! A name is any bytes, and a key is UTF-8. An escape is a private-use character that stands for one byte. The mapping is
//! one-to-one in both directions, so every name has its own key and every key has its own name. A name that is valid
//! UTF-8 keeps its spelling, unless that is exactly the key of an escaped name.

use crate::{ErrorKind, Result};

/// The longest name, in bytes.
pub const MAX_NAME_BYTES: usize = 255;
/// Starts the name under which a mount keeps a deleted file until it is closed.
pub const UNLINKED_PREFIX: &str = ".fuse_hidden";
/// The bytes 0x80 to 0xFF are escaped as U+10FE80 to U+10FEFF.
const ESCAPE_BASE: u32 = 0x10_FE00;

/// The key segment of a file name.
pub fn encode_name(name: &[u8]) -> Result<String> {
    Ok(verbatim(name).map_or_else(|| escape(name), str::to_owned))
}

/// The inverse of [`encode_name`].
pub fn decode_name(segment: &str) -> Vec<u8> {
    unescape(segment).unwrap_or_else(|| segment.into())
}

/// The name as text, if it is its own key.
fn verbatim(name: &[u8]) -> Option<&str> {
    str::from_utf8(name).ok().filter(|text| unescape(text).is_none())
}

fn escaped_byte(character: char) -> Option<u8> {
    let byte = u8::try_from(u32::from(character).checked_sub(ESCAPE_BASE)?).ok()?;
    (!byte.is_ascii()).then_some(byte)
}

/// Escapes invalid bytes, and the bytes of escape characters.
fn escape(name: &[u8]) -> String {
    let of_byte = |byte: u8| char::from_u32(ESCAPE_BASE + u32::from(byte));
    let mut segment = String::new();
    for chunk in name.utf8_chunks() {
        for character in chunk.valid().chars() {
            match escaped_byte(character) {
                Some(_) => segment.extend(character.to_string().bytes().filter_map(of_byte)),
                None => segment.push(character),
            }
        }
        segment.extend(chunk.invalid().iter().copied().filter_map(of_byte));
    }
    segment
}

/// The escaped name whose key this is, if there is one. Each level of recursion has a quarter of the escapes.
fn unescape(segment: &str) -> Option<Vec<u8>> {
    segment.chars().find_map(escaped_byte)?;
    let mut name = Vec::new();
    for character in segment.chars() {
        match escaped_byte(character) {
            Some(byte) => name.push(byte),
            None => name.extend(character.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
    (escape(&name) == segment && verbatim(&name).is_none()).then_some(name)
}

/// Checks a key segment. The limit applies to the client's bytes.
pub(crate) fn check_name(name: &str) -> Result<()> {
    match name {
        _ if name.len() > MAX_NAME_BYTES && decode_name(name).len() > MAX_NAME_BYTES => {
            Err(ErrorKind::NameTooLong.into())
        }
        "" | "." | ".." => Err(ErrorKind::Invalid.with("invalid file name")),
        _ if name.contains(['/', '\0']) => Err(ErrorKind::Invalid.with("invalid file name")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn names_round_trip_however_often_they_are_escaped(mut name in any::<Vec<u8>>()) {
            for _ in 0..3 {
                let segment = encode_name(&name).unwrap();
                prop_assert_eq!(decode_name(&segment), name);
                name = segment.into_bytes();
            }
        }

        #[test]
        fn every_key_has_a_name(segment in "(a|é|\u{10FEC3}|\u{10FEA9}|\u{10FEF4}\u{10FE8F}\u{10FEBB}|\u{10FE83}){0,6}") {
            prop_assert_eq!(encode_name(&decode_name(&segment)).unwrap(), segment);
        }

        #[test]
        fn text_keeps_its_spelling(name in "\\PC{0,30}") {
            prop_assert_eq!(encode_name(name.as_bytes()).unwrap(), name);
        }
    }

    #[test]
    fn the_limit_counts_the_bytes_of_the_name() {
        assert!(check_name(&encode_name(&[0xff; 255]).unwrap()).is_ok());
        assert!(check_name(&encode_name(&[0xff; 256]).unwrap()).is_err());
    }
}
