//! Decodes text files that users write, with errors that name a wrong encoding.

use std::io;

/// The file's text. TOML and JSON require UTF-8, so other encodings are rejected, not guessed.
pub fn utf8(bytes: Vec<u8>) -> io::Result<String> {
    let invalid = |cause: &str| {
        let message = format!("the file is not UTF-8 ({cause}); save it as UTF-8");
        io::Error::new(io::ErrorKind::InvalidData, message)
    };
    if matches!(
        bytes[..],
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..=0x7f, 0, _, 0, ..] | [0, 1..=0x7f, 0, ..]
    ) {
        return Err(invalid("it looks like UTF-16"));
    }
    String::from_utf8(bytes).map_err(|error| {
        let (valid, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let line = valid.split(|byte| *byte == b'\n').count();
        invalid(&format!("byte 0x{:02X} on line {line}", rest[0]))
    })
}
