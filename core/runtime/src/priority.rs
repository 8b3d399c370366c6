//! Runs bulk computation at a lower CPU priority, so that small requests do not wait for a core.

use rustix::process::{getpid, getpriority_process, setpriority_process};

/// Added to the process's nice value. Against one busy thread, such work still gets a tenth of a core.
const NICENESS: i32 = 10;

/// Runs `work` at a low priority, and blocks until it ends.
///
/// A thread cannot regain its priority, so each call starts one, for about 50 µs. `work` must only compute: it has no
/// Tokio runtime, and a lock that it held for long would delay more urgent work.
pub fn at_low_priority<T: Send>(work: impl Fn() -> T + Sync) -> T {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("stead-bulk".into());
        let started = thread.spawn_scoped(scope, || {
            lower_priority();
            work()
        });
        match started {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(error) => {
                tracing::debug!(%error, "cannot start a thread for bulk work");
                work()
            }
        }
    })
}

/// Only on Linux does each thread have its own nice value.
fn lower_priority() {
    if cfg!(target_os = "linux") {
        let lowered =
            getpriority_process(Some(getpid())).and_then(|nice| setpriority_process(None, nice + NICENESS));
        if let Err(error) = lowered {
            tracing::debug!(%error, "cannot lower the priority of bulk work");
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_the_work_has_the_lower_priority() {
        let nice = || getpriority_process(None).unwrap();
        let before = nice();
        assert_eq!(at_low_priority(nice), (before + NICENESS).min(19));
        assert_eq!(nice(), before);
    }
}
