//! The optional access log, in the combined format of nginx.
//!
//! Requests only append to a bounded buffer. If the disk is slow or full, lines are dropped.

use crate::Server;
use arc_swap::ArcSwap;
use jiff::Timestamp;
use parking_lot::Mutex;
use std::fmt::{self, Display, Write as _};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::client_network;
use stead_mirror_fleet::options::Options;
use stead_runtime::{TaskKind, Threads};

const DEFAULT_BYTES: u64 = 1_000_000_000;
/// The current file and the rotated ones.
const FILES: u64 = 4;
const MAX_BUFFER_BYTES: usize = 4 << 20;
const FLUSH_DELAY: Duration = Duration::from_millis(100);

static WRITER: Threads = Threads::new(1);

/// One request or rsync session.
#[derive(Default)]
pub(crate) struct Entry<'a> {
    pub request: &'a str,
    pub status: u16,
    pub bytes: u64,
    pub referer: &'a [u8],
    pub user_agent: &'a [u8],
}

pub(crate) struct AccessLog {
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    buffer: String,
    /// Whether a task is writing the buffer.
    flushing: bool,
    /// Whether lines were dropped since the last write.
    overflowed: bool,
    /// Suppresses repeated warnings.
    failing: bool,
}

impl Server {
    pub(crate) fn logs_access(&self) -> bool {
        self.options.load().serve.access_log == Some(true)
    }

    /// Queues a line, if the log is enabled.
    pub(crate) fn log_access(&self, client: IpAddr, entry: &Entry) {
        if !self.logs_access() {
            return;
        }
        let options = &self.options.load().serve;
        let client = match options.access_log_anonymize {
            Some(true) => client_network(client).addr(),
            _ => client.to_canonical(),
        };
        let line = entry.line(client, self.runtime.clock.now_micros() / 1_000_000);
        let mut state = self.access_log.state.lock();
        if state.buffer.len() + line.len() > MAX_BUFFER_BYTES {
            state.overflowed = true;
            return;
        }
        state.buffer += &line;
        if !std::mem::replace(&mut state.flushing, true) {
            drop(state);
            let flush = self.access_log.clone().flush(self.options.clone());
            self.runtime.tasks.spawn(TaskKind::Background, "mirror access log", flush);
        }
    }
}

impl AccessLog {
    pub fn new(path: PathBuf) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { path, state })
    }

    /// Runs until the buffer is empty.
    async fn flush(self: Arc<Self>, options: Arc<ArcSwap<Options>>) {
        loop {
            tokio::time::sleep(FLUSH_DELAY).await;
            let (path, lines) = (self.path.clone(), std::mem::take(&mut self.state.lock().buffer));
            let limit = options.load().serve.access_log_size.map_or(DEFAULT_BYTES, |size| size.0);
            let result = WRITER.run(move || append(&path, &lines, limit / FILES)).await;
            let mut state = self.state.lock();
            let overflow =
                std::mem::take(&mut state.overflowed).then(|| io::Error::other("the disk is too slow"));
            let error = result.err().or(overflow);
            let was_failing = std::mem::replace(&mut state.failing, error.is_some());
            if let Some(error) = error.filter(|_| !was_failing) {
                tracing::warn!(%error, path = %self.path.display(), "dropping lines of the access log");
            }
            state.flushing = !state.buffer.is_empty();
            if !state.flushing {
                return;
            }
        }
    }
}

/// Appends whole lines, and rotates before a file would exceed `limit` bytes.
fn append(path: &Path, mut lines: &str, limit: u64) -> io::Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    while !lines.is_empty() {
        let mut file = File::options().append(true).create(true).mode(0o640).open(path)?;
        let length = file.metadata()?.len();
        let room = limit.saturating_sub(length).min(lines.len() as u64) as usize;
        match lines[..room].rfind('\n') {
            Some(end) => {
                let (now, later) = lines.split_at(end + 1);
                // A partial line would corrupt the next one.
                file.write_all(now.as_bytes()).inspect_err(|_| drop(file.set_len(length)))?;
                lines = later;
            }
            None if length == 0 => return Err(io::Error::other("a line exceeds serve.access_log_size")),
            None => rotate(path)?,
        }
    }
    Ok(())
}

fn rotate(path: &Path) -> io::Result<()> {
    let name = |age| match age {
        0 => path.to_owned(),
        _ => path.with_extension(format!("log.{age}")),
    };
    (1..FILES).rev().try_for_each(|age| match fs::rename(name(age - 1), name(age)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    })
}

impl Entry<'_> {
    /// The result is ASCII.
    fn line(&self, client: IpAddr, unix_time: i64) -> String {
        let time = Timestamp::from_second(unix_time).unwrap_or(Timestamp::UNIX_EPOCH);
        format!(
            "{client} - - [{} +0000] \"{}\" {} {} \"{}\" \"{}\"\n",
            time.strftime("%d/%b/%Y:%H:%M:%S"),
            Escaped(self.request.as_bytes()),
            self.status,
            self.bytes,
            Escaped(self.referer),
            Escaped(self.user_agent)
        )
    }
}

/// Client text that cannot end its field or its line.
struct Escaped<'a>(&'a [u8]);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_char('-');
        }
        self.0.iter().try_for_each(|byte| match byte {
            b'"' | b'\\' | ..b' ' | 0x7f.. => write!(f, "\\x{byte:02X}"),
            _ => f.write_char(char::from(*byte)),
        })
    }
}
