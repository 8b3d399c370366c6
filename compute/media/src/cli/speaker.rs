//! `stead speaker`.

use super::play::{PlayOptions, play};
use super::{Remote, ShareOptions};
use crate::shares::{Device, SpeakerVolume};
use clap::Subcommand;
use serde_json::json;
use stead_cli::output;
use stead_module::Failure;

#[derive(Subcommand)]
pub enum Action {
    /// Share a node's sound output, or change a share
    #[command(after_help = "Examples:
  stead speaker share kitchen --node attic
  stead speaker share hall --node nas --soundcard plughw:CARD=USB
  stead speaker share desk --node laptop --pulse --run-as ana")]
    Share {
        #[command(flatten)]
        options: ShareOptions,
        /// A device from `snapclient --list` [default: the default device]
        #[arg(long, value_name = "NAME")]
        soundcard: Option<String>,
        /// Use the account's PulseAudio or PipeWire instead of ALSA
        #[arg(long, requires = "run_as")]
        pulse: bool,
        /// Write raw samples to this file or named pipe on the node
        #[arg(long, value_name = "PATH", conflicts_with_all = ["soundcard", "pulse"])]
        file: Option<String>,
    },
    /// Stop sharing a speaker, and end its playback
    #[command(after_help = "Example:\n  stead speaker unshare kitchen")]
    Unshare {
        /// The speaker
        name: String,
    },
    /// List the speakers that you may use
    #[command(after_help = "Example:\n  stead speaker list")]
    List,
    /// Play a WAV file or standard input on one or more speakers, in sync
    #[command(after_help = "Examples:
  stead speaker play kitchen,hall song.wav --volume 40
  ffmpeg -i song.mp3 -f wav - | stead speaker play kitchen -
  stead speaker play kitchen /run/mpd/fifo --raw 44100:16:2")]
    Play(PlayOptions),
    /// Set a speaker's volume, also during a playback
    #[command(after_help = "Example:\n  stead speaker volume kitchen 40")]
    Volume {
        /// The speaker
        name: String,
        /// From 0 to 100
        #[arg(value_parser = clap::value_parser!(u8).range(..=100))]
        percent: u8,
    },
}

pub(super) async fn set_volume(remote: &Remote<'_>, name: &str, percent: u8) -> Result<(), Failure> {
    remote.client.put(remote.url(name).segment("volume"), &SpeakerVolume { percent }).await
}

pub(super) async fn run(remote: &Remote<'_>, action: Action) -> Result<(), Failure> {
    match action {
        Action::Share { options, soundcard, pulse, file } => {
            let device = match file {
                Some(path) => Device::File { path },
                None if pulse => Device::Pulse { soundcard },
                None => Device::Alsa { soundcard },
            };
            remote.share(options, device).await?;
        }
        Action::Unshare { name } => remote.unshare(&name).await?,
        Action::List => remote.list().await?,
        Action::Play(options) => play(remote, options).await?,
        Action::Volume { name, percent } => {
            set_volume(remote, &name, percent).await?;
            output::report(remote.global, json!({ "name": name, "volume": percent }), |_| {
                output::line(format_args!("Set the volume of {name} to {percent}%."));
            });
        }
    }
    Ok(())
}
