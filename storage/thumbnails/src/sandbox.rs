//! Runs a decoder on untrusted input: with limits, without root and, where the kernel has Landlock, without access to
//! the node's files or to TCP.

use landlock::{
    ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError, Scope,
    path_beneath_rules,
};
use rustix::fs::{MemfdFlags, memfd_create};
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// The options of `prlimit`: CPU seconds, memory, the size of the output, and no core file.
const LIMITS: [&str; 4] = ["--cpu=20", "--data=536870912", "--fsize=33554432", "--core=0"];
const POLL: Duration = Duration::from_millis(5);
const NOBODY: u32 = 65534;
const SYSTEM_PATHS: [&str; 7] = [
    "/usr",
    "/bin",
    "/lib",
    "/lib64",
    "/nix/store",
    "/etc/ld.so.cache",
    "/dev/urandom",
];

/// Looks in `PATH`.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin".into());
    let mut candidates = std::env::split_paths(&path).map(|directory| directory.join(program));
    candidates.find(|file| file.is_absolute() && file.is_file())
}

/// A file that never reaches a disk. A child can open it as `/dev/stdin` or `/dev/stdout`, and seek in it.
pub fn memory_file() -> io::Result<File> {
    Ok(memfd_create("stead-thumbnail", MemfdFlags::CLOEXEC)?.into())
}

/// Restricts the calling thread, and the processes that it starts.
fn confine(program: &Path) -> Result<(), RulesetError> {
    let abi = ABI::V6;
    let libraries = program.parent().unwrap_or(program).with_file_name("lib");
    let readable = SYSTEM_PATHS.iter().map(Path::new).chain([program, &libraries]);
    Ruleset::default()
        .handle_access(AccessFs::from_all(abi))?
        .handle_access(AccessNet::from_all(abi))?
        .scope(Scope::from_all(abi))?
        .create()?
        .add_rules(path_beneath_rules(readable, AccessFs::from_read(abi)))?
        .add_rules(path_beneath_rules(["/dev/null"], AccessFs::from_all(abi)))?
        .restrict_self()
        .map(drop)
}

fn spawn(program: &Path, arguments: &[String], input: File, output: File) -> io::Result<Child> {
    let prlimit = find("prlimit").ok_or_else(|| io::Error::other("prlimit of util-linux is missing"))?;
    let mut command = Command::new(prlimit);
    command.args(LIMITS).arg("--").arg(program).args(arguments);
    command.env_clear().current_dir("/");
    command.stdin(input).stdout(output).stderr(Stdio::null());
    if rustix::process::geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    // The restrictions and the priority cannot be undone, so they need a thread that ends afterwards.
    let start = move || {
        confine(program).map_err(io::Error::other)?;
        rustix::process::nice(5)?;
        command.spawn()
    };
    let started = std::thread::scope(|scope| scope.spawn(start).join());
    started.map_err(|_| io::Error::other("starting the decoder panicked"))?
}

/// Returns how the program ended, and its output. It is killed once `is_late` returns true. Blocking.
pub fn run(
    program: &Path,
    arguments: &[String],
    input: File,
    is_late: &dyn Fn() -> bool,
) -> io::Result<(ExitStatus, Vec<u8>)> {
    let mut output = memory_file()?;
    let mut child = spawn(program, arguments, input, output.try_clone()?)?;
    let status = loop {
        match child.try_wait()? {
            Some(status) => break status,
            None if is_late() => child.kill()?,
            None => {}
        }
        std::thread::sleep(POLL);
    };
    let mut bytes = Vec::new();
    output.rewind()?;
    output.read_to_end(&mut bytes)?;
    Ok((status, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    fn shell(script: &str, is_late: bool) -> (ExitStatus, String) {
        let arguments = ["-c".to_owned(), script.to_owned()];
        let (status, output) = run(Path::new("/bin/sh"), &arguments, memory_file().unwrap(), &|| {
            is_late
        })
        .unwrap();
        (status, String::from_utf8_lossy(&output).into_owned())
    }

    #[test]
    fn a_program_has_limits_and_is_not_root() {
        let (_, output) = shell("ulimit -t; ulimit -d; /usr/bin/id -u", false);
        assert!(
            output.starts_with("20\n524288\n") && !output.ends_with("\n0\n"),
            "{output}"
        );
    }

    #[test]
    fn a_late_program_is_killed() {
        assert_eq!(shell("while :; do :; done", true).0.signal(), Some(9));
    }
}
