//! Translates the characters that SMB forbids in names to the private-use characters that macOS sends for them.
//!
//! Samba's `catia` module has the same mapping, but cannot open files and streams that are stored in the private-use form.

use crate::names::{Substitute, check_name};
use crate::tree::Tree;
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

/// The paths below a share at which Samba may see a key. A file has a second one while a directory has its name.
pub fn smb_paths(key: &str) -> Vec<String> {
    let substitute = |segment, is_directory| {
        let names = Substitute::all(segment, is_directory).take(1);
        names.map(|name| smb_name(&name.to_string()).into_owned()).collect::<String>()
    };
    let file = key.rsplit('/').next().unwrap_or_default();

    let mut directory = String::new();
    for segment in key[..key.len() - file.len()].split_terminator('/') {
        match check_name(segment) {
            Ok(()) => directory.push_str(&smb_name(segment)),
            Err(_) => directory.push_str(&substitute(segment, true)),
        }
        directory.push('/');
    }

    vec![format!("{directory}{}", smb_name(file)), format!("{directory}{}", substitute(file, false))]
}

/// A path from Samba with its substitutes translated back, if it has any.
pub fn with_reserved_characters(path: &str) -> Option<String> {
    translate(path, SUBSTITUTES, RESERVED)
}

impl Tree<'_> {
    /// The key segment for a name in a request. An exact match takes precedence.
    pub fn stored_name<'n>(&self, directory: &str, name: &'n str) -> Result<Cow<'n, str>> {
        if self.share.samba.is_some()
            && let Some(segment) = translate(name, SUBSTITUTES, RESERVED)
            && self.find(&format!("{directory}{name}"))?.is_none()
        {
            return Ok(Cow::Owned(segment));
        }
        Ok(Cow::Borrowed(name))
    }

    /// The inverse of [`Self::stored_name`]. Samba gives a short name to an entry that keeps a reserved character.
    pub fn client_name(&self, directory: &str, segment: &str) -> Result<String> {
        if self.share.samba.is_some()
            && let Cow::Owned(name) = smb_name(segment)
            && self.find(&format!("{directory}{name}"))?.is_none()
        {
            return Ok(name);
        }
        Ok(segment.to_owned())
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
