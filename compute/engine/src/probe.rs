//! Runs health checks in a container, and kills those that exceed their timeout.

use crate::Container;
use rustix::process::{Pid, Signal, kill_process_group};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};
use tokio::time::{sleep, timeout};

/// A memory file system, because health checks must work on a full disk.
const PID_DIRECTORY: &str = "/run";
const POLL: Duration = Duration::from_millis(50);
/// The time limit for the runtime to start a check, and to reap a killed one.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until the runtime has written a process id to an empty file.
async fn wait_for_pid(path: &Path) {
    while path.metadata().is_ok_and(|file| file.len() == 0) {
        sleep(POLL).await;
    }
}

/// Returns once the runtime has started the container's process, or at once for any other command.
pub async fn wait_until_started(container: &Container) {
    wait_for_pid(&container.pid_file()).await;
}

/// Whether a command succeeds within `limit`, which counts from the start of its process.
pub async fn probe(container: &Container, command: &[String], limit: Duration) -> io::Result<bool> {
    let directory = tempfile::TempDir::with_prefix_in("stead-probe-", PID_DIRECTORY)?;
    let pid_file = directory.path().join("pid");
    fs::write(&pid_file, "")?;
    let mut exec = container.runtime(&["exec", "--pid-file"]);
    exec.arg(&pid_file).arg(container.name()).args(command);
    let mut runtime = exec.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    tokio::select! {
        status = runtime.wait() => return Ok(status?.success()),
        started = timeout(RUNTIME_TIMEOUT, wait_for_pid(&pid_file)) => started?,
    }
    if let Ok(status) = timeout(limit, runtime.wait()).await {
        return Ok(status?.success());
    }
    // The check would survive the runtime. It leads a process group, which includes a shell's children.
    let pid = fs::read_to_string(&pid_file)?;
    if let Some(leader) = pid.trim().parse().ok().and_then(Pid::from_raw) {
        kill_process_group(leader, Signal::KILL)?;
    }
    timeout(RUNTIME_TIMEOUT, runtime.wait()).await??;
    Ok(false)
}
