//! Top-level commands that a module declares.

use crate::Global;
use clap::{ArgMatches, Subcommand};
use futures::future::LocalBoxFuture;
use stead_module::Failure;

type Outcome<'a> = LocalBoxFuture<'a, Result<u8, Failure>>;
type Handler = dyn for<'a> Fn(&'a Global, &'a ArgMatches) -> Outcome<'a> + Send + Sync;

/// A topic in the top-level help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Group {
    /// Running and configuring a node.
    Node,
    /// Buckets and objects.
    Data,
    /// Cluster membership.
    Cluster,
    /// Credentials, certificates and connections.
    Access,
    /// Health, logs and alerts.
    Monitoring,
    /// Backups, disks and repair.
    Maintenance,
    /// Other services that modules provide. This is the default.
    Services,
    /// Capacity planning and measurement.
    Planning,
    /// Documentation.
    Help,
}

/// A module's commands. Pass it to [`Manifest::declare`](stead_module::Manifest::declare).
pub struct Commands {
    augment: fn(clap::Command) -> clap::Command,
    contains: fn(&str) -> bool,
    handler: Box<Handler>,
    group: Group,
}

impl Commands {
    /// Makes each variant of `C` a top-level command. `run` returns the exit code.
    pub fn new<C: Subcommand + 'static>(
        run: impl AsyncFn(&Global, C) -> Result<u8, Failure> + Copy + Send + Sync + 'static,
    ) -> Self {
        Self {
            augment: C::augment_subcommands,
            contains: C::has_subcommand,
            group: Group::Services,
            handler: Box::new(move |global, matches| {
                Box::pin(async move {
                    let command =
                        C::from_arg_matches(matches).map_err(|error| Failure::usage(error.to_string()))?;
                    run(global, command).await
                })
            }),
        }
    }

    /// Lists the commands under this topic in the top-level help.
    #[must_use]
    pub fn group(mut self, group: Group) -> Self {
        self.group = group;
        self
    }

    /// The topic of a command, if it is one of these.
    pub fn group_of(&self, name: &str) -> Option<Group> {
        (self.contains)(name).then_some(self.group)
    }

    /// Adds the commands to the program's parser.
    pub fn add_to(&self, program: clap::Command) -> clap::Command {
        (self.augment)(program)
    }

    /// Runs the parsed command, if it is one of these.
    pub fn run<'a>(&self, global: &'a Global, matches: &'a ArgMatches) -> Option<Outcome<'a>> {
        (self.contains)(matches.subcommand_name()?).then(|| (self.handler)(global, matches))
    }
}
