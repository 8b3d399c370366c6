//! Variable interpolation and `.env` files.

use crate::MAX_FILE_BYTES;
use crate::document::Result;
use std::collections::BTreeMap;

const MAX_DEPTH: usize = 8;

/// Returns a variable. The flag is true if the text has no fallback for it.
pub type Lookup<'a> = dyn FnMut((&str, bool)) -> Option<String> + 'a;

/// Expands `$NAME`, `${NAME}`, `$$`, and the operators `-`, `+` and `?` with or without a colon.
pub fn interpolate(text: &str, lookup: &mut Lookup<'_>) -> Result<String> {
    expand(text, lookup, 0)
}

fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    text.split_at(if text.starts_with(|c: char| c.is_ascii_digit()) { 0 } else { end })
}

fn expand(mut text: &str, lookup: &mut Lookup<'_>, depth: usize) -> Result<String> {
    let mut output = String::new();
    while let Some((before, after)) = text.split_once('$') {
        output += before;
        let (name, rest) = split_name(after);
        text = if let Some(inner) = after.strip_prefix('{') {
            let mut open = 1;
            let is_end = |c| {
                open += i32::from(c == '{') - i32::from(c == '}');
                open == 0
            };
            let end = inner.find(is_end).ok_or("${ is not closed; write $$ for a literal $")?;
            output += &substitute(&inner[..end], lookup, depth)?;
            &inner[end + 1..]
        } else if name.is_empty() {
            output.push('$');
            after.strip_prefix('$').unwrap_or(after)
        } else {
            output += &lookup((name, true)).unwrap_or_default();
            rest
        };
        if output.len() > MAX_FILE_BYTES || depth > MAX_DEPTH {
            return Err(format!(
                "variables exceed {} KiB or {MAX_DEPTH} levels of nesting",
                MAX_FILE_BYTES >> 10
            ));
        }
    }
    Ok(output + text)
}

fn substitute(expression: &str, lookup: &mut Lookup<'_>, depth: usize) -> Result<String> {
    let (name, rest) = split_name(expression);
    let (operator, must_be_filled) =
        rest.strip_prefix(':').map_or((rest, false), |operator| (operator, true));
    let value = lookup((name, rest.is_empty())).filter(|value| !(must_be_filled && value.is_empty()));
    match (operator.split_at_checked(1), value) {
        _ if name.is_empty() || depth > MAX_DEPTH => {
            Err("invalid variable reference; write $$ for a literal $".into())
        }
        (_, value) if rest.is_empty() => Ok(value.unwrap_or_default()),
        (Some(("-" | "?", _)), Some(value)) => Ok(value),
        (Some(("-", text)), None) | (Some(("+", text)), Some(_)) => expand(text, lookup, depth + 1),
        (Some(("+", _)), None) => Ok(String::new()),
        (Some(("?", message)), None) => Err(format!("the variable {name} is required: {message}")),
        _ => Err(format!("unsupported operator after ${{{name}")),
    }
}

/// Splits off a quoted value, whose opening quote is already consumed, and resolves its escapes.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.chars());
    loop {
        match characters.next()? {
            c if c == quote => return Some((value, characters.as_str())),
            '\\' => match (characters.next()?, quote) {
                (c, _) if c == quote => value.push(c),
                ('n', '"') => value.push('\n'),
                ('r', '"') => value.push('\r'),
                ('t', '"') => value.push('\t'),
                ('\\', '"') => value.push('\\'),
                ('$', '"') => value += "$$",
                (c, _) => value.extend(['\\', c]),
            },
            c => value.push(c),
        }
    }
}

