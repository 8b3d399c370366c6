//! Runs the edge under the shared launcher.

use super::TRIAL_VARIABLE;
use crate::store::Store;
use std::io;
use std::path::Path;
use stead_mirror_sync::ProcessGroup;
use stead_module::failure::{FAILED, Failure, OK};
use stead_release::{Candidate, Launcher, Releases, Role};
use tokio::process::Command;

/// Whether this process is a child of [`launch`].
pub fn is_launched() -> bool {
    std::env::var_os(TRIAL_VARIABLE).is_some()
}

/// Runs releases with this process's arguments until `stop` completes, or the original executable exits.
/// Returns the exit code.
pub async fn launch(data: &Path, stop: impl Future<Output = ()>) -> Result<u8, Failure> {
    // Refuse a directory that is in use or belongs to a member. The child takes this lock.
    drop(Store(data.into()).lock()?);
    let cannot_start = |error| Failure::io("cannot start the edge", &error);
    let releases = Releases::of(data);
    let _lock = Store(releases.path().into()).lock()?;
    let mut launcher = Launcher::new(releases, Edge).map_err(cannot_start)?;
    tokio::select! {
        result = launcher.supervise() => {
            return Ok(result.map_err(cannot_start)?.code().map_or(FAILED, |code| code as u8));
        }
        () = stop => {}
    }
    launcher.stop().await;
    Ok(OK)
}

struct Edge;

impl Role for Edge {
    /// Kills the processes that the child leaves behind.
    type Guard = ProcessGroup;
    const ROLLS_BACK_AFTER_TRIAL: bool = true;
    const STOPPED: Option<i32> = None;

    fn configure(&self, command: &mut Command, trial: Option<&Candidate>) -> io::Result<ProcessGroup> {
        let group = ProcessGroup::new()?;
        command.env(TRIAL_VARIABLE, serde_json::to_string(&trial)?).process_group(group.id());
        Ok(group)
    }
}
