//! Runs an engine in a network namespace of its own, where no other process can reach its ports.

use crate::{Result, UNAVAILABLE, error, failed};
use nix::sched::{CloneFlags, unshare};
use rustix::process::{Pid, Signal, kill_process};
use std::io;
use std::net::Ipv4Addr;
use std::process::Stdio;
use std::sync::mpsc;
use std::time::Duration;
use stead_engine::programs;
use stead_module::Host;
use stead_module::api::ApiError;
use stead_runtime::TaskKind;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

pub const PROGRAMS: &[(&str, &str)] = &[("ip", "iproute2"), ("setpriv", "util-linux")];
/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(2);
pub const RETRY: Duration = Duration::from_millis(50);

/// A thread in a new network namespace. Its sockets and children belong to that namespace.
#[derive(Clone)]
pub struct Namespace(mpsc::Sender<Box<dyn FnOnce() + Send>>);

impl Namespace {
    pub async fn new(host: &Host) -> Result<Self> {
        let ((jobs, queue), runtime) = (mpsc::channel(), tokio::runtime::Handle::current());
        let namespace = Self(jobs);
        let work = move || {
            let _runtime = runtime.enter();
            queue.into_iter().for_each(|job| job());
        };
        let create = async {
            host.tasks().thread(TaskKind::Background, "media engine", work)?;
            namespace.run(|| Ok(unshare(CloneFlags::CLONE_NEWNET)?)).await?;
            let mut ip = programs::command("ip", ["link", "set", "lo", "up"]);
            let status = namespace.run(move || ip.spawn()).await?.wait().await?;
            match status.success() {
                true => Ok(()),
                false => Err(io::Error::other(format!("ip ended with {status}"))),
            }
        };
        create.await.map_err(failed("create a network namespace"))?;
        Ok(namespace)
    }

    async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (sender, result) = oneshot::channel();
        // If the thread has ended, the result's channel is closed too.
        let _ = self.0.send(Box::new(move || drop(sender.send(job()))));
        result.await.map_err(io::Error::other)?
    }

    pub async fn listen(&self, port: u16) -> io::Result<TcpListener> {
        let socket = self.run(TcpSocket::new_v4).await?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
        socket.listen(1)
    }

    /// Waits until an engine listens on the port.
    pub async fn connect(&self, port: u16) -> io::Result<TcpStream> {
        loop {
            let socket = self.run(TcpSocket::new_v4).await?;
            match socket.connect((Ipv4Addr::LOCALHOST, port).into()).await {
                Err(cause) if cause.kind() == io::ErrorKind::ConnectionRefused => sleep(RETRY).await,
                result => return result.and_then(|stream| stream.set_nodelay(true).map(|()| stream)),
            }
        }
    }

    /// Starts a [`command`].
    pub async fn start(&self, host: &Host, name: &'static str, mut command: Command) -> Result<Engine> {
        command.stderr(Stdio::piped());
        let child = self.run(move || command.spawn()).await;
        let mut child = child.map_err(failed("start the engine"))?;
        let ((exit, engine), namespace) = (watch::channel(None), self.clone());
        host.tasks().spawn(TaskKind::Background, name, async move {
            tokio::select! {
                reason = wait(&mut child) => drop(exit.send(Some(format!("{name} {reason}")))),
                () = exit.closed() => terminate(&mut child).await,
            }
            // The kernel kills the engine when the thread that started it ends.
            drop(namespace);
        });
        Ok(Engine(engine))
    }
}

/// A running program, which ends when this is dropped.
pub struct Engine(watch::Receiver<Option<String>>);

impl Engine {
    /// Waits until the program exits.
    pub async fn exited(&self) -> ApiError {
        let mut exit = self.0.clone();
        let reason = exit.wait_for(Option::is_some).await.ok();
        let reason = reason.and_then(|reason| reason.clone());
        error(UNAVAILABLE, reason.unwrap_or_else(|| "the engine was stopped".to_owned()))
    }

    /// The error for a lost connection to the program. Its own message is better, if it is exiting.
    pub async fn disconnected(&self) -> ApiError {
        self.exit_or(error(UNAVAILABLE, "the engine closed its connection")).await
    }

    /// The reason for the program's exit, if that follows soon, and otherwise `symptom`.
    pub async fn exit_or(&self, symptom: ApiError) -> ApiError {
        timeout(GRACE, self.exited()).await.unwrap_or(symptom)
    }
}

/// Waits for the exit, and describes it with the last fatal message.
async fn wait(child: &mut Child) -> String {
    let mut reason = String::new();
    if let Some(log) = child.stderr.take() {
        let mut lines = BufReader::new(log).split(b'\n');
        while let Ok(Some(line)) = lines.next_segment().await {
            let line = String::from_utf8_lossy(&line);
            tracing::debug!(%line, "media engine output");
            let marks = ["[Fatal] ", "*** x11vnc was ", "setpriv: "];
            if let Some((_, message)) = marks.iter().find_map(|mark| line.split_once(mark)) {
                reason = format!(": {:.300}", message.trim_end_matches('.'));
            }
        }
    }
    match child.wait().await {
        Ok(status) => format!("ended ({status}){reason}"),
        Err(cause) => format!("was lost: {cause}"),
    }
}

/// SIGTERM lets x11vnc release the keys that a viewer still holds.
async fn terminate(child: &mut Child) {
    if let Some(process) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
        // Both signals fail only if the process has exited.
        let _ = kill_process(process, Signal::TERM);
        if timeout(GRACE, child.wait()).await.is_err() {
            let _ = child.kill().await;
        }
    }
}

/// The user id and group id of an account on this node.
pub async fn account(name: &str) -> Result<[String; 2]> {
    let id = async |option: &str| programs::run("id", &[&option, &name]).await;
    let failed = failed("find the account");
    Ok([id("-u").await.map_err(&failed)?, id("-g").await.map_err(&failed)?])
}

/// A command that ends with the node, even after SIGKILL.
pub async fn command(program: &str, run_as: Option<&str>) -> Result<Command> {
    let mut command = programs::command("setpriv", ["--pdeathsig=KILL", "--no-new-privs"]);
    if let Some(name) = run_as {
        let [user, group] = account(name).await?;
        command.args(["--reuid", &user, "--regid", &group, "--init-groups", "--reset-env"]);
        // PulseAudio and PipeWire have their sockets there.
        command.args(["env", &format!("XDG_RUNTIME_DIR=/run/user/{user}")]);
    }
    command.arg(programs::find(program).unwrap_or_else(|| program.into()));
    command.current_dir("/").process_group(0).stdout(Stdio::null());
    Ok(command)
}
