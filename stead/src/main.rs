//! `stead`: a datacenter of your own in one binary.
//!
//! This crate holds the core's commands and the list of modules. The node itself is `stead-node`.

// All text goes through `output`, which escapes it.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

mod allocator;
mod args;
mod argument_hint;
mod client;
mod commands;
mod features;
mod help;
mod launcher;
mod logging;
mod modules;
mod names;
mod process;
mod restart;
mod service;
mod staged;
mod state_guard;

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, FromArgMatches};
use failure::Failure;
use std::process::ExitCode;
use stead_cli::{Global, output, when};
use stead_module::{Registry, codes, encoding, failure};
use stead_node::{directory, machine};

fn main() -> ExitCode {
    #[cfg(feature = "compute")]
    if let Some(code) = stead_engine::shim::run_if_requested() {
        return code;
    }
    #[cfg(feature = "information")]
    if let Some(code) = stead_documents::child::run_if_requested() {
        return code;
    }
    process::tune_memory();
    codes::register(service::ERROR);
    let arguments = names::escape(std::env::args_os().collect());
    let name = args::command_name(&arguments);
    let modules = match name.as_deref() {
        Some("version") => Registry::default(),
        _ => modules::registry().expect("the built-in modules have valid manifests"),
    };
    let matches = args::parse(&modules, name.as_deref(), &arguments);
    prefer_staged_release(matches.as_ref().ok());
    if let Some(failure) = name.as_deref().and_then(features::missing_command) {
        return report(&failure, arguments.iter().any(|argument| argument == "--json"));
    }
    // A usage error ends here, with exit code 2.
    let matches = matches.unwrap_or_else(|error| exit_with(error, name.as_deref()));
    let mut global = Global::from_arg_matches(&matches).unwrap_or_else(|error| exit_with(error, None));
    global.connect_local = Some(client::connect_local);
    match start(&modules, &global, &matches) {
        Ok(code) => ExitCode::from(code),
        Err(failure) => report(&argument_hint::add_to(service::explain_owner(failure)), global.json),
    }
}

fn report(failure: &Failure, json: bool) -> ExitCode {
    match json {
        true => output::notice(serde_json::json!({ "error": failure })),
        false => output::notice(failure),
    }
    ExitCode::from(failure.exit)
}

/// After `stead cluster upgrade`, runs the command in the node's release, or says that this one is older.
fn prefer_staged_release(matches: Option<&ArgMatches>) {
    // The installed executable is the node's launcher, and the one that a unit must name.
    if let Some("up" | "join" | "service") = matches.and_then(ArgMatches::subcommand_name) {
        return;
    }
    if let Some(staged) = staged::Staged::find() {
        staged.switch();
        if !matches.is_some_and(|matches| matches.get_flag("json")) {
            output::notice(staged.notice());
        }
    }
}

/// Prints help or a usage error. Errors quote the arguments, so they are escaped.
fn exit_with(mut error: clap::Error, command: Option<&str>) -> ! {
    if !error.use_stderr() {
        error.exit();
    }
    let is_help = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    let advice = command.and_then(help::see_also).filter(|_| !is_help);
    // Suggestions by spelling would distract from the advice.
    if advice.is_some() {
        error.remove(ContextKind::SuggestedSubcommand);
    }
    output::notice(error.render().to_string().trim_end());
    if let Some(hint) = argument_hint::for_parse_error(&error).or(advice.map(str::to_owned)) {
        output::notice(hint);
    }
    std::process::exit(error.exit_code())
}

fn start(modules: &Registry, global: &Global, matches: &ArgMatches) -> Result<u8, Failure> {
    let default = if matches!(matches.subcommand_name(), Some("up" | "join")) {
        allocator::enable();
        logging::node()
    } else {
        logging::COMMAND.to_owned()
    };
    logging::start(global.log.as_deref(), &default)?;
    let runtime = process::runtime().map_err(|e| Failure::io("cannot start the runtime", &e))?;
    let code = runtime.block_on(commands::run(modules, global, matches));
    // A blocked task, such as a read of standard input, must not delay the exit.
    runtime.shutdown_background();
    code
}
