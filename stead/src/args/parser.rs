//! Assembles the parser from the core's commands and those of the modules.

use super::{Command, Global};
use crate::help;
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Subcommand};
use std::ffi::OsString;
use stead_cli::Commands;
use stead_module::Registry;

const AFTER: &str = "\
Examples:
  stead up                                 start a node in the foreground
  stead bucket create photos
  stead cp -r Pictures photos/2026         upload a directory
  stead ls photos/2026/
  stead history photos/2026/cat.jpg        show an object's history
  stead cat --at '2026-11-20 09:00' photos/notes.txt

Commands connect to a local node through --data DIR or STEAD_DATA, or to a
remote node with --server URL and an access key. If the node is stopped,
read-only commands use its data directory directly.

Exit codes: 0 success, 1 failure, 2 usage error.";

const ABOUT: &str = "A private datacenter in one binary: files, apps, databases and backups";

fn global_options() -> clap::Command {
    Global::augment_args(clap::Command::new("stead")).max_term_width(110)
}

/// The first argument after the global options, whether or not it is a valid command.
pub fn command_name(arguments: &[OsString]) -> Option<String> {
    let program = global_options().allow_external_subcommands(true);
    // The complete parser reports any error.
    let matches = program.try_get_matches_from(arguments).ok()?;
    matches.subcommand_name().map(str::to_owned)
}

/// Parses a command line whose [`command_name`] is `name`.
///
/// Building the complete parser costs more than running most commands, so only errors and the top-level help use it.
pub fn parse(
    modules: &Registry,
    name: Option<&str>,
    arguments: &[OsString],
) -> Result<ArgMatches, clap::Error> {
    if let [_, .., first, second] = arguments
        && name.is_none_or(|name| name == "help")
        && ["help", "--help", "-h"].iter().any(|help| first == help)
        && second == "--all"
    {
        return help::complete(parser(modules), modules)
            .try_get_matches_from([&arguments[0], &"--help".into()]);
    }
    if let Some(name) = name {
        match parser_of(modules, name).try_get_matches_from(arguments) {
            Err(error) if error.kind() != ErrorKind::DisplayHelp => {}
            parsed => return parsed,
        }
    }
    parser(modules).try_get_matches_from(arguments)
}

/// A parser that is complete only for the command `name`.
fn parser_of(modules: &Registry, name: &str) -> clap::Command {
    let mut declared = modules.declared::<Commands>();
    let group = match declared.find(|(_, commands)| commands.group_of(name).is_some()) {
        Some((_, commands)) => commands.add_to(clap::Command::new("stead")),
        None => Command::augment_subcommands(clap::Command::new("stead")),
    };
    // An alias does not match here, because confirmations are declared by the command's name.
    let command = group.get_subcommands().find(|command| command.get_name() == name);
    let program = global_options().subcommands(command.cloned());
    let mut confirmations = crate::commands::confirmations(modules);
    confirmations.retain(name);
    help::with_see_also(with_list_aliases(confirmations.add_to(program)))
}

/// The parser of the core's commands and those of all modules.
pub fn parser(modules: &Registry) -> clap::Command {
    let core = Command::augment_subcommands(global_options());
    let program =
        modules.declared::<Commands>().fold(core, |program, (_, commands)| commands.add_to(program));
    let program = crate::commands::confirmations(modules).add_to(program);
    help::everyday(help::with_see_also(with_list_aliases(program)))
        .about(ABOUT)
        .long_about(None)
        .version(env!("CARGO_PKG_VERSION"))
        .after_help(AFTER)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

/// Makes `ls` work wherever `list` does.
fn with_list_aliases(command: clap::Command) -> clap::Command {
    let is_taken = command.find_subcommand("ls").is_some();
    command.mut_subcommands(|child| match child.get_name() {
        "list" if !is_taken => child.visible_alias("ls"),
        _ => with_list_aliases(child),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_the_same_in_both_parsers() {
        let modules = crate::modules::registry().unwrap();
        // The position in the list of commands is the only intended difference.
        let describe = |command: &clap::Command| format!("{:?}", command.clone().display_order(0));
        for expected in parser(&modules).get_subcommands() {
            let name = expected.get_name();
            let partial = parser_of(&modules, name);
            assert!(describe(partial.find_subcommand(name).unwrap()) == describe(expected), "{name}");
        }
    }

    #[test]
    fn help_and_errors_are_those_of_the_complete_parser() {
        let modules = crate::modules::registry().unwrap();
        for line in
            ["help", "help ls", "ls --help", "bucket", "user help list", "--json user list -h", "lss --help"]
        {
            let arguments = Vec::from_iter(format!("stead {line}").split(' ').map(OsString::from));
            let found = parse(&modules, command_name(&arguments).as_deref(), &arguments).unwrap_err();
            let expected = parser(&modules).try_get_matches_from(&arguments).unwrap_err();
            assert_eq!(found.to_string(), expected.to_string(), "{line}");
        }
    }

    #[test]
    fn the_value_of_an_option_is_not_the_command() {
        let name = |line: &str| command_name(&Vec::from_iter(line.split(' ').map(OsString::from)));
        assert_eq!(name("stead --data version --json ls -r").unwrap(), "ls");
        assert_eq!(name("stead --help ls"), None);
        assert_eq!(name("stead"), None);
    }
}
