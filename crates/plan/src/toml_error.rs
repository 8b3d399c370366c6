//! TOML syntax errors that name invisible and look-alike characters, which web pages and word processors insert.
//!
//! Shared by every TOML file that users write. Only failed parses are examined, so these characters remain valid in
//! strings and comments.

use toml::de::{DeTable, Error};

/// The parser's message, followed by the [`hint`] if there is one.
pub fn describe(text: &str, error: &Error) -> String {
    let message = error.to_string().trim_end().to_owned();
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
    let line = text.trim_start_matches('\u{feff}').lines().nth(number - 1)?;
    let (mut quote, mut escaped) = (None, false);
    for (column, character) in (1..).zip(line.chars()) {
        match (quote, character) {
            _ if escaped => escaped = false,
            (Some('"'), '\\') => escaped = true,
            (Some(open), _) => quote = (character != open).then_some(open),
            (None, '"' | '\'') => quote = Some(character),
            (None, '#') => break,
            (None, _) => {
                if let Some((name, fix)) = look_alike(character) {
                    let code = u32::from(character);
                    return Some(format!(
                        "Line {number}, column {column} has {name} (U+{code:04X}). {fix}."
                    ));
                }
            }
        }
    }
    None
}

fn look_alike(character: char) -> Option<(&'static str, &'static str)> {
    const SPACE: &str = "Replace it with a normal space";
    Some(match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", SPACE),
        '\u{feff}' => ("a byte order mark", "Delete it"),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' => {
            ("an invisible character", "Delete it")
        }
        '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => {
            ("a typographic quote", "Replace it with a straight quote")
        }
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", "Replace it with a hyphen"),
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", "Replace it with its ASCII form"),
        '`' => ("a backtick", "Remove the Markdown code fence"),
        '\r' => (
            "a lone carriage return",
            "Save the file with LF or CRLF line endings",
        ),
        _ if character.is_whitespace() && !character.is_ascii() => ("a Unicode space", SPACE),
        _ if character.is_control() && character != '\t' => ("a control character", "Delete it"),
        _ => return None,
    })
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
            (
                "[gc]\r\ndays\u{a0}= 1",
                "Line 2, column 5 has a no-break space (U+00A0)",
            ),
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
            assert_eq!(
                hint(text, &text.parse::<toml::Table>().unwrap_err()),
                None,
                "{text}"
            );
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
