//! Replaces `${NAME}` and its string operations in a parsed document, so that a value cannot change the YAML's structure.
//!
//! A value from the repository, such as a commit message, must not become shell code either. If it has special
//! characters, a command gets a reference to a generated variable instead.

use super::pattern::prefixes;
use crate::document::Result;
use serde_json::Value;
use std::collections::BTreeMap;

const MAX_EXPRESSION_CHARS: usize = 1024;
const MAX_OUTPUT_BYTES: usize = 4 << 20;
const TOO_LARGE: &str = "the values of variables exceed 4 MiB";

struct Substitution<'a> {
    variables: &'a BTreeMap<String, String>,
    /// The generated variables.
    deferred: BTreeMap<String, String>,
    output_bytes: usize,
}

fn is_builtin(name: &str) -> bool {
    name.starts_with("CI_") || name.starts_with("DRONE_")
}

fn is_inert(value: &str) -> bool {
    value.chars().all(|c| c.is_alphanumeric() || "._/:@+=,-".contains(c))
}

/// Splits the text after `${` at the matching brace.
pub fn split_expression(text: &str) -> Option<(&str, &str)> {
    let mut open = 1;
    let (end, _) = text.char_indices().take(MAX_EXPRESSION_CHARS).find(|(_, c)| {
        open += i32::from(*c == '{') - i32::from(*c == '}');
        open == 0
    })?;
    Some((&text[..end], &text[end + 1..]))
}

fn remove_prefix(value: Vec<char>, pattern: &str, is_greedy: bool) -> Vec<char> {
    let ends = prefixes(pattern, &value, false);
    let length = match is_greedy {
        true => ends.iter().rposition(|end| *end),
        false => ends.iter().position(|end| *end),
    };
    value[length.unwrap_or(0)..].to_vec()
}

fn remove_suffix(value: &str, pattern: &str, is_greedy: bool) -> String {
    // The reversed pattern matches the reversed value, if classes and escapes keep their order.
    let (mut parts, mut characters) = (Vec::new(), pattern.chars());
    while let Some(c) = characters.next() {
        parts.push(match c {
            '[' => format!("[{}]", String::from_iter(characters.by_ref().take_while(|c| *c != ']'))),
            '\\' => String::from_iter([c].into_iter().chain(characters.next())),
            _ => c.to_string(),
        });
    }
    let pattern = String::from_iter(parts.into_iter().rev());
    let kept = remove_prefix(value.chars().rev().collect(), &pattern, is_greedy);
    kept.into_iter().rev().collect()
}

fn substring(value: &str, range: &str) -> Option<String> {
    let count = value.chars().count() as i64;
    let (start, length) = match range.split_once(':') {
        Some((start, length)) => (start, length.trim().parse().ok()?),
        None => (range, count),
    };
    let start: i64 = start.trim().parse().ok()?;
    let start = if start < 0 { count + start } else { start }.clamp(0, count);
    let length = if length < 0 { count - start + length } else { length }.clamp(0, count);
    Some(value.chars().skip(start as usize).take(length as usize).collect())
}

fn replace(value: &str, operator: &str, argument: &str) -> Option<String> {
    let argument = argument.replace("\\/", "\0");
    let (old, new) = argument.split_once('/').unwrap_or((&argument, ""));
    let [old, new] = [old, new].map(|text| text.replace('\0', "/"));
    Some(match operator {
        "/#" => value.strip_prefix(&old).map_or(value.into(), |rest| format!("{new}{rest}")),
        "/%" => value.strip_suffix(&old).map_or(value.into(), |rest| format!("{rest}{new}")),
        _ if old.is_empty() => value.into(),
        "/" => value.replacen(&old, &new, 1),
        _ if value.matches(&old).count().saturating_mul(new.len()) > MAX_OUTPUT_BYTES => return None,
        _ => value.replace(&old, &new),
    })
}

