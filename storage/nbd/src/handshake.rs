//! Option negotiation: TLS, listing, and choosing an export.

use crate::Server;
use crate::wire::*;
use std::io;
use std::time::Duration;
use stead_module::auth::identity::via;
use stead_module::auth::{Caller, Identity};
use stead_module::net::listen::Duplex;
use stead_module::net::{Peer, Stream};
use stead_module::{Failure, codes};
use stead_volumes::{Export, ExportInfo, ExportName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::either::Either;

/// Time limit for each message and for the TLS handshake.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Enough for the longest export name that the protocol allows.
const MAX_OPTION_BYTES: u32 = 8192;
/// Bounds the time that an unauthenticated client can hold a connection. A trusted one may query every volume.
const MAX_UNTRUSTED_OPTIONS: usize = 16;

fn protocol_error(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

struct Session<'a> {
    server: &'a Server,
    stream: Stream,
    peer: Peer,
    is_trusted: bool,
    option: u32,
}

/// Returns the export that the client chose, or `None` if it left without one.
pub async fn negotiate(
    server: &Server,
    stream: TcpStream,
    peer: Peer,
) -> io::Result<Option<(Stream, Export)>> {
    let address = stream.local_addr()?;
    let is_trusted = server.trusts(peer, address).await;
    let mut session = Session { server, stream: Either::Left(stream), peer, is_trusted, option: 0 };
    let flags = timeout(TIMEOUT, greet(&mut session.stream)).await??;
    let limit = if is_trusted { usize::MAX } else { MAX_UNTRUSTED_OPTIONS };
    for _ in 0..limit {
        let data;
        (session.option, data) = timeout(TIMEOUT, read_option(&mut session.stream)).await??;
        let pending_tls = server.tls.as_ref().filter(|_| matches!(session.stream, Either::Left(_)));
        match (session.option, pending_tls) {
            (OPT_ABORT, _) => return session.reply(REP_ACK, &[]).await.map(|()| None),
            (OPT_STARTTLS | OPT_LIST, _) if !data.is_empty() => session.reply(REP_ERR_INVALID, &[]).await?,
            (OPT_STARTTLS, Some(tls)) => {
                session.reply(REP_ACK, &[]).await?;
                if let Either::Left(plain) = session.stream {
                    session.stream = Either::Right(Box::new(timeout(TIMEOUT, tls.accept(plain)).await??));
                }
            }
            (OPT_STARTTLS, None) if server.tls.is_some() => {
                session.reply(REP_ERR_INVALID, &[b"TLS is already active"]).await?
            }
            (OPT_STARTTLS, None) => session.reply(REP_ERR_POLICY, &[b"TLS is off on this node"]).await?,
            // This option has no error reply.
            (OPT_EXPORT_NAME, Some(_)) => return Err(protocol_error("TLS is required")),
            (_, Some(_)) => session.reply(REP_ERR_TLS_REQD, &[b"TLS is required"]).await?,
            (OPT_EXPORT_NAME, None) => {
                let export = session.open(&String::from_utf8_lossy(&data)).await;
                let export = export.map_err(|failure| protocol_error(&failure.message))?;
                let padding = if flags & u32::from(NO_ZEROES) == 0 { 124 } else { 0 };
                session.send(&[&describe(export.info()), &vec![0; padding]]).await?;
                return Ok(Some((session.stream, export)));
            }
            (OPT_LIST, None) => session.list().await?,
            (OPT_INFO | OPT_GO, None) => {
                if let Some(export) = session.select(&data).await? {
                    return Ok(Some((session.stream, export)));
                }
            }
            _ => session.reply(REP_ERR_UNSUP, &[]).await?,
        }
    }
    Err(protocol_error("too many options"))
}

/// Sends the greeting, and returns the client's flags.
pub async fn greet(stream: &mut impl Duplex) -> io::Result<u32> {
    stream.write_all(&[GREETING, &(FIXED_NEWSTYLE | NO_ZEROES).to_be_bytes()].concat()).await?;
    let flags = stream.read_u32().await?;
    match flags & !u32::from(NO_ZEROES) == u32::from(FIXED_NEWSTYLE) {
        true => Ok(flags),
        false => Err(protocol_error("the client does not use fixed newstyle negotiation")),
    }
}

/// Unbuffered, so that no plaintext can be injected ahead of the TLS handshake.
pub async fn read_option(stream: &mut impl Duplex) -> io::Result<(u32, Vec<u8>)> {
    let (magic, option, length) =
        (stream.read_u64().await?, stream.read_u32().await?, stream.read_u32().await?);
    if magic != OPTION_MAGIC || length > MAX_OPTION_BYTES {
        return Err(protocol_error("malformed option"));
    }
    let mut data = vec![0; length as usize];
    stream.read_exact(&mut data).await?;
    Ok((option, data))
}

/// The reply to an option.
pub fn frame(option: u32, kind: u32, data: &[&[u8]]) -> Vec<u8> {
    let data = data.concat();
    let fields = [option, kind, data.len() as u32].map(u32::to_be_bytes);
    [&OPTION_REPLY_MAGIC.to_be_bytes(), fields.as_flattened(), &data].concat()
}

/// The size and the transmission flags.
pub fn describe(info: ExportInfo) -> Vec<u8> {
    let flags = match info.read_only {
        true => FLAG_READ_ONLY | FLAG_CAN_MULTI_CONN,
        false => {
            FLAG_SEND_FLUSH | FLAG_SEND_FUA | FLAG_SEND_TRIM | FLAG_SEND_WRITE_ZEROES | FLAG_SEND_FAST_ZERO
        }
    };
    [&info.size.to_be_bytes()[..], &(FLAG_HAS_FLAGS | flags).to_be_bytes()].concat()
}

impl Session<'_> {
    async fn send(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        timeout(TIMEOUT, self.stream.write_all(&parts.concat())).await??;
        timeout(TIMEOUT, self.stream.flush()).await?
    }

    async fn reply(&mut self, kind: u32, data: &[&[u8]]) -> io::Result<()> {
        self.send(&[&frame(self.option, kind, data)]).await
    }

    async fn refuse(&mut self, failure: Failure) -> io::Result<()> {
        let by_policy = failure.is(codes::ACCESS_DENIED) || failure.is(stead_volumes::IN_USE);
        let message = format!("{}: {}", failure.code, failure.message);
        // Many clients do not show the message. One about a missing volume could quote a mistyped token.
        if !failure.is(stead_volumes::NOT_FOUND) {
            tracing::info!(remote = ?self.peer.remote, error = message, "refused an NBD client");
        }
        let message = &message[..message.floor_char_boundary(1024)];
        self.reply(if by_policy { REP_ERR_POLICY } else { REP_ERR_UNKNOWN }, &[message.as_bytes()]).await
    }

    /// The caller of a client that needs no token.
    fn trusted(&self) -> Option<Caller> {
        self.is_trusted.then(|| Caller::new(Identity::local("nbd"), via("nbd", self.peer)))
    }

    async fn caller(&self, name: ExportName<'_>) -> Result<Caller, Failure> {
        match self.trusted().filter(|_| name.credentials.is_none()) {
            Some(caller) => Ok(caller),
            None => {
                let via = via("nbd", self.peer);
                self.server
                    .host
                    .context()
                    .plaintext()
                    .check(&via, matches!(self.stream, Either::Right(_)))?;
                self.server.volumes.authenticate(name, via).await
            }
        }
    }

    async fn open(&self, name: &str) -> Result<Export, Failure> {
        let name = ExportName::parse(name);
        self.server.volumes.open(self.caller(name).await?, name).await
    }

    async fn info(&self, name: &str) -> Result<ExportInfo, Failure> {
        let name = ExportName::parse(name);
        self.server.volumes.info(&self.caller(name).await?, name).await
    }

    async fn list(&mut self) -> io::Result<()> {
        let caller =
            self.trusted().unwrap_or_else(|| Caller::new(Identity::anonymous(), via("nbd", self.peer)));
        let names = match self.server.volumes.names(&caller).await {
            Ok(names) => names,
            Err(failure) => return self.refuse(failure).await,
        };
        for name in names {
            self.reply(REP_SERVER, &[&(name.len() as u32).to_be_bytes(), name.as_bytes()]).await?;
        }
        self.reply(REP_ACK, &[]).await
    }

    /// Answers `OPT_INFO` or `OPT_GO`. Returns the export after a successful `OPT_GO`.
    async fn select(&mut self, data: &[u8]) -> io::Result<Option<Export>> {
        let Some(name) = export_name(data) else {
            return self.reply(REP_ERR_INVALID, &[b"malformed export name"]).await.map(|()| None);
        };
        let result = match self.option {
            OPT_GO => self.open(name).await.map(|export| (export.info(), Some(export))),
            _ => self.info(name).await.map(|info| (info, None)),
        };
        let (info, export) = match result {
            Ok(selected) => selected,
            Err(failure) => return self.refuse(failure).await.map(|()| None),
        };
        let (minimum, preferred) = (1, 4096);
        let sizes = [minimum, preferred, MAX_PAYLOAD_BYTES].map(u32::to_be_bytes);
        self.reply(REP_INFO, &[&INFO_EXPORT.to_be_bytes(), &describe(info)]).await?;
        self.reply(REP_INFO, &[&INFO_BLOCK_SIZE.to_be_bytes(), sizes.as_flattened()]).await?;
        self.reply(REP_ACK, &[]).await?;
        Ok(export)
    }
}
