//! Runs snapserver for one playback: feeds it the samples, and connects it to each speaker's client.

use crate::engine::{self, Namespace, RETRY};
use crate::rpc::Work;
use crate::sessions::{CHECK_INTERVAL, Channel, Owner};
use crate::shares::{Share, Shares};
use crate::speaker::STREAM_PORT;
use crate::wav::AudioFormat;
use crate::{ENDED, Media, Result, error, failed};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::try_join_all;
use serde_json::{Value, json};
use std::io;
use std::sync::Arc;
use stead_module::api::ApiError;
use stead_runtime::TaskKind;
use stead_scheduler::api::SessionInput;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Snapcast's default port for JSON-RPC.
const CONTROL_PORT: u16 = 1705;
/// The time from reading a sample to playing it on all speakers.
const BUFFER_MS: usize = 1000;
/// Extra silence at the end, for the buffers of the sound cards.
const MARGIN_MS: usize = 500;
/// A whole number of frames in every format.
const SILENCE: [u8; 4096] = [0; 4096];

pub async fn serve(
    media: Arc<Media>,
    mut owner: Owner,
    speakers: Vec<Share>,
    format: AudioFormat,
    channel: Channel,
) -> Result {
    let (host, Channel { input, started, .. }) = (&media.host, channel);
    // No request of a client has this binding.
    owner.binding = hex::encode(host.context().rng.bytes::<16>());
    // Otherwise snapserver shares its state with the machine's own Snapcast service.
    let directory = tempfile::tempdir().map_err(failed("create a temporary directory"))?;
    let (samples, source) = pipe::pipe().map_err(failed("create a pipe"))?;
    let mut command = engine::command("snapserver", None).await?;
    let AudioFormat { rate, channels } = format;
    command
        .args(["--config=/dev/null", "--http.enabled=false", "--logging.sink=stderr"])
        .args(["--server.threads=0", "--stream.codec=pcm"])
        .arg(format!("--stream.buffer={BUFFER_MS}"))
        .arg(format!("--stream.sampleformat={rate}:16:{channels}"))
        .arg("--stream.source=pipe:///proc/self/fd/0?name=stead&mode=read")
        .arg(format!("--server.datadir={}", directory.path().display()))
        // Keeps Avahi from announcing ports that cannot be reached.
        .env("DBUS_SYSTEM_BUS_ADDRESS", "unix:path=/dev/null")
        .stdin(source.into_blocking_fd().map_err(failed("create a pipe"))?);
    let namespace = Namespace::new(host).await?;
    let engine = namespace.start(host, "snapserver", command).await?;
    let relays = speakers.iter().map(|speaker| async {
        relay(&media, &namespace, &owner, speaker).await.map_err(|mut error| {
            error.body.detail.insert_str(0, &format!("cannot play on {}: ", speaker.name));
            error
        })
    });
    let volumes = async {
        let mut volumes = vec![None; speakers.len()];
        update_volumes(&media, &namespace, &speakers, &mut volumes).await?;
        started.report();
        loop {
            sleep(CHECK_INTERVAL).await;
            update_volumes(&media, &namespace, &speakers, &mut volumes).await?;
        }
    };
    let result = tokio::select! {
        reason = engine.exited() => return Err(reason),
        result = try_join_all(relays) => result.map(drop),
        result = volumes => result,
        result = feed(input, samples, format) => result.map_err(failed("write to snapserver")),
    };
    match result {
        Ok(()) => Ok(()),
        Err(symptom) => Err(engine.exit_or(symptom).await),
    }
}

