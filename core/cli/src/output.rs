//! Command output: aligned tables for people, and JSON for programs.
//!
//! All text is escaped here, so no caller can send control sequences to a terminal.

mod escape;

pub use escape::{escape, escape_line};
pub use stead_module::text::{count, duration, moment, size};

use serde_json::{Map, Value};
use std::cell::Cell;
use std::io::{self, IsTerminal, Write};

thread_local! {
    /// Fields for the next JSON document. A command's future is not `Send`, so it stays on one thread.
    static EXTRA_FIELDS: Cell<Vec<(&'static str, Value)>> = const { Cell::new(Vec::new()) };
}

/// Whether standard output is a terminal.
pub fn is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// Writes to standard output. If the pipe is closed, as by `| head`, the process exits successfully.
pub fn print(text: &str) {
    write(&escape(text));
}

/// Prints a stored document: byte for byte into a pipe or file, escaped on a terminal.
pub fn document(text: &str) {
    if is_terminal() { print(text) } else { write(text) }
}

fn write(text: &str) {
    let mut out = io::stdout().lock();
    let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    if let Err(e) = written
        && e.kind() == io::ErrorKind::BrokenPipe
    {
        std::process::exit(0);
    }
}

/// As [`print`], with a line feed.
pub fn line(text: impl std::fmt::Display) {
    print(&format!("{text}\n"));
}

/// Writes a line to standard error. A write error is ignored, because it could not be reported.
pub fn notice(text: impl std::fmt::Display) {
    let _ = writeln!(io::stderr().lock(), "{}", escape(&text.to_string()));
}

/// Notes that a result may lack archived events.
pub fn note_log_start(local_start: Option<u64>) {
    if let Some(start) = local_start {
        notice(format_args!(
            "The local log starts at position {start}. Of earlier events, it has only those that are still needed; \
             see `stead log archive`."
        ));
    }
}

/// Prints a value as one line of JSON.
pub fn json(value: &impl serde::Serialize) {
    let text = serde_json::to_string(value).and_then(with_extra_fields);
    line(text.unwrap_or_else(|e| format!("{{\"error\":\"{e}\"}}")));
}

/// Adds fields to the next document that [`json`] prints, which must be an object.
pub(crate) fn extend_next_json(fields: Vec<(&'static str, Value)>) {
    EXTRA_FIELDS.set(fields);
}

fn with_extra_fields(text: String) -> serde_json::Result<String> {
    let fields = EXTRA_FIELDS.take();
    if fields.is_empty() {
        return Ok(text);
    }
    let mut document: Map<String, Value> = serde_json::from_str(&text)?;
    document.extend(fields.into_iter().map(|(name, value)| (name.to_owned(), value)));
    serde_json::to_string(&document)
}

/// The alignment of a column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Align {
    /// Text.
    Left,
    /// Numbers.
    Right,
}

/// A table with aligned columns. An empty table prints a message on a terminal, and nothing elsewhere.
pub struct Table {
    columns: Vec<(&'static str, Align)>,
    rows: Vec<Vec<String>>,
    /// The message for an empty table.
    empty_message: &'static str,
    /// Whether an earlier page has printed the heading.
    heading_printed: bool,
}

impl Table {
    /// Creates an empty table.
    pub fn new(columns: &[(&'static str, Align)]) -> Self {
        Self { columns: columns.to_vec(), rows: Vec::new(), empty_message: "", heading_printed: false }
    }

    /// Sets the message that an empty table prints on a terminal.
    pub fn or(mut self, message: &'static str) -> Self {
        self.empty_message = message;
        self
    }

    /// Adds a row, with one cell per column.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().map(|cell| escape_line(&cell)).collect());
    }

    /// Prints and drops the buffered rows, so that a long listing does not stay in memory.
    pub fn page(&mut self) {
        if !self.rows.is_empty() {
            print(&self.render(false));
            self.heading_printed = true;
            self.rows.clear();
        }
    }

    /// Prints the remaining rows.
    pub fn print(&self) {
        print(&self.render(is_terminal()));
    }

    fn render(&self, terminal: bool) -> String {
        if self.rows.is_empty() {
            return match self.empty_message {
                message if terminal && !self.heading_printed && !message.is_empty() => format!("{message}\n"),
                _ => String::new(),
            };
        }
        let mut widths: Vec<usize> = self.columns.iter().map(|(name, _)| name.chars().count()).collect();
        for row in &self.rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = (*width).max(cell.chars().count());
            }
        }
        let mut text = String::new();
        let named = self.columns.iter().any(|(name, _)| !name.is_empty());
        if named && !self.heading_printed {
            let names: Vec<String> = self.columns.iter().map(|(name, _)| (*name).to_owned()).collect();
            self.push(&mut text, &widths, &names);
        }
        for row in &self.rows {
            self.push(&mut text, &widths, row);
        }
        text
    }

    fn push(&self, text: &mut String, widths: &[usize], cells: &[String]) {
        let mut written = String::new();
        for ((cell, width), (_, align)) in cells.iter().zip(widths).zip(&self.columns) {
            let gap = " ".repeat(width.saturating_sub(cell.chars().count()));
            if !written.is_empty() {
                written.push_str("  ");
            }
            match align {
                Align::Left => written.extend([cell.as_str(), &gap]),
                Align::Right => written.extend([gap.as_str(), cell]),
            }
        }
        text.push_str(written.trim_end());
        text.push('\n');
    }
}

/// Prints a value as JSON if `--json` was given, and otherwise with `text`.
pub fn report<T: serde::Serialize>(global: &crate::Global, value: T, text: impl FnOnce(T)) {
    match global.json {
        true => json(&value),
        false => text(value),
    }
}

/// Prints left-aligned rows, or `none` on a terminal if there are no rows.
pub fn table(headings: &[&'static str], none: &'static str, rows: impl IntoIterator<Item = Vec<String>>) {
    let columns = Vec::from_iter(headings.iter().map(|heading| (*heading, Align::Left)));
    let mut table = Table::new(&columns).or(none);
    rows.into_iter().for_each(|row| table.row(row));
    table.print();
}

/// Names the `count` files that a restore has closed, given the first paths, and says how to reopen them.
pub fn describe_closed(count: u64, paths: &[String]) -> String {
    const MAX_NAMED: usize = 10;
    let named = &paths[..paths.len().min(MAX_NAMED)];
    let more = match count.saturating_sub(named.len() as u64) {
        0 => String::new(),
        rest => format!(" and {rest} more"),
    };

    format!(
        "restored with narrower permissions, so that nobody gains access: {}{more}; \
         `stead reopen PATH` gives a file or folder its saved permissions",
        escape_line(&named.join(", "))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_and_nothing_trails() {
        let mut table = Table::new(&[("NAME", Align::Left), ("SIZE", Align::Right), ("NOTE", Align::Left)]);
        table.row(["a".into(), "10 B".into(), String::new()]);
        table.row(["long".into(), "1.5 MiB".into(), "x".into()]);
        for terminal in [false, true] {
            assert_eq!(table.render(terminal), "NAME     SIZE  NOTE\na        10 B\nlong  1.5 MiB  x\n");
        }
        (table.heading_printed, table.rows) = (true, Vec::new());
        table.row(["b".into(), "1 B".into(), String::new()]);
        assert_eq!(table.render(true), "b      1 B\n", "one heading for all pages");
    }

    #[test]
    fn an_empty_table_prints_its_message_only_on_a_terminal() {
        let table = Table::new(&[("NAME", Align::Left)]).or("none yet");
        assert_eq!(table.render(true), "none yet\n");
        assert_eq!(table.render(false), "");
    }

    #[test]
    fn sizes_and_durations_read_well() {
        assert_eq!(size(1023), "1023 B");
        assert_eq!(size(1536 * 1024), "1.5 MiB");
        assert_eq!(duration(3 * 86_400 + 4 * 3600 + 5), "3 d 4 h");
        assert_eq!(duration(61), "1 min 1 s");
        assert_eq!(count(1, "object"), "1 object");
        assert_eq!(count(0, "object"), "0 objects");
    }
}
