//! Calls a client's lock manager or status monitor over TCP, at the port that its portmapper names.

use super::monitor::Pair;
use crate::connection::{LAST_FRAGMENT, read_record};
use crate::portmapper;
use crate::xdr::{Reader, Writer};
use std::io;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPLY_BYTES: usize = 4 << 10;
/// A connection carries one call.
const CALL_ID: u32 = 1;

pub struct Callback {
    stream: TcpStream,
    program: u32,
    version: u32,
}

impl Callback {
    pub async fn connect(pair: Pair, program: u32, version: u32) -> io::Result<Self> {
        let mut mapper = Self::open(pair, portmapper::PORT, portmapper::PROGRAM, portmapper::VERSION).await?;
        let mut query = Writer::default();
        query.words(&[program, version, portmapper::TCP, 0]);
        let port = mapper.call(portmapper::GET_PORT, &query).await?.u32();
        match port.and_then(|port| u16::try_from(port).ok()) {
            None | Some(0) => Err(io::Error::other(format!("the client does not run RPC program {program}"))),
            Some(port) => Self::open(pair, port, program, version).await,
        }
    }

    async fn open(pair: Pair, port: u16, program: u32, version: u32) -> io::Result<Self> {
        let socket = if pair.server.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.bind((pair.server, 0).into())?;
        let stream = timeout(TIMEOUT, socket.connect((pair.client, port).into())).await??;
        Ok(Self { stream, program, version })
    }

    /// Sends a call without credentials, and does not wait for its reply.
    pub async fn send(&mut self, procedure: u32, arguments: &Writer) -> io::Result<()> {
        let header = [CALL_ID, 0, 2, self.program, self.version, procedure, 0, 0, 0, 0];
        let mut record = Writer::default();
        let mark = (size_of_val(&header) + arguments.0.len()) as u32 | LAST_FRAGMENT;
        record.words(&[mark]).words(&header).0.extend(&arguments.0);
        timeout(TIMEOUT, self.stream.write_all(&record.0)).await?
    }

    /// Returns the result.
    pub async fn call(&mut self, procedure: u32, arguments: &Writer) -> io::Result<Reader> {
        self.send(procedure, arguments).await?;
        let mut reply = Reader(timeout(TIMEOUT, read_record(&mut self.stream, MAX_REPLY_BYTES)).await??);
        let header = [reply.u32(), reply.u32(), reply.u32()];
        let _verifier = (reply.u32(), reply.opaque());
        match header == [CALL_ID, 1, 0].map(Some) && reply.u32() == Some(0) {
            true => Ok(reply),
            false => Err(io::Error::other("the client refused the call")),
        }
    }
}
