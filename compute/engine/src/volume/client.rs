//! An NBD client for the node's private socket. Every reply there is durable, so the client never flushes, and resends
//! only unanswered requests after it reconnects.

use super::log;
use bytes::{BufMut, Bytes};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub const READ: u16 = 0;
pub const WRITE: u16 = 1;
pub const WRITE_ZEROES: u16 = 6;
const FIXED_NEWSTYLE: u32 = 1;
const OPT_GO: u32 = 7;
const REP_ACK: u32 = 1;
const REP_INFO: u32 = 3;
const REQUEST_MAGIC: u32 = 0x2560_9513;
const REPLY_MAGIC: u32 = 0x6744_6698;
const SEND_BUFFER_BYTES: usize = 4 << 20;
const RETRY: Duration = Duration::from_millis(250);

fn read<const N: usize>(reader: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Reads the server's side of the handshake, and returns the export's size.
pub fn read_handshake(reader: &mut impl Read) -> io::Result<u64> {
    if !read::<18>(reader)?.starts_with(b"NBDMAGICIHAVEOPT") {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut size = None;
    loop {
        let _magic_and_option = read::<12>(reader)?;
        let kind = u32::from_be_bytes(read(reader)?);
        let length = u32::from_be_bytes(read(reader)?);
        let mut data = Vec::new();
        reader.by_ref().take(length.into()).read_to_end(&mut data)?;
        match (kind, data.as_slice()) {
            (REP_INFO, [0, 0, export @ ..]) => size = export.first_chunk().copied().map(u64::from_be_bytes),
            (REP_INFO, _) => {}
            (REP_ACK, _) => return size.ok_or_else(|| io::ErrorKind::InvalidData.into()),
            _ => return Err(io::Error::other(String::from_utf8_lossy(&data).into_owned())),
        }
    }
}

#[derive(Clone)]
pub struct Export {
    pub socket: PathBuf,
    pub name: String,
}

impl Export {
    /// Returns a connection that is ready for requests, and the export's size.
    pub fn connect(&self) -> io::Result<(UnixStream, u64)> {
        let mut stream = UnixStream::connect(&self.socket)?;
        // The node can commit only the writes together that fit in this buffer.
        if let Err(error) =
            rustix::net::sockopt::set_socket_send_buffer_size_force(&stream, SEND_BUFFER_BYTES)
        {
            log(format_args!("cannot enlarge the send buffer: {error}"));
        }
        let mut request = FIXED_NEWSTYLE.to_be_bytes().to_vec();
        request.put_slice(b"IHAVEOPT");
        request.put_u32(OPT_GO);
        request.put_u32(self.name.len() as u32 + 6);
        request.put_u32(self.name.len() as u32);
        request.put_slice(self.name.as_bytes());
        request.put_u16(0);
        stream.write_all(&request)?;
        let size = read_handshake(&mut stream)?;
        Ok((stream, size))
    }

    /// Retries after a refusal too: it may be temporary, and the node ends the helper if the lease has ended.
    pub fn reconnect(&self) -> UnixStream {
        let mut logged = None;
        loop {
            match self.connect() {
                Ok((stream, _)) => return stream,
                Err(error) => {
                    if logged.replace(error.kind()) != Some(error.kind()) {
                        log(format_args!("cannot reconnect; retrying: {error}"));
                    }
                    std::thread::sleep(RETRY);
                }
            }
        }
    }
}

/// Wakes all users of a connection, including the kernel.
pub fn close(stream: &UnixStream) {
    // It fails only if the connection has already ended.
    let _ = stream.shutdown(Shutdown::Both);
}

fn send(mut stream: &UnixStream, message: &[u8]) {
    if stream.write_all(message).is_err() {
        // The receiving thread then reconnects, and resends the message.
        close(stream);
    }
}

/// The data of a reply, or its error number.
type Outcome = Result<Vec<u8>, i32>;

struct Pending {
    message: Bytes,
    reply_bytes: usize,
    complete: Box<dyn FnOnce(Outcome) + Send>,
}

/// Runs requests concurrently, and holds them while the node is unavailable.
#[derive(Default)]
pub struct Client {
    /// Locked before `pending`, so that each connection gets a request exactly once.
    writer: Mutex<Option<UnixStream>>,
    pending: Mutex<BTreeMap<u64, Pending>>,
    next_cookie: AtomicU64,
}

impl Client {
    pub fn submit(
        &self,
        command: u16,
        offset: u64,
        length: u32,
        data: &[u8],
        complete: impl FnOnce(Outcome) + Send + 'static,
    ) {
        let cookie = self.next_cookie.fetch_add(1, Ordering::Relaxed);
        let mut message = Vec::with_capacity(28 + data.len());
        message.put_u32(REQUEST_MAGIC);
        message.put_u32(command.into());
        message.put_u64(cookie);
        message.put_u64(offset);
        message.put_u32(length);
        message.put_slice(data);
        let message = Bytes::from(message);
        let request = Pending {
            message: message.clone(),
            reply_bytes: if command == READ { length as usize } else { 0 },
            complete: Box::new(complete),
        };
        let writer = self.writer.lock();
        self.pending.lock().insert(cookie, request);
        if let Some(stream) = &*writer {
            send(stream, &message);
        }
    }

    /// Uses a connection until it fails.
    pub fn serve(&self, stream: &UnixStream) -> io::Result<std::convert::Infallible> {
        let clone = stream.try_clone()?;
        std::thread::scope(|scope| {
            // The server stops reading while its replies are unread, so resending needs its own thread.
            std::thread::Builder::new().spawn_scoped(scope, || {
                let mut writer = self.writer.lock();
                *writer = Some(clone);
                let messages =
                    Vec::from_iter(self.pending.lock().values().map(|request| request.message.clone()));
                for message in messages {
                    send(stream, &message);
                }
            })?;
            let mut reader = BufReader::new(stream);
            loop {
                self.receive(&mut reader).inspect_err(|_| close(stream))?;
            }
        })
    }

    /// Completes one request. It stays pending unless its whole reply arrives.
    fn receive(&self, reader: &mut impl Read) -> io::Result<()> {
        if u32::from_be_bytes(read(reader)?) != REPLY_MAGIC {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let errno = i32::from_be_bytes(read(reader)?);
        let cookie = u64::from_be_bytes(read(reader)?);
        let length = self.pending.lock().get(&cookie).map(|request| request.reply_bytes);
        let mut data = vec![0; length.ok_or(io::ErrorKind::InvalidData)?];
        if errno == 0 {
            reader.read_exact(&mut data)?;
        }
        let request = self.pending.lock().remove(&cookie).ok_or(io::ErrorKind::InvalidData)?;
        (request.complete)(if errno == 0 { Ok(data) } else { Err(errno) });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_handshake_yields_the_size() {
        let rng = stead_runtime::Rng::seeded(69);
        for _ in 0..100 {
            let size = rng.bytes::<8>();
            let other_information = vec![1; rng.below(40) as usize];
            let export = [&[0; 2][..], &size, &[0; 2]].concat();
            let mut input = b"NBDMAGICIHAVEOPT\0\x01".to_vec();
            for (kind, data) in [(REP_INFO, export), (REP_INFO, other_information), (REP_ACK, Vec::new())] {
                input.put_bytes(0, 12);
                input.put_u32(kind);
                input.put_u32(data.len() as u32);
                input.put_slice(&data);
            }
            assert_eq!(read_handshake(&mut &input[..]).unwrap().to_be_bytes(), size);
            assert!((0..input.len()).all(|end| read_handshake(&mut &input[..end]).is_err()));
        }
    }

    #[test]
    fn a_request_is_resent_until_its_whole_reply_arrives() {
        let client = Client::default();
        let (sender, outcomes) = std::sync::mpsc::channel();
        client.submit(READ, 512, 4, &[], move |outcome| sender.send(outcome).unwrap());
        let reply = [&REPLY_MAGIC.to_be_bytes()[..], &[0; 12], b"data"].concat();
        for length in 0..=reply.len() {
            assert!(outcomes.try_recv().is_err());
            let (stream, mut server) = UnixStream::pair().unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| client.serve(&stream));
                let request = read::<28>(&mut server).unwrap();
                server.write_all(&reply[..length]).unwrap();
                close(&server);
                assert_eq!(request[16..24], 512_u64.to_be_bytes());
            });
        }
        assert_eq!(outcomes.try_recv().unwrap(), Ok(b"data".to_vec()));
        assert!(client.pending.lock().is_empty());
    }
}
