//! Splits SQL text into statements, by SQLite's lexical rules.

use std::ops::Range;

/// Quotes the name of a table or column.
pub fn quote(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}

/// Words, quoted text and single other characters. Whitespace and comments are skipped.
pub(crate) fn tokens(sql: &str) -> impl Iterator<Item = Range<usize>> {
    let (bytes, mut at) = (sql.as_bytes(), 0);
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..);
    let through = move |from: usize, end: &str| {
        sql[from..].find(end).map_or(sql.len(), |found| from + found + end.len())
    };
    std::iter::from_fn(move || {
        loop {
            let (start, mut skip) = (at, true);
            at = match bytes[start..] {
                [] => return None,
                [b'-', b'-', ..] => through(start, "\n"),
                [b'/', b'*', ..] => through(start + 2, "*/"),
                [0xef, 0xbb, 0xbf, ..] => start + 3,
                [byte, ..] if byte.is_ascii_whitespace() => start + 1,
                [byte, ..] => {
                    skip = false;
                    match byte {
                        b'\'' | b'"' | b'`' => through(start + 1, &sql[start..=start]),
                        b'[' => through(start, "]"),
                        _ => start + bytes[start..].iter().take_while(|byte| is_word(byte)).count().max(1),
                    }
                }
            };
            if !skip {
                return Some(start..at);
            }
        }
    })
}

/// The first word of a statement, in upper case.
pub fn keyword(sql: &str) -> String {
    let first = tokens(sql).next().filter(|token| token.len() <= 16);
    first.map_or_else(String::new, |token| sql[token].to_ascii_uppercase())
}

fn is_trigger(sql: &str) -> bool {
    let mut words = tokens(sql).map(|token| &sql[token]).take(6);
    let prefixes = ["EXPLAIN", "QUERY", "PLAN", "CREATE", "TEMP", "TEMPORARY"];
    let word = words.find(|word| !prefixes.iter().any(|prefix| word.eq_ignore_ascii_case(prefix)));
    word.is_some_and(|word| word.eq_ignore_ascii_case("TRIGGER"))
}

/// The statements of a script, without their semicolons and the comments around them.
pub fn split(script: &str) -> Vec<&str> {
    let (mut statements, mut previous) = (Vec::new(), ["", ""]);
    let mut current: Option<(Range<usize>, bool)> = None;
    for token in tokens(script) {
        let text = &script[token.clone()];
        // The body of a trigger contains semicolons, and ends with `; END`.
        let body_ended = previous[0] == ";" && previous[1].eq_ignore_ascii_case("END");
        current = match current {
            None if text == ";" => None,
            None => Some((token.clone(), is_trigger(&script[token.start..]))),
            Some((range, trigger)) if text == ";" && (!trigger || body_ended) => {
                statements.push(&script[range]);
                None
            }
            Some((range, trigger)) => Some((range.start..token.end, trigger)),
        };
        previous = [previous[1], text];
    }
    statements.extend(current.map(|(range, _)| &script[range]));
    statements
}

/// Panics unless each statement of a script is one statement on its own.
pub fn fuzz_script(input: &[u8]) {
    for statement in split(&String::from_utf8_lossy(input)) {
        assert_eq!(split(statement), [statement]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    #[test]
    fn semicolons_in_text_comments_and_triggers_do_not_split() {
        let trigger =
            "create temp trigger t after insert on a begin select case 1 when 1 then 2 end; select 1; end";
        let script = format!("\u{feff};select ';''', [;] -- ;\r\n, \";\"/*;*/;{trigger}; end; -- done");
        assert_eq!(split(&script), ["select ';''', [;] -- ;\r\n, \";\"", trigger, "end"]);
        assert_eq!(keyword("/* a */ insert into"), "INSERT");
    }

    #[test]
    fn random_scripts_split_into_single_statements() {
        let (rng, parts) = (
            Rng::seeded(22),
            [
                ";", "'", "\"", "[", "]", "--", "/*", "*/", "\n", "é", " end", " create", " trigger",
                "\u{feff}",
            ],
        );
        for _ in 0..2000 {
            let script: String =
                rng.bytes::<12>().iter().map(|byte| parts[usize::from(*byte) % parts.len()]).collect();
            fuzz_script(script.as_bytes());
        }
    }
}
