//! Mounts a volume that the node exports over NBD, through the kernel's driver or a FUSE file.
//!
//! All state is in the lease's directory. A helper outlives the node, so it may be another release's program.

pub(crate) mod client;
mod fuse;
pub(crate) mod helper;
mod kernel;

use crate::programs::{command, run};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};

const START_TIMEOUT: Duration = Duration::from_secs(60);
/// After a failed write of file data, the page cache has what the volume lacks, so that too must end the mount.
const MOUNT_OPTIONS: &str = "noatime,nodev,nosuid,discard,errors=remount-ro,data_err=abort";

fn log(message: std::fmt::Arguments<'_>) {
    // A full disk must not end the helper.
    let _ = writeln!(io::stderr(), "{message}");
}

/// The helper of a lease, if it runs. The token tells it from a process that has reused its id.
pub fn daemon(directory: &Path) -> Option<Pid> {
    let pid = fs::read_to_string(directory.join("pid")).ok()?;
    let token = fs::read_to_string(directory.join("token")).ok()?;
    let arguments = fs::read_to_string(format!("/proc/{}/cmdline", pid.trim())).ok()?;
    Pid::from_raw(pid.trim().parse().ok()?).filter(|_| arguments.contains(&token))
}

/// `nbd` or `fuse`, if the lease's helper runs.
pub fn front_end(directory: &Path) -> Option<&'static str> {
    daemon(directory)?;

    // Unlike a query of the file, a listing cannot wait for the helper.
    let has_file = crate::try_list(directory).ok()?.iter().any(|name| name == "disk");
    Some(if has_file { "fuse" } else { "nbd" })
}

/// Starts a helper, mounts the export at `directory/mount`, and returns its device. `front_end` is `auto`, `nbd` or `fuse`.
pub async fn mount(directory: &Path, socket: &Path, export: &str, front_end: &str) -> io::Result<String> {
    let mut process = command("/proc/self/exe", [helper::ARGUMENT, front_end]);
    process.args([directory, socket]).arg(export).kill_on_drop(false);
    process.stderr(File::create(directory.join("log"))?);
    let output = process.stdout(Stdio::piped()).spawn()?.stdout.take();
    let mut lines = BufReader::new(output.ok_or(io::ErrorKind::BrokenPipe)?).lines();
    let line = tokio::time::timeout(START_TIMEOUT, lines.next_line()).await??;
    let line = line.ok_or_else(|| io::Error::other("its helper process has exited"))?;
    let source = serde_json::from_str::<Result<PathBuf, String>>(&line)?.map_err(io::Error::other)?;
    let target = directory.join("mount");
    fs::create_dir(&target)?;
    // A buffered loop device would send one write at a time.
    crate::ext4::mount(&source, &target, MOUNT_OPTIONS, "--direct-io=on").await
}

/// Ends the helper, and fails all waiting and future I/O of the mount.
pub async fn abort(directory: &Path) -> io::Result<()> {
    let send = |signal| match daemon(directory).map(|pid| kill_process(pid, signal)) {
        Some(Err(error)) if error != Errno::SRCH => Err(io::Error::from(error)),
        _ => Ok(()),
    };
    if !kernel::devices(directory)?.is_empty() {
        send(Signal::TERM)?;
        // The helper may be dead. The request can wait for the node, so no thread of the node may send it.
        run("/proc/self/exe", &[&helper::ARGUMENT, &"disconnect", &directory]).await?;
    }
    send(Signal::KILL)
}
