//! Extracts the text of one object, in a child process unless it is plain text.

use futures::StreamExt;
use rustix::process::{Pid, Signal, kill_process_group};
use std::error::Error;
use stead_documents::Format;
use stead_documents::{self as documents, Extraction, Kind, Options};
use stead_objects::ObjectBody;
use stead_runtime::blocking;
use tokio::io::AsyncWriteExt;

/// Says nothing about the file, so another attempt may succeed.
pub type ReadError = Box<dyn Error + Send + Sync>;

/// Ends a child process and the programs that it runs, when its result is no longer wanted.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.0.map(|leader| kill_process_group(leader, Signal::KILL)) {
            tracing::debug!(%error, "the extraction has already ended");
        }
    }
}

pub async fn read(kind: Kind, mut body: ObjectBody, options: Options) -> Result<Extraction, ReadError> {
    if kind == Kind::Document(Format::Text) {
        let bytes = body.into_bytes().await?;
        return Ok(blocking(move || documents::read(kind, bytes.into(), &options)).await);
    }
    let mut command = tokio::process::Command::from(documents::command(kind, body.remaining(), &options));
    let mut process = command.kill_on_drop(true).spawn()?;
    let mut group = Group(process.id().and_then(|id| Pid::from_raw(id.cast_signed())));
    let mut input = process.stdin.take().ok_or("the process has no input")?;
    while let Some(bytes) = body.next().await {
        input.write_all(&bytes?).await?;
    }
    drop((input, body));
    let output = process.wait_with_output().await?;
    // The id may now belong to another process.
    group.0 = None;
    Ok(blocking(move || documents::outcome(output)).await?)
}
