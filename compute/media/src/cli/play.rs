//! `stead speaker play`.

use super::Remote;
use super::speaker::set_volume;
use crate::wav::{self, AudioFormat};
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use serde_json::json;
use std::cell::Cell;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use stead_cli::signals::StopSignals;
use stead_cli::{output, progress};
use stead_module::Failure;
use stead_module::text::duration;
use stead_runtime::{TaskKind, Tasks};
use stead_scheduler::api::{SessionInput, SessionOutput};
use tokio::sync::mpsc;

/// A sixth of a second of CD audio.
const CHUNK_BYTES: usize = 32 << 10;

#[derive(Args)]
pub struct PlayOptions {
    /// The speakers, separated by commas
    speakers: String,
    /// A WAV file with 16-bit samples, or - for standard input
    file: PathBuf,
    /// The input is raw little-endian PCM, such as 44100:16:2
    #[arg(long, value_name = "RATE:BITS:CHANNELS")]
    raw: Option<String>,
    /// Set the speakers' volume first, from 0 to 100
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    volume: Option<u8>,
}

/// Returns the format and the samples.
fn open(file: &Path, raw: Option<&str>) -> Result<(AudioFormat, impl Read + Send + use<>), Failure> {
    let raw = raw.map(AudioFormat::parse).transpose()?;
    let mut input: Box<dyn Read + Send> = match file == Path::new("-") {
        true if io::stdin().is_terminal() => return Err(Failure::usage("standard input is a terminal")),
        true => Box::new(io::stdin()),
        false => {
            let failed = |cause| Failure::io(format_args!("cannot open {}", file.display()), &cause);
            Box::new(std::fs::File::open(file).map_err(failed)?)
        }
    };
    let (format, length) = match raw {
        Some(format) => (format, None),
        None => wav::read_header(&mut input)?,
    };
    Ok((format, input.take(length.unwrap_or(u64::MAX))))
}

/// Reads on a thread of its own, because a read from a silent pipe cannot be cancelled.
fn read_chunks(mut input: impl Read + Send + 'static) -> io::Result<mpsc::Receiver<io::Result<Vec<u8>>>> {
    let (sender, chunks) = mpsc::channel(4);
    Tasks::new().thread(TaskKind::Background, "audio input", move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let chunk = match input.read(&mut buffer) {
                Ok(0) => return,
                Err(cause) if cause.kind() == io::ErrorKind::Interrupted => continue,
                result => result.map(|length| buffer[..length].to_vec()),
            };
            if sender.blocking_send(chunk).is_err() {
                return;
            }
        }
    })?;
    Ok(chunks)
}

pub(super) async fn play(remote: &Remote<'_>, options: PlayOptions) -> Result<(), Failure> {
    let PlayOptions { speakers, file, raw, volume } = options;
    let (format, input) = stead_runtime::blocking(move || open(&file, raw.as_deref())).await?;
    let unreadable = |cause| Failure::io("cannot read the audio", &cause);
    let mut chunks = read_chunks(input).map_err(unreadable)?;
    let mut signals = StopSignals::listen()?;
    let sessions = remote.url(&speakers).segment("sessions");
    let session: String = remote.client.post(sessions.clone(), &format).await?;
    let exchange = async |input: Option<&[u8]>, close| {
        let (url, input) =
            (sessions.clone().segment(&session), input.map(|bytes| BASE64_STANDARD.encode(bytes)));
        remote.client.post::<SessionOutput>(url, &SessionInput { input, close }).await
    };
    let (spinner, sent) = (progress::spinner("Playing", remote.global.json), Cell::new(0));
    let send = async {
        // Only now, so that a busy speaker keeps its volume.
        if let Some(percent) = volume {
            for name in speakers.split(',') {
                set_volume(remote, name, percent).await?;
            }
        }
        let mut batch = Vec::new();
        while chunks.recv_many(&mut batch, 4).await > 0 {
            let bytes = io::Result::<Vec<_>>::from_iter(batch.drain(..)).map_err(unreadable)?.concat();
            while exchange(Some(&bytes), false).await?.busy {}
            sent.set(sent.get() + bytes.len() as u64);
            progress::message(&spinner, &duration(sent.get() / format.bytes_per_second() as u64));
        }
        while exchange(Some(&[]), false).await?.busy {}
        std::future::pending().await
    };
    // This also keeps the session open while the input pauses.
    let wait = async {
        while exchange(None, false).await?.exit.is_none() {}
        Ok(true)
    };
    let finished: Result<bool, Failure> = tokio::select! {
        result = send => result,
        result = wait => result,
        _ = signals.next() => Ok(false),
    };
    spinner.finish_and_clear();
    // It may have ended already, and otherwise expires.
    let _ = exchange(None, true).await;
    let (finished, seconds) = (finished?, sent.get() as f64 / format.bytes_per_second() as f64);
    output::report(remote.global, json!({ "finished": finished, "seconds": seconds }), |_| match finished {
        true => output::line(format_args!("Played {seconds:.1} s on {speakers}.")),
        false => output::line("Stopped."),
    });
    Ok(())
}