/// Parses a `.env` file. References see `outer` first, and then earlier lines. Messages never quote a value.
pub fn parse_file(
    text: &str,
    outer: &BTreeMap<String, String>,
    warn: &mut dyn FnMut(&str),
) -> Result<BTreeMap<String, String>> {
    let text = stead_text::strip_bom(text).replace("\r\n", "\n");
    let (mut rest, mut variables, mut bytes) = (text.trim_start(), BTreeMap::new(), 0);
    while !rest.is_empty() {
        let number = || text[..text.len() - rest.len()].matches('\n').count() + 1;
        let error = |problem: &str| format!("line {}: {problem}", number());
        let line = rest.lines().next().unwrap_or_default();
        let mut next = &rest[line.len()..];
        if !line.starts_with('#') {
            let separator = line.find(['=', ':']);
            let name = line[..separator.unwrap_or(line.len())].trim_start_matches("export ").trim();
            if name.is_empty() || name.contains(char::is_whitespace) {
                return Err(error("expected NAME=VALUE"));
            }
            let mut is_incomplete = false;
            let mut lookup = |(other, is_needed): (&str, bool)| {
                let value = outer.get(other).or(variables.get(other)).cloned();
                is_incomplete |= is_needed && value.is_none();
                value
            };
            let value = match separator.map(|index| rest[index + 1..].trim_start_matches([' ', '\t'])) {
                None => outer.get(name).cloned(),
                Some(tail) if tail.starts_with(['"', '\'']) => {
                    let quote = char::from(tail.as_bytes()[0]);
                    let (value, after) =
                        quoted(&tail[1..], quote).ok_or_else(|| error("a quote is not closed"))?;
                    next = after;
                    Some(if quote == '"' {
                        interpolate(&value, &mut lookup).map_err(|problem| error(&problem))?
                    } else {
                        value
                    })
                }
                Some(tail) => {
                    let value =
                        tail.split('\n').next().and_then(|line| line.split(" #").next()).unwrap_or_default();
                    Some(interpolate(value.trim_end(), &mut lookup).map_err(|problem| error(&problem))?)
                }
            };
            if is_incomplete {
                warn(&format!("{name} uses a variable that is not set; write $$ for a literal $"));
            }
            bytes += value.as_ref().map_or(0, String::len);
            if bytes > MAX_FILE_BYTES {
                return Err(error("the values are too large"));
            }
            variables.extend(value.map(|value| (name.to_owned(), value)));
        }
        rest = next.trim_start();
    }
    Ok(variables)
}

/// Parses an `env_file` with `format: raw`. A value is the rest of its line, with all quotes, `$` and `#`.
pub fn parse_raw_file(text: &str, outer: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>> {
    let mut variables = BTreeMap::new();
    for (index, line) in stead_text::strip_bom(text).lines().map(str::trim_start).enumerate() {
        if line.contains('\r') {
            return Err(format!(
                "line {}: found a lone carriage return; end lines with LF or CRLF",
                index + 1
            ));
        }
        if line.is_empty() || line.starts_with('#') {
            continue;
        }

        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (line, outer.get(line).cloned()),
        };
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(format!("line {}: expected NAME=VALUE", index + 1));
        }
        variables.extend(value.map(|value| (name.to_owned(), value)));
    }
    Ok(variables)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

    #[test]
    fn a_raw_file_has_comments_and_inherited_variables() {
        let outer = BTreeMap::from([("SET".to_owned(), "outer".to_owned())]);
        let found = parse_raw_file("\u{feff}# note\n\n  SET\r\nUNSET\n", &outer);
        assert_eq!(found, Ok(outer.clone()));
        assert_eq!(parse_raw_file("A=1\nexport B=secret", &outer), Err("line 2: expected NAME=VALUE".into()));
    }

    #[test]
    fn a_raw_file_keeps_every_value_as_it_is() {
        let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
        let mut runner = TestRunner::new_with_rng(Config::default(), rng);
        let files = proptest::collection::btree_map("[A-Z_]{1,4}", "[a $#='\"{}\\\\]{0,12}", 0..5);

        let result = runner.run(&files, |variables| {
            let text = String::from_iter(variables.iter().map(|(name, value)| format!("{name}={value}\n")));
            assert_eq!(parse_raw_file(&text, &BTreeMap::new()), Ok(variables));
            Ok(())
        });
        result.unwrap();
    }
}
