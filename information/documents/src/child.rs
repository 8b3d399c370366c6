//! Extraction in a process of its own, under limits, so that a hostile file cannot harm the node.
//!
//! The process reads the file from standard input. It prints the text, or else the reason and exits with a
//! fixed code.

use crate::Format;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use std::io::{self, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode, Output, Stdio};

const ARGUMENT: &str = "extract-text";
const CPU_SECONDS: u64 = 60;
const MEMORY_BYTES: u64 = 512 << 20;
const UNREADABLE: u8 = 3;
const PANICKED: i32 = 101;

/// Extracts text if the program was started for that. A program that indexes documents must call this first
/// in `main`.
pub fn run_if_requested() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|first| first == ARGUMENT)?;
    let format = Format::named(arguments.next()?.to_str()?)?;
    Some(run(format, arguments.next()?.to_str()?.parse().ok()?).unwrap_or(ExitCode::FAILURE))
}

fn run(format: Format, size: usize) -> io::Result<ExitCode> {
    let limits = [
        (Resource::Cpu, CPU_SECONDS),
        (Resource::Data, MEMORY_BYTES),
        (Resource::Core, 0),
    ];
    for (resource, limit) in limits {
        let old = getrlimit(resource);
        let current = Some(old.current.map_or(limit, |current| current.min(limit)));
        setrlimit(resource, Rlimit { current, ..old })?;
    }
    // A core file would hold the document, and a core handler ignores the limit.
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    rustix::process::nice(5)?;
    let mut bytes = vec![0; size];
    io::stdin().read_exact(&mut bytes)?;
    let (output, code) = match crate::extract(format, bytes) {
        Ok(text) => (text, ExitCode::SUCCESS),
        Err(reason) => (reason, ExitCode::from(UNREADABLE)),
    };
    let mut stdout = io::stdout().lock();
    stdout.write_all(output.as_bytes())?;
    stdout.flush()?;
    Ok(code)
}

/// The command that extracts a file of `size` bytes. It reads all input before it prints anything.
pub fn command(format: Format, size: u64) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command
        .args([ARGUMENT, format.name(), &size.to_string()])
        .env_clear();
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    command
}

/// The result of [`extract`](crate::extract) in a finished process. The outer error says nothing about the
/// file, so the caller should retry.
pub fn outcome(output: Output) -> io::Result<Result<String, String>> {
    let printed = || String::from_utf8(output.stdout).map_err(io::Error::other);
    let signal = output.status.signal().and_then(Signal::from_named_raw);
    Ok(match (output.status.code(), signal) {
        (Some(0), _) => Ok(printed()?),
        (Some(code), _) if code == i32::from(UNREADABLE) => Err(printed()?),
        (Some(PANICKED), _) => Err("it is damaged".to_owned()),
        (_, Some(Signal::XCPU)) => Err(format!("it needs more than {CPU_SECONDS} s of CPU time")),
        (_, Some(Signal::ABORT | Signal::SEGV)) => Err(format!(
            "it needs more than {} MiB of memory, or is nested too deeply",
            MEMORY_BYTES >> 20
        )),
        _ => {
            return Err(io::Error::other(format!(
                "the extraction ended with {}",
                output.status
            )));
        }
    })
}
