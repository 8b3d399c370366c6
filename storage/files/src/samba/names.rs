//! Translates the characters that SMB forbids in names to the private-use characters that macOS sends for them.
//!
//! Samba's `catia` module has the same mapping, but cannot open files and streams that are stored in the private-use form.

use crate::tree::{Entry, Tree, parent};
use crate::{MAX_NAME_BYTES, Result};
use std::borrow::Cow;

const RESERVED: [char; 8] = ['"', '*', ':', '<', '>', '?', '\\', '|'];
const SUBSTITUTES: [char; 8] =
    ['\u{F020}', '\u{F021}', '\u{F022}', '\u{F023}', '\u{F024}', '\u{F025}', '\u{F026}', '\u{F027}'];

/// A name with characters of both sets has no translation, because it could not be translated back.
fn translate(name: &str, from: [char; 8], to: [char; 8]) -> Option<String> {
    if !name.contains(from) || name.contains(to) {
        return None;
    }
    let replace = |character: char| {
        let index = from.iter().position(|candidate| *candidate == character);
        index.map_or(character, |index| to[index])
    };
    Some(name.chars().map(replace).collect())
}

/// The name under which Samba sees a key segment, unless another file is stored under that name.
pub fn smb_name(segment: &str) -> Cow<'_, str> {
    match translate(segment, RESERVED, SUBSTITUTES) {
        Some(name) if name.len() <= MAX_NAME_BYTES => Cow::Owned(name),
        _ => Cow::Borrowed(segment),
    }
}

/// A path from Samba with its substitutes translated back, if it has any.
pub fn with_reserved_characters(path: &str) -> Option<String> {
    translate(path, SUBSTITUTES, RESERVED)
}

impl Tree<'_> {
    /// The key segment for a name in a request. An exact match takes precedence.
    pub fn stored_name<'n>(&self, directory: &Entry, name: &'n str) -> Result<Cow<'n, str>> {
        if self.share.samba.is_some()
            && let Some(segment) = translate(name, SUBSTITUTES, RESERVED)
            && self.find(&format!("{}{name}", directory.key))?.is_none()
        {
            return Ok(Cow::Owned(segment));
        }
        Ok(Cow::Borrowed(name))
    }

    /// The inverse of [`Self::stored_name`]. Samba gives a short name to an entry that keeps a reserved character.
    pub fn listed_name(&self, entry: &Entry) -> Result<String> {
        if self.share.samba.is_some()
            && let Cow::Owned(name) = smb_name(entry.name())
            && self.find(&format!("{}{name}", parent(&entry.key)))?.is_none()
        {
            return Ok(name);
        }
        Ok(entry.name().to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_characters_round_trip() {
        let segment = "é \"*:<>?\\|.txt";
        let name = smb_name(segment);
        assert!(!name.contains(RESERVED));
        assert_eq!(translate(&name, SUBSTITUTES, RESERVED).as_deref(), Some(segment));
    }

    #[test]
    fn ambiguous_and_long_names_are_not_translated() {
        let long = ":".repeat(86);
        for segment in ["plain", "a\u{F022}b", "a:b\u{F025}", long.as_str()] {
            assert_eq!(smb_name(segment), segment);
        }
    }
}
