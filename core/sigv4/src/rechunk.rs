//! Splits the chunks of an unsigned `aws-chunked` body at the boundaries of network frames.
//!
//! A decoder that verifies signatures buffers each chunk whole, and clients choose the chunk size. Unsigned chunks can be
//! split without changing the payload. This module validates nothing: from the first line that is not a plain non-zero
//! chunk size, all input passes through for the decoder to judge.

use bytes::Bytes;

/// Eight hexadecimal digits and CRLF.
const SIZE_LINE_MAX: usize = 10;

/// The state of one body.
#[derive(Debug, Default)]
pub struct Rechunker {
    state: State,
    line: Vec<u8>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Size,
    Data {
        left: usize,
        first: bool,
    },
    /// Bytes left of the CRLF after the data.
    Terminator(usize),
    Passthrough,
}

impl Rechunker {
    /// Converts the next frame, without copying the payload.
    pub fn push(&mut self, mut frame: Bytes) -> Vec<Bytes> {
        let mut out = Vec::new();
        while !frame.is_empty() {
            self.state = match self.state {
                State::Size => self.size_line(frame.split_to(1)[0], &mut out),
                State::Data { left, first } => {
                    let length = left.min(frame.len());
                    // The previous piece is closed only now, so a truncated body still looks truncated.
                    let close = if first { "" } else { "\r\n" };
                    out.extend([format!("{close}{length:x}\r\n").into(), frame.split_to(length)]);
                    match left - length {
                        0 => State::Terminator(2),
                        left => State::Data { left, first: false },
                    }
                }
                State::Terminator(left) => {
                    let length = left.min(frame.len());
                    out.push(frame.split_to(length));
                    match left - length {
                        0 => State::Size,
                        left => State::Terminator(left),
                    }
                }
                State::Passthrough => {
                    out.push(std::mem::take(&mut frame));
                    State::Passthrough
                }
            };
        }
        out
    }

    fn size_line(&mut self, byte: u8, out: &mut Vec<Bytes>) -> State {
        self.line.push(byte);
        if byte != b'\n' && self.line.len() < SIZE_LINE_MAX {
            return State::Size;
        }
        let line = std::mem::take(&mut self.line);
        let size = line
            .strip_suffix(b"\r\n")
            .filter(|digits| digits.iter().all(u8::is_ascii_hexdigit))
            .and_then(|digits| usize::from_str_radix(str::from_utf8(digits).ok()?, 16).ok());
        if let Some(left @ 1..) = size {
            return State::Data { left, first: true };
        }
        out.push(line.into());
        State::Passthrough
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn convert(body: &str, frame: usize) -> String {
        let mut rechunker = Rechunker::default();
        let frames = body.as_bytes().chunks(frame).map(Bytes::copy_from_slice);
        String::from_utf8(frames.flat_map(|frame| rechunker.push(frame)).flatten().collect()).unwrap()
    }

    #[test]
    fn signed_and_malformed_chunks_pass_through() {
        for body in ["2;chunk-signature=00\r\nab\r\n", "+2\r\nab\r\n", "2\nab\r\n", "\r\n"] {
            assert_eq!(convert(body, 1), body);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn payload_and_trailer_survive(chunks in prop::collection::vec("[0a\r\n]{1,60}", 0..5), frame in 1_usize..40) {
            const END: &str = "0\r\nname:value\r\n\r\n";
            let encoded: Vec<_> = chunks.iter().map(|data| format!("{:x}\r\n{data}\r\n", data.len())).collect();
            let converted = convert(&(encoded.concat() + END), frame);
            let (mut rest, mut payload) = (converted.as_str(), String::new());
            while rest != END {
                let (size, data) = rest.split_once("\r\n").unwrap();
                let size = usize::from_str_radix(size, 16).unwrap();
                prop_assert!((1..=frame).contains(&size));
                payload += &data[..size];
                rest = data[size..].strip_prefix("\r\n").unwrap();
            }
            prop_assert_eq!(payload, chunks.concat());
        }
    }
}
