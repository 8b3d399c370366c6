//! Label matchers, and regular expressions in the RE2 syntax that Prometheus uses.

use crate::{Error, Labels, require_at_most};
use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

const MAX_REGEXES: usize = 64;
/// Enough for an alternation as long as the longest query.
const MAX_COMPILED_BYTES: usize = 3 << 20;
const MAX_CACHE_BYTES: usize = 1 << 20;

/// The comparison of a matcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MatchOp {
    /// `=`
    Equal,
    /// `!=`
    NotEqual,
    /// `=~`
    Regex,
    /// `!~`
    NotRegex,
}

/// A label name, a comparison, and a value or pattern.
pub type MatcherSpec = (String, MatchOp, String);

/// A condition on one label.
#[derive(Clone, Debug)]
pub struct Matcher {
    name: String,
    op: MatchOp,
    value: String,
    regex: Option<Regex>,
}

impl Matcher {
    /// The name of the label.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The value that an `=` matcher requires.
    pub fn required_value(&self) -> Option<&str> {
        (self.op == MatchOp::Equal).then_some(&self.value)
    }

    /// Whether it accepts a value. A missing label has the empty value.
    pub fn accepts(&self, value: &str) -> bool {
        let found = match &self.regex {
            Some(regex) => regex.is_match(value),
            None => self.value == value,
        };
        found == matches!(self.op, MatchOp::Equal | MatchOp::Regex)
    }

    /// Whether it accepts a series.
    pub fn matches(&self, labels: &Labels) -> bool {
        self.accepts(labels.get(&self.name))
    }
}

/// Compiles the matchers of one selector.
pub fn compile_matchers(specs: &[MatcherSpec]) -> Result<Vec<Matcher>, Error> {
    let mut regexes = Regexes::default();
    specs.iter().map(|spec| regexes.matcher(spec.clone())).collect()
}

/// The regular expressions of one query. Dashboards repeat a pattern in every selector, so each is compiled
/// once.
#[derive(Default)]
pub struct Regexes(HashMap<String, Regex>);

impl Regexes {
    pub fn matcher(&mut self, (name, op, value): MatcherSpec) -> Result<Matcher, Error> {
        let is_regex = matches!(op, MatchOp::Regex | MatchOp::NotRegex);
        let regex = is_regex.then(|| self.compile(&value)).transpose()?;
        Ok(Matcher { name, op, value, regex })
    }

    /// The result matches only whole values.
    pub fn compile(&mut self, pattern: &str) -> Result<Regex, Error> {
        if let Some(regex) = self.0.get(pattern) {
            return Ok(regex.clone());
        }
        require_at_most(self.0.len() + 1, MAX_REGEXES, "different regular expressions in a query")?;
        require_at_most(pattern.len(), crate::MAX_QUERY_BYTES, "bytes in a regular expression")?;
        let regex = RegexBuilder::new(&format!("^(?:{})$", translate(pattern)))
            .octal(true)
            .size_limit(MAX_COMPILED_BYTES)
            .dfa_size_limit(MAX_CACHE_BYTES)
            .build()
            .map_err(|error| {
                // The earlier lines quote the translated pattern.
                let error = error.to_string();
                let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
                Error::Invalid(format!("invalid regular expression `{pattern:.100}`: {cause}"))
            })?;
        self.0.insert(pattern.into(), regex.clone());
        Ok(regex)
    }
}

/// Rewrites what RE2 and the `regex` crate read differently. In RE2, `\d`, `\s`, `\w` and `\b` are ASCII, a
/// brace that starts no repetition is literal, and classes have neither nesting nor set operators.
fn translate(pattern: &str) -> String {
    let (mut output, mut rest, mut in_class) = (String::new(), pattern, false);
    while let Some(first) = rest.chars().next() {
        // The number of bytes to consume, and their replacement.
        let (length, replacement) = match first {
            '\\' => escape(rest),
            '[' if !in_class => {
                in_class = true;
                let prefix = ["[^]", "[]", "["].into_iter().find(|prefix| rest.starts_with(prefix));
                (prefix.map_or(1, str::len), None)
            }
            '[' => match named_class(rest) {
                Some(length) => (length, None),
                None => (1, Some(r"\[".into())),
            },
            ']' => {
                in_class = false;
                (1, None)
            }
            '&' | '~' if in_class => (1, Some(format!("\\{first}"))),
            '-' if in_class && rest.starts_with("--") => (1, Some(r"\-".into())),
            '{' if !starts_with_repetition(rest) => (1, Some(r"\{".into())),
            _ => (first.len_utf8(), None),
        };
        output.push_str(replacement.as_deref().unwrap_or(&rest[..length]));
        rest = &rest[length..];
    }
    output
}

/// The length of a class such as `[:alpha:]` at the start of the text.
fn named_class(text: &str) -> Option<usize> {
    let rest = text.strip_prefix("[:")?.trim_start_matches(|c: char| c == '^' || c.is_ascii_lowercase());
    rest.strip_prefix(":]").map(|rest| text.len() - rest.len())
}

fn escape(text: &str) -> (usize, Option<String>) {
    let Some(letter) = text.chars().nth(1) else {
        return (1, None);
    };
    let replacement = match letter {
        'd' => "[0-9]",
        'D' => "[^0-9]",
        'w' => "[0-9A-Za-z_]",
        'W' => "[^0-9A-Za-z_]",
        's' => r"[\t\n\f\r ]",
        'S' => r"[^\t\n\f\r ]",
        'b' => r"(?-u:\b)",
        'B' => r"(?-u:\B)",
        '<' => "<",
        '>' => ">",
        'Q' => {
            let (literal, rest) = text[2..].split_once(r"\E").unwrap_or((&text[2..], ""));
            return (text.len() - rest.len(), Some(regex::escape(literal)));
        }
        'p' | 'P' | 'x' if text[2..].starts_with('{') => {
            return (text.find('}').map_or(2, |end| end + 1), None);
        }
        _ => return (1 + letter.len_utf8(), None),
    };
    (2, Some(replacement.into()))
}

fn starts_with_repetition(text: &str) -> bool {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let minimum = digits(&text[1..]);
    let rest = &text[1 + minimum..];
    let rest = rest.strip_prefix(',').map_or(rest, |rest| &rest[digits(rest)..]);
    minimum > 0 && rest.starts_with('}')
}
