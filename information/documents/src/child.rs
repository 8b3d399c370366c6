//! Extraction in a process of its own, under limits, so that a hostile file cannot harm the node.

use crate::Format;
use crate::kind::Kind;
use crate::process;
use crate::reader::Options;
use std::io;
use std::process::{Command, ExitCode, Output};

/// Extracts text if the program was started for that. A program that indexes documents must call this first
/// in `main`.
pub fn run_if_requested() -> Option<ExitCode> {
    process::run_if_requested()
}

/// The command that extracts a file of `size` bytes. It reads all input before it prints anything.
pub fn command(format: Format, size: u64) -> Command {
    process::command(Kind::Document(format), size, &Options::default())
}

/// The result of [`extract`](crate::extract) in a finished process. The outer error says nothing about the
/// file, so the caller should retry.
pub fn outcome(output: Output) -> io::Result<Result<String, String>> {
    Ok(process::outcome(output)?.into_text())
}
