//! Remembers the pragmas that a session has set, so that it can repeat them on a new connection.

use crate::script::tokens;
use std::collections::BTreeMap;

/// The allowed pragmas whose effect lasts as long as the connection.
const SETTINGS: [&str; 6] = [
    "analysis_limit",
    "case_sensitive_like",
    "foreign_keys",
    "legacy_alter_table",
    "query_only",
    "recursive_triggers",
];

/// The last statement that changed each setting.
#[derive(Default)]
pub struct Pragmas(BTreeMap<&'static str, String>);

/// The connection setting that a statement changes.
pub fn setting(sql: &str) -> Option<&'static str> {
    let mut words = tokens(sql).map(|token| &sql[token]);
    let mut name = words.next().filter(|first| first.eq_ignore_ascii_case("PRAGMA"))?;
    for token in words {
        if matches!(token, "=" | "(") {
            return SETTINGS.into_iter().find(|setting| setting.eq_ignore_ascii_case(name));
        }
        name = token.trim_matches(['"', '\'', '`', '[', ']']);
    }
    None
}

impl Pragmas {
    /// Call this with every statement that succeeded.
    pub fn record(&mut self, sql: &str) {
        self.0.extend(setting(sql).map(|name| (name, sql.to_owned())));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn statements(&self) -> Vec<String> {
        self.0.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_found_however_they_are_written() {
        for sql in ["PRAGMA foreign_keys=OFF", "-- step (1)\r\npragma main.\"Foreign_Keys\"\r\n(0);"] {
            assert_eq!(setting(sql), Some("foreign_keys"), "{sql}");
        }
        for sql in ["PRAGMA foreign_keys", "PRAGMA user_version = 2", "UPDATE t SET foreign_keys = 1"] {
            assert_eq!(setting(sql), None, "{sql}");
        }
    }
}
