//! The load generator's non-blocking connection, with or without TLS.

use crate::Outcome;
use rustls::{ClientConfig, ClientConnection};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

pub struct Transport {
    socket: BufReader<TcpStream>,
    tls: Option<ClientConnection>,
}

impl Transport {
    /// Completes the handshake, if any, and makes the socket non-blocking.
    pub fn new(mut socket: TcpStream, config: Option<&Arc<ClientConfig>>) -> Outcome<Self> {
        let name = socket.peer_addr()?.ip().into();
        let mut tls = config.map(|config| ClientConnection::new(config.clone(), name)).transpose()?;
        if let Some(tls) = &mut tls {
            tls.complete_io(&mut socket)?;
        }
        socket.set_nonblocking(true)?;
        // Unbuffered, rustls reads 4 KiB at a time and the client becomes the bottleneck.
        let capacity = if tls.is_some() { 256 << 10 } else { 0 };
        Ok(Self { socket: BufReader::with_capacity(capacity, socket), tls })
    }

    pub fn socket(&self) -> &TcpStream {
        self.socket.get_ref()
    }

    /// Whether input is buffered, where epoll cannot see it.
    pub fn has_input(&self) -> bool {
        !self.socket.buffer().is_empty()
    }
}

impl Read for Transport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.socket.read(buffer);
        };
        loop {
            match tls.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => tls.read_tls(&mut self.socket)?,
                result => return result,
            };
            tls.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        match &mut self.tls {
            Some(tls) => tls.writer().write(bytes),
            None => self.socket.get_mut().write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while let Some(tls) = self.tls.as_mut().filter(|tls| tls.wants_write()) {
            tls.write_tls(self.socket.get_mut())?;
        }
        Ok(())
    }
}
