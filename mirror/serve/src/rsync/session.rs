//! Relays one connection. It reads the handshake, to check and lock a module before rsync opens it.

use super::IDLE_TIMEOUT;
use super::modules::{Locks, Module, Modules};
use crate::throttle::Transfer;
use crate::trees::{DISK, Trees};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
const HANDSHAKE_LINE_BYTES: u64 = 1024;
const RELAY_BYTES: usize = 128 << 10;

pub(super) struct Session {
    client: BufReader<TcpStream>,
    daemon: BufReader<UnixStream>,
    locks: Locks,
    /// The module that the client requested. Empty for the list of modules.
    pub name: String,
    /// The outcome of the handshake, as an HTTP status for the access log.
    pub status: u16,
}

impl Session {
    pub fn new(client: TcpStream, daemon: UnixStream) -> Self {
        Self {
            client: BufReader::new(client),
            daemon: BufReader::new(daemon),
            locks: Locks::default(),
            name: String::new(),
            status: 400,
        }
    }

    /// Runs until the daemon exits.
    pub async fn run(
        &mut self,
        trees: &Arc<Trees>,
        modules: &Modules,
        transfer: &mut Transfer<'_>,
    ) -> io::Result<()> {
        let greeting = read_line(&mut self.daemon).await?;
        self.client.write_all(greeting.as_bytes()).await?;
        let greeting = read_line(&mut self.client).await?;
        self.daemon.write_all(greeting.as_bytes()).await?;
        self.name = read_line(&mut self.client).await?.trim().to_owned();
        self.status = 404;
        if let Some(module) = modules.get(&self.name) {
            let opened = self.open(trees, module).await;
            // A project has no tree until its first sync.
            if let Err(error) = &opened
                && error.kind() != ErrorKind::NotFound
            {
                tracing::warn!(module = self.name, %error, "cannot open an rsync module");
            }
            let Ok(answer) = opened else {
                let reason = format!("the module '{}' is unavailable on this mirror", self.name);
                return refuse(self.client.get_mut(), &reason).await;
            };
            self.client.write_all(answer.as_bytes()).await?;
        } else if matches!(self.name.as_str(), "" | "#list") {
            self.daemon.write_all(b"\n").await?;
        } else {
            let reason = format!("Unknown module '{}'", self.name.escape_debug());
            return refuse(self.client.get_mut(), &reason).await;
        }
        self.status = 200;
        self.relay(transfer).await
    }

    /// Returns the daemon's answer. Locks before and after, because a publication can replace a tree meanwhile.
    async fn open(&mut self, trees: &Arc<Trees>, module: &Module) -> io::Result<String> {
        self.lock(trees, module).await?;
        let line = format!("{}\n", self.name);
        self.daemon.write_all(line.as_bytes()).await?;
        let answer = read_line(&mut self.daemon).await?;
        self.lock(trees, module).await?;
        Ok(answer)
    }

    async fn lock(&mut self, trees: &Arc<Trees>, module: &Module) -> io::Result<()> {
        let (trees, module, mut locks) = (trees.clone(), module.clone(), std::mem::take(&mut self.locks));
        let lock = move || module.lock(&trees, &mut locks).map(|()| locks);
        self.locks = DISK.run(lock).await?;
        Ok(())
    }

    async fn relay(&mut self, transfer: &mut Transfer<'_>) -> io::Result<()> {
        let (mut from_client, mut to_client) = tokio::io::split(&mut self.client);
        let (mut from_daemon, mut to_daemon) = tokio::io::split(&mut self.daemon);
        let upload = async {
            // If the daemon has exited, its last message must still reach the client.
            let _ = tokio::io::copy(&mut from_client, &mut to_daemon).await;
            let _ = to_daemon.shutdown().await;
            std::future::pending().await
        };
        let download = async {
            let mut buffer = vec![0; RELAY_BYTES];
            while let count @ 1.. = timeout(IDLE_TIMEOUT, from_daemon.read(&mut buffer)).await?? {
                let mut rest = &buffer[..count];
                while !rest.is_empty() {
                    let (chunk, later) = rest.split_at(transfer.admit(rest.len() as u64).await as usize);
                    timeout(IDLE_TIMEOUT, to_client.write_all(chunk)).await??;
                    transfer.sent(chunk.len());
                    rest = later;
                }
            }
            Ok(())
        };
        tokio::select! {
            result = upload => result,
            result = download => result,
        }
    }
}

/// Requires the line feed, because the daemon would otherwise join this line with the next.
async fn read_line(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<String> {
    let (mut stream, mut line) = (stream.take(HANDSHAKE_LINE_BYTES), String::new());
    timeout(HANDSHAKE_TIMEOUT, stream.read_line(&mut line)).await??;
    match line.ends_with('\n') {
        true => Ok(line),
        false => Err(ErrorKind::InvalidData.into()),
    }
}

/// Ends a connection after the server's greeting.
pub(super) async fn refuse(client: &mut TcpStream, reason: &str) -> io::Result<()> {
    client.write_all(format!("@ERROR: {reason}\n").as_bytes()).await?;
    // Closing with unread input would reset the connection before the client reads the reason.
    timeout(Duration::from_secs(1), tokio::io::copy(client, &mut tokio::io::sink())).await?.map(drop)
}