/// Returns when the last sample has been played. snapserver reads in real time, which paces the writes.
async fn feed(
    mut input: mpsc::Receiver<Vec<u8>>,
    mut pipe: pipe::Sender,
    format: AudioFormat,
) -> io::Result<()> {
    // Clients skip samples while they synchronize with a stream that has just started.
    while input.is_empty() {
        pipe.write_all(&SILENCE).await?;
    }
    let mut pending = Vec::new();
    while let Some(bytes) = input.recv().await.filter(|bytes| !bytes.is_empty()) {
        pending.extend(bytes);
        // snapserver fills gaps with silence, which must not split a frame.
        let length = pending.len() - pending.len() % format.frame_bytes();
        pipe.write_all(&pending[..length]).await?;
        pending.drain(..length);
    }
    let buffered = format.bytes_per_second() * (BUFFER_MS + MARGIN_MS) / 1000;
    for _ in 0..(rustix::pipe::fcntl_getpipe_size(&pipe)? + buffered).div_ceil(SILENCE.len()) {
        pipe.write_all(&SILENCE).await?;
    }
    Ok(())
}

/// A session on a speaker's node, which is closed when this is dropped.
struct Remote<'a> {
    media: &'a Arc<Media>,
    speaker: &'a Share,
    binding: &'a str,
    id: String,
}

impl Drop for Remote<'_> {
    fn drop(&mut self) {
        let (media, node) = (self.media.clone(), self.speaker.node.clone());
        let (binding, id) = (self.binding.to_owned(), self.id.clone());
        self.media.host.tasks().spawn(TaskKind::Background, "release speaker", async move {
            let close = SessionInput { input: None, close: true };
            // If this fails, the session expires.
            let _ = media.exchange_on(&node, &binding, &id, close).await;
        });
    }
}

/// Carries the connection between the server and a speaker's client. Returns only with an error.
async fn relay(media: &Arc<Media>, namespace: &Namespace, owner: &Owner, speaker: &Share) -> Result {
    let failed = failed("reach snapserver");
    let (mut reader, mut writer) = namespace.connect(STREAM_PORT).await.map_err(&failed)?.into_split();
    let (node, work) = (&speaker.node, Work::Speaker(speaker.clone()));
    let remote = Remote {
        media,
        speaker,
        binding: &owner.binding,
        id: media.open_on(node, owner.clone(), work).await?,
    };
    let exchange =
        |input| media.exchange_on(node, remote.binding, &remote.id, SessionInput { input, close: false });
    let send = async {
        let mut buffer = vec![0; 64 << 10];
        while let length @ 1.. = reader.read(&mut buffer).await.map_err(&failed)? {
            while exchange(Some(BASE64_STANDARD.encode(&buffer[..length]))).await?.busy {}
        }
        Ok::<_, ApiError>(())
    };
    let receive = async {
        loop {
            let response = exchange(None).await?;
            let bytes = BASE64_STANDARD.decode(&response.output[0]).unwrap_or_default();
            writer.write_all(&bytes).await.map_err(&failed)?;
            if response.exit.is_some() {
                return Ok::<_, ApiError>(());
            }
        }
    };
    tokio::select! {
        result = send => result?,
        result = receive => result?,
    }
    Err(error(ENDED, "Snapcast closed the connection"))
}

/// Applies the volumes that differ from `applied`. It waits for clients that have not connected yet.
async fn update_volumes(
    media: &Media,
    namespace: &Namespace,
    speakers: &[Share],
    applied: &mut [Option<u8>],
) -> Result {
    for (speaker, applied) in speakers.iter().zip(applied) {
        let percent = Shares::read(&media.host)?.volume(speaker)?;
        if applied.replace(percent) != Some(percent) {
            let failed = failed("set the volume");
            while !set_volume(namespace, &speaker.name, percent).await.map_err(&failed)? {
                sleep(RETRY).await;
            }
        }
    }
    Ok(())
}

/// Returns whether the server knows the client.
async fn set_volume(namespace: &Namespace, client: &str, percent: u8) -> io::Result<bool> {
    let params = json!({ "id": client, "volume": { "muted": false, "percent": percent } });
    let request = json!({ "jsonrpc": "2.0", "id": 1, "method": "Client.SetVolume", "params": params });
    let mut stream = namespace.connect(CONTROL_PORT).await?;
    stream.write_all(format!("{request}\n").as_bytes()).await?;
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines.next_line().await? {
        // Notifications have no id.
        let message: Value = serde_json::from_str(&line)?;
        if message["id"] == 1 {
            return Ok(message.get("result").is_some());
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
