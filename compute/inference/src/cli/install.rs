//! Prepares this machine to run models, for `stead ai setup`.

use crate::UNAVAILABLE;
use crate::server::PROGRAM;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use stead_engine::programs;
use stead_module::Failure;
use tokio::process::Command;

/// The builds for GPUs need gigabytes of libraries.
const PACKAGE: &str = "llama.cpp=*=cpu*";

/// A package manager that has conda-forge's llama.cpp.
pub fn package_manager() -> Option<PathBuf> {
    ["micromamba", "mamba", "conda"].into_iter().find_map(programs::find)
}

async fn run(mut command: Command, task: &str) -> Result<(), Failure> {
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.map_err(|error| Failure::io(format_args!("cannot {task}"), &error))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = &errors[errors.floor_char_boundary(errors.len().saturating_sub(600))..];
    Err(Failure::new(UNAVAILABLE, format!("cannot {task}: {}", last.trim())))
}

/// Installs llama.cpp into `lib/stead/llama.cpp` below a prefix, and links its server into `bin`.
pub async fn llama_cpp(manager: &Path, prefix: &Path) -> Result<(), Failure> {
    let prefix = std::path::absolute(prefix).map_err(|error| Failure::io(prefix.display(), &error))?;
    let directory = prefix.join("lib/stead/llama.cpp");
    let program = directory.join("bin").join(PROGRAM);
    if !program.is_file() {
        // The server runs as another user, who must be able to read it.
        let mask = rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        let mut command = Command::new(manager);
        command.args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel=conda-forge",
            "--prefix",
        ]);
        command.arg(&directory).arg(PACKAGE);
        let installed = run(command, "install llama.cpp").await;
        rustix::process::umask(mask);
        installed.map_err(|failure| {
            failure.next("repeat the command, or pass --image to use a container image")
        })?;
    }
    let link = prefix.join("bin").join(PROGRAM);
    if link.exists() {
        return Ok(());
    }
    let linked =
        std::fs::create_dir_all(prefix.join("bin")).and_then(|()| std::os::unix::fs::symlink(program, &link));
    linked.map_err(|error| Failure::io(link.display(), &error))
}

/// Runs `stead module enable apps`, which edits the shared settings and waits for the module.
pub async fn enable_apps(data: &Path) -> Result<(), Failure> {
    let mut command = Command::new("/proc/self/exe");
    command.args(["module", "enable", "apps", "--data"]).arg(data);
    run(command, "enable the module apps").await
}
