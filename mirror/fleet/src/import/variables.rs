//! Shell variables and word expansion. Unknown values keep their `$`, so that callers can detect them.

use std::collections::{BTreeMap, BTreeSet};

/// Longer expansions count as unknown.
const MAX_EXPANSION_BYTES: usize = 64 << 10;

pub fn is_known(word: &str) -> bool {
    !word.contains(['$', '`'])
}

pub fn is_name(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

#[derive(Default)]
pub struct Variables {
    values: BTreeMap<String, Vec<String>>,
    /// The arguments of the current function or script, if they are known.
    pub arguments: Option<Vec<String>>,
    /// For each open `if` or `case`, the variables that it overwrote.
    branches: Vec<BTreeSet<String>>,
}

impl Variables {
    pub fn get(&self, name: &str) -> Option<&[String]> {
        match (name, name.parse::<usize>()) {
            ("@" | "*", _) => self.arguments.as_deref(),
            (_, Ok(number)) => self.arguments.as_ref()?.get(number.checked_sub(1)?..number),
            _ => self.values.get(name).map(Vec::as_slice),
        }
    }

    pub fn set(&mut self, name: &str, value: Vec<String>) {
        if self.values.get(name).is_some_and(|old| *old != value)
            && let Some(overwritten) = self.branches.last_mut()
        {
            overwritten.insert(name.into());
        }
        self.values.insert(name.into(), value);
    }

    pub fn unset(&mut self, name: &str) {
        self.values.remove(name);
    }

    pub fn enter_branch(&mut self) {
        self.branches.push(BTreeSet::new());
    }

    /// Forgets the values that depend on which branch runs.
    pub fn leave_branch(&mut self) {
        for name in self.branches.pop().unwrap_or_default() {
            self.values.insert(name.clone(), vec![format!("${name}")]);
        }
    }

    /// Expands one list in braces, variables and quotes.
    pub fn words(&self, word: &str) -> Vec<String> {
        if let Some((before, rest)) = word.split_once('{')
            && let Some((list, after)) = rest.split_once('}')
            && !before.contains(['$', '"', '\''])
            && (2..=64).contains(&list.split(',').count())
        {
            let alternatives = list.split(',').map(|item| format!("{before}{item}{after}"));
            return alternatives.flat_map(|word| self.expand(&word, true)).collect();
        }
        self.expand(word, true)
    }

    /// Expands the right side of an assignment.
    pub fn scalar(&self, word: &str) -> String {
        self.expand(word, false).join(" ")
    }

    fn expand(&self, mut rest: &str, split: bool) -> Vec<String> {
        let (mut words, mut word, mut quote, mut size) = (Vec::new(), None::<String>, None, 0);
        while let Some(c) = take(&mut rest) {
            match c {
                _ if Some(c) == quote => quote = None,
                '"' | '\'' if quote.is_none() => {
                    quote = Some(c);
                    word.get_or_insert_default();
                }
                '\\' if quote.is_none() || (quote == Some('"') && rest.starts_with(['"', '\\', '$'])) => {
                    word.get_or_insert_default().extend(take(&mut rest));
                }
                '$' if quote != Some('\'') => {
                    let mut fields = self.substitute(&mut rest);
                    size += fields.iter().map(|field| field.len() + 1).sum::<usize>();
                    if size > MAX_EXPANSION_BYTES {
                        return vec!["$".into()];
                    }
                    if split && quote.is_none() {
                        fields = fields.join(" ").split_whitespace().map(String::from).collect();
                    }
                    for (index, field) in fields.iter().enumerate() {
                        words.extend(word.take_if(|_| index > 0));
                        word.get_or_insert_default().push_str(field);
                    }
                }
                _ => word.get_or_insert_default().push(c),
            }
        }
        words.extend(word);
        words
    }

    /// Consumes `NAME`, `{NAME}`, `{NAME[@]}` or `{NAME:-DEFAULT}`.
    fn substitute(&self, rest: &mut &str) -> Vec<String> {
        let reference;
        if let Some(braced) = rest.strip_prefix('{') {
            (reference, *rest) = braced.split_once('}').unwrap_or((braced, ""));
        } else if rest.starts_with(|c: char| c.is_ascii_digit() || "@*".contains(c)) {
            (reference, *rest) = rest.split_at(1);
        } else {
            let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            (reference, *rest) = rest.split_at(end.unwrap_or(rest.len()));
        }
        let (name, default) = match reference.split_once(":-").or(reference.split_once(":=")) {
            Some((name, default)) => (name, Some(default.trim_matches(['"', '\'']))),
            None => (reference.trim_end_matches("[@]").trim_end_matches("[*]"), None),
        };
        match (self.get(name), default) {
            (Some(value), _) => value.to_vec(),
            (None, Some(default)) => vec![default.into()],
            (None, None) => vec![format!("${name}")],
        }
    }
}

fn take(text: &mut &str) -> Option<char> {
    let first = text.chars().next()?;
    *text = &text[first.len_utf8()..];
    Some(first)
}
