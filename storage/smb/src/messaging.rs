//! Samba's internal messages, as Samba 4.17 to 4.22 sends them on 64-bit little-endian machines.
//!
//! Each process has a datagram socket that is named after its id. A datagram starts with a cookie, which is zero unless the
//! datagram is a fragment of a longer message.

use crate::config::ROOT;
use crate::samba::Samba;
use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use stead_module::Host;
use tokio::net::UnixDatagram;
use tokio::sync::mpsc;

pub const MAX_DATAGRAM_BYTES: usize = 1024;
/// The cookie, the length of the whole message, and the sender.
const FRAGMENT_HEADER_BYTES: usize = 24;
/// A `server_id`, which starts with the process id.
const ADDRESS_BYTES: usize = 24;
/// Well above the 1,000 waiting changes after which Samba tells a client to list the directory again.
const MAX_QUEUED: usize = 8192;

pub fn socket_directory(samba: &Samba) -> PathBuf {
    // Debian moves the sockets from the private directory to the lock directory.
    let debian = samba.path(&format!("{ROOT}/state/msg.sock"));
    if debian.exists() {
        return debian;
    }
    samba.path(&format!("{ROOT}/private/msg.sock"))
}

/// Reads the fields of a message in order.
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    pub fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*field)
    }

    pub fn u32(&mut self) -> Option<u32> {
        self.bytes().map(u32::from_le_bytes)
    }

    pub fn u64(&mut self) -> Option<u64> {
        self.bytes().map(u64::from_le_bytes)
    }

    /// The absolute path that ends a message.
    pub fn path(self) -> Option<&'a str> {
        let path = std::str::from_utf8(self.0).ok()?.strip_suffix('\0')?;
        path.starts_with('/').then_some(path)
    }
}

pub struct Message {
    pub sender: u32,
    pub kind: u32,
    pub body: Vec<u8>,
}

impl Message {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = Fields(bytes.get(ADDRESS_BYTES..)?);
        let sender = fields.bytes::<ADDRESS_BYTES>()?;
        Some(Self { sender: Fields(&sender).u32()?, kind: fields.u32()?, body: fields.0.to_vec() })
    }
}

/// Incomplete messages, by the header that their fragments share.
#[derive(Default)]
pub struct Fragments(HashMap<[u8; FRAGMENT_HEADER_BYTES], Vec<u8>>);

impl Fragments {
    /// Returns the message that a datagram completes.
    pub fn add(&mut self, datagram: &[u8]) -> Option<Message> {
        let mut fields = Fields(datagram);
        if fields.u64()? == 0 {
            return Message::decode(fields.0);
        }
        let length = fields.u64()?;
        let (header, part) = datagram.split_first_chunk::<FRAGMENT_HEADER_BYTES>()?;
        let received = self.0.entry(*header).or_default();
        received.extend_from_slice(part);
        if (received.len() as u64) < length {
            return None;
        }
        Message::decode(&self.0.remove(header)?)
    }
}

fn datagrams(kind: u32, body: &[u8]) -> Vec<Vec<u8>> {
    // The receiver needs neither its own address nor the sender's.
    let mut message = vec![0_u8; 2 * ADDRESS_BYTES];
    message.extend(kind.to_le_bytes());
    message.extend_from_slice(body);

    // Samba also accepts a single fragment. Messages are sent one at a time, so they can share a cookie.
    let header = [1, message.len() as u64, 0].map(u64::to_le_bytes);
    message
        .chunks(MAX_DATAGRAM_BYTES - FRAGMENT_HEADER_BYTES)
        .map(|part| [header.as_flattened(), part].concat())
        .collect()
}

/// The queue of messages for one smbd process. A process that is busy does not delay the others.
pub struct Outbox(mpsc::Sender<Vec<Vec<u8>>>);

impl Outbox {
    pub fn connect(host: &Host, samba: &Samba, pid: u32) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.connect(socket_directory(samba).join(pid.to_string()))?;
        let (sender, mut queue) = mpsc::channel::<Vec<Vec<u8>>>(MAX_QUEUED);
        host.spawn("smb-outbox", async move {
            while let Some(datagrams) = queue.recv().await {
                for datagram in datagrams {
                    if let Err(error) = socket.send(&datagram).await {
                        tracing::debug!(%error, pid, "cannot reach an smbd process");
                    }
                }
            }
        });
        Ok(Self(sender))
    }

    /// Whether half of the queue is in use. The other half is reserved for lease breaks.
    pub fn is_congested(&self) -> bool {
        self.0.capacity() < MAX_QUEUED / 2
    }

    pub fn send(&self, kind: u32, body: &[u8]) {
        if let Err(error) = self.0.try_send(datagrams(kind, body)) {
            tracing::warn!(%error, "cannot queue a message for an smbd process");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_is_split_and_reassembled() {
        let body = vec![7_u8; 1500];
        let parts = datagrams(5, &body);
        assert_eq!(parts[0].len(), MAX_DATAGRAM_BYTES);

        let mut fragments = Fragments::default();
        assert!(fragments.add(&parts[0]).is_none());
        assert!(fragments.add(b"short").is_none());
        let message = fragments.add(&parts[1]).unwrap();
        assert_eq!((message.kind, message.body), (5, body));
        assert!(fragments.0.is_empty());
    }
}
