//! Asks before a command destroys data, and describes it for `--dry-run`. Without a terminal, commands run unasked.

pub(crate) mod losses;

use crate::client::{Client, Needs, Url, find};
use crate::{Global, output};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches};
use futures::future::LocalBoxFuture;
use losses::{Mode, NO_LOSSES, describe_losses, fetch_losses, review_losses};
use serde_json::{Value, json};
use std::io::{IsTerminal, Write};
use stead_module::loss::Proposal;
use stead_module::{Failure, Registry, codes, failure};

const YES: &str = "yes";
/// The id of the `--dry-run` that this module adds. A command's own flag has the id `dry_run`.
const DESCRIBE_ONLY: &str = "describe_only";

/// The data that a command would destroy, or `None` if it needs no question.
pub type Description<'a> = LocalBoxFuture<'a, Result<Option<String>, Failure>>;

type Describe = for<'a> fn(&'a Global, &'a ArgMatches) -> Description<'a>;

/// The change that a command would make, or `None` if its arguments need no assessment.
pub type Proposed<'a> = LocalBoxFuture<'a, Result<Option<Proposal>, Failure>>;

/// Translates a command's arguments. It may fail only where the command itself would.
type Propose = for<'a> fn(&'a Global, &'a ArgMatches) -> Proposed<'a>;

