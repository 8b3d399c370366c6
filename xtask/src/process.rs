//! Running programs: into a log, to an end, and what the system says about them.

use crate::Outcome;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

/// The file of this program. A build may have replaced it meanwhile; then the new one is at its place.
pub fn own_binary() -> Outcome<PathBuf> {
    let own = std::env::current_exe()?;
    // So Linux names a file that is gone.
    let replaced = own.to_str().and_then(|path| path.strip_suffix(" (deleted)"));
    Ok(replaced.map(PathBuf::from).unwrap_or(own))
}

/// Whether a program of that name is on the path.
pub fn installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// Cargo, without what it tells this program about itself: some build scripts are done again where that is another clone's.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Runs to the end with all output in `log` (appended), no input.
pub fn run_logged(command: &mut Command, log: &Path) -> Outcome<ExitStatus> {
    Ok(spawn_logged(command, log)?.wait()?)
}

/// Like [`run_logged`]; also returns the CPU time of the process and of the descendants that were waited for.
pub fn run_timed(command: &mut Command, log: &Path) -> Outcome<(ExitStatus, Duration)> {
    let mut child = spawn_logged(command, log)?;
    // The counters stay readable until the process is reaped.
    waitid(WaitId::Pid(Pid::from_child(&child)), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)?;
    let cpu = sum_cpu_us(child.id(), 4);
    Ok((child.wait()?, Duration::from_micros(cpu?)))
}

fn spawn_logged(command: &mut Command, log: &Path) -> Outcome<Child> {
    let out = File::options().create(true).append(true).open(log)?;
    let err = out.try_clone()?;
    let child = command.stdin(Stdio::null()).stdout(out).stderr(err).spawn();
    child.map_err(|why| format!("{}: {why}", command.get_program().to_string_lossy()).into())
}

/// Runs to the end and answers what it printed; an error with its last words where it failed.
pub fn output(command: &mut Command) -> Outcome<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let done = command.stdin(Stdio::null()).output().map_err(|why| format!("{name}: {why}"))?;
    let text = String::from_utf8_lossy(&done.stdout).into_owned();
    if done.status.success() {
        return Ok(text);
    }
    let said = String::from_utf8_lossy(&done.stderr);
    Err(format!("{name} failed ({}):\n{text}{said}", done.status).into())
}

/// The same for what may hang: ended after `bound`. For answers that fit a pipe (64 KiB).
pub fn output_within(command: &mut Command, bound: Duration) -> Outcome<String> {
    let done = finished_within(command, bound)?;
    let text = String::from_utf8_lossy(&done.stdout).into_owned();
    if done.status.success() {
        return Ok(text);
    }
    let name = command.get_program().to_string_lossy();
    let said = String::from_utf8_lossy(&done.stderr);
    Err(format!("{name} failed ({}):\n{text}{said}", done.status).into())
}

/// The same whether it succeeds or not.
pub fn finished_within(command: &mut Command, bound: Duration) -> Outcome<Output> {
    let name = command.get_program().to_string_lossy().into_owned();
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|why| format!("{name}: {why}"))?;
    if wait(&mut child, bound)?.is_none() {
        child.kill()?;
        child.wait()?;
        return Err(format!("{name} has not ended after {bound:?}").into());
    }
    Ok(child.wait_with_output()?)
}

/// Waits for the end of a child, at most `bound`.
pub fn wait(child: &mut Child, bound: Duration) -> Outcome<Option<ExitStatus>> {
    let until = Instant::now() + bound;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if Instant::now() >= until {
            return Ok(None);
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Asks a child to end with SIGTERM.
pub fn terminate(child: &Child) {
    signal(child, Signal::TERM);
}

/// Sends a signal to a child.
pub fn signal(child: &Child, signal: Signal) {
    if let Some(pid) = Pid::from_raw(child.id() as i32) {
        // A child that is gone already is what was wanted, or found out elsewhere.
        let _ = rustix::process::kill_process(pid, signal);
    }
}

/// Resident memory in bytes.
pub fn resident(pid: u32) -> Outcome<u64> {
    kib_in(&format!("/proc/{pid}/status"), "VmRSS:")
}

/// The resident memory that no file backs, in bytes.
pub fn anonymous(pid: u32) -> Outcome<u64> {
    kib_in(&format!("/proc/{pid}/status"), "RssAnon:")
}

/// The bytes that a process has caused to be written to disk.
pub fn written_bytes(pid: u32) -> Outcome<u64> {
    number_in(&format!("/proc/{pid}/io"), "write_bytes:")
}

/// The highest resident size so far, in bytes.
pub fn peak_resident(pid: u32) -> Outcome<u64> {
    kib_in(&format!("/proc/{pid}/status"), "VmHWM:")
}

/// Like [`resident`], without what other processes have in memory as well, such as the program itself where several run it: of that
/// only this one's part is counted.
pub fn own_share(pid: u32) -> Outcome<u64> {
    kib_in(&format!("/proc/{pid}/smaps_rollup"), "Pss:")
}

/// Bytes, of a line that says KiB.
fn kib_in(file: &str, name: &str) -> Outcome<u64> {
    Ok(number_in(file, name)? * 1024)
}

fn number_in(file: &str, name: &str) -> Outcome<u64> {
    let text = std::fs::read_to_string(file)?;
    let line = text.lines().find(|line| line.starts_with(name));
    let number = line.and_then(|line| line.split_whitespace().nth(1));
    Ok(number.ok_or_else(|| format!("{file} has no {name}"))?.parse()?)
}

/// Processor time used so far, user and system, in microseconds (at the kernel's 10 ms ticks).
pub fn cpu_us(pid: u32) -> Outcome<u64> {
    sum_cpu_us(pid, 2)
}

/// Sums the first `count` of the counters `utime`, `stime`, `cutime` and `cstime`.
fn sum_cpu_us(pid: u32, count: usize) -> Outcome<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The second field, the name, may hold spaces; it ends at the last parenthesis.
    let rest = stat.rsplit_once(')').ok_or("no name in stat")?.1;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let counters = fields.get(11..11 + count).ok_or("short stat")?;
    let ticks = counters.iter().map(|field| field.parse::<u64>()).sum::<Result<u64, _>>()?;
    Ok(ticks * 10_000)
}

/// The last `lines` lines of a file.
pub fn tail(path: &Path, lines: usize) -> String {
    let text = std::fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}
