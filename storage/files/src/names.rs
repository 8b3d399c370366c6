//! File names, and their form in keys.
//!
//! A name is any bytes, and a key is UTF-8. An escape is a private-use character that stands for one byte. The mapping is
//! one-to-one in both directions, so every name has its own key and every key has its own name. A name that is valid
//! UTF-8 keeps its spelling, unless that is exactly the key of an escaped name.
//!
//! A key segment that cannot be a name in its directory gets a *substitute*: `STEM~TAG.EXTENSION`, where the tag is a hash
//! of the segment.

use crate::{ErrorKind, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The longest name, in bytes.
pub const MAX_NAME_BYTES: usize = 255;
/// The bytes 0x80 to 0xFF are escaped as U+10FE80 to U+10FEFF.
const ESCAPE_BASE: u32 = 0x10_FE00;
/// With the tag and the extension, a substitute stays below [`MAX_NAME_BYTES`].
const MAX_STEM_BYTES: usize = 200;
const MAX_EXTENSION_BYTES: usize = 16;
const TAG_DIGITS: usize = 16;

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

/// A name that stands for a key segment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Substitute<'a> {
    /// The segment without its extension, cut to [`MAX_STEM_BYTES`].
    pub stem: &'a str,
    tag: u64,
    /// Empty, or with its dot.
    pub extension: &'a str,
}

impl<'a> Substitute<'a> {
    /// The substitutes of a segment, in the order in which a directory tries them.
    pub fn all(segment: &'a str, is_directory: bool) -> impl Iterator<Item = Self> {
        let first = Self::first(segment, is_directory);
        (0..=u16::MAX).map(move |attempt| Self { tag: first.tag.wrapping_add(attempt.into()), ..first })
    }

    fn first(segment: &'a str, is_directory: bool) -> Self {
        let is_extension = |text: &str| {
            (1..=MAX_EXTENSION_BYTES).contains(&text.len())
                && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
        };
        let dot = segment.rfind('.').filter(|dot| *dot > 0 && is_extension(&segment[dot + 1..]));
        let (stem, extension) = segment.split_at(dot.unwrap_or(segment.len()));

        Self {
            stem: &stem[..stem.floor_char_boundary(MAX_STEM_BYTES)],
            tag: xxh3_64_with_seed(segment.as_bytes(), is_directory.into()),
            extension,
        }
    }

    /// Returns `None` unless the name has the form of a substitute.
    pub fn parse(name: &'a str) -> Option<Self> {
        let (stem, rest) = name.rsplit_once('~')?;
        let (digits, extension) = rest.split_at_checked(TAG_DIGITS)?;
        let parsed = Self { stem, tag: u64::from_str_radix(digits, 16).ok()?, extension };

        (parsed.to_string() == name).then_some(parsed)
    }

    /// Whether this is one of the segment's substitutes.
    pub fn stands_for(self, segment: &str, is_directory: bool) -> bool {
        let first = Substitute::first(segment, is_directory);
        let is_attempt = u16::try_from(self.tag.wrapping_sub(first.tag)).is_ok();

        is_attempt && self.stem == first.stem && self.extension == first.extension
    }

    /// Whether the segment may continue after the stem. A cut moves to the start of a character.
    pub fn may_be_cut(self) -> bool {
        self.stem.len() + 3 >= MAX_STEM_BYTES
    }
}

impl std::fmt::Display for Substitute<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}~{:0TAG_DIGITS$x}{}", self.stem, self.tag, self.extension)
    }
}

/// The fuzz target: a name survives its escaping, and so does a substitute for it.
pub fn fuzz_name(name: &[u8]) {
    let segment = encode_name(name).expect("every name has a key");
    assert_eq!(decode_name(&segment), name);

    if let Some(parsed) = Substitute::parse(&segment) {
        assert_eq!(parsed.to_string(), segment);
    }

    let substitute = Substitute::first(&segment, false);
    assert_eq!(Substitute::parse(&substitute.to_string()), Some(substitute));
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
        fn a_substitute_is_a_valid_name_for_its_segment_only(
            segment in "[a.~é]{0,6}|[aé\u{10FEFF}]{190,300}(\\.[a-z]{1,20})?",
            is_directory in any::<bool>(),
        ) {
            for substitute in Substitute::all(&segment, is_directory).take(3) {
                let name = substitute.to_string();
                prop_assert!(check_name(&name).is_ok());
                prop_assert_eq!(Substitute::parse(&name), Some(substitute));
                prop_assert!(substitute.stands_for(&segment, is_directory));
                prop_assert!(!substitute.stands_for(&segment, !is_directory));
                prop_assert!(substitute.may_be_cut() || [substitute.stem, substitute.extension].concat() == segment);
            }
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
