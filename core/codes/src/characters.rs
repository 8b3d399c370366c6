//! Names invisible and look-alike characters, which web pages and word processors insert into pasted text.
//!
//! Use these functions only after a parse has failed: the characters are valid in strings and names.

/// Whether a character is blank or has no glyph, other than a normal space, tab or line feed.
pub fn is_invisible(character: char) -> bool {
    invisible(character).is_some()
}

/// The character's name and the fix, such as "a byte order mark (U+FEFF). Delete it". `None` for ordinary characters.
pub fn describe(character: char) -> Option<String> {
    let (name, fix) = invisible(character).or_else(|| look_alike(character))?;
    Some(format!("{name} (U+{:04X}). {fix}", u32::from(character)))
}

/// [`describe`] for the character at a byte offset, with its line and column.
pub fn hint_at(text: &str, offset: usize) -> Option<String> {
    let (before, rest) = text.split_at(text.floor_char_boundary(offset));
    let (line, column) = position(text, before.len());
    let description = describe(rest.chars().next()?)?;
    Some(format!("Line {line}, column {column} has {description}"))
}

/// [`hint_at`] for the position of a `serde_json` syntax error, whose column counts bytes from 1.
pub fn json_hint(text: &str, line: usize, column: usize) -> Option<String> {
    let start: usize = text.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
    let offset = start + column.checked_sub(1)?;
    // A CRLF inside a string means that the closing quote is missing.
    hint_at(text, offset).filter(|_| !text.as_bytes()[offset..].starts_with(b"\r\n"))
}

/// The line and column of a byte offset, as an editor shows them.
pub fn position(text: &str, offset: usize) -> (usize, usize) {
    let before = stead_text::strip_bom(&text[..text.floor_char_boundary(offset)]);
    let column = before.chars().rev().take_while(|c| *c != '\n').count();
    (before.matches('\n').count() + 1, column + 1)
}

fn invisible(character: char) -> Option<(&'static str, &'static str)> {
    const SPACE: &str = "Replace it with a normal space, or delete it";
    Some(match character {
        ' ' | '\t' | '\n' => return None,
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", SPACE),
        '\u{feff}' => ("a byte order mark", "Delete it"),
        '\u{ad}' => ("an invisible soft hyphen", "Delete it"),
        '\u{200b}' => ("an invisible zero-width space", "Delete it"),
        '\u{200c}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' => {
            ("an invisible formatting character", "Delete it")
        }
        '\r' => ("a lone carriage return", "Save the file with LF line endings"),
        _ if character.is_control() => ("a control character", "Delete it"),
        _ if character.is_whitespace() => ("a Unicode space", SPACE),
        _ => return None,
    })
}

fn look_alike(character: char) -> Option<(&'static str, &'static str)> {
    Some(match character {
        '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => {
            ("a typographic quote", "Replace it with a straight quote")
        }
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", "Replace it with a hyphen"),
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", "Replace it with its ASCII form"),
        '`' => ("a backtick", "Remove the Markdown code fence"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_positions_inside_the_character_give_a_hint() {
        for line in 0..5 {
            for column in 0..4 {
                let hint = json_hint("{ \r\n\u{a0}ü}", line, column);
                assert_eq!(hint.is_some(), matches!((line, column), (2, 1 | 2)), "{line}:{column}");
                assert!(hint.is_none_or(|hint| hint.starts_with("Line 2, column 1 has a no-break space")));
            }
        }
    }
}