/// Applies a string operation of Bash, such as `:0:8` or `##v`.
fn operate(value: &str, operation: &str) -> Option<String> {
    let mut operators = ":- := :+ ## %% // /# /% ^^ ,, - = + # % / ^ , :".split(' ');
    let Some((operator, argument)) = operators.find_map(|one| Some((one, operation.strip_prefix(one)?)))
    else {
        return operation.is_empty().then(|| value.into());
    };
    let (first, rest) = value.split_at(value.chars().next().map_or(0, char::len_utf8));
    Some(match operator {
        ":-" | ":=" | "-" | "=" => if value.is_empty() { argument } else { value }.into(),
        ":+" | "+" => if value.is_empty() { "" } else { argument }.into(),
        "#" | "##" => String::from_iter(remove_prefix(value.chars().collect(), argument, operator == "##")),
        "%" | "%%" => remove_suffix(value, argument, operator == "%%"),
        ":" => substring(value, argument)?,
        "/" | "//" | "/#" | "/%" => replace(value, operator, argument)?,
        _ if !argument.is_empty() => return None,
        "^^" => value.to_uppercase(),
        ",," => value.to_lowercase(),
        "^" => first.to_uppercase() + rest,
        _ => first.to_lowercase() + rest,
    })
}

impl Substitution<'_> {
    /// The value of the text between `${` and `}`. `None` leaves it to the shell.
    fn value(&mut self, expression: &str, is_script: bool) -> Result<Option<String>> {
        let unprefixed = expression.strip_prefix('#').unwrap_or(expression);
        let end = unprefixed.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let (name, operation) = unprefixed.split_at(end.unwrap_or(unprefixed.len()));
        let value = match self.variables.get(name) {
            // Steps with and without a container see different paths.
            _ if is_script && name == "CI_WORKSPACE" => return Ok(None),
            Some(value) => value,
            None if is_builtin(name) && !is_script => "",
            None => return Ok(None),
        };
        // A default may refer to a variable that only the shell knows.
        let operation = self.expand(operation, false)?;
        let result = match operate(value, &operation) {
            _ if is_script && operation.contains('$') && value.is_empty() => return Ok(None),
            Some(result) if unprefixed != expression => result.chars().count().to_string(),
            Some(result) => result,
            None if is_script => return Ok(None),
            None => return Err(format!("unsupported operation in ${{{expression}}}")),
        };
        self.output_bytes += result.len();
        if self.output_bytes > MAX_OUTPUT_BYTES {
            return Err(TOO_LARGE.into());
        }
        if !is_script || is_inert(&result) || !(is_builtin(name) || expression.contains("${")) {
            return Ok(Some(result));
        }
        let generated = format!("CI_VALUE_{}", self.deferred.len());
        self.deferred.insert(generated.clone(), result);
        Ok(Some(format!("${{{generated}}}")))
    }

    fn expand(&mut self, mut text: &str, is_script: bool) -> Result<String> {
        let mut output = String::new();
        while let Some((before, after)) = text.split_once('$') {
            output += before;
            if let Some((expression, rest)) = after.strip_prefix('{').and_then(split_expression)
                && expression.matches("${").count() <= 8
                && let Some(value) = self.value(expression, is_script)?
            {
                output += &value;
                text = rest;
            } else {
                output.push('$');
                text = after.strip_prefix('$').unwrap_or(after);
            }
        }
        Ok(output + text)
    }

    fn rewrite(&mut self, value: &mut Value, path: &str, is_script: bool) -> Result<()> {
        match value {
            Value::String(text) => {
                let expanded = self.expand(text, is_script);
                *text = expanded.map_err(|problem| format!("{}: {problem}", path.trim_start_matches('.')))?;
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.rewrite(item, &format!("{path}.{index}"), is_script)?;
                }
            }
            Value::Object(entries) => {
                for (key, item) in entries {
                    let is_script =
                        ["commands", "entrypoint"].contains(&key.as_str()) && !path.ends_with(".settings");
                    self.rewrite(item, &format!("{path}.{key}"), is_script)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Replaces the given variables and `$$`. Returns the generated variables, which the commands need.
pub fn apply(document: &mut Value, variables: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>> {
    let mut substitution = Substitution { variables, deferred: BTreeMap::new(), output_bytes: 0 };
    substitution.rewrite(document, "", false)?;
    Ok(substitution.deferred)
}
