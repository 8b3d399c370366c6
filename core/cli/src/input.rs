//! Reads the documents that commands are given.

use std::io::Read;
use std::path::Path;
use stead_module::{Failure, encoding};

/// Reads UTF-8 text of at most `max_bytes` from a file, or from standard input for `-`. A byte order mark is dropped.
pub fn read_text(file: &Path, max_bytes: usize) -> Result<String, Failure> {
    let is_stdin = file == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { file.display().to_string() };
    let read = || {
        let input: Box<dyn Read> =
            if is_stdin { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(file)?) };
        let mut bytes = Vec::new();
        input.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
        (bytes.len() <= max_bytes).then(|| encoding::utf8(bytes)).transpose()
    };
    match read().map_err(|error| Failure::io(format_args!("cannot read {name}"), &error))? {
        Some(text) => Ok(stead_text::strip_bom(&text).to_owned()),
        None => Err(Failure::usage(format!("{name} exceeds {} KiB", max_bytes >> 10))),
    }
}

/// Parses a `NAME=VALUE` argument.
pub fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
