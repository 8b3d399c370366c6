//! Runs operations that have no time limit, such as a scrub, and abandons them if their disk stalls.

use crate::BlockError;
use std::io;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use stead_runtime::owner::Owner;

const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// The kernel may answer `statfs` from memory, so one probe in this many is a sync, which reaches the device.
const PROBES_PER_SYNC: u32 = 20;

/// Runs `work` on a thread of its own. Meanwhile, it probes the directory `path` through `owner` and calls `tick`.
/// Abandoned work continues when the disk responds.
pub(super) fn watched<T: Send + 'static>(
    owner: &Owner,
    path: &Path,
    work: impl FnOnce() -> Result<T, BlockError> + Send + 'static,
    mut tick: impl FnMut(),
) -> Result<T, BlockError> {
    let failed = |error| BlockError::io(path.display().to_string(), error);
    let (sender, receiver) = channel();
    // Not a listed task, because shutdown must not wait for a hung disk.
    std::thread::Builder::new()
        .name("disk-maintenance".into())
        .spawn(move || drop(sender.send(work())))
        .map_err(failed)?;
    let mut probes = 0;
    loop {
        let received = receiver.recv_timeout(PROBE_INTERVAL);
        tick();
        match received {
            Ok(result) => return result,
            Err(RecvTimeoutError::Disconnected) => {
                return Err(failed(io::Error::other("the operation panicked")));
            }
            Err(RecvTimeoutError::Timeout) => {
                let path = path.to_owned();
                probes = (probes + 1) % PROBES_PER_SYNC;
                // Only the response time matters. The work reports its own errors.
                let probe = owner.submit(move || match probes {
                    0 => drop(std::fs::File::open(&path).and_then(|directory| directory.sync_all())),
                    _ => drop(stead_runtime::total_bytes(&path)),
                });
                probe.wait().map_err(failed)?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_abandoned_when_its_disk_stalls() {
        let owner = Owner::new(Duration::from_millis(1));
        let (_release_disk, disk) = channel::<()>();
        let (_release_work, work) = channel::<()>();
        let _hung = owner.submit(move || disk.recv());
        let result = watched(&owner, Path::new("."), move || Ok(work.recv()), || {});
        assert!(matches!(result, Err(BlockError::Io { .. })));
    }
}
