//! Decodes a file's bytes as text. Nothing is guessed, and nothing is replaced.

use encoding_rs::{Decoder, DecoderResult, Encoding};
use std::io::{BufRead, Cursor, Read};
use stead_database::Error;

const BUFFER_BYTES: usize = 64 << 10;

/// Reads a file as UTF-8. It returns all text before an invalid sequence, and then an error with its line.
pub struct Decoded<R> {
    input: R,
    decoder: Decoder,
    output: Cursor<Vec<u8>>,
    /// `None` while there is more to decode.
    end: Option<DecoderResult>,
    /// The counts of LF and of CR. A file ends its lines with either or both.
    breaks: [usize; 2],
}

impl<R> Decoded<R> {
    /// A byte order mark takes precedence over `label`.
    pub fn new(input: R, label: Option<&str>) -> Result<Self, Error> {
        let label = label.unwrap_or("utf-8");
        let encoding = Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
            Error::invalid(format!(
                "unknown encoding {:?}; use a name such as windows-1252, iso-8859-2, shift_jis or utf-16le",
                format!("{label:.40}")
            ))
        })?;

        Ok(Self {
            input,
            decoder: encoding.new_decoder(),
            output: Cursor::default(),
            end: None,
            breaks: [0; 2],
        })
    }
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        while self.output.fill_buf()?.is_empty() && self.end.is_none() {
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let mut text = String::with_capacity(BUFFER_BYTES);
            let (result, used) = self.decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);

            self.input.consume(used);
            self.breaks[0] += text.matches('\n').count();
            self.breaks[1] += text.matches('\r').count();
            self.output = Cursor::new(text.into_bytes());
            if is_last || matches!(result, DecoderResult::Malformed(..)) {
                self.end = Some(result);
            }
        }

        if self.output.fill_buf()?.is_empty() && matches!(self.end, Some(DecoderResult::Malformed(..))) {
            let line = 1 + self.breaks[0].max(self.breaks[1]) as u64;
            let problem = format!(
                "the text is not valid {}; name the file's encoding, as in --encoding windows-1252",
                self.decoder.encoding().name()
            );
            return Err(super::LineError(line, problem).into());
        }
        self.output.read(buffer)
    }
}
