//! The task that owns Samba: it starts, reconfigures and stops it, and handles its hook.

use crate::config::Global;
use crate::discovery::{self, Announcement};
use crate::logins::Logins;
use crate::notify::Notifications;
use crate::placement::Duty;
use crate::samba::{self, Samba};
use crate::sessions::Sessions;
use crate::shares::{self, Share};
use crate::{Server, hook, unavailable};
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Position, Tenant};
use stead_module::roles::Tenure;
use stead_module::{Failure, text};
use stead_runtime::Backoff;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

const INTERVAL: Duration = Duration::from_secs(1);
/// Passwords and keys expire, and encryption keys arrive, without an event.
const LOGINS_INTERVAL: Duration = Duration::from_secs(5);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);
/// After this many failures in a row, another node takes over.
const MAX_FAILURES: u32 = 3;
const RESTART: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// A run of this length resets the backoff.
const STABLE: Duration = Duration::from_secs(60);

/// A running Samba, and the state that it has received.
struct Running {
    samba: Samba,
    hook: UnixListener,
    global: Global,
    shares: Vec<Share>,
    sessions: Sessions,
    /// The position of the system log, and the time, at which the logins were read.
    logins_read: Option<(Position, Instant)>,
    announcement: Option<Announcement>,
    /// Absent only while Samba starts.
    notifications: Option<Notifications>,
    started: Instant,
}

struct Supervisor {
    server: Arc<Server>,
    running: Option<Running>,
    /// Kept until Samba has stopped.
    tenure: Option<Tenure>,
    failures: u32,
    /// The last failure of Samba, and the earliest time of the next start.
    retry: Option<(Failure, Instant)>,
}

pub async fn run(server: Arc<Server>, mut refreshes: mpsc::Receiver<oneshot::Sender<()>>) {
    let (host, system) = (server.host.clone(), Tenant::system());
    let mut shutdown = host.tasks().shutdown_signal();
    let mut supervisor = Supervisor { server, running: None, tenure: None, failures: 0, retry: None };
    let mut waiting = None;
    loop {
        let position = host.context().tail.head(&system).seq;
        supervisor.reconcile().await;
        drop(waiting.take());
        tokio::select! {
            () = shutdown.wait() => break,
            request = refreshes.recv() => waiting = request,
            stream = next_hook(supervisor.running.as_ref()) => supervisor.handle_hook(stream).await,
            _ = timeout(INTERVAL, host.context().tail.wait_past(&system, position)) => {
                // Limits the passes while the system log is busy.
                tokio::time::sleep(crate::process::POLL).await;
            }
        }
    }
    supervisor.stop().await;
}

async fn next_hook(running: Option<&Running>) -> UnixStream {
    if let Some(running) = running
        && let Ok((stream, _)) = running.hook.accept().await
    {
        return stream;
    }
    std::future::pending().await
}

fn write_failed(error: std::io::Error) -> Failure {
    Failure::io("cannot write Samba's configuration", &error)
}

fn notifications_failed(error: std::io::Error) -> Failure {
    Failure::io("cannot set up SMB change notifications", &error)
}

impl Supervisor {
    /// Brings Samba in line with the log and the settings, and publishes the outcome.
    async fn reconcile(&mut self) {
        let status = match self.wanted() {
            Ok(Wanted::Serve(global, shares, tenure)) => {
                let status = self.serve(global, shares).await;
                self.tenure = tenure.filter(|_| self.running.is_some());
                status
            }
            Ok(Wanted::Standby(reason)) => self.stop_with(Ok(reason)).await,
            Err(failure) => self.stop_with(Err(failure)).await,
        };
        let (server, running) = (&self.server, self.running.as_ref());
        let sessions = running.map(|running| running.sessions.list()).unwrap_or_default();
        server.metrics.serving.set(running.is_some().into());
        server.metrics.sessions.set(sessions.len() as i64);
        server.metrics.mounts.set(running.map_or(0, |running| running.sessions.mount_count()) as i64);
        *server.sessions.lock() = sessions;
        *server.status.lock() = status;
    }

    fn wanted(&self) -> Result<Wanted, Failure> {
        let (host, global) = (&self.server.host, Global::read(&self.server)?);
        if self.running.is_none() {
            samba::check_machine()?;
            self.server.placement.check_port(global.listen)?;
        }
        let shares = shares::all(host)?;
        if shares.is_empty() {
            return Ok(Wanted::Standby("no bucket is shared".into()));
        }
        Ok(match self.server.placement.duty(&global)? {
            Duty::Serve(tenure) => Wanted::Serve(global, shares, tenure),
            Duty::Standby(reason) => Wanted::Standby(reason),
        })
    }

