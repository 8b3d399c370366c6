//! Structured logs on standard error: for people on a terminal, one JSON object a line otherwise.
//!
//! Never: writes a secret; nothing that holds one implements a form that could be logged.

use crate::failure::Failure;
use crate::output;
use std::io::{self, IsTerminal, Write};
use stead_runtime::Clock;
use stead_runtime::logging::{self, RateLimit};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::format::debug_fn;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

/// The default log filter for commands other than those that use [`node`].
pub const COMMAND: &str = "error,openraft=off,stead_mirror_=info";

/// What `up` logs where nobody says otherwise. `s3s` would log every refused request as an error, and
/// `rmcp` three lines for each request.
pub fn node() -> String {
    format!("info,{},s3s=off,rmcp=error", stead_cluster::LOG)
}

/// Starts logging. `filter` is `--log`; without it `RUST_LOG` is used, then `default`.
pub fn start(filter: Option<&str>, default: &str) -> Result<(), Failure> {
    let from_environment = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty());
    let text = filter.or(from_environment.as_deref()).unwrap_or(default);
    let filter =
        EnvFilter::try_new(text).map_err(|e| Failure::usage(format!("invalid log filter {text:?}: {e}")))?;
    let terminal = std::io::stderr().is_terminal();
    let builder = tracing_subscriber::fmt()
        // It would report a full standard error with `eprintln!`, which then panics.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(move || Stderr { terminal });
    let limited = Limited(RateLimit::default(), Clock::system());
    if terminal {
        // Escape each field rather than the whole line, to keep the level's color.
        let fields = debug_fn(|writer, field, value| {
            let value = output::escape_line(&format!("{value:?}"));
            match field.name() {
                "message" => write!(writer, "{value}"),
                name => write!(writer, "{name}={value}"),
            }
        });
        builder
            .with_ansi(true)
            .with_target(false)
            .fmt_fields(fields.delimited(" "))
            .finish()
            .with(Searchable)
            .with(limited)
            .init();
    } else {
        builder
            .json()
            .flatten_event(true)
            .with_current_span(false)
            .with_span_list(false)
            .finish()
            .with(Searchable)
            .with(limited)
            .init();
    }
    Ok(())
}

/// Keeps the recent events for `stead logs`.
struct Searchable;

impl<S: tracing::Subscriber> Layer<S> for Searchable {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        stead_log_search::record(event);
    }
}

/// Drops the events beyond the rate limit, for all other layers.
struct Limited(RateLimit, Clock);

impl<S: tracing::Subscriber> Layer<S> for Limited {
    fn event_enabled(&self, event: &tracing::Event<'_>, _: Context<'_, S>) -> bool {
        self.0.admit(event.metadata(), self.1.instant())
    }
}

/// Adds [`logging::fields`] to each record. Each write is one whole record.
struct Stderr {
    terminal: bool,
}

impl Write for Stderr {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let mut line = String::from_utf8_lossy(record).into_owned();
        for (name, value) in logging::fields() {
            if self.terminal {
                line.insert_str(line.trim_end().len(), &format!(" {name}={value}"));
            } else if let Some(end) = line.rfind('}') {
                line.insert_str(end, &format!(",\"{name}\":{value}"));
            }
        }
        if self.terminal {
            io::stderr().write_all(line.as_bytes())?;
        } else {
            // JSON allows some controls in strings, but log files are read on terminals too.
            io::stderr().write_all(output::escape(&line).as_bytes())?;
        }
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
