//! Escapes characters that a terminal would interpret.
//!
//! They are written as `\u001b`. That is also JSON's notation, so escaped JSON parses to the same value.

/// C0 and C1 controls, DEL, Unicode line separators, and bidirectional overrides and isolates.
fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape_except(text: &str, keep: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_unsafe(c) && !keep.contains(&c) {
            escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Escapes text, keeping its line feeds and tabs.
pub fn escape(text: &str) -> String {
    escape_except(text, &['\n', '\t'])
}

/// Escapes text that must stay on one line, such as a table cell or a log field.
pub fn escape_line(text: &str) -> String {
    escape_except(text, &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_escaped_and_ordinary_text_is_kept() {
        assert_eq!(escape("ü\x1b[2J\r\u{9b}\u{202e}\t猫\n"), "ü\\u001b[2J\\u000d\\u009b\\u202e\t猫\n");
        assert_eq!(escape_line("a\nb"), "a\\u000ab");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let text: String = ('\0'..='\u{2100}').flat_map(|c| ['\\', c]).collect();
        let escaped = escape(&serde_json::to_string(&text).unwrap());
        assert!(!escaped.contains(is_unsafe));
        assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), text);
    }
}
