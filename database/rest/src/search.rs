//! Translates PostgreSQL's full-text queries to FTS5's syntax.

use crate::Result;
use stead_database::Error;

pub fn phrase(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\"").replace('\0', " "))
}

/// Matches all words.
pub fn words(text: &str) -> String {
    text.split_whitespace().map(phrase).reduce(|all, word| all + " " + &word).unwrap_or_else(|| phrase(""))
}

/// Search engine syntax: words, quoted phrases, `or` and `-excluded`.
pub fn web_search(text: &str) -> Result<String> {
    let mut alternatives = vec![(Vec::new(), Vec::new())];
    let mut exclude = false;
    for (index, part) in text.split('"').enumerate() {
        let is_quoted = index % 2 == 1;
        for term in if is_quoted { vec![part] } else { part.split_whitespace().collect() } {
            if !is_quoted && term.eq_ignore_ascii_case("or") {
                alternatives.push(Default::default());
            } else if !is_quoted && term == "-" {
                exclude = true;
            } else if let Some((required, excluded)) = alternatives.last_mut() {
                let is_excluded = std::mem::take(&mut exclude) || (!is_quoted && term.starts_with('-'));
                if is_excluded { excluded } else { required }.push(phrase(term));
            }
        }
    }
    let mut queries = Vec::new();
    for (required, excluded) in alternatives {
        match (required.is_empty(), excluded.is_empty()) {
            (true, true) => {}
            (true, false) => return Err(Error::invalid("A search needs a word that is not excluded")),
            (false, true) => queries.push(required.join(" ")),
            (false, false) => {
                queries.push(format!("({}) NOT ({})", required.join(" "), excluded.join(" OR ")))
            }
        }
    }
    Ok(if queries.is_empty() { phrase("") } else { queries.join(" OR ") })
}

/// The `tsquery` operators `&`, `|`, `& !` and `:*`, and parentheses. FTS5 reports syntax errors.
pub fn tsquery(text: &str) -> String {
    let (mut tokens, mut rest) = (Vec::<String>::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        let end = match first {
            '\'' => rest[1..].find('\'').map_or(rest.len(), |index| index + 2),
            _ if rest.starts_with(":*") => 2,
            _ => rest.find(|c: char| c.is_whitespace() || "&|!():".contains(c)).unwrap_or(rest.len()).max(1),
        };
        let token = match &rest[..end] {
            "&" => "AND".into(),
            "|" => "OR".into(),
            "!" => {
                tokens.pop_if(|previous| previous == "AND");
                "NOT".into()
            }
            ":*" => "*".into(),
            parenthesis @ ("(" | ")") => parenthesis.into(),
            word => phrase(word.trim_matches('\'')),
        };
        tokens.push(token);
        rest = rest[end..].trim_start();
    }
    tokens.join(" ")
}
