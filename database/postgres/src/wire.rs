//! Buffered message I/O. Output is written only on `flush`, so a small response takes one system call.

use crate::types::utf8;
use bytes::{Buf, BufMut, BytesMut};
use pgwire::error::PgWireError;
use pgwire::messages::response::{ErrorResponse, NoticeResponse};
use pgwire::messages::{DecodeContext, Message, PgWireFrontendMessage, ProtocolVersion};
use stead_database::Error;
use stead_module::net::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The message size limit before authentication, and after it.
pub const MAX_STARTUP_BYTES: usize = 10_000;
pub const MAX_MESSAGE_BYTES: usize = 20 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// Drivers prepare a statement again when they see this message and the routine that goes with it.
pub const STALE_PLAN: &str = "cached plan must not change result type";

pub fn protocol_error(message: impl ToString) -> Error {
    Error::new("08P01", message.to_string())
}

pub fn io_error(error: impl ToString) -> Error {
    Error::new("08006", error.to_string())
}

pub struct Wire {
    stream: Stream,
    input: BytesMut,
    output: BytesMut,
    context: DecodeContext,
    pub max_message_bytes: usize,
    /// Set after an I/O or framing error, from which the connection cannot recover.
    pub broken: bool,
}

impl Wire {
    pub fn new(stream: Stream) -> Self {
        let mut context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        context.awaiting_frontend_ssl = false;
        let (input, output) = (BytesMut::new(), BytesMut::new());
        Self { stream, input, output, context, max_message_bytes: MAX_STARTUP_BYTES, broken: false }
    }

    /// The connection, and the bytes that were read from it but not consumed.
    pub fn into_parts(self) -> (Stream, BytesMut) {
        (self.stream, self.input)
    }

    fn fatal(&mut self, error: Error) -> Error {
        self.broken = true;
        error
    }

    /// Waits for the next message, and returns its bytes without consuming them. Cancel-safe.
    pub async fn peek(&mut self) -> Result<&[u8], Error> {
        // Only the startup message has no type byte.
        let header = usize::from(!self.context.awaiting_frontend_startup);
        loop {
            if let Some(mut length) = self.input.get(header..header + 4) {
                let (length, limit) = (length.get_u32() as usize, self.max_message_bytes);
                if !(4 + 4 * (1 - header)..=limit).contains(&length) {
                    let message = format!("invalid message length {length}: the limit is {limit} bytes");
                    return Err(self.fatal(protocol_error(message)));
                }
                if self.input.len() >= header + length {
                    return Ok(&self.input[..header + length]);
                }
            }
            self.input.reserve(BUFFER_BYTES / 16);
            release(&mut self.input);
            match self.stream.read_buf(&mut self.input).await {
                Ok(0) => return Err(self.fatal(io_error("the client closed the connection"))),
                Ok(_) => {}
                Err(error) => return Err(self.fatal(io_error(error))),
            }
        }
    }

    pub async fn receive(&mut self) -> Result<PgWireFrontendMessage, Error> {
        // `pgwire` would silently replace invalid UTF-8 in SQL text.
        let encoding = match self.peek().await? {
            [b'Q' | b'P', _, _, _, _, body @ ..] => {
                let strings = body.split(|&byte| byte == 0);
                strings.take(2).try_for_each(|text| utf8(text).map(drop))
            }
            _ => Ok(()),
        };
        let message = PgWireFrontendMessage::decode(&mut self.input, &self.context);
        self.context.awaiting_frontend_startup = false;
        match message.and_then(|message| message.ok_or(PgWireError::InvalidStartupMessage)) {
            Ok(message) => encoding.map(|()| message),
            Err(error) => Err(self.fatal(protocol_error(error))),
        }
    }

    pub fn send(&mut self, message: impl Message) {
        self.broken |= message.encode(&mut self.output).is_err();
    }

    /// Sends a message whose body is already encoded.
    pub fn send_body(&mut self, kind: u8, body: &[u8]) {
        self.output.put_u8(kind);
        self.output.put_u32(body.len() as u32 + 4);
        self.output.put_slice(body);
    }

    pub fn send_error(&mut self, severity: &str, error: &Error) {
        let mut fields = fields(severity, error);
        if error.message == STALE_PLAN {
            fields.push((b'R', "RevalidateCachedQuery".into()));
        }
        self.send(ErrorResponse::new(fields));
    }

    pub fn send_warning(&mut self, sqlstate: &str, message: &str) {
        self.send(NoticeResponse::new(fields("WARNING", &Error::new(sqlstate, message))));
    }

    pub async fn flush(&mut self) -> Result<(), Error> {
        let written = async {
            self.stream.write_all(&self.output).await?;
            self.stream.flush().await
        };
        let written = written.await;
        self.output.clear();
        release(&mut self.output);
        written.map_err(|error| self.fatal(io_error(error)))
    }

    /// The bytes that wait for the next flush.
    pub fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    pub fn is_full(&self) -> bool {
        self.output.len() >= BUFFER_BYTES
    }

    pub async fn flush_if_full(&mut self) -> Result<(), Error> {
        if self.is_full() { self.flush().await } else { Ok(()) }
    }

    /// Reports a fatal error, if there is one, and closes the connection.
    pub async fn close(&mut self, result: Result<(), Error>) -> Result<(), Error> {
        if let Err(error) = &result {
            self.send_error("FATAL", error);
        }
        let closing = async {
            self.flush().await?;
            self.stream.shutdown().await.map_err(io_error)
        };
        // The client may be gone already.
        let _ = tokio::time::timeout(std::time::Duration::from_secs(5), closing).await;
        result
    }
}

/// Frees an empty buffer that a large message has grown.
fn release(buffer: &mut BytesMut) {
    if buffer.is_empty() && buffer.capacity() > 4 * BUFFER_BYTES {
        *buffer = BytesMut::with_capacity(BUFFER_BYTES / 16);
    }
}

fn fields(severity: &str, error: &Error) -> Vec<(u8, String)> {
    let message = error.message.replace('\0', " ");
    vec![(b'S', severity.into()), (b'V', severity.into()), (b'C', error.sqlstate.clone()), (b'M', message)]
}
