//! Commands inside instances, and consoles. A client exchanges bytes by long polling, which passes every proxy.

use super::Agent;
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::{BoxFuture, FutureExt, join_all};
use rustix::pty::{self, OpenptFlags};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use stead_module::streams::{self, Outbox, QUEUED_CHUNKS};
use stead_runtime::TaskKind;
use stead_workload::Kind;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

const MAX_SESSIONS: usize = 64;
/// A session that nobody polls for this long is ended.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
pub const POLL_TIMEOUT: Duration = Duration::from_secs(3);

/// Starts a session.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SessionRequest {
    /// A service, or one replica as `SERVICE.N`. Empty selects any instance.
    pub target: String,
    /// The command. For a machine, an empty one connects to its serial console, and `screen` to its VNC server.
    pub command: Vec<String>,
    /// The rows and columns of a terminal for the command.
    pub terminal: Option<[u16; 2]>,
}

/// Either sends input, or waits a few seconds for output.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SessionInput {
    /// Base64. An empty text ends the input.
    pub input: Option<String>,
    /// Ends the session.
    pub close: bool,
}

/// The response to a [`SessionInput`].
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct SessionOutput {
    /// Standard output and standard error, in base64.
    pub output: [String; 2],
    /// The input was not accepted, and must be sent again.
    pub busy: bool,
    /// Set in the last response.
    pub exit: Option<i32>,
}

enum Chunk {
    Output(usize, Vec<u8>),
    Exit(i32),
}

impl Chunk {
    fn size(&self) -> usize {
        match self {
            Self::Output(_, bytes) => bytes.len(),
            Self::Exit(_) => 0,
        }
    }
}

struct Session {
    owner: String,
    input: mpsc::Sender<Vec<u8>>,
    output: Outbox<Chunk>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Default)]
pub struct Sessions(streams::Sessions<Session>);

impl Sessions {
    pub fn expire(&self) {
        self.0.expire("command", IDLE_TIMEOUT);
    }
}

/// The input, the outputs, and the exit code.
pub(super) struct Streams(
    pub Box<dyn AsyncWrite + Send + Unpin>,
    pub Vec<Box<dyn AsyncRead + Send + Unpin>>,
    pub BoxFuture<'static, i32>,
);

pub(super) fn spawn(mut command: tokio::process::Command, terminal: Option<[u16; 2]>) -> io::Result<Streams> {
    let wait = |mut child: tokio::process::Child| {
        async move { child.wait().await.map_or(-1, stead_engine::shim::exit_code) }.boxed()
    };
    let Some([rows, columns]) = terminal else {
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let ((stdin, stdout), stderr) = child
            .stdin
            .take()
            .zip(child.stdout.take())
            .zip(child.stderr.take())
            .ok_or(io::ErrorKind::BrokenPipe)?;
        return Ok(Streams(Box::new(stdin), vec![Box::new(stdout), Box::new(stderr)], wait(child)));
    };
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = pty::openpt(flags)?;
    pty::unlockpt(&master)?;
    rustix::termios::tcsetwinsize(
        &master,
        rustix::termios::Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 },
    )?;
    let slave = pty::ioctl_tiocgptpeer(&master, flags)?;
    let child = command.stdin(slave.try_clone()?).stdout(slave.try_clone()?).stderr(slave).spawn()?;
    let [input, output] = [master.try_clone()?, master].map(|end| tokio::fs::File::from_std(end.into()));
    Ok(Streams(Box::new(input), vec![Box::new(output)], wait(child)))
}

async fn pump(
    Streams(writer, readers, exit): Streams,
    mut input: mpsc::Receiver<Vec<u8>>,
    output: mpsc::Sender<Chunk>,
) {
    let write = async move {
        if let Err(error) = streams::write_from(&mut input, writer, <[u8]>::is_empty).await {
            tracing::debug!(%error, "a command closed its input");
        }
        drop(input);
        std::future::pending().await
    };
    let mut copies = Vec::new();
    for (index, reader) in readers.into_iter().enumerate() {
        let output = output.clone();
        copies.push(async move {
            // A terminal reports its end as an error.
            if let Err(error) = streams::read_into(reader, &output, |bytes| Chunk::Output(index, bytes)).await
            {
                tracing::debug!(%error, "a command closed its output");
            }
        });
    }
    tokio::select! {
        () = write => {}
        _ = join_all(copies) => drop(output.send(Chunk::Exit(exit.await)).await),
    }
}

impl Agent {
    pub async fn open_session(
        &self,
        owner: String,
        kind: Kind,
        instance: &str,
        request: SessionRequest,
    ) -> io::Result<String> {
        let container = self.engine.container(instance);
        if !container.is_running() {
            return Err(io::Error::other("the instance is not running"));
        }
        let is_screen = kind == Kind::Vm && request.command == ["screen"];
        let prefix = format!("{instance}-{}", if is_screen { "screen-" } else { "text-" });
        let streams = match self.driver(kind).filter(|_| request.command.is_empty() || kind == Kind::Vm) {
            Some(driver) => {
                let stream = match is_screen {
                    true => driver.screen(&container).await?,
                    false => driver.console(&container).await?,
                };
                let (reader, writer) = stream.into_split();
                // A console has one client, so a new session replaces the last one.
                self.sessions.0.remove_prefix(&prefix);
                Streams(Box::new(writer), vec![Box::new(reader)], async { 0 }.boxed())
            }
            None => spawn(container.exec(&request.command, request.terminal.is_some()), request.terminal)?,
        };
        self.add_session(owner, &prefix, streams)
    }

    pub(super) fn add_session(&self, owner: String, prefix: &str, streams: Streams) -> io::Result<String> {
        self.sessions.expire();
        if self.sessions.0.list().len() >= MAX_SESSIONS {
            return Err(io::Error::other(format!("the instance's node has {MAX_SESSIONS} sessions")));
        }
        let (input, receiver) = mpsc::channel(QUEUED_CHUNKS);
        let (sender, output) = Outbox::channel();
        let task = AbortOnDropHandle::new(self.host().tasks().spawn(
            TaskKind::Background,
            "session",
            pump(streams, receiver, sender),
        ));
        let id = format!("{prefix}{}", hex::encode(self.host().context().rng.bytes::<16>()));
        let session = Session { owner, input, output, _task: task };
        self.sessions.0.insert(&id, Arc::new(session));
        Ok(id)
    }

    pub async fn exchange(&self, owner: &str, id: &str, request: SessionInput) -> io::Result<SessionOutput> {
        let session = self.sessions.0.touch(id, |session| session.owner == owner);
        let session = session.ok_or_else(|| io::Error::other("the session has ended"))?;
        let mut response = SessionOutput::default();
        if let Some(input) = request.input {
            // Input for a command that has closed its own is discarded.
            response.busy = timeout(
                POLL_TIMEOUT,
                session.input.send(BASE64_STANDARD.decode(input).map_err(io::Error::other)?),
            )
            .await
            .is_err();
        } else if !request.close {
            let mut output = [Vec::new(), Vec::new()];
            let chunks = session.output.poll(POLL_TIMEOUT, Chunk::size).await;
            for chunk in chunks.ok_or_else(|| io::Error::other("the session has ended"))? {
                match chunk {
                    Chunk::Output(index, bytes) => output[index].extend(bytes),
                    Chunk::Exit(code) => response.exit = Some(code),
                }
            }
            response.output = output.map(|bytes| BASE64_STANDARD.encode(bytes));
        }
        if request.close || response.exit.is_some() {
            self.sessions.0.remove(id);
        }
        Ok(response)
    }
}
