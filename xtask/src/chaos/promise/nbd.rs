//! A minimal NBD client. Unlike `qemu-io`, it reports the result of a flush while it stays attached.

use crate::Outcome;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const FIXED_NEWSTYLE_NO_ZEROES: u32 = 3;
const OPT_GO: u32 = 7;
const REP_ACK: u32 = 1;
const REP_INFO: u32 = 3;
const REQUEST_MAGIC: u32 = 0x2560_9513;
const REPLY_MAGIC: u32 = 0x6744_6698;
const CMD_READ: u32 = 0;
const CMD_WRITE: u32 = 1;
const CMD_FLUSH: u32 = 3;

/// One attachment, with one request in flight. It must not be used after an error.
pub struct Connection(TcpStream);

impl Connection {
    /// Attaches an export. `timeout` also applies to each later request.
    pub fn open(address: SocketAddr, export: &str, timeout: Duration) -> Outcome<Self> {
        let mut this = Self(TcpStream::connect_timeout(&address, timeout)?);
        this.0.set_read_timeout(Some(timeout))?;
        this.0.set_write_timeout(Some(timeout))?;
        if !this.receive(18)?.starts_with(b"NBDMAGICIHAVEOPT") {
            return Err("invalid NBD handshake".into());
        }
        let length = export.len() as u32;
        let header = [OPT_GO, length + 6, length].map(u32::to_be_bytes).concat();
        let (flags, no_info_requests) = (FIXED_NEWSTYLE_NO_ZEROES.to_be_bytes(), [0; 2]);
        this.0
            .write_all(&[&flags[..], b"IHAVEOPT", &header, export.as_bytes(), &no_info_requests].concat())?;
        loop {
            let [_magic, _, _option, reply, length] = this.receive_words()?;
            let payload = this.receive(length as usize)?;
            match reply {
                REP_ACK => return Ok(this),
                REP_INFO => {}
                _ => return Err(format!("cannot attach: {}", String::from_utf8_lossy(&payload)).into()),
            }
        }
    }

    /// Reads from the start of the export.
    pub fn read(&mut self, length: usize) -> Outcome<Vec<u8>> {
        self.request(CMD_READ, 0, length, &[])?;
        self.receive(length)
    }

    /// Returns once both the write and the flush are acknowledged.
    pub fn write_and_flush(&mut self, offset: usize, data: &[u8]) -> Outcome {
        self.request(CMD_WRITE, offset, data.len(), data)?;
        self.request(CMD_FLUSH, 0, 0, &[])
    }

    fn request(&mut self, command: u32, offset: usize, length: usize, data: &[u8]) -> Outcome {
        let header = [REQUEST_MAGIC, command].map(u32::to_be_bytes).concat();
        let (cookie, offset, length) = ([0; 8], (offset as u64).to_be_bytes(), (length as u32).to_be_bytes());
        self.0.write_all(&[&header[..], &cookie, &offset, &length, data].concat())?;
        match self.receive_words()? {
            [REPLY_MAGIC, 0, _, _] => Ok(()),
            [REPLY_MAGIC, errno, _, _] => {
                Err(format!("NBD command {command} failed with error {errno}").into())
            }
            _ => Err("invalid NBD reply".into()),
        }
    }

    fn receive(&mut self, length: usize) -> Outcome<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn receive_words<const N: usize>(&mut self) -> Outcome<[u32; N]> {
        let mut words = [[0; 4]; N];
        self.0.read_exact(words.as_flattened_mut())?;
        Ok(words.map(u32::from_be_bytes))
    }
}
