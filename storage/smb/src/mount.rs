//! The mount of a share, and the clients for which it acts.

mod gateway;

use crate::config::{ROOT, mount_point};
use crate::logins::Principal;
use crate::process::{self, Process};
use crate::samba::{START_TIMEOUT, Samba, log_output};
use crate::shares::Share;
use crate::{NAME, Server};
use gateway::Gateway;
use http::{HeaderValue, Request};
use parking_lot::Mutex;
use std::fs::{self, Permissions};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::sync::Arc;
use stead_event::{Position, Tenant};
use stead_files::{UnixUser, open_files_directory};
use stead_module::api::{Body, InProcessApi, Response};
use stead_module::auth::identity::{Conditions, via};
use stead_module::auth::{Caller, Identity};
use stead_module::net::listen::SECURE_TRANSPORT;
use stead_module::net::{self, ListenOptions, Listener, Peer, Runtime};
use stead_module::resources::Result;
use stead_runtime::{TaskKind, Tasks};
use stead_view::ListQuery;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;
use tokio::time::timeout;

/// A user on one client machine. It passes that user's file operations to the API.
#[derive(Clone)]
pub struct Client {
    server: Arc<Server>,
    principal: Principal,
    user: Arc<UnixUser>,
    peer: Peer,
    is_encrypted: bool,
    cached: Arc<Mutex<Option<CachedIdentity>>>,
}

/// The position of the system log, and the identity that was read there.
type CachedIdentity = (Position, Arc<Identity>);

impl Client {
    pub fn new(
        server: &Arc<Server>,
        principal: &Principal,
        user: UnixUser,
        address: IpAddr,
        is_encrypted: bool,
    ) -> Self {
        Self {
            server: server.clone(),
            principal: principal.clone(),
            user: Arc::new(user),
            peer: Peer { remote: Some((address, 0).into()) },
            is_encrypted,
            cached: Arc::default(),
        }
    }

    fn identity(&self) -> Result<Arc<Identity>> {
        let (host, mut cached) = (&self.server.host, self.cached.lock());
        let position = host.context().views.position(&Tenant::system());
        match &*cached {
            Some((at, identity)) if *at == position && identity.expires().is_none() => Ok(identity.clone()),
            _ => Ok(cached.insert((position, self.principal.identity(host)?)).1.clone()),
        }
    }

    /// A mount requires the right to list the bucket's root, or a folder in the bucket.
    pub fn authorize(&self, bucket: &str) -> Result {
        let caller = Caller::new(self.identity()?, via(NAME, self.peer))
            .with_conditions(Conditions { secure: self.is_encrypted, keys: Vec::new() });
        let root = ListQuery { delimiter: Some("/".into()), ..ListQuery::default() };
        Ok(self.server.files.objects().browse(&caller.identity, bucket, &root).map(drop)?)
    }

    async fn forward(&self, mut request: Request<Body>) -> Result<Response> {
        let api = self.server.host.require::<Box<dyn InProcessApi>>()?;
        if self.is_encrypted {
            request.headers_mut().insert(SECURE_TRANSPORT, HeaderValue::from_static("true"));
        }
        request.extensions_mut().insert(via(NAME, self.peer));
        request.extensions_mut().insert(self.user.clone());
        Ok(api.call(self.identity()?, self.peer, request).await)
    }
}

/// Serves a mount's socket until it is dropped. The module's own tasks would end before the mount has flushed.
struct Socket(Tasks);

impl Drop for Socket {
    fn drop(&mut self) {
        self.0.shutdown();
    }
}

impl Socket {
    fn serve(server: &Server, listener: Listener, gateway: Gateway) -> Self {
        let tasks = Tasks::new();
        let runtime = Runtime { tasks: tasks.clone(), ..server.host.runtime() };
        let server = net::serve(listener, gateway, ListenOptions::new(NAME), runtime);
        tasks.spawn(TaskKind::Listener, "smb-mount", server);
        Self(tasks)
    }
}

pub struct Mount {
    pub gateway: Gateway,
    pub share: Share,
    /// `nsenter`, which waits for `stead mount`.
    child: Child,
    pub process: Process,
    _socket: Socket,
}

impl Mount {
    /// Returns once the bucket is mounted in Samba's namespace. `serial` must be new.
    pub async fn start(server: &Arc<Server>, samba: &Samba, share: &Share, serial: u32) -> io::Result<Self> {
        let path = mount_point(share.id);
        create_mount_point(samba, &path)?;
        reset_open_files(samba, &path)?;
        let socket = format!("{ROOT}/private/{serial}.sock");
        let listener = Listener::unix(&samba.path(&socket)).await?;
        let gateway = Gateway::new(server, &share.bucket);
        let served = Socket::serve(server, listener, gateway.clone());
        let mut command = samba.command("sh");
        command.args(["-c", r#"echo $$; exec "$@" 2>&1"#, "stead-mount", &format!("{ROOT}/program")]);
        command.args(["--data", &socket, "mount"]);
        // The page cache would serve reads without authorization.
        command.args(["--allow-other", "--shared", "--direct-io", "--samba"]);
        command.args(share.read_only.then_some("--read-only")).args([&share.bucket, &path]);
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        let mut output = BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        let mut line = String::new();
        timeout(START_TIMEOUT, output.read_line(&mut line)).await??;
        let process = samba.process(line.trim().parse().map_err(io::Error::other)?)?;
        line.clear();
        let _ = timeout(START_TIMEOUT, output.read_line(&mut line)).await;
        log_output(&server.host, output);
        let mount = Self { gateway, share: share.clone(), child, process, _socket: served };
        if line.starts_with("Mounted ") {
            return Ok(mount);
        }
        mount.stop(samba).await;
        Err(io::Error::other(format!("cannot mount bucket {}: {}", share.bucket, line.trim())))
    }

    pub async fn stop(mut self, samba: &Samba) {
        process::terminate(&[&self.process]).await;
        if !matches!(timeout(START_TIMEOUT, self.child.wait()).await, Ok(Ok(status)) if status.success()) {
            // A process that was killed leaves its mount behind.
            let _ = samba
                .command("umount")
                .args(["--lazy", "--no-canonicalize"])
                .arg(mount_point(self.share.id))
                .output()
                .await;
        }
    }
}

/// A mount that was killed leaves its markers behind.
fn reset_open_files(samba: &Samba, mount_point: &str) -> io::Result<()> {
    let path = samba.path(&open_files_directory(mount_point));
    if path.exists() {
        fs::remove_dir_all(&path)?;
    }

    fs::create_dir(&path)?;
    fs::set_permissions(path, Permissions::from_mode(0o700))
}

/// No user may enter the empty directory, so nothing is written to it if the mount goes away.
fn create_mount_point(samba: &Samba, path: &str) -> io::Result<()> {
    let path = samba.path(path);
    fs::create_dir_all(&path)?;
    fs::set_permissions(path, Permissions::from_mode(0o000))
}
