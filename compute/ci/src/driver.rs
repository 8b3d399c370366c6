//! Starts the runner for a run on the cluster.

use crate::state::Pipeline;
use crate::trigger::Trigger;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use stead_engine::programs;
use stead_module::{Host, async_trait};
use stead_scheduler::{Driver, Launch};
use stead_workload::Kind;

/// The task's variable that holds the [`Assignment`].
pub const ASSIGNMENT: &str = "ASSIGNMENT";
/// The prefix of the task's variables that hold secrets.
pub const SECRET_PREFIX: &str = "SECRET ";

/// Everything that the runner needs.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Assignment {
    pub pipeline: Pipeline,
    pub number: u64,
    /// The trigger's event, for nodes that do not know `trigger`.
    pub event: String,
    pub trigger: Trigger,
    pub secrets: BTreeMap<String, String>,
    /// The directory of the container engine.
    pub engine: PathBuf,
    /// The prefix of the containers' ids.
    pub id: String,
    /// The network namespace of the steps, and its `resolv.conf`.
    pub network: Option<PathBuf>,
    pub resolver: String,
}

impl Assignment {
    /// The value of a secret that a setting names.
    pub fn secret(&self, name: &Option<String>) -> Option<&String> {
        self.secrets.get(name.as_ref()?)
    }
}

pub struct Runs(pub Host);

pub const GIT: (&str, &str) = ("git", "git");

#[async_trait]
impl Driver for Runs {
    fn module(&self) -> &'static str {
        Kind::Run.module()
    }

    fn programs(&self) -> Vec<(&'static str, &'static str)> {
        vec![GIT]
    }

    async fn command(
        &self,
        Launch { container, engine, id, setup, .. }: Launch<'_>,
    ) -> io::Result<tokio::process::Command> {
        let variables = &setup.task.environment;
        let assignment = Assignment {
            secrets: variables
                .iter()
                .filter_map(|(name, value)| {
                    Some((name.strip_prefix(SECRET_PREFIX)?.to_owned(), value.clone()))
                })
                .collect(),
            engine: engine.to_owned(),
            id: id.to_owned(),
            network: setup.network,
            resolver: setup.resolver,
            ..serde_json::from_str(variables.get(ASSIGNMENT).map_or("", String::as_str))?
        };
        let file = container.directory.join("assignment.json");
        stead_module::files::write_private(
            &stead_module::Mirror::NONE,
            &file,
            &serde_json::to_vec(&assignment)?,
        )?;
        let mut command = programs::command("/proc/self/exe", ["ci", "run", "--assignment"]);
        command
            .arg(file)
            .arg("--data")
            .arg(std::path::absolute(self.0.data())?)
            .env("TMPDIR", &container.directory);
        command.envs(crate::trust::prepare(self.0.data(), &container.directory)?);
        // For git's SSH keys and certificates.
        command.envs(std::env::var_os("HOME").map(|home| ("HOME", home)));
        Ok(command)
    }
}
