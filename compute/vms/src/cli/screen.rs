//! `stead vm screen` and `stead display connect`: relays between a local VNC viewer and a session. VNC itself
//! asks for no password, so only the user who runs the command may connect.

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use stead_cli::Global;
use stead_cli::client::{Client, Url};
use stead_cli::output::{self, report};
use stead_module::Failure;
use stead_module::net::listen::{ListenOptions, Listener, Peer, Runtime, local_user, serve_raw_tcp};
use stead_runtime::{Clock, Tasks};
use stead_scheduler::api::{SessionInput, SessionOutput, SessionRequest};
use stead_scheduler::cli::Remote;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{self, Sender};

#[derive(Args)]
pub struct ScreenOptions {
    /// The machine
    name: String,
    /// The port on 127.0.0.1 [default: a free one]
    #[arg(long)]
    port: Option<u16>,
}

/// Whether this is the user who runs the command, also through `sudo`.
fn is_own_user(uid: u32) -> bool {
    let own = rustix::process::geteuid();
    uid == own.as_raw()
        || (own.is_root() && std::env::var("SUDO_UID").is_ok_and(|sudo| sudo == uid.to_string()))
}

/// Passes on the connections of the command's own user. Never returns.
async fn listen(listener: Listener, address: SocketAddr, viewers: Sender<TcpStream>) {
    let runtime = Runtime { clock: Clock::system(), tasks: Tasks::new(), metrics: Default::default() };
    let handler = move |stream, peer: Peer| {
        let viewers = viewers.clone();
        async move {
            match peer.remote.and_then(|client| local_user(client, address)).is_some_and(is_own_user) {
                true => drop(viewers.send(stream).await),
                false => output::notice("refused a connection that is not from your user"),
            }
        }
    };
    serve_raw_tcp(listener, ListenOptions::new("screen"), runtime, handler).await;
}

pub async fn offer(remote: &Remote<'_>, ScreenOptions { name, port }: &ScreenOptions) -> Result<(), Failure> {
    let request = json!(SessionRequest { command: vec!["screen".into()], ..SessionRequest::default() });
    let screen = Screen::new(&remote.client, remote.url(name).segment("sessions"), request);
    screen.offer(remote.global, "the screen of vm", name, *port).await
}

/// A VNC server behind the sessions of the API.
pub struct Screen<'a> {
    client: &'a Client,
    sessions: Url,
    request: Value,
}

impl<'a> Screen<'a> {
    /// Posting `request` to `sessions` must open a session, and return its id.
    pub fn new(client: &'a Client, sessions: Url, request: Value) -> Self {
        Self { client, sessions, request }
    }

    /// Returns the session's URL.
    async fn open(&self) -> Result<Url, Failure> {
        let id: String = self.client.post(self.sessions.clone(), &self.request).await?;
        Ok(self.sessions.clone().segment(&id))
    }

    /// Returns when the viewer or the server disconnects.
    async fn relay(&self, viewer: TcpStream) -> Result<(), Failure> {
        let (session, (mut reader, mut writer)) = (self.open().await?, viewer.into_split());
        let exchange = async |input: Option<String>, close| {
            let (url, body) = (session.clone(), SessionInput { input, close });
            self.client.post::<SessionOutput>(url, &body).await
        };
        let send = async {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(length @ 1..) = reader.read(&mut buffer).await {
                while exchange(Some(BASE64_STANDARD.encode(&buffer[..length])), false).await?.busy {}
            }
            Ok::<_, Failure>(())
        };
        let receive = async {
            loop {
                let SessionOutput { output, exit, .. } = exchange(None, false).await?;
                let bytes = BASE64_STANDARD.decode(&output[0]).unwrap_or_default();
                if writer.write_all(&bytes).await.is_err() || exit.is_some() {
                    return Ok(());
                }
            }
        };
        let result = tokio::select! {
            result = send => result,
            result = receive => result,
        };
        // It may have ended already, and otherwise expires.
        let _ = exchange(None, true).await;
        result
    }

    /// Serves one viewer at a time, until the process is interrupted. Messages call the screen `LABEL NAME`.
    pub async fn offer(
        &self,
        global: &Global,
        label: &str,
        name: &str,
        port: Option<u16>,
    ) -> Result<(), Failure> {
        let wanted = SocketAddr::from((Ipv4Addr::LOCALHOST, port.unwrap_or(0)));
        let listener = Listener::bind(wanted)
            .await
            .map_err(|error| Failure::io("cannot listen on 127.0.0.1", &error))?;
        let address = listener.address().unwrap_or(wanted);
        // Reports a stopped machine or a missing right before a viewer connects.
        let session = self.open().await?;
        self.client.post::<SessionOutput>(session, &json!({ "close": true })).await?;
        report(global, json!({ "name": name, "address": address }), |_| {
            output::line(format_args!("{label} {name} is at vnc://{address}"));
            output::notice(format_args!(
                "connect with `vncviewer 127.0.0.1::{}`; press Ctrl-C to stop",
                address.port()
            ));
        });
        let (sender, mut viewers) = mpsc::channel(1);
        let relay_all = async {
            let mut next = viewers.recv().await;
            while let Some(viewer) = next {
                let serve = async {
                    if let Err(failure) = self.relay(viewer).await {
                        output::notice(format_args!("disconnected the viewer: {}", failure.message));
                    }
                    std::future::pending().await
                };
                // A new viewer replaces the previous one.
                next = tokio::select! {
                    next = viewers.recv() => next,
                    never = serve => never,
                };
            }
        };
        tokio::join!(listen(listener, address, sender), relay_all);
        Ok(())
    }
}
