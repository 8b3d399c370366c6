//! The process that outlives the node: it runs one command, writes its output to a log, and records its exit code.
//!
//! Its standard input is a locked file, so the lock is held exactly as long as the shim runs.

use crate::logs::{MAX_LINE_BYTES, Writer};
use crate::volume::helper;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus, Stdio};

/// The first argument that makes the program a shim.
pub(crate) const ARGUMENT: &str = "container-shim";

/// Runs the shim or a volume's helper if the program was started as one.
/// A program that runs containers must call this first in `main`.
pub fn run_if_requested() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    match &arguments[..] {
        [first, directory, log, program, rest @ ..] if first == ARGUMENT => Some(
            run(directory.as_ref(), log.as_ref(), Command::new(program).args(rest))
                .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS),
        ),
        [first, rest @ ..] if first == helper::ARGUMENT => Some(helper::main(rest)),
        _ => None,
    }
}

/// The exit code as a shell reports it.
pub fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0))
}

fn run(directory: &Path, log: &Path, command: &mut Command) -> io::Result<()> {
    rustix::process::setsid()?;
    let (mut log, (reader, writer)) = (Writer::open(log)?, io::pipe()?);
    let spawned = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn();
    // Closes this process's copies of the pipe.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut child =
        spawned.inspect_err(|error| log.line(&format!("stead: cannot start the process: {error}")))?;
    if let Err(error) = std::fs::write(directory.join("pid"), child.id().to_string()) {
        log.line(&format!("stead: cannot store the process id: {error}"));
    }
    let (mut reader, mut line) = (BufReader::new(reader), Vec::new());
    while (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? > 0 {
        log.line(String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']));
        line.clear();
    }
    let _ = log.flush();
    // The file already has its space, so this works on a full disk.
    let code = format!("{:<4}", exit_code(child.wait()?));
    io::Write::write_all(
        &mut std::fs::File::options().write(true).open(directory.join("exit"))?,
        code.as_bytes(),
    )
}
