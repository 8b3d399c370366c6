//! Reads secrets from standard input, so that they stay out of the process list.

use crate::{Secret, output};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, BufRead, IsTerminal, Read};
use stead_module::{Failure, encoding};

const MAX_BYTES: usize = 4096;

impl Secret {
    /// Reads one line of at most 4 KiB, without a byte order mark or surrounding whitespace. `what` names it in messages.
    pub fn from_stdin(what: &str) -> Result<Self, Failure> {
        let (mut input, mut bytes) = (io::stdin().lock().take(MAX_BYTES as u64 + 1), Vec::new());
        let read = if io::stdin().is_terminal() {
            without_echo(|| {
                output::notice(format_args!("Enter the {what}:"));
                input.read_until(b'\n', &mut bytes)
            })
        } else {
            input.read_to_end(&mut bytes)
        };
        let text = read
            .and_then(|_| encoding::utf8(bytes))
            .map_err(|error| Failure::io(format_args!("cannot read the {what}"), &error))?;
        let line = stead_text::strip_bom(&text).trim();
        if line.lines().count() != 1 || text.len() > MAX_BYTES {
            return Err(Failure::usage(format!(
                "standard input must be the {what}, on one line of at most {MAX_BYTES} bytes"
            )));
        }
        Ok(Self(line.to_owned()))
    }
}

fn without_echo<T>(read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let before = tcgetattr(io::stdin())?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Now, &hidden)?;
    let result = read();
    tcsetattr(io::stdin(), OptionalActions::Now, &before)?;
    result
}
