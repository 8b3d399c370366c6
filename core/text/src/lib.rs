//! Removes the UTF-8 byte order mark that Windows programs write at the start of a file.

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Returns `text` without leading byte order marks.
pub fn strip_bom(text: &str) -> &str {
    text.trim_start_matches(BYTE_ORDER_MARK)
}

/// Returns `bytes` without a leading byte order mark. The rest does not have to be valid UTF-8.
pub fn strip_bom_bytes(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BYTE_ORDER_MARK.as_bytes()).unwrap_or(bytes)
}
