//! Serves `rsync://` with one `rsync --daemon` process for each connection, as inetd does.
//!
//! The server relays the connection. It can therefore count bytes and enforce timeouts, and rsync never sees a client
//! address. A crash affects one client, and no process outlives the server.

use crate::Server;
use crate::limits::ClientLimit;
use crate::traffic::Meter;
use parking_lot::Mutex;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::Assignment;
use stead_net::listen::serve_raw_tcp;
use stead_net::{ListenOptions, Listener};
use stead_runtime::blocking;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio::process::{Child, Command};
use tokio::sync::Semaphore;
use tokio::time::timeout;

const NAME: &str = "mirror-rsync";
/// A process needs about 100 bytes of memory for each file in the tree.
const MAX_PROCESSES: usize = 16;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
const HANDSHAKE_LINE_BYTES: u64 = 1024;
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
const RELAY_BYTES: usize = 128 << 10;

pub(crate) struct Daemon {
    /// Locked while the file is updated.
    config: Mutex<PathBuf>,
    error: Mutex<Option<String>>,
    processes: Semaphore,
    clients: ClientLimit,
}

impl Daemon {
    pub fn new(config: PathBuf) -> Self {
        Self {
            config: Mutex::new(config),
            error: Mutex::default(),
            processes: Semaphore::new(MAX_PROCESSES),
            clients: ClientLimit::new(MAX_PROCESSES),
        }
    }
}

impl Server {
    /// Serves each project as a read-only rsync module, until shutdown.
    pub async fn serve_rsync(self: Arc<Self>, listener: Listener) {
        // Report a missing program before the first client arrives.
        drop(self.start_rsync().await);
        let options = ListenOptions {
            max_connections: 4 * MAX_PROCESSES,
            drain: Duration::from_secs(5),
            ..ListenOptions::new(NAME)
        };
        serve_raw_tcp(listener, options, self.runtime.clone(), |stream, peer| {
            let server = self.clone();
            async move {
                if let Some(remote) = peer.remote
                    && let Err(error) = server.rsync_session(stream, remote.ip()).await
                {
                    tracing::debug!(%error, "rsync connection ended");
                }
            }
        })
        .await;
    }

    /// Why the last rsync process did not start.
    pub fn rsync_error(&self) -> Option<String> {
        self.rsync.error.lock().clone()
    }

    async fn rsync_session(self: &Arc<Self>, client: TcpStream, address: IpAddr) -> io::Result<()> {
        let (Ok(_permit), Some(_slot)) = (
            self.rsync.processes.try_acquire(),
            self.rsync.clients.acquire(address),
        ) else {
            self.runtime.metrics.refused(NAME);
            return refuse(client, "max connections reached -- try again later").await;
        };
        let Some((_process, daemon)) = self.start_rsync().await else {
            return refuse(client, "rsync is unavailable on this mirror").await;
        };
        let (mut module, mut meter) = (String::new(), self.traffic.meter());
        let result = relay(client, daemon, &mut module, &mut meter).await;
        self.runtime.metrics.sent(NAME, meter.bytes);
        if self.assignment.load().projects.contains_key(module.trim()) {
            meter.record(module.trim(), "", address);
        }
        result
    }

    async fn start_rsync(self: &Arc<Self>) -> Option<(Child, UnixStream)> {
        let server = self.clone();
        let result = blocking(move || server.spawn_rsync()).await;
        *self.rsync.error.lock() = result.as_ref().err().map(|error| match error.kind() {
            ErrorKind::NotFound => "cannot serve rsync: install the rsync package".to_owned(),
            _ => format!("cannot serve rsync: {error}"),
        });
        result.ok()
    }

    fn spawn_rsync(&self) -> io::Result<(Child, UnixStream)> {
        let path = self.rsync.config.lock();
        let text = config(&self.assignment.load(), rustix::process::geteuid().is_root());
        if !std::fs::read_to_string(&*path).is_ok_and(|current| current == text) {
            std::fs::write(path.with_extension("tmp"), text)?;
            std::fs::rename(path.with_extension("tmp"), &*path)?;
        }
        let (socket, stdin) = std::os::unix::net::UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        let process = Command::new("rsync")
            .args(["--daemon", "--config"])
            .arg(&*path)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|value| ("PATH", value)))
            .env("TREES", &self.trees.path)
            .stdin(OwnedFd::from(stdin))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        Ok((process, UnixStream::from_std(socket)?))
    }
}

/// The directory comes from the environment, because `rsyncd.conf` has no quoting.
fn config(assignment: &Assignment, is_root: bool) -> String {
    let confinement = match is_root {
        // rsync also switches to the user `nobody`.
        true => "use chroot = yes",
        false => "use chroot = no\nrefuse options = copy-links copy-unsafe-links copy-dirlinks",
    };
    let mut text = format!(
        "{confinement}\nread only = yes\nmunge symlinks = no\nnumeric ids = yes\nreverse lookup = no\n\
         log file = /dev/null\ntimeout = {}\n",
        IDLE_TIMEOUT.as_secs()
    );
    for (name, assigned) in &assignment.projects {
        if name != "global"
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_+".contains(c))
        {
            let comment = assigned.project.description.as_deref().unwrap_or_default();
            let comment = comment.replace(|c: char| c.is_control() || "%\\".contains(c), " ");
            text += &format!("[{name}]\npath = %TREES%/{name}\ncomment = {comment}\n");
        }
    }
    text
}

/// Copies both directions until the daemon exits. `line` receives the client's second line, the module's name.
async fn relay(
    mut client: TcpStream,
    mut daemon: UnixStream,
    line: &mut String,
    meter: &mut Meter<'_>,
) -> io::Result<()> {
    let ((from_client, mut to_client), (mut from_daemon, mut to_daemon)) = (client.split(), daemon.split());
    let upload = async {
        let mut from_client = BufReader::new(from_client);
        for _ in 0..2 {
            line.clear();
            timeout(
                HANDSHAKE_TIMEOUT,
                (&mut from_client).take(HANDSHAKE_LINE_BYTES).read_line(line),
            )
            .await??;
            to_daemon.write_all(line.as_bytes()).await?;
        }
        // If the daemon has exited, its last message must still reach the client.
        let _ = tokio::io::copy_buf(&mut from_client, &mut to_daemon).await;
        let _ = to_daemon.shutdown().await;
        std::future::pending().await
    };
    let download = async {
        let mut buffer = vec![0; RELAY_BYTES];
        while let count @ 1.. = timeout(IDLE_TIMEOUT, from_daemon.read(&mut buffer)).await?? {
            timeout(IDLE_TIMEOUT, to_client.write_all(&buffer[..count])).await??;
            meter.add(count);
        }
        Ok(())
    };
    tokio::select! {
        result = upload => result,
        result = download => result,
    }
}

async fn refuse(mut client: TcpStream, reason: &str) -> io::Result<()> {
    client
        .write_all(format!("@RSYNCD: 30.0\n@ERROR: {reason}\n").as_bytes())
        .await?;
    // Closing with unread input would reset the connection before the client reads the reason.
    timeout(
        Duration::from_secs(1),
        tokio::io::copy(&mut client, &mut tokio::io::sink()),
    )
    .await?
    .map(drop)
}