enum Effect {
    Destroys(&'static str),
    Reversible(&'static str),
    /// The kind, and a template for what goes with the resource.
    Trashes(&'static str, &'static str),
    Computed(Describe),
    Assessed(Propose),
    SelfAssessed,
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
        Self { command, effect: Effect::Destroys(description) }
    }

    /// A command that can be undone, and so asks no question. `--dry-run` prints its description.
    pub const fn reversible(command: &'static str, description: &'static str) -> Self {
        Self { command, effect: Effect::Reversible(description) }
    }

    /// A command that moves its argument `name` to the trash. It asks only if there is no trash.
    pub const fn trashes(command: &'static str, kind: &'static str) -> Self {
        Self::trashes_along_with(command, kind, "")
    }

    /// A command that also moves other resources to the trash. The template `others` follows the resource's name in
    /// the description. Declare it before the plain command.
    pub const fn trashes_along_with(command: &'static str, kind: &'static str, others: &'static str) -> Self {
        Self { command, effect: Effect::Trashes(kind, others) }
    }

    /// A command whose losses the node assesses.
    pub const fn assessed(command: &'static str, propose: Propose) -> Self {
        Self { command, effect: Effect::Assessed(propose) }
    }

    /// A command that learns its change only while it runs. It must obey its [`Mode`] and call [`review_losses`].
    pub const fn self_assessed(command: &'static str) -> Self {
        Self { command, effect: Effect::SelfAssessed }
    }

    /// A command whose effect depends on the data.
    pub const fn computed(command: &'static str, describe: Describe) -> Self {
        Self { command, effect: Effect::Computed(describe) }
    }

    fn parts(&self) -> (std::str::Split<'static, char>, Option<&'static str>) {
        let (words, argument) =
            self.command.split_once(" --").map_or((self.command, None), |(words, id)| (words, Some(id)));
        (words.split(' '), argument)
    }

    /// The command's own arguments, if it is the one that was given.
    fn arguments<'a>(&self, matches: &'a ArgMatches) -> Option<&'a ArgMatches> {
        let (mut words, _) = self.parts();
        words.try_fold(matches, |matches, word| matches.subcommand_matches(word))
    }

    fn is_destructive(&self, arguments: &ArgMatches) -> bool {
        let (_, flag) = self.parts();
        flag.is_none_or(|id| arguments.value_source(id) == Some(ValueSource::CommandLine))
    }

    fn add_flags(
        &self,
        mut command: clap::Command,
        mut words: std::str::Split<'static, char>,
        mut has_dry_run: bool,
    ) -> clap::Command {
        // The flag may also be a global option of a parent command.
        has_dry_run |= command.get_arguments().any(is_dry_run_flag);
        if let Some(word) = words.next() {
            debug_assert!(command.find_subcommand(word).is_some(), "no command `{}`", self.command);
            return command.mut_subcommands(|child| {
                if child.get_name() == word {
                    self.add_flags(child, words.clone(), has_dry_run)
                } else {
                    child
                }
            });
        }
        if !has_dry_run {
            command = command.arg(
                Arg::new(DESCRIBE_ONLY)
                    .long("dry-run")
                    .action(ArgAction::SetTrue)
                    .help("Show what this would destroy, and change nothing")
                    .help_heading(None),
            );
        }
        let has = |id: &str| command.get_arguments().any(|argument| argument.get_id() == id);
        let template = match self.effect {
            Effect::Destroys(template) | Effect::Reversible(template) => template,
            Effect::Trashes(..) => "{name}",
            Effect::Computed(_) | Effect::Assessed(_) | Effect::SelfAssessed => "",
        };
        let mut ids = template.split(['{', '}']).skip(1).step_by(2).chain(self.parts().1);
        debug_assert!(ids.all(has), "the confirmation of `{}` names an unknown argument", self.command);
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

fn is_dry_run_flag(argument: &Arg) -> bool {
    let aliases = argument.get_all_aliases().unwrap_or_default();
    argument.get_long() == Some("dry-run") || aliases.contains(&"dry-run")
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
        Self(modules.declared().map(|(_, declared)| declared).chain(own).collect())
    }

    /// Keeps only the confirmations of one top-level command.
    pub fn retain(&mut self, command: &str) {
        self.0.retain(|own| own.parts().0.next() == Some(command));
    }

    /// Adds `--yes` and `--dry-run` to the commands. [`Self::check`] implements both.
    pub fn add_to(&self, program: clap::Command) -> clap::Command {
        self.0.iter().fold(program, |program, own| own.add_flags(program, own.parts().0, false))
    }

    /// Fails unless the user confirms the command. Returns a hint to print once it has succeeded.
    ///
    /// After it has printed a dry run, it returns a failure whose exit code is 0, so that the command does not run.
    pub async fn check(&self, global: &Global, matches: &ArgMatches) -> Result<Option<String>, Failure> {
        // An earlier command of this program may have failed before it printed its document.
        output::extend_next_json(Vec::new());
        let given = Vec::from_iter(self.0.iter().filter_map(|own| Some((*own, own.arguments(matches)?))));
        let Some(&(_, arguments)) = given.first() else {
            return Ok(None);
        };
        let destructive = given.iter().find(|(own, arguments)| own.is_destructive(arguments));
        let arguments = destructive.map_or(arguments, |(_, arguments)| *arguments);
        let describe_only = given.iter().any(|(_, arguments)| argument(arguments, DESCRIBE_ONLY) == "true");
        let mode = Mode::of(arguments);
        let description = match destructive.map(|(own, _)| &own.effect) {
            None => None,
            Some(Effect::SelfAssessed) => return Ok(None),
            Some(Effect::Assessed(propose)) => assess(global, arguments, *propose, describe_only).await?,
            Some(_) if mode != Mode::Ask && !describe_only => None,
            Some(Effect::Computed(describe)) => describe(global, arguments).await?,
            Some(Effect::Destroys(template)) => Some(fill(template, arguments)),
            Some(Effect::Reversible(template)) => describe_only.then(|| fill(template, arguments)),
            Some(Effect::Trashes(kind, others)) => {
                let others = fill(others, arguments);
                let resource = format!("{kind}/{}", argument(arguments, "name"));
                let client = find(global, Needs::Node).await?;
                Some(match undo_hint(&client, &resource, arguments).await {
                    Ok(Some(hint)) if describe_only => {
                        format!("This moves {resource}{others} to the trash. {hint}")
                    }
                    Ok(Some(hint)) => return Ok(Some(hint)),
                    Err(failure) if describe_only => return Err(failure),
                    Err(failure) => format!(
                        "This may permanently delete {resource}{others}: cannot check the trash: {}",
                        failure.message
                    ),
                    Ok(None) => format!("This permanently deletes {resource}{others}: the trash is off."),
                })
            }
        };
        if describe_only {
            return Err(finish_dry_run(global, description.as_deref()));
        }
        if let Some(description) = description {
            confirm(&description)?;
        }
        Ok(None)
    }
}

