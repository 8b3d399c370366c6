//! `stead`: a datacenter of your own in one binary.
//!
//! Owns: settings, composition and the command line. Everything else is in the rooms that it puts together.

// All text goes through `output`, which escapes it.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

mod args;
mod client;
mod commands;
mod logging;
mod modules;
mod output;
mod process;
mod when;

use args::{Cli, Command};
use clap::Parser;
use failure::Failure;
use std::process::ExitCode;
use stead_module::{codes, encoding, failure};
use stead_node::{directory, inventory, machine};

fn main() -> ExitCode {
    process::tune_memory();
    // A usage error ends here, with exit code 2.
    let cli = Cli::try_parse().unwrap_or_else(|error| exit_with(&error));
    let json = cli.global.json;
    match start(cli) {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            match json {
                true => output::aside(serde_json::json!({ "error": failure })),
                false => output::aside(&failure),
            }
            ExitCode::from(failure.exit)
        }
    }
}

/// Prints help or a usage error. Errors quote the arguments, so they are escaped.
fn exit_with(error: &clap::Error) -> ! {
    if !error.use_stderr() {
        error.exit();
    }
    output::aside(error.render().to_string().trim_end());
    std::process::exit(error.exit_code())
}

fn start(cli: Cli) -> Result<u8, Failure> {
    let default = if matches!(cli.command, Command::Up(_) | Command::Join(_)) {
        logging::node()
    } else {
        logging::COMMAND.to_owned()
    };
    logging::start(cli.global.log.as_deref(), &default)?;
    let runtime = process::runtime().map_err(|e| Failure::io("cannot start the runtime", &e))?;
    let code = runtime.block_on(commands::run(cli));
    // What still blocks (a read of standard input) must not hold up the end.
    runtime.shutdown_background();
    code
}
