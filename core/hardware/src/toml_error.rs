//! TOML syntax errors that name invisible and look-alike characters, which web pages and word processors insert.
//!
//! Shared by every TOML file that users write. Only failed parses are examined, so these characters remain valid in
//! strings and comments.

use stead_codes::characters;
use toml::de::{DeTable, Error};

/// The position, the parser's message and the [`hint`]. The source line is omitted because it may hold a secret.
pub fn describe(text: &str, error: &Error) -> String {
    let mut message = error.message().trim_end().to_owned();
    if let Some(span) = error.span() {
        let (line, column) = characters::position(text, span.start);
        message = format!("TOML parse error at line {line}, column {column}: {message}");
    }
    match hint(text, error) {
        Some(hint) => format!("{message}\n{hint}"),
        None => message,
    }
}

/// Names the character that caused a syntax error, with its position and the fix.
pub fn hint(text: &str, error: &Error) -> Option<String> {
    // Errors about types or unknown fields have other causes.
    DeTable::parse(text).err()?;
    let before = &text[..text.floor_char_boundary(error.span()?.start)];
    let number = before.matches('\n').count() + 1;
    let line = stead_text::strip_bom(text).lines().nth(number - 1)?;
    let (mut quote, mut escaped) = (None, false);
    for (column, character) in (1..).zip(line.chars()) {
        match (quote, character) {
            _ if escaped => escaped = false,
            (Some('"'), '\\') => escaped = true,
            (Some(open), _) => quote = (character != open).then_some(open),
            (None, '"' | '\'') => quote = Some(character),
            (None, '#') => break,
            (None, _) => {
                if let Some(description) = characters::describe(character) {
                    return Some(format!("Line {number}, column {column} has {description}."));
                }
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn hint_for(text: &str) -> Option<String> {
        hint(text, &text.parse::<toml::Table>().err()?)
    }

    #[test]
    fn the_character_and_its_position_are_named() {
        for (text, expected) in [
            ("[gc]\r\ndays\u{a0}= 1", "Line 2, column 5 has a no-break space (U+00A0)"),
            ("\u{feff}a =\u{a0}1", "column 4 has a no-break space"),
            ("a = 1\n\u{a0}\nb = 2", "Line 2, column 1"),
            ("a = \u{201c}x y\u{201d}", "typographic quote"),
            ("a = '#'\u{200b}", "invisible"),
            ("```toml\na = 1\n```", "Markdown"),
            ("a = \u{2212}1", "dash"),
        ] {
            let hint = hint_for(text).expect(text);
            assert!(hint.contains(expected), "{hint}");
        }
    }

    #[test]
    fn strings_and_comments_are_not_blamed() {
        for text in ["a = \"\\\"\u{a0}\" x", "a = x # \u{a0}", "a = '\u{a0}'\nb ="] {
            assert_eq!(hint(text, &text.parse::<toml::Table>().unwrap_err()), None, "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_characters_in_the_text_are_named(text in "[a1=\"'#\\\\ \n\r\u{a0}\u{feff}\u{201c}]{0,24}") {
            if let Some(hint) = hint_for(&text) {
                let named = text.chars().any(|c| hint.contains(&format!("U+{:04X}", u32::from(c))));
                prop_assert!(named);
            }
        }
    }
}
