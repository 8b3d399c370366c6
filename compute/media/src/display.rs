//! Connects a session to a VNC server: a new x11vnc in inetd mode, or an existing server's Unix socket.

use crate::engine::{self, Namespace};
use crate::sessions::Channel;
use crate::shares::{Device, Share};
use crate::{NOT_SHARED, Result, error, failed};
use std::io;
use std::os::fd::OwnedFd;
use stead_module::Host;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

pub const PROGRAMS: &[(&str, &str)] = &[("x11vnc", "x11vnc")];

/// `-noshm` and `-repeat` leave nothing to restore if x11vnc is killed.
const X11VNC_OPTIONS: &str = "-norc -inetd -nopw -safer -nocmds -nolookup -noshm -repeat -clear_keys";

/// Whether the share offers control, or viewing without control.
pub fn offers(share: &Share, wants_control: bool) -> bool {
    match &share.device {
        Device::X11 { control, .. } => *control || !wants_control,
        Device::Vnc { control, .. } if wants_control => control.is_some(),
        Device::Vnc { view, .. } => view.is_some(),
        _ => false,
    }
}

pub async fn serve(host: Host, share: Share, wants_control: bool, channel: Channel) -> Result {
    match (&share.device, wants_control) {
        (Device::X11 { display, xauthority, .. }, _) if offers(&share, wants_control) => {
            let mut command = engine::command("x11vnc", share.run_as.as_deref()).await?;
            command.args(X11VNC_OPTIONS.split(' ')).args(["-display", display]);
            command.args(xauthority.iter().flat_map(|file| ["-auth", file]));
            if !wants_control {
                // The clipboard is not part of the picture.
                command.args(["-viewonly", "-nosel"]);
            }
            run_x11vnc(&host, command, channel).await
        }
        (Device::Vnc { view: Some(path), .. }, false) | (Device::Vnc { control: Some(path), .. }, true) => {
            let stream = UnixStream::connect(path).await;
            let stream = stream.map_err(failed("connect to the VNC server"))?;
            relay(stream, channel).await.map_err(failed("use the VNC server"))
        }
        (_, true) => Err(error(NOT_SHARED, format!("display {} is view-only", share.name))
            .next("connect without --control")),
        (_, false) => Err(error(NOT_SHARED, format!("display {} has no view-only socket", share.name))
            .next("connect with --control")),
    }
}

async fn run_x11vnc(host: &Host, mut command: tokio::process::Command, channel: Channel) -> Result {
    let mut connect = || {
        let (own, engines) = std::os::unix::net::UnixStream::pair()?;
        let engines = OwnedFd::from(engines);
        command.stdin(engines.try_clone()?).stdout(engines);
        own.set_nonblocking(true)?;
        UnixStream::from_std(own)
    };
    let stream = connect().map_err(failed("create a socket"))?;
    let engine = Namespace::new(host).await?.start(host, "x11vnc", command).await?;
    match relay(stream, channel).await {
        Ok(()) => Ok(()),
        Err(_) => Err(engine.disconnected().await),
    }
}

/// Sends nothing until the peer identifies itself as a VNC server. The owner of a socket's directory could
/// replace it with a link to another service, which would trust the node as root.
async fn relay(mut stream: UnixStream, channel: Channel) -> io::Result<()> {
    let mut greeting = [0; 4];
    stream.read_exact(&mut greeting).await?;
    if &greeting != b"RFB " {
        return Err(io::Error::other("the socket belongs to another service"));
    }
    // The queue is empty, and the session holds its receiver.
    let _ = channel.output.try_send(greeting.into());
    channel.relay(stream).await;
    Ok(())
}
