//! Runs snapclient for one speaker. The session carries its connection to the Snapcast server.

use crate::engine::{self, Namespace};
use crate::sessions::Channel;
use crate::shares::{Device, Share};
use crate::{Result, failed};
use std::time::Duration;
use stead_module::Host;
use stead_module::api::ApiError;

pub const PROGRAMS: &[(&str, &str)] = &[("snapclient", "snapclient"), ("snapserver", "snapserver")];
/// Snapcast's default port for clients.
pub const STREAM_PORT: u16 = 1704;
const FILE_POLL: Duration = Duration::from_millis(100);

pub async fn serve(host: Host, share: Share, channel: Channel) -> Result {
    let mut command = engine::command("snapclient", share.run_as.as_deref()).await?;
    command.args(["--host=127.0.0.1", "--logsink=stderr", "--hostID", &share.name]);
    let (player, soundcard) = match &share.device {
        Device::Alsa { soundcard } => ("alsa".to_owned(), soundcard),
        Device::Pulse { soundcard } => ("pulse".to_owned(), soundcard),
        Device::File { path } => (format!("file:filename={path}"), &None),
        Device::X11 { .. } | Device::Vnc { .. } => return Err(ApiError::invalid("not a speaker")),
    };
    command.arg(format!("--player={player}"));
    command.args(soundcard.iter().map(|name| format!("--soundcard={name}")));
    let (namespace, failed) = (Namespace::new(&host).await?, failed("connect to snapclient"));
    let listener = namespace.listen(STREAM_PORT).await.map_err(&failed)?;
    let engine = namespace.start(&host, "snapclient", command).await?;
    let explain = |reason: ApiError| match &share.device {
        Device::File { path } => reason.next(format!("check that the share's account can write {path}")),
        _ => reason,
    };
    let (stream, _) = tokio::select! {
        accepted = listener.accept() => accepted.map_err(&failed)?,
        reason = engine.exited() => return Err(explain(reason)),
    };
    // The clocks are synchronized over this connection.
    stream.set_nodelay(true).map_err(&failed)?;
    tokio::select! {
        () = channel.relay(stream) => Err(explain(engine.disconnected().await)),
        problem = output_failure(&share) => Err(problem),
    }
}

/// Returns when the disk of a speaker's file is full.
async fn output_failure(share: &Share) -> ApiError {
    if !matches!(share.device, Device::File { .. }) {
        return std::future::pending().await;
    }
    loop {
        tokio::time::sleep(FILE_POLL).await;
        if let Err(problem) = crate::monitor::check(share) {
            return problem;
        }
    }
}
