//! Splits a file into documents, and accepts two forms that Woodpecker allows although YAML does not.

use super::substitute::split_expression;
use crate::document::{Document, Result, rewrite};
use serde_json::Value;

/// The characters that end a plain value within `[...]`, and private-use characters that replace them while parsing.
const INDICATORS: [(char, &str); 3] = [('{', "\u{e000}"), ('}', "\u{e001}"), (',', "\u{e002}")];

/// The documents that have content. Each starts with empty lines, so that errors have the file's line numbers.
pub fn documents(text: &str) -> impl Iterator<Item = String> {
    let is_separator = |line: &str| {
        let rest = line.strip_prefix("---");
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(char::is_whitespace))
    };
    let has_content = |line: &str| {
        let line = line.strip_prefix("---").unwrap_or(line).trim();
        !(line.is_empty() || line == "..." || line.starts_with(['#', '%']))
    };
    let lines = stead_text::strip_bom(text).split_inclusive('\n');
    let mut lines = lines.enumerate().peekable();
    std::iter::from_fn(move || {
        let (number, first) = lines.find(|(_, line)| has_content(line))?;
        let mut document = "\n".repeat(number) + first;
        while let Some((_, line)) = lines.next_if(|(_, line)| !is_separator(line)) {
            document += line;
        }
        Some(document)
    })
}

/// Makes `[${NAME}]` valid.
fn hide_indicators(mut line: &str) -> String {
    let mut output = String::new();
    while let Some((before, after)) = line.split_once("${") {
        let Some((expression, rest)) = split_expression(after) else {
            break;
        };
        let hide = |text: String, (c, hidden): (char, &str)| text.replace(c, hidden);
        output += before;
        output += &INDICATORS.into_iter().fold(format!("${{{expression}}}"), hide);
        line = rest;
    }
    output + line
}

/// Also turns `- <<: *list`, which merges lists, into a nested list.
fn repair(text: &str) -> String {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let lines = Vec::from_iter(text.split_inclusive('\n'));
    let repair_line = |(index, line): (usize, &&str)| {
        let is_whole_item = || {
            let next = lines[index + 1..]
                .iter()
                .find(|next| !next.trim().is_empty() && !next.trim().starts_with('#'));
            next.is_none_or(|next| indent(next) <= indent(line))
        };
        match line.trim_start().starts_with("- <<: *") && is_whole_item() {
            true => line.replacen("<<: ", "", 1),
            false => hide_indicators(line),
        }
    };
    lines.iter().enumerate().map(repair_line).collect()
}

fn flatten_lists(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(flatten_lists);
            let flatten = |item| match item {
                Value::Array(inner) => inner,
                single => vec![single],
            };
            *items = std::mem::take(items).into_iter().flat_map(flatten).collect();
        }
        Value::Object(entries) => {
            let structure =
                entries.iter_mut().filter(|(key, _)| !["settings", "environment"].contains(&key.as_str()));
            structure.for_each(|(_, item)| flatten_lists(item));
        }
        _ => {}
    }
}

/// Returns the document, and its text as valid YAML.
pub fn parse(text: &str) -> Result<(Document, String)> {
    let text = stead_text::strip_bom(text);
    let (mut document, text) = match Document::parse_verbatim(text) {
        Ok(document) => (document, text.to_owned()),
        Err(problem) if text.len() > crate::MAX_FILE_BYTES => return Err(problem),
        Err(_) => {
            let text = repair(text);
            let mut document = Document::parse_verbatim(&text)?;
            let reveal = |text: String, (c, hidden): (char, &str)| text.replace(hidden, &c.to_string());
            rewrite(&mut document.value, "", &mut |text| {
                Ok(INDICATORS.into_iter().fold(text.to_owned(), reveal))
            })?;
            (document, text)
        }
    };
    flatten_lists(&mut document.value);
    Ok((document, text))
}
