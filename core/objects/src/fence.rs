//! Fencing tokens: writes that succeed only while a named lock is held.

use crate::ObjectError;
use stead_event::Position;
use stead_log::Precondition;

/// A lock's name is at most this many bytes long.
const NAME_MAX: usize = 256;

/// A lock with the token that it must still be held with for a write to be accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The lock.
    pub name: String,
    /// The token.
    pub token: Position,
}

impl Fence {
    /// Parses `NAME=TOKEN`. The name may contain `=`.
    pub fn parse(text: &str) -> Result<Self, ObjectError> {
        let parsed = text.rsplit_once('=').and_then(|(name, token)| {
            Some(Self { name: name.trim().to_owned(), token: token.trim().parse().ok()? })
        });
        let fence = parsed.ok_or_else(|| {
            ObjectError::Invalid(format!("invalid fencing token {text:?}: expected NAME=TOKEN"))
        })?;
        check_name(&fence.name)?;
        Ok(fence)
    }

    /// The precondition that the fence adds to an append.
    pub(crate) fn precondition(&self) -> Precondition {
        Precondition::LockHeld { name: self.name.clone(), token: self.token }
    }
}

/// Validates a lock name.
pub fn check_name(name: &str) -> Result<(), ObjectError> {
    let plain = !name.chars().any(char::is_control) && name.trim() == name;
    if plain && (1..=NAME_MAX).contains(&name.len()) {
        return Ok(());
    }
    Err(ObjectError::Invalid(format!(
        "a lock name must be 1 to {NAME_MAX} bytes, without control characters or leading or trailing spaces"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_is_a_name_and_a_token() {
        let fence = Fence::parse("a=b/c=12").expect("a fence");
        assert_eq!((fence.name.as_str(), fence.token), ("a=b/c", 12));
        for wrong in ["", "x", "x=", "=3", "x=-1", "x=1.5", "x =y"] {
            assert!(Fence::parse(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn names_are_bounded() {
        assert!(check_name("backup/nightly ü").is_ok());
        for wrong in ["", " x", "x\n", &"x".repeat(257)] {
            assert!(check_name(wrong).is_err(), "{wrong:?}");
        }
    }
}