    async fn serve(&mut self, global: Global, mut shares: Vec<Share>) -> Result<String, Failure> {
        let (duplicate, count) = (shares::remove_duplicates(&mut shares), shares.len());
        if self.running.as_ref().is_some_and(|running| running.global != global) {
            self.stop().await;
        }
        if let Some((failure, _)) = self.retry.as_ref().filter(|(_, at)| Instant::now() < *at) {
            return Err(failure.clone());
        }
        let result = match &mut self.running {
            Some(running) => running.update(&self.server, shares).await,
            None => Running::start(&self.server, global, shares).await.map(|new| self.running = Some(new)),
        };
        if let Err(failure) = result {
            tracing::warn!("{}", failure.message);
            let was_stable = self.running.as_ref().is_some_and(|running| running.started.elapsed() > STABLE);
            self.failures = if was_stable { 1 } else { self.failures.saturating_add(1) };
            let delay = RESTART.delay(self.failures, &self.server.host.context().rng);
            self.retry = Some((failure.clone(), Instant::now() + delay));
            self.server.metrics.failures.inc();
            if self.failures >= MAX_FAILURES {
                self.server.placement.report_repeated_failure();
            }
            return self.stop_with(Err(failure)).await;
        }
        match duplicate {
            Some(Share { bucket, name, .. }) => Err(unavailable(format!(
                "bucket {bucket} is not served, because another share has the name {name}"
            ))
            .next(format!("run `stead smb add {bucket} --name NAME`"))),
            None => Ok(format!("this node serves {}", text::count(count as u64, "share"))),
        }
    }

    async fn handle_hook(&mut self, mut stream: UnixStream) {
        let Ok(connection) = hook::receive(&mut stream).await else {
            return;
        };
        // Another node may have revoked the user's access a moment ago.
        // The wait must not keep Samba running beyond the lease.
        let limit = self.tenure.as_ref().map_or(QUORUM_TIMEOUT, Tenure::remaining);
        let caught_up = timeout(limit, self.server.host.context().caught_up()).await;
        let run = self.running.as_ref().map(|running| running.started);
        self.reconcile().await;
        let Some(running) = self.running.as_mut().filter(|running| Some(running.started) == run) else {
            return;
        };
        let result = match caught_up {
            Ok(Ok(_)) => {
                let state = (&running.samba, &running.global, &running.shares[..]);
                running.sessions.admit(&self.server, state, &connection).await.map_err(Failure::from)
            }
            _ => Err(unavailable("the cluster has no quorum")),
        };
        *self.server.sessions.lock() = running.sessions.list();
        match result.and_then(|()| running.subscribe(&connection)) {
            Ok(()) => hook::admit(stream).await,
            Err(Failure { message, .. }) => {
                tracing::warn!(user = ?connection.login, client = ?connection.client, "refused an SMB connection: {message}");
            }
        }
    }

    async fn stop_with<T>(&mut self, status: T) -> T {
        self.stop().await;
        status
    }

    async fn stop(&mut self) {
        if let Some(mut running) = self.running.take() {
            // Closing the socket makes the hook refuse new connections.
            drop((running.hook, running.announcement));
            if running.samba.check().is_ok() {
                running.sessions.end_all(&running.samba).await;
            }
            running.samba.stop().await;
        }
        self.tenure = None;
    }
}

enum Wanted {
    Serve(Global, Vec<Share>, Option<Tenure>),
    /// The reason why this node does not run Samba.
    Standby(String),
}

impl Running {
    async fn start(server: &Server, global: Global, shares: Vec<Share>) -> Result<Self, Failure> {
        let samba = Samba::prepare(&server.host, &global).await?;
        samba.write_config(&global.render(&shares)).map_err(write_failed)?;
        let mut running = Self {
            hook: UnixListener::bind(samba.path(&hook::socket())).map_err(write_failed)?,
            samba,
            global,
            shares,
            sessions: Sessions::default(),
            logins_read: None,
            announcement: None,
            notifications: None,
            started: Instant::now(),
        };
        running.update_logins(server)?;
        running.samba.start(&running.global).await?;
        let notifications = Notifications::start(server, &running.samba, &running.global)
            .await
            .map_err(notifications_failed)?;
        running.notifications = Some(notifications);
        running.announcement = discovery::announce(&server.host, &running.global, &running.shares);
        Ok(running)
    }

    async fn update(&mut self, server: &Server, shares: Vec<Share>) -> Result<(), Failure> {
        self.samba.check()?;
        if let Some(notifications) = &self.notifications {
            notifications.check()?;
            notifications.remove_closed_connections();
        }
        self.update_logins(server)?;
        if shares != self.shares {
            self.samba.write_config(&self.global.render(&shares)).map_err(write_failed)?;
            self.samba.reload().map_err(write_failed)?;
            self.shares = shares;
            // The old records must be withdrawn first.
            self.announcement = None;
            self.announcement = discovery::announce(&server.host, &self.global, &self.shares);
        }
        self.sessions.enforce(&self.samba, &self.shares).await;
        Ok(())
    }

    /// Lets an admitted connection receive notifications and lease breaks. IPC$ has none.
    fn subscribe(&self, connection: &hook::Connection) -> Result<(), Failure> {
        if let Some(notifications) = &self.notifications
            && let Some(login) = self.sessions.logins.by_name.get(&connection.login)
            && let Some(share) = self.shares.iter().find(|share| Some(share.id) == connection.bucket_id)
        {
            notifications
                .admit(&self.samba, connection, &login.principal, share)
                .map_err(notifications_failed)?;
        }
        Ok(())
    }

    fn update_logins(&mut self, server: &Server) -> Result<(), Failure> {
        let position = server.host.context().views.position(&Tenant::system());
        if self.logins_read.is_some_and(|(at, time)| at == position && time.elapsed() < LOGINS_INTERVAL) {
            return Ok(());
        }
        let logins = Logins::read(&server.host)?;
        if self.logins_read.is_none() || logins != self.sessions.logins {
            self.samba.write_logins(&logins).map_err(write_failed)?;
            self.sessions.set_logins(logins);
        }
        self.logins_read = Some((position, Instant::now()));
        Ok(())
    }
}
