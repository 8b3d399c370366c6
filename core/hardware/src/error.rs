//! Inventory errors, each with a stable identifier and a position in the file.

use serde::Serialize;
use std::fmt;

/// A position in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Place {
    /// Counted from 1.
    pub line: usize,
    /// In characters, counted from 1.
    pub column: usize,
}

impl Place {
    /// The position of a byte offset.
    pub fn of(text: &str, byte: usize) -> Self {
        let before = text.get(..byte).unwrap_or(text);
        let line = before.rsplit('\n').next().unwrap_or_default();
        Self { line: before.matches('\n').count() + 1, column: line.chars().count() + 1 }
    }
}

macro_rules! kinds {
    ($($kind:ident $word:literal $doc:literal;)*) => {
        /// The kind of an error. Programs may rely on the identifiers.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
        pub enum LabErrorKind {
            $(#[doc = $doc] #[serde(rename = $word)] $kind,)*
        }

        impl LabErrorKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Its stable identifier.
            pub fn word(self) -> &'static str {
                match self {
                    $(Self::$kind => $word,)*
                }
            }
        }
    };
}

kinds! {
    TooLarge "too-large" "The inventory exceeds the size or item limit.";
    Syntax "syntax" "The file is not valid TOML.";
    UnknownField "unknown-field" "A table has an unknown field.";
    MissingField "missing-field" "A required field is missing.";
    WrongType "wrong-type" "A value has the wrong type.";
    WrongUnit "wrong-unit" "A value includes a unit; the field name already specifies it.";
    WrongFigure "wrong-figure" "A value is negative, not finite, or out of range.";
    WrongWord "wrong-word" "A value is not one of the allowed choices.";
    BadName "bad-name" "A name is empty, too long, or contains invisible characters.";
    BadText "bad-text" "A string contains control characters.";
    NameTwice "name-twice" "Two items have the same name.";
    UnknownName "unknown-name" "A reference names an undefined item.";
    WrongKind "wrong-kind" "A reference names the wrong kind of item, such as a rack as a power source.";
    PowerCycle "power-cycle" "The power connections form a loop.";
    CableLoop "cable-loop" "A cable connects a device to itself.";
    TooFewPlugs "too-few-plugs" "A UPS or power strip has more devices than outlets.";
    TooFewPorts "too-few-ports" "A switch has more cables than ports.";
    UnitTaken "unit-taken" "Two devices occupy the same rack unit.";
    OutsideRack "outside-rack" "A device is below the bottom or above the top of its rack.";
    UnknownPart "unknown-part" "A part is defined in neither the catalogue nor the file.";
    NoStorage "no-storage" "The inventory has data but no storage node.";
}

impl fmt::Display for LabErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// An error in an inventory.
#[derive(Clone, Debug, PartialEq, Serialize, thiserror::Error)]
#[error("{message}")]
pub struct LabError {
    /// The kind.
    pub kind: LabErrorKind,
    /// The position in the file, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// The name of the affected item, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// The problem and its cause.
    pub message: String,
    /// The next step.
    pub next: String,
}

impl LabError {
    /// An error without a position.
    pub fn new(kind: LabErrorKind, message: impl Into<String>, next: impl Into<String>) -> Self {
        Self { kind, place: None, about: None, message: message.into(), next: next.into() }
    }

    /// Sets the position from a byte offset.
    pub(super) fn at(mut self, text: &str, byte: usize) -> Self {
        self.place = Some(Place::of(text, byte));
        self
    }

    /// Names the affected item.
    pub(super) fn about(mut self, name: &str) -> Self {
        self.about = Some(name.to_owned());
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_count_characters_and_bear_any_byte() {
        let text = "a = 1\nü = ß2\n";
        let place = |byte| {
            let place = Place::of(text, byte);
            (place.line, place.column)
        };
        assert_eq!(place(0), (1, 1));
        assert_eq!(place(text.find('2').expect("there")), (2, 6));
        assert_eq!(place(text.len()), (3, 1));
        assert_eq!(place(text.len() + 99), (3, 1));
    }
}
