//! Runs a program on untrusted input: with limits, without root and, where the kernel has Landlock, without access to
//! the node's files or to TCP.

use landlock::{
    ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError, Scope,
    path_beneath_rules,
};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(5);
const NOBODY: u32 = 65534;
const NICENESS: i32 = 5;
const SYSTEM_PATHS: [&str; 7] =
    ["/usr", "/bin", "/lib", "/lib64", "/nix/store", "/etc/ld.so.cache", "/dev/urandom"];

/// Looks in `PATH`, and in the directories of administrators' programs.
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories =
        std::env::split_paths(&path).chain(["/usr/sbin", "/sbin", "/usr/bin"].map(PathBuf::from));
    directories.map(|directory| directory.join(name)).find(|file| file.is_absolute() && file.is_file())
}

/// A file that never reaches a disk. A child can open it as `/dev/stdin` or `/dev/stdout`, and seek in it.
pub fn memory_file() -> io::Result<File> {
    Ok(memfd_create("stead-sandbox", MemfdFlags::CLOEXEC)?.into())
}

/// The resources of one process. It also gets a low priority, and writes no core file.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// Beyond this, a signal ends the process.
    pub cpu_seconds: u64,
    /// Beyond this, allocations fail.
    pub memory_bytes: u64,
    /// The size of each file that it writes.
    pub file_bytes: u64,
}

impl Limits {
    /// Limits the calling process. The programs that it runs get their own limits.
    pub fn apply(self) -> io::Result<()> {
        let limits = [
            (Resource::Cpu, self.cpu_seconds),
            (Resource::Data, self.memory_bytes),
            (Resource::Fsize, self.file_bytes),
            (Resource::Core, 0),
        ];
        for (resource, limit) in limits {
            let old = getrlimit(resource);
            let current = Some(old.current.map_or(limit, |current| current.min(limit)));
            setrlimit(resource, Rlimit { current, ..old })?;
        }
        // A core file would hold the input, and a core handler ignores the limit.
        rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
        rustix::process::nice(NICENESS)?;
        Ok(())
    }
}

/// A program, and what it may use besides the system's libraries.
#[derive(Default)]
pub struct Program<'a> {
    /// The executable.
    pub path: PathBuf,
    /// The arguments.
    pub arguments: Vec<String>,
    /// All of its environment variables.
    pub environment: &'a [(&'a str, &'a str)],
    /// The limits.
    pub limits: Limits,
    /// Files and directories that it may read. Missing ones are ignored.
    pub readable: &'a [&'a Path],
    /// Its home and working directory, which it may change.
    pub scratch: Option<&'a Path>,
    /// A directory in which it may create and remove Unix sockets.
    pub sockets: Option<&'a Path>,
}

impl Program<'_> {
    /// Restricts the calling thread, and the processes that it starts.
    fn confine(&self) -> Result<(), RulesetError> {
        let abi = ABI::V6;
        let libraries = self.path.parent().unwrap_or(&self.path).with_file_name("lib");
        let own = [self.path.as_path(), &libraries];
        let readable = SYSTEM_PATHS.iter().map(Path::new).chain(own);
        let readable = readable.chain(self.readable.iter().copied());
        let writable = self.scratch.into_iter().chain([Path::new("/dev/null")]);
        let socket_access = AccessFs::MakeSock | AccessFs::RemoveFile;
        Ruleset::default()
            .handle_access(AccessFs::from_all(abi))?
            .handle_access(AccessNet::from_all(abi))?
            .scope(Scope::from_all(abi))?
            .create()?
            .add_rules(path_beneath_rules(readable, AccessFs::from_read(abi)))?
            .add_rules(path_beneath_rules(writable, AccessFs::from_all(abi)))?
            .add_rules(path_beneath_rules(self.sockets, socket_access))?
            .restrict_self()
            .map(drop)
    }

    fn spawn(&self, input: File, output: File) -> io::Result<Child> {
        let prlimit = find("prlimit").ok_or_else(|| io::Error::other("prlimit of util-linux is missing"))?;
        let mut command = Command::new(prlimit);
        command.arg(format!("--cpu={}", self.limits.cpu_seconds));
        command.arg(format!("--data={}", self.limits.memory_bytes));
        command.arg(format!("--fsize={}", self.limits.file_bytes));
        command.args(["--core=0", "--"]).arg(&self.path).args(&self.arguments);
        command.env_clear().envs(self.environment.iter().copied());
        command.current_dir(self.scratch.unwrap_or(Path::new("/")));
        command.stdin(input).stdout(output).stderr(Stdio::null());
        if let Some(scratch) = self.scratch {
            command.env("HOME", scratch).env("TMPDIR", scratch);
        }
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
            if let Some(scratch) = self.scratch {
                std::os::unix::fs::chown(scratch, Some(NOBODY), Some(NOBODY))?;
            }
        }
        // The restrictions and the priority cannot be undone, so they need a thread that ends afterwards.
        let start = move || {
            self.confine().map_err(io::Error::other)?;
            rustix::process::nice(NICENESS)?;
            command.spawn()
        };
        let started = std::thread::scope(|scope| scope.spawn(start).join());
        started.map_err(|_| io::Error::other("starting the program panicked"))?
    }

    /// Returns how the program ended, and its output. It is killed once `is_late` returns true. Blocking.
    pub fn run(&self, input: File, is_late: &dyn Fn() -> bool) -> io::Result<(ExitStatus, Vec<u8>)> {
        let mut output = memory_file()?;
        let mut child = self.spawn(input, output.try_clone()?)?;
        let status = loop {
            match child.try_wait()? {
                Some(status) => break status,
                None if is_late() => child.kill()?,
                None => {}
            }
            std::thread::sleep(POLL);
        };
        // These are the codes of `prlimit` itself, which say nothing about the input.
        if matches!(status.code(), Some(126 | 127)) {
            return Err(io::Error::other(format!("cannot run {}", self.path.display())));
        }
        let mut bytes = Vec::new();
        output.rewind()?;
        output.read_to_end(&mut bytes)?;
        Ok((status, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    fn shell(script: &str, is_late: bool) -> (ExitStatus, String) {
        let program = Program {
            path: "/bin/sh".into(),
            arguments: vec!["-c".to_owned(), script.to_owned()],
            limits: Limits { cpu_seconds: 20, memory_bytes: 512 << 20, file_bytes: 1 << 20 },
            ..Program::default()
        };
        let (status, output) = program.run(memory_file().unwrap(), &|| is_late).unwrap();
        (status, String::from_utf8_lossy(&output).into_owned())
    }

    #[test]
    fn a_program_has_limits_and_is_not_root() {
        let (_, output) = shell("ulimit -t; ulimit -d; /usr/bin/id -u", false);
        assert!(output.starts_with("20\n524288\n") && !output.ends_with("\n0\n"), "{output}");
    }

    #[test]
    fn a_late_program_is_killed() {
        assert_eq!(shell("while :; do :; done", true).0.signal(), Some(9));
    }
}
