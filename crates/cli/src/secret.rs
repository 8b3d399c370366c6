//! Reads secrets from standard input, so that they stay out of the process list.

use crate::{Secret, output};
use std::io::{self, BufRead, IsTerminal, Read};
use stead_module::{Failure, encoding};

const MAX_BYTES: usize = 4096;

impl Secret {
    /// Reads one line of at most 4 KiB, without a byte order mark or surrounding whitespace. `what` names it in messages.
    pub fn from_stdin(what: &str) -> Result<Self, Failure> {
        let (mut input, mut bytes) = (io::stdin().lock().take(MAX_BYTES as u64 + 1), Vec::new());
        let read = if io::stdin().is_terminal() {
            output::aside(format_args!("Enter the {what} (it will be visible):"));
            input.read_until(b'\n', &mut bytes)
        } else {
            input.read_to_end(&mut bytes)
        };
        let text = read
            .and_then(|_| encoding::utf8(bytes))
            .map_err(|error| Failure::io(format_args!("cannot read the {what}"), &error))?;
        let line = text.trim_start_matches('\u{feff}').trim();
        if line.lines().count() != 1 || text.len() > MAX_BYTES {
            return Err(Failure::usage(format!(
                "standard input must be the {what}, on one line of at most {MAX_BYTES} bytes"
            )));
        }
        Ok(Self(line.to_owned()))
    }
}
