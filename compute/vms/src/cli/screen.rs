//! `stead vm screen`: relays between a local VNC viewer and a session. VNC itself asks for no password, so only the
//! user who runs the command may connect.

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr};
use stead_cli::client::Url;
use stead_cli::output::{self, report};
use stead_module::Failure;
use stead_module::net::listen::{ListenOptions, Listener, Peer, Runtime, serve_raw_tcp};
use stead_runtime::{Clock, Tasks};
use stead_scheduler::api::{SessionInput, SessionOutput, SessionRequest};
use stead_scheduler::cli::Remote;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{self, Sender};

/// The state of an established connection in `/proc/net/tcp`. A closed one no longer shows its owner.
const ESTABLISHED: &str = "01";

#[derive(Args)]
pub struct ScreenOptions {
    /// The machine
    name: String,
    /// The port on 127.0.0.1 [default: a free one]
    #[arg(long)]
    port: Option<u16>,
}

/// The user who owns the client's end of a loopback connection.
fn owner(client: SocketAddr, server_port: u16) -> Option<u32> {
    let SocketAddr::V4(client) = client else {
        return None;
    };
    let text = |ip: Ipv4Addr, port: u16| format!("{:08X}:{port:04X}", u32::from_ne_bytes(ip.octets()));
    let ends = [
        text(*client.ip(), client.port()),
        text(Ipv4Addr::LOCALHOST, server_port),
    ];
    // An IPv6 socket has IPv4-mapped addresses.
    let mapped = format!("{:024X}", u32::from_ne_bytes([0, 0, 0xff, 0xff]));
    [("tcp", ""), ("tcp6", &*mapped)]
        .into_iter()
        .find_map(|(file, prefix)| {
            let [local, remote] = ends.each_ref().map(|end| format!("{prefix}{end}"));
            let table = std::fs::read_to_string(format!("/proc/net/{file}")).ok()?;
            table
                .lines()
                .find_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
                    [_, from, to, ESTABLISHED, _, _, _, uid, ..] if from == local && to == remote => {
                        uid.parse().ok()
                    }
                    _ => None,
                })
        })
}

/// Whether this is the user who runs the command, also through `sudo`.
fn is_own_user(uid: u32) -> bool {
    let own = rustix::process::geteuid();
    uid == own.as_raw()
        || (own.is_root() && std::env::var("SUDO_UID").is_ok_and(|sudo| sudo == uid.to_string()))
}

/// Passes on the connections of the command's own user. Never returns.
async fn listen(listener: Listener, port: u16, viewers: Sender<TcpStream>) {
    let runtime = Runtime {
        clock: Clock::system(),
        tasks: Tasks::new(),
        metrics: Default::default(),
    };
    let handler = move |stream, peer: Peer| {
        let viewers = viewers.clone();
        async move {
            match peer
                .remote
                .and_then(|client| owner(client, port))
                .is_some_and(is_own_user)
            {
                true => drop(viewers.send(stream).await),
                false => output::aside("refused a connection that is not from your user"),
            }
        }
    };
    serve_raw_tcp(listener, ListenOptions::new("screen"), runtime, handler).await;
}

/// Returns the session's id.
async fn open(remote: &Remote<'_>, name: &str) -> Result<String, Failure> {
    let request = SessionRequest {
        command: vec!["screen".into()],
        ..SessionRequest::default()
    };
    remote
        .client
        .post(remote.url(name).segment("sessions"), &request)
        .await
}

fn session_url(remote: &Remote<'_>, name: &str, session: &str) -> Url {
    remote.url(name).segment("sessions").segment(session)
}

/// Returns when the viewer or the machine disconnects.
async fn relay(remote: &Remote<'_>, name: &str, viewer: TcpStream) -> Result<(), Failure> {
    let (session, (mut reader, mut writer)) = (open(remote, name).await?, viewer.into_split());
    let exchange = async |input: Option<String>, close| {
        let (url, body) = (session_url(remote, name, &session), SessionInput { input, close });
        remote.client.post::<SessionOutput>(url, &body).await
    };
    let send = async {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = reader.read(&mut buffer).await {
            while exchange(Some(BASE64_STANDARD.encode(&buffer[..length])), false)
                .await?
                .busy
            {}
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

/// Serves one viewer at a time, until the process is interrupted.
pub async fn offer(remote: &Remote<'_>, ScreenOptions { name, port }: &ScreenOptions) -> Result<(), Failure> {
    let wanted = SocketAddr::from((Ipv4Addr::LOCALHOST, port.unwrap_or(0)));
    let listener = Listener::bind(wanted)
        .await
        .map_err(|error| Failure::io("cannot listen on 127.0.0.1", &error))?;
    let address = listener.address().unwrap_or(wanted);
    // Reports a stopped machine or a missing right before a viewer connects.
    let session = session_url(remote, name, &open(remote, name).await?);
    remote
        .client
        .post::<SessionOutput>(session, &json!({ "close": true }))
        .await?;
    report(remote.global, json!({ "name": name, "address": address }), |_| {
        output::line(format_args!("the screen of vm {name} is at vnc://{address}"));
        output::aside(format_args!(
            "connect with `vncviewer 127.0.0.1::{}`; press Ctrl-C to stop",
            address.port()
        ));
    });
    let (sender, mut viewers) = mpsc::channel(1);
    let relay_all = async {
        let mut next = viewers.recv().await;
        while let Some(viewer) = next {
            let serve = async {
                if let Err(failure) = relay(remote, name, viewer).await {
                    output::aside(format_args!("disconnected the viewer: {}", failure.message));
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
    tokio::join!(listen(listener, address.port(), sender), relay_all);
    Ok(())
}
