//! Items for Stead's own crates. They are not part of the stable API.

use crate::Global;
use crate::client::{Client, Url};
use crate::confirm::{Confirmation, Confirmations, Effect};
use clap::ArgMatches;
use futures::future::LocalBoxFuture;
use serde::de::DeserializeOwned;
use stead_module::loss::Proposal;
use stead_module::{Failure, codes};

pub use crate::confirm::losses::{Mode, describe_losses, fetch_losses, review_losses};

/// The scheduler's route for the workloads that would not survive the failure of their node.
pub const RISKS_PATH: &str = "/api/v1/compute/risks";

/// Requests [`RISKS_PATH`]. Returns `None` if the node has no scheduler, or if the caller may not ask it.
pub async fn workload_risks<T: DeserializeOwned>(client: &Client) -> Result<Option<Vec<T>>, Failure> {
    let unknown = [codes::INVALID, codes::ACCESS_DENIED, codes::CLUSTER];
    match client.get(Url::new(RISKS_PATH)).await {
        Err(failure) if unknown.iter().any(|code| failure.is(*code)) => Ok(None),
        result => result,
    }
}

/// Keeps only the confirmations of one top-level command.
pub fn retain_confirmations(confirmations: &mut Confirmations<'_>, command: &str) {
    confirmations.retain(command);
}

/// The change that a command would make, or `None` if its arguments need no assessment.
pub type Proposed<'a> = LocalBoxFuture<'a, Result<Option<Proposal>, Failure>>;

/// Translates a command's arguments. It may fail only where the command itself would.
pub type Propose = for<'a> fn(&'a Global, &'a ArgMatches) -> Proposed<'a>;

/// A command whose losses the node assesses.
pub const fn assessed(command: &'static str, propose: Propose) -> Confirmation {
    Confirmation {
        command,
        effect: Effect::Assessed(propose),
    }
}

/// A command that learns its change only while it runs. It must obey its [`Mode`] and call [`review_losses`].
pub const fn self_assessed(command: &'static str) -> Confirmation {
    Confirmation {
        command,
        effect: Effect::SelfAssessed,
    }
}

/// Like [`Confirmation::trashes`], and appends `others` to the resource's name. Declare it before the plain command.
pub const fn trashes_with(command: &'static str, kind: &'static str, others: &'static str) -> Confirmation {
    Confirmation {
        command,
        effect: Effect::Trashes(kind, others),
    }
}

/// Tells that a result may lack archived events.
pub fn note_log_start(local_start: Option<u64>) {
    if let Some(start) = local_start {
        crate::output::aside(format_args!(
            "The local log starts at position {start}. Of earlier events, it has only those that are still needed; \
             see `stead log archive`."
        ));
    }
}
