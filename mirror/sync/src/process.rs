//! Child processes that cannot outlive this process.

use rustix::process::{Pid, Signal, kill_process_group};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// A process group that is killed on drop, and also if this process dies.
///
/// Its leader waits for a pipe from this process to close. Unlike `PR_SET_PDEATHSIG`, that covers forked children.
pub struct ProcessGroup(Child);

impl ProcessGroup {
    /// Starts the group's leader.
    pub fn new() -> io::Result<Self> {
        Command::new("/bin/sh")
            .args(["-c", "read -r line; kill -s KILL 0"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .process_group(0)
            .spawn()
            .map(Self)
    }

    /// The argument for [`CommandExt::process_group`].
    pub fn id(&self) -> i32 {
        self.0.id().cast_signed()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}
