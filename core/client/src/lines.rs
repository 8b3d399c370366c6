//! Line-delimited responses.

use crate::{Error, ResponseBody};
use bytes::{Buf, BytesMut};
use http::Response;
use http_body_util::BodyExt;

/// Reads a response body line by line.
pub struct LineReader {
    body: ResponseBody,
    buffer: BytesMut,
}

impl LineReader {
    /// Takes the body of a response.
    pub fn new(response: Response<ResponseBody>) -> Self {
        Self { body: response.into_body(), buffer: BytesMut::new() }
    }

    /// The next line, without its line feed; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<BytesMut>, Error> {
        let mut searched = 0;
        loop {
            if let Some(end) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.split_to(searched + end);
                self.buffer.advance(1);
                return Ok(Some(line));
            }
            searched = self.buffer.len();
            match self.body.frame().await {
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
                Some(Err(error)) => return Err(Error::Interrupted(error.to_string())),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Ok(Some(self.buffer.split())),
            }
        }
    }
}
