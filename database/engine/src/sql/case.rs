//! Quoted names are case-sensitive in PostgreSQL. SQLite would take two that differ only in case for one.

use super::lexer::Tokens;
use crate::Error;
use std::collections::HashMap;

/// Refuses a list of names that SQLite cannot tell apart. `plural` says what they name.
pub fn check_distinct(plural: &str, names: impl IntoIterator<Item = String>) -> Result<(), Error> {
    let mut spellings = HashMap::new();
    for name in names {
        let first = spellings.entry(name.to_ascii_lowercase()).or_insert_with(|| name.clone());
        if *first != name {
            let message = format!("the {plural} {first:.63} and {name:.63} differ only in case; rename one");
            return Err(Error::new("0A000", message));
        }
    }
    Ok(())
}

/// The names of the constraints in a statement.
pub fn constraint_names(tokens: &Tokens<'_>) -> Vec<String> {
    let keywords = (0..tokens.len()).filter(|&at| tokens.at(at).is("constraint"));
    let name = |at: usize| match tokens.at(at + 1) {
        quoted if quoted.text.starts_with('"') => quoted.value(),
        word => word.lowercase(),
    };
    keywords.map(name).collect()
}
