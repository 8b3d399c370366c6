//! Stable ids, and safe text from the strings that a device reports. Ids are stored in the log, so they must
//! not change.

use sha2::{Digest, Sha256};

const MAX_SERIAL_BYTES: usize = 48;
const MAX_DESCRIPTION_CHARS: usize = 64;

fn short_hash(parts: &[&str]) -> String {
    hex::encode(&Sha256::digest(parts.join("\0"))[..4])
}

fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_".contains(c)
}

/// `PREFIX@HASH`, for a device that only its node and port identify.
pub fn by_location(prefix: &str, node: &str, port: &str) -> String {
    format!("{prefix}@{}", short_hash(&[node, port]))
}

/// `PREFIX-SERIAL`. It is `None` for a missing serial number, and for placeholders such as `0001`.
pub fn by_serial(prefix: &str, serial: &str) -> Option<String> {
    if ["", "1"].contains(&serial.trim_start_matches('0')) {
        return None;
    }
    if serial.len() <= MAX_SERIAL_BYTES && serial.chars().all(is_plain) {
        return Some(format!("{prefix}-{serial}"));
    }
    let readable = serial.chars().filter(|c| is_plain(*c));
    let readable = String::from_iter(readable.take(MAX_SERIAL_BYTES - 9));
    Some(format!("{prefix}-{readable}_{}", short_hash(&[serial])))
}

/// One short line without control characters, or characters that are invisible or change the direction of
/// text.
pub fn description(text: &str) -> String {
    let is_safe = |c: char| c.is_ascii_graphic() || c.is_alphanumeric() || "®™©".contains(c);
    let words = Vec::from_iter(text.split(|c| !is_safe(c)).filter(|word| !word.is_empty()));
    words.join(" ").chars().take(MAX_DESCRIPTION_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn ids_never_change() {
        assert_eq!(by_serial("usb-0403-6001", "A5").unwrap(), "usb-0403-6001-A5");
        assert_eq!(by_serial("usb-303a-1001", "F4:12").unwrap(), "usb-303a-1001-F412_312830b6");
        assert_eq!(by_location("usb-1a86-7523", "node", "port"), "usb-1a86-7523@731e85f0");
        assert_eq!(["", "0000", "0001"].map(|serial| by_serial("usb", serial)), [None, None, None]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(42), ..ProptestConfig::default() })]

        #[test]
        fn any_string_gives_a_valid_id_and_a_safe_description(text in "(?s).{0,200}") {
            if let Some(id) = by_serial("usb-0403-6001", &text) {
                prop_assert!(stead_workload::is_device_id(&id) && !id.contains(['.', '@']));
                prop_assert_ne!(Some(id), by_serial("usb-0403-6001", &format!("{text}:")));
            }
            let is_unsafe = |c: char| c.is_control() || c == '\u{202e}';
            prop_assert!(!description(&text).contains(is_unsafe));
        }
    }
}
