//! Serves `rsync://` with one `rsync --daemon` process for each connection, as inetd does.
//!
//! The server relays the connection. It can therefore count bytes and enforce timeouts, and rsync never sees a client
//! address. A crash affects one client, and no process outlives the server.

mod modules;
mod session;

use crate::Server;
use crate::access_log::Entry;
use crate::limits::ClientLimit;
use crate::throttle::{Class, Transfer};
use modules::{Module, Modules};
use parking_lot::Mutex;
use session::Session;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use stead_net::listen::serve_raw_tcp;
use stead_net::{ListenOptions, Listener};
use stead_runtime::blocking;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UnixStream};
use tokio::process::{Child, Command};
use tokio::sync::Semaphore;

const NAME: &str = "mirror-rsync";
/// A process needs about 100 bytes of memory for each file in the tree.
const MAX_PROCESSES: usize = 16;
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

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
    /// Serves each project and alias as a read-only rsync module, until shutdown.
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
        self.mark(&client);
        let log = |request: &str, status, bytes| {
            let entry = Entry { request, status, bytes, user_agent: b"rsync", ..Entry::default() };
            self.log_access(address, &entry);
        };
        let (Ok(_permit), Some(_slot)) =
            (self.rsync.processes.try_acquire(), self.rsync.clients.acquire(address))
        else {
            self.runtime.metrics.refused(NAME);
            log("", 503, 0);
            return refuse(client, "max connections reached -- try again later").await;
        };
        let Some((process, daemon, modules)) = self.start_rsync().await else {
            log("", 503, 0);
            return refuse(client, "rsync is unavailable on this mirror").await;
        };
        let mut session = Session::new(client, daemon);
        let mut transfer = Transfer::new(self, Some((address, Class::Download)));
        let result = session.run(&self.trees, &modules, &mut transfer).await;
        // The process must not outlive the session's locks.
        drop(process);
        let meter = transfer.meter;
        self.runtime.metrics.sent(NAME, meter.bytes);
        log(&format!("RSYNC /{} RSYNC", session.name), session.status, meter.bytes);
        if let Some((project, directory)) = modules.get(&session.name).and_then(Module::project)
            && let Some(assigned) = self.assignment().projects.get(project)
        {
            meter.record(project, assigned.project.subtree_of(directory), address);
        }
        result
    }

    async fn start_rsync(self: &Arc<Self>) -> Option<(Child, UnixStream, Modules)> {
        let server = self.clone();
        let result = blocking(move || server.spawn_rsync()).await;
        *self.rsync.error.lock() = result.as_ref().err().map(|error| match error.kind() {
            ErrorKind::NotFound => "cannot serve rsync: install the rsync package".to_owned(),
            _ => format!("cannot serve rsync: {error}"),
        });
        result.ok()
    }

    fn spawn_rsync(&self) -> io::Result<(Child, UnixStream, Modules)> {
        let path = self.rsync.config.lock();
        let assignment = self.assignment();
        let modules = modules::modules(&assignment, &self.options.load().aliases);
        let text = modules::config(&assignment, &modules, rustix::process::geteuid().is_root());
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
        Ok((process, UnixStream::from_std(socket)?, modules))
    }
}

async fn refuse(mut client: TcpStream, reason: &str) -> io::Result<()> {
    client.write_all(b"@RSYNCD: 30.0\n").await?;
    session::refuse(&mut client, reason).await
}
