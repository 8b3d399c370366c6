//! Asks the node what a change makes unrecoverable, and shows the answer.

use super::{DESCRIBE_ONLY, YES, argument, confirm, is_interactive};
use crate::client::{Client, Url};
use crate::{Global, output};
use clap::ArgMatches;
use serde_json::json;
use stead_module::Failure;
use stead_module::loss::{Assessment, Loss, PATH, Proposal};

pub(super) const NO_LOSSES: &str = "Nothing becomes unrecoverable.";

/// How a command treats the data that it would destroy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Names it and changes nothing.
    DryRun,
    /// Asks for confirmation.
    Ask,
    /// Continues without a question.
    Proceed,
}

impl Mode {
    /// Reads the flags of a command and its subcommands.
    pub fn of(matches: &ArgMatches) -> Self {
        let is_set = |id: &str| argument(matches, id) == "true";
        match matches.subcommand() {
            _ if is_set(DESCRIBE_ONLY) || is_set("dry_run") => Self::DryRun,
            _ if is_set(YES) => Self::Proceed,
            Some((_, inner)) => Self::of(inner),
            None if is_interactive() => Self::Ask,
            None => Self::Proceed,
        }
    }
}

/// Lists losses for people, if there are any.
pub fn describe_losses(losses: &[Loss]) -> Option<String> {
    let mut text = "This makes the following unrecoverable:".to_owned();
    for loss in losses {
        text += "\n  ";
        text += &output::escape_line(&loss.to_string());
    }
    (!losses.is_empty()).then_some(text)
}

/// Requests the losses of several changes. `arguments` may select a tenant and an entry of the trash.
pub async fn fetch_losses(
    client: &Client,
    arguments: &ArgMatches,
    proposals: &[Proposal],
) -> Result<Vec<Loss>, Failure> {
    let mut url = Url::new(PATH);
    for name in ["tenant", "id"] {
        let value = argument(arguments, name);
        if !value.is_empty() {
            url = url.with(name, &value);
        }
    }
    let mut losses = Vec::new();
    for proposal in proposals {
        let mut assessment: Assessment = client.post(url.clone(), proposal).await?;
        assessment.losses.retain(|loss| !losses.contains(loss));
        losses.append(&mut assessment.losses);
    }
    Ok(losses)
}

/// Asks about the losses, or adds them to the command's output. A failed assessment does not stop the command.
pub fn review_losses(global: &Global, mode: Mode, losses: Result<Vec<Loss>, Failure>) -> Result<(), Failure> {
    let description = match &losses {
        Ok(losses) if losses.is_empty() && mode == Mode::DryRun => Some(NO_LOSSES.to_owned()),
        Ok(losses) => describe_losses(losses),
        Err(failure) => {
            Some(format!("warning: cannot tell what this makes unrecoverable: {}", failure.message))
        }
    };
    match description {
        Some(description) if mode == Mode::Ask => confirm(&description)?,
        // With --json, scripts parse standard error too.
        Some(description) if !global.json => output::notice(description),
        _ => {}
    }
    if global.json {
        output::extend_next_json(match losses {
            Ok(losses) => vec![("losses", json!(losses))],
            Err(failure) => vec![("losses", json!(null)), ("losses_error", json!(failure))],
        });
    }
    Ok(())
}
