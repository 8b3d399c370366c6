//! An incremental parser for requests: RESP arrays of bulk strings, and inline commands.

use bytes::{Buf, Bytes, BytesMut};

/// A command's name and arguments.
pub type Words = Vec<Bytes>;

/// Each argument counts this much towards a size limit, in addition to its bytes.
const ARGUMENT_OVERHEAD: usize = 16;
const MAX_LINE_BYTES: usize = 16 << 10;

/// The size of a command, as the limits count it.
pub fn size(words: &[Bytes]) -> usize {
    words.iter().map(|word| word.len() + ARGUMENT_OVERHEAD).sum()
}

#[derive(Default)]
pub struct Parser {
    words: Words,
    missing: usize,
    size: usize,
}

impl Parser {
    /// Takes the next complete, non-empty command from `input`. After an error, the stream is unusable.
    pub fn parse(&mut self, input: &mut BytesMut, limit: usize) -> Result<Option<Words>, &'static str> {
        loop {
            let Some(end) = memchr::memchr(b'\n', &input[..input.len().min(MAX_LINE_BYTES)]) else {
                return match input.len() < MAX_LINE_BYTES {
                    true => Ok(None),
                    false => Err("line too long"),
                };
            };
            let line = &input[..end];
            if self.missing > 0 {
                let length =
                    length(line.strip_prefix(b"$").ok_or("expected '$'")?).ok_or("invalid bulk length")?;
                if self.size.saturating_add(length) > limit {
                    return Err("request too large");
                }
                match input.get(end + 1 + length..end + 3 + length) {
                    None => return Ok(None),
                    Some(b"\r\n") => input.advance(end + 1),
                    Some(_) => return Err("expected CRLF after a bulk string"),
                }
                self.words.push(input.split_to(length).freeze());
                input.advance(2);
                self.size += length;
                self.missing -= 1;
            } else if let Some(count) = line.strip_prefix(b"*") {
                self.missing = length(count).ok_or("invalid multibulk length")?;
                self.size = self.missing.saturating_mul(ARGUMENT_OVERHEAD);
                if self.size > limit {
                    return Err("request too large");
                }
                input.advance(end + 1);
            } else if line.contains(&b'"') || line.contains(&b'\'') {
                return Err("inline commands cannot contain quotes");
            } else {
                let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
                self.words = words.map(Bytes::copy_from_slice).collect();
                input.advance(end + 1);
            }
            if self.missing == 0 && !self.words.is_empty() {
                return Ok(Some(std::mem::take(&mut self.words)));
            }
        }
    }
}

fn length(line: &[u8]) -> Option<usize> {
    str::from_utf8(line.strip_suffix(b"\r")?).ok()?.parse().ok()
}

/// Parses `input` as it arrives in chunks, up to the first error.
pub fn parse_in_chunks(input: &[u8], chunk: usize) -> (Vec<Words>, Option<&'static str>) {
    let (mut parser, mut buffer, mut commands) = (Parser::default(), BytesMut::new(), Vec::new());
    for chunk in input.chunks(chunk) {
        buffer.extend_from_slice(chunk);
        while let Some(result) = parser.parse(&mut buffer, 4096).transpose() {
            match result {
                Ok(words) => commands.push(words),
                Err(error) => return (commands, Some(error)),
            }
        }
    }
    (commands, None)
}
