//! Names the invisible or look-alike character in an argument that made a command fail.

use clap::error::ErrorKind;
use stead_cluster::Ticket;
use stead_module::codes::characters::{describe, is_invisible};
use stead_module::failure::{Failure, USAGE};

/// The hint for a command line that clap rejected.
pub fn for_parse_error(error: &clap::Error) -> Option<String> {
    let message = error.to_string();
    // The shell does not split words at a no-break space, so an argument appears to be missing.
    let missing = error.kind() == ErrorKind::MissingRequiredArgument;
    find(|_, character| message.contains(character) || missing && character.is_whitespace())
}

/// Adds the hint to the next step of a failed command.
pub fn add_to(mut failure: Failure) -> Failure {
    let (message, usage) = (&failure.message, failure.exit == USAGE);
    let hint = find(|argument, character| {
        let quoted = message.contains(character) || message.contains(&character.escape_debug().to_string());
        // Errors do not quote tickets, which are long.
        let ticket =
            Ticket::has_prefix(argument.trim_start_matches("--join=")) && argument.parse::<Ticket>().is_err();
        if usage { quoted || ticket } else { quoted && is_invisible(character) }
    });
    if let Some(hint) = hint {
        failure.next = format!("{hint} {}", failure.next).trim_end().to_owned();
    }
    failure
}

/// Reports a position and not the argument, which may be a secret.
fn find(is_cause: impl Fn(&str, char) -> bool) -> Option<String> {
    std::env::args_os().enumerate().skip(1).find_map(|(number, argument)| {
        let argument = argument.to_string_lossy();
        (1..).zip(argument.chars()).find_map(|(column, character)| {
            // Messages have backticks of their own.
            let description =
                describe(character).filter(|_| character != '`' && is_cause(&argument, character))?;
            Some(format!("Character {column} of argument {number} is {description}."))
        })
    })
}
