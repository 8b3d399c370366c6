//! The recent lines of this process, in a bounded buffer. It is global, like the tracing subscriber
//! that fills it.

use crate::search::NodeLogSearch;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fmt::{self, Write};
use std::io;
use std::path::Path;
use stead_runtime::Clock;
use tracing::field::Field;

const MAX_BYTES: usize = 1 << 20;
/// Longer lines are cut.
const MAX_CHARACTERS: usize = 1000;

static BUFFER: Mutex<Buffer> = Mutex::new(Buffer { entries: VecDeque::new(), bytes: 0 });

#[derive(Clone, Copy, PartialEq, PartialOrd, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub(crate) enum Level {
    Debug,
    Info,
    Warn,
    Error,
}

impl Level {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub micros: i64,
    pub level: Level,
    pub text: String,
}

impl Entry {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.text.capacity()
    }
}

struct Buffer {
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl Buffer {
    fn push(&mut self, entry: Entry) {
        self.bytes += entry.bytes();
        self.entries.push_back(entry);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
    }
}

/// Adds an event to this process's recent lines, and drops the oldest ones beyond 1 MiB.
pub fn record(event: &tracing::Event<'_>) {
    let (mut message, mut fields) = (String::new(), String::new());
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(message, "{value:?}"),
            name => write!(fields, " {name}={value:?}"),
        };
    });
    let mut text = String::from_iter(message.chars().chain(fields.chars()).take(MAX_CHARACTERS));
    for (name, value) in stead_runtime::logging::fields() {
        text += &format!(" {name}={value}");
    }
    text.shrink_to_fit();
    let level = match *event.metadata().level() {
        tracing::Level::ERROR => Level::Error,
        tracing::Level::WARN => Level::Warn,
        tracing::Level::INFO => Level::Info,
        _ => Level::Debug,
    };
    let micros = Clock::system().system_micros();
    BUFFER.lock().push(Entry { micros, level, text });
}

/// The latest matching lines, oldest first.
pub(crate) fn search(query: &NodeLogSearch) -> Vec<Entry> {
    let is_match = |entry: &&Entry| {
        entry.micros >= query.since_micros
            && query.level.is_none_or(|level| entry.level >= level)
            && entry.text.to_lowercase().contains(&query.text)
    };
    let buffer = BUFFER.lock();
    let mut found = Vec::from_iter(buffer.entries.iter().rev().filter(is_match).take(query.limit).cloned());
    found.reverse();
    found
}

pub(crate) fn save(path: &Path) -> io::Result<()> {
    let entries = BUFFER.lock().entries.clone();
    match entries.is_empty() {
        true => Ok(()),
        false => stead_module::files::write_private(
            &stead_module::Mirror::NONE,
            path,
            &serde_json::to_vec(&entries)?,
        ),
    }
}

/// Puts the saved lines before the current ones, and deletes the file. A damaged file is ignored.
pub(crate) fn load(path: &Path) {
    let Ok(content) = std::fs::read(path) else {
        return;
    };
    let _ = std::fs::remove_file(path);
    let saved: Vec<Entry> = serde_json::from_slice(&content).unwrap_or_default();
    let mut buffer = BUFFER.lock();
    let current = std::mem::take(&mut buffer.entries);
    buffer.bytes = 0;
    saved.into_iter().chain(current).for_each(|entry| buffer.push(entry));
}
