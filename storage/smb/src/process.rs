//! Finds programs, and signals processes that are not the node's children.

use rustix::fs::{Mode, OFlags};
use rustix::process::{Signal, pidfd_send_signal};
use rustix::time::{ClockId, clock_gettime};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);
pub const POLL: Duration = Duration::from_millis(20);

pub fn find(program: &str) -> Option<PathBuf> {
    let mut files = std::env::split_paths(SYSTEM_PATH).map(|directory| directory.join(program));
    files.find(|file| file.is_file())
}

/// A command that inherits none of the node's variables, and no Ctrl-C from its terminal.
pub fn command(program: &str) -> Command {
    let mut command = Command::new(find(program).unwrap_or_else(|| program.into()));
    command.env_clear().env("PATH", SYSTEM_PATH).current_dir("/");
    command.process_group(0).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// The time since boot, in the unit of [`Process::started`].
pub fn now_ticks() -> u64 {
    let (now, rate) = (clock_gettime(ClockId::Boottime), rustix::param::clock_ticks_per_second());
    now.tv_sec as u64 * rate + now.tv_nsec as u64 * rate / 1_000_000_000
}

/// A process's open directory in `/proc`. Unlike its id, that never comes to name another process.
pub struct Process(File);

impl Process {
    pub fn open(directory: &Path) -> io::Result<Self> {
        File::open(directory).map(Self)
    }

    /// The process's start time, or `None` once it has exited.
    pub fn started(&self) -> Option<u64> {
        let file = rustix::fs::openat(&self.0, "stat", OFlags::CLOEXEC, Mode::empty()).ok()?;
        let stat = io::read_to_string(File::from(file)).ok()?;
        let mut fields = stat.rsplit_once(") ")?.1.split(' ');
        fields.next().filter(|state| *state != "Z")?;
        fields.nth(18)?.parse().ok()
    }

    pub fn is_running(&self) -> bool {
        self.started().is_some()
    }

    pub fn signal(&self, signal: Signal) {
        // It fails only if the process has exited.
        let _ = pidfd_send_signal(&self.0, signal);
    }
}

/// Asks processes to exit, and kills those that do not.
pub async fn terminate(processes: &[&Process]) {
    processes.iter().for_each(|process| process.signal(Signal::TERM));
    let exited = async {
        while processes.iter().any(|process| process.is_running()) {
            tokio::time::sleep(POLL).await;
        }
    };
    if tokio::time::timeout(GRACE, exited).await.is_err() {
        processes.iter().for_each(|process| process.signal(Signal::KILL));
    }
}