/// Returns the description for `describe_only`. Otherwise it asks about the losses or reports them.
async fn assess(
    global: &Global,
    arguments: &ArgMatches,
    propose: Propose,
    describe_only: bool,
) -> Result<Option<String>, Failure> {
    let Some(proposal) = propose(global, arguments).await? else {
        return Ok(None);
    };
    let client = find(global, Needs::Node).await?;
    let losses = fetch_losses(&client, arguments, &[proposal]).await;
    if !describe_only {
        review_losses(global, Mode::of(arguments), losses)?;
        return Ok(None);
    }
    let losses = losses?;
    output::extend_next_json(vec![("losses", json!(losses))]);
    Ok(Some(describe_losses(&losses).unwrap_or_else(|| NO_LOSSES.to_owned())))
}

/// Replaces each `{ID}` with that argument.
fn fill(template: &str, arguments: &ArgMatches) -> String {
    let parts = template.split(['{', '}']).enumerate();
    parts
        .map(|(index, part)| match index % 2 {
            0 => part.to_owned(),
            _ => argument(arguments, part),
        })
        .collect()
}

/// How to restore a resource from the trash, or `None` if there is no trash.
async fn undo_hint(
    client: &Client,
    resource: &str,
    arguments: &ArgMatches,
) -> Result<Option<String>, Failure> {
    let trash: Value = client.get(Url::new("/api/v1/trash")).await?;
    let Some(days @ 1..) = trash["keep_days"].as_u64() else {
        return Ok(None);
    };
    let days = output::count(days, "day");
    let tenant = argument(arguments, "tenant");
    let option = if tenant.is_empty() { "" } else { " --tenant " };
    Ok(Some(format!("To undo this within {days}, run `stead trash restore {resource}{option}{tenant}`.")))
}

/// Prints a dry run, and returns the failure that keeps the command from running.
fn finish_dry_run(global: &Global, description: Option<&str>) -> Failure {
    let mut stop = Failure::new(codes::USAGE, "nothing was changed (--dry-run)").next("");
    stop.exit = failure::OK;
    if global.json {
        output::json(&json!({ "dry_run": true, "description": description }));
    } else {
        output::line(description.unwrap_or("With these arguments, the command needs no confirmation."));
        output::line(&stop.message);
    }
    stop
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, Command, FromArgMatches};
    use futures::FutureExt;

    #[test]
    fn a_command_keeps_its_own_dry_run() {
        let own = Confirmation::destroys("wipe", "This wipes the disk.");
        let confirmations = Confirmations(vec![&own]);
        for flag in [
            Arg::new("dry_run").long("dry-run"),
            Arg::new("preview").long("dry-run"),
            Arg::new("preview").long("preview").alias("dry-run"),
        ] {
            let wipe = Command::new("wipe").arg(flag.action(ArgAction::SetTrue));
            let program = Global::augment_args(Command::new("stead")).subcommand(wipe);
            let program = confirmations.add_to(program);
            let matches = program.try_get_matches_from(["stead", "wipe", "--dry-run", "--yes"]).unwrap();
            let global = Global::from_arg_matches(&matches).unwrap();
            assert!(confirmations.check(&global, &matches).now_or_never().unwrap().is_ok());
        }
    }

    #[test]
    fn a_dry_run_stops_the_command_with_and_without_its_destructive_flag() {
        let own = Confirmation::destroys("wipe --force", "This wipes the disk.");
        let confirmations = Confirmations(vec![&own]);
        let force = Arg::new("force").long("force").action(ArgAction::SetTrue);
        let program = Global::augment_args(Command::new("stead")).subcommand(Command::new("wipe").arg(force));
        let program = confirmations.add_to(program);
        for (line, exit) in [
            ("stead wipe --dry-run", Some(0)),
            ("stead wipe --force --yes --dry-run", Some(0)),
            ("stead wipe --force --yes", None),
        ] {
            let matches = program.clone().try_get_matches_from(line.split(' ')).unwrap();
            let global = Global::from_arg_matches(&matches).unwrap();
            let checked = confirmations.check(&global, &matches).now_or_never().unwrap();
            assert_eq!(checked.err().map(|stop| stop.exit), exit, "{line}");
        }
    }
}
