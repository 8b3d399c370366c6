//! Asks before a command destroys data. Without a terminal, commands run unasked.

use crate::client::{Needs, Url, find};
use crate::{Global, output};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches};
use futures::future::LocalBoxFuture;
use serde_json::Value;
use std::io::{IsTerminal, Write};
use stead_module::{Failure, Registry, codes};

const YES: &str = "yes";

/// The data that a command would destroy, or `None` if it needs no question.
pub type Description<'a> = LocalBoxFuture<'a, Result<Option<String>, Failure>>;

type Describe = for<'a> fn(&'a Global, &'a ArgMatches) -> Description<'a>;

enum Effect {
    Destroys(&'static str),
    Trashes(&'static str),
    Computed(Describe),
}

/// A command that needs confirmation. Pass it to [`Manifest::declare`](stead_module::Manifest::declare).
pub struct Confirmation {
    /// Its words, optionally followed by `--ARGUMENT` for the id of the argument that makes it destructive.
    command: &'static str,
    effect: Effect,
}

impl Confirmation {
    /// A command with a fixed description, in which `{ID}` stands for an argument.
    pub const fn destroys(command: &'static str, description: &'static str) -> Self {
        Self {
            command,
            effect: Effect::Destroys(description),
        }
    }

    /// A command that moves its argument `name` to the trash. It asks only if there is no trash.
    pub const fn trashes(command: &'static str, kind: &'static str) -> Self {
        Self {
            command,
            effect: Effect::Trashes(kind),
        }
    }

    /// A command whose effect depends on the data.
    pub const fn computed(command: &'static str, describe: Describe) -> Self {
        Self {
            command,
            effect: Effect::Computed(describe),
        }
    }

    fn parts(&self) -> (std::str::Split<'static, char>, Option<&'static str>) {
        let (words, argument) = self
            .command
            .split_once(" --")
            .map_or((self.command, None), |(words, id)| (words, Some(id)));
        (words.split(' '), argument)
    }

    /// The command's own arguments, if it is the one that was given.
    fn arguments<'a>(&self, matches: &'a ArgMatches) -> Option<&'a ArgMatches> {
        let (mut words, argument) = self.parts();
        let own = words.try_fold(matches, |matches, word| matches.subcommand_matches(word))?;
        argument
            .is_none_or(|id| own.value_source(id) == Some(ValueSource::CommandLine))
            .then_some(own)
    }

    fn add_flag(&self, command: clap::Command, mut words: std::str::Split<'static, char>) -> clap::Command {
        if let Some(word) = words.next() {
            debug_assert!(
                command.find_subcommand(word).is_some(),
                "no command `{}`",
                self.command
            );
            return command.mut_subcommands(|child| {
                if child.get_name() == word {
                    self.add_flag(child, words.clone())
                } else {
                    child
                }
            });
        }
        let has = |id: &str| command.get_arguments().any(|argument| argument.get_id() == id);
        let template = match self.effect {
            Effect::Destroys(template) => template,
            Effect::Trashes(_) => "{name}",
            Effect::Computed(_) => "",
        };
        let mut ids = template
            .split(['{', '}'])
            .skip(1)
            .step_by(2)
            .chain(self.parts().1);
        debug_assert!(
            ids.all(has),
            "the confirmation of `{}` names an unknown argument",
            self.command
        );
        match has(YES) {
            true => command,
            false => command.arg(
                Arg::new(YES)
                    .long(YES)
                    .short('y')
                    .action(ArgAction::SetTrue)
                    .help("Do not ask for confirmation")
                    .help_heading(None),
            ),
        }
    }
}

/// The text of an argument, or nothing.
pub fn argument(matches: &ArgMatches, id: &str) -> String {
    let values = matches.try_get_raw(id).ok().flatten().into_iter().flatten();
    Vec::from_iter(values.map(|value| value.to_string_lossy())).join(", ")
}

/// Whether a person can see and answer a question.
pub fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Asks a question, and returns the answer in lowercase.
pub fn ask(question: &str) -> Result<String, Failure> {
    let mut answer = String::new();
    let asked = write!(std::io::stderr(), "{} ", output::escape(question));
    asked
        .and_then(|()| std::io::stdin().read_line(&mut answer))
        .map_err(|error| Failure::io("cannot read the answer", &error))?;
    Ok(answer.trim().to_lowercase())
}

/// The error for a question that was not confirmed.
pub fn cancelled() -> Failure {
    Failure::new(codes::USAGE, "cancelled; nothing was changed").next("")
}

/// Shows a description and requires a yes.
pub fn confirm(description: &str) -> Result<(), Failure> {
    match ask(&format!("{description}\nContinue? [y/N]"))?.as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(cancelled()),
    }
}

/// The confirmations of a program.
pub struct Confirmations<'a>(Vec<&'a Confirmation>);

impl<'a> Confirmations<'a> {
    /// Collects those of the modules and of the program's own commands.
    pub fn new(modules: &'a Registry, own: &'a [Confirmation]) -> Self {
        Self(
            modules
                .declared()
                .map(|(_, declared)| declared)
                .chain(own)
                .collect(),
        )
    }

    pub(crate) fn retain(&mut self, command: &str) {
        self.0.retain(|own| own.parts().0.next() == Some(command));
    }

    /// Adds `--yes` to the commands.
    pub fn add_to(&self, program: clap::Command) -> clap::Command {
        self.0
            .iter()
            .fold(program, |program, own| own.add_flag(program, own.parts().0))
    }

    /// Fails unless the user confirms the command. Returns a hint to print once it has succeeded.
    pub async fn check(&self, global: &Global, matches: &ArgMatches) -> Result<Option<String>, Failure> {
        let found = self
            .0
            .iter()
            .find_map(|own| Some((&own.effect, own.arguments(matches)?)));
        let Some((effect, arguments)) =
            found.filter(|(_, arguments)| is_interactive() && !arguments.get_flag(YES))
        else {
            return Ok(None);
        };
        let description = match effect {
            _ if argument(arguments, "dry_run") == "true" => None,
            Effect::Computed(describe) => describe(global, arguments).await?,
            Effect::Destroys(template) => {
                let parts = template.split(['{', '}']).enumerate();
                Some(
                    parts
                        .map(|(index, part)| {
                            if index % 2 == 0 {
                                part.to_owned()
                            } else {
                                argument(arguments, part)
                            }
                        })
                        .collect(),
                )
            }
            Effect::Trashes(kind) => {
                let (name, tenant) = (argument(arguments, "name"), argument(arguments, "tenant"));
                let trash = find(global, Needs::Node)
                    .await?
                    .get::<Value>(Url::new("/api/v1/trash"))
                    .await;
                if let Some(days @ 1..) = trash.ok().and_then(|trash| trash["keep_days"].as_u64()) {
                    let (days, option) = (
                        output::count(days, "day"),
                        if tenant.is_empty() { "" } else { " --tenant " },
                    );
                    return Ok(Some(format!(
                        "To undo this within {days}, run `stead trash restore {kind}/{name}{option}{tenant}`."
                    )));
                }
                Some(format!(
                    "This permanently deletes {kind}/{name}: the trash is off, or a member runs an older release."
                ))
            }
        };
        description
            .map_or(Ok(()), |description| confirm(&description))
            .map(|()| None)
    }
}
