//! Starts the runner of a build job.

use crate::plan::{Plan, SEAL};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::PathBuf;
use stead_engine::programs;
use stead_module::Host;
use stead_scheduler::Launch;
use stead_workload::BuildJob;

/// Everything that the runner needs.
#[derive(Serialize, Deserialize)]
pub struct Assignment {
    pub plan: Plan,
    /// The directory of the container engine.
    pub engine: PathBuf,
    /// The id of the container for buildah.
    pub id: String,
    /// The job's network namespace, and its `resolv.conf`.
    pub network: Option<PathBuf>,
    pub resolver: String,
}

/// The command of an instance that has the option `build`. Fails unless a node has issued its ticket.
pub fn command(host: &Host, job: &BuildJob, launch: Launch<'_>) -> io::Result<tokio::process::Command> {
    if programs::find(BuildJob::PROGRAM).is_none() {
        return Err(io::Error::other("this node cannot build images; run `apt install buildah`"));
    }
    let text = host.context().secrets.unseal(SEAL, &job.ticket).ok();
    let plan = text.and_then(|text| serde_json::from_str::<Plan>(&text).ok());
    let plan = plan.filter(|plan| plan.expires_micros > host.context().clock.now_micros());
    let assignment = Assignment {
        plan: plan.ok_or_else(|| io::Error::other("the build's ticket is invalid or has expired"))?,
        engine: launch.engine.to_owned(),
        id: format!("{}.build", launch.id),
        network: launch.setup.network,
        resolver: launch.setup.resolver,
    };
    let file = launch.container.directory.join("assignment.json");
    stead_module::files::write_private(
        &stead_module::Mirror::NONE,
        &file,
        &serde_json::to_vec(&assignment)?,
    )?;
    let mut command = programs::command("/proc/self/exe", ["job", "build", "--assignment"]);
    command.arg(file).arg("--data").arg(std::path::absolute(host.data())?);
    Ok(command)
}
