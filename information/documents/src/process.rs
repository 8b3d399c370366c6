//! Both ends of the child process. It reads a file from standard input, and prints an [`Extraction`] as JSON.

use crate::kind::Kind;
use crate::reader::{Extraction, Gap, Options, read};
use rustix::process::Signal;
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitCode, Output, Stdio};
use stead_sandbox::Limits;

const ARGUMENT: &str = "extract-text";
const LIMITS: Limits = Limits { cpu_seconds: 60, memory_bytes: 512 << 20, file_bytes: 256 << 20 };
/// Replaces that limit while the process also feeds and watches other programs, possibly for hours.
const CPU_SECONDS_WITH_PROGRAMS: u64 = 600;
const PANICKED: i32 = 101;
/// The variables that locate other programs and their data.
const VARIABLES: [&str; 2] = ["PATH", "TESSDATA_PREFIX"];

pub fn run_if_requested() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|first| first == ARGUMENT)?;
    let kind = Kind::named(arguments.next()?.to_str()?)?;
    let size = arguments.next()?.to_str()?.parse().ok()?;
    let options = serde_json::from_str(arguments.next()?.to_str()?).ok()?;
    Some(run(kind, size, &options).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

/// Deletes the temporary files, which a node that was killed cannot do.
struct Scratch<'a>(&'a Path);

impl Drop for Scratch<'_> {
    fn drop(&mut self) {
        // A running node tries again.
        let _ = std::fs::remove_dir_all(self.0);
    }
}

fn run(kind: Kind, size: usize, options: &Options) -> io::Result<()> {
    let _scratch = options.scratch.as_deref().map(Scratch);
    let mut limits = LIMITS;
    if options.scratch.is_some() {
        limits.cpu_seconds = CPU_SECONDS_WITH_PROGRAMS;
    }
    limits.apply()?;
    let mut bytes = vec![0; size];
    io::stdin().read_exact(&mut bytes)?;
    let mut stdout = BufWriter::new(io::stdout().lock());
    serde_json::to_writer(&mut stdout, &read(kind, bytes, options))?;
    stdout.flush()
}

/// The command that reads a file of `size` bytes. It reads all input before it prints anything. It leads a process
/// group, which includes the programs that it runs.
pub fn command(kind: Kind, size: u64, options: &Options) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.args([ARGUMENT, kind.name(), &size.to_string()]);
    command.arg(serde_json::json!(options).to_string());
    let variables = VARIABLES.map(|name| Some((name, std::env::var_os(name)?)));
    command.env_clear().envs(variables.into_iter().flatten());
    command.process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    command
}

/// The result of a finished process. An error says nothing about the file, so the caller should retry.
pub fn outcome(output: Output) -> io::Result<Extraction> {
    let signal = output.status.signal().and_then(Signal::from_named_raw);
    let reason = match (output.status.code(), signal) {
        (Some(0), _) => return Ok(serde_json::from_slice(&output.stdout)?),
        (Some(PANICKED), _) => "it is damaged".to_owned(),
        (_, Some(Signal::XCPU)) => "it exceeds the limit on CPU time".to_owned(),
        (_, Some(Signal::ABORT | Signal::SEGV)) => {
            format!("it needs more than {} MiB of memory, or is nested too deeply", LIMITS.memory_bytes >> 20)
        }
        _ => {
            let message = format!("the extraction ended with {}", output.status);
            return Err(io::Error::other(message));
        }
    };
    Ok(Gap::from(reason).into())
}
