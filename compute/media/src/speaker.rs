//! Runs snapclient for one speaker. The session carries its connection to the Snapcast server.

use crate::engine::{self, Namespace};
use crate::sessions::Channel;
use crate::shares::{Device, Share};
use crate::{Result, failed};
use stead_module::Host;
use stead_module::api::ApiError;

pub const PROGRAMS: &[(&str, &str)] = &[("snapclient", "snapclient"), ("snapserver", "snapserver")];
/// Snapcast's default port for clients.
pub const STREAM_PORT: u16 = 1704;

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
    let (stream, _) = tokio::select! {
        accepted = listener.accept() => accepted.map_err(&failed)?,
        reason = engine.exited() => return Err(reason),
    };
    // The clocks are synchronized over this connection.
    stream.set_nodelay(true).map_err(&failed)?;
    channel.relay(stream).await;
    Err(engine.disconnected().await)
}
