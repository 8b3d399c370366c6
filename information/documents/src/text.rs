//! Decodes plain text.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, ISO_2022_JP, UTF_8, UTF_16BE, UTF_16LE};

/// The bytes that decide the encoding.
const SAMPLE_BYTES: usize = 16 << 10;

/// Decodes by the byte order mark, as UTF-8, by the declared encoding, or else by a guess.
pub fn decode(bytes: &[u8], declared: Option<&'static Encoding>) -> Result<String, String> {
    let encoding = match Encoding::for_bom(bytes) {
        Some((encoding, _)) => encoding,
        None => detect(bytes, declared),
    };
    let (text, _) = encoding.decode_with_bom_removal(bytes);
    let sample = || text.chars().take(SAMPLE_BYTES);
    let controls = sample().filter(|&c| c.is_ascii_control() && !c.is_whitespace() && c != '\x1b');
    match controls.count() > 1 + sample().count() / 50 {
        true => Err("it is not text".to_owned()),
        false => Ok(text.into_owned()),
    }
}

fn detect(bytes: &[u8], declared: Option<&'static Encoding>) -> &'static Encoding {
    let head = &bytes[..bytes.len().min(SAMPLE_BYTES)];
    let zeros = |start| head.iter().skip(start).step_by(2).filter(|byte| **byte == 0).count();
    match (zeros(0), zeros(1)) {
        (0, odd) if odd > head.len() / 4 => return UTF_16LE,
        (even, 0) if even > head.len() / 4 => return UTF_16BE,
        _ => {}
    }
    let start = match str::from_utf8(bytes) {
        Ok(_) if head.is_ascii() && memchr::memmem::find(head, b"\x1b$B").is_some() => return ISO_2022_JP,
        Ok(_) => return UTF_8,
        Err(error) => error.valid_up_to(),
    };
    // A cut or a stray byte does not change the encoding of a UTF-8 file.
    if bytes[..start].iter().filter(|byte| !byte.is_ascii()).nth(8).is_some() {
        return UTF_8;
    }
    declared.unwrap_or_else(|| {
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        detector.feed(&bytes[start.saturating_sub(64)..bytes.len().min(start + SAMPLE_BYTES)], false);
        detector.guess(None, Utf8Detection::Deny)
    })
}

/// Appends a character, and rejoins a word that was hyphenated at the end of a line.
pub fn push_joined(text: &mut String, character: char) {
    if character.is_lowercase()
        && let Some(start) = text.strip_suffix("-\n")
        && start.ends_with(char::is_lowercase)
    {
        text.truncate(start.len());
    }
    text.push(character);
}

/// Replaces the escapes in the strings of JSON or JSON Lines. Other text is unchanged.
pub fn unescape_json(text: String) -> String {
    if !text.trim_start().starts_with(['{', '[']) || !text.contains('\\') {
        return text;
    }
    let (mut output, mut rest) = (String::with_capacity(text.len()), text.as_str());
    while let Some(quote) = rest.find('"') {
        let mut strings = serde_json::Deserializer::from_str(&rest[quote..]).into_iter::<String>();
        let Some(Ok(string)) = strings.next() else {
            return text;
        };
        output.extend([&rest[..quote], "\"", &string, "\""]);
        rest = &rest[quote + strings.byte_offset()..];
    }
    output + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_encodings_are_detected() {
        let german = "Die Kündigung für das Büro ist gültig.\r\n";
        let utf16 = Vec::from_iter(german.encode_utf16().flat_map(u16::to_le_bytes));
        let latin = encoding_rs::WINDOWS_1252.encode(german).0;
        for bytes in [&utf16, &[b"\xff\xfe", &utf16[..]].concat(), &latin.to_vec()] {
            assert_eq!(decode(bytes, None).unwrap(), german);
        }
        let russian = "Договор аренды вступает в силу с первого января.";
        assert_eq!(decode(&encoding_rs::WINDOWS_1251.encode(russian).0, None).unwrap(), russian);
        assert!(decode(&russian.as_bytes()[..21], None).unwrap().starts_with("Договор"));
    }

    #[test]
    fn escapes_are_replaced_only_in_json() {
        assert_eq!(unescape_json(r#"{"a":"M\u00fcller\nnext"}"#.into()), "{\"a\":\"Müller\nnext\"}");
        for text in [r#"[paths] home = "C:\Users""#, r#"print("a\n")"#] {
            assert_eq!(unescape_json(text.into()), text);
        }
    }

    #[test]
    fn binary_data_is_refused() {
        assert!(decode(&Vec::from_iter(0..=255), None).is_err());
    }
}
