//! Keeps shutdowns of librados apart from process exit, which destroys the library's global state.
//!
//! Waiting in `Drop` is not sufficient: the last reference to a pool can belong to a cancelled request, or to a task on
//! a thread that nothing joins.

use std::ffi::c_int;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The longest wait for a shutdown, which an unresponsive cluster can block.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

struct State {
    running_shutdowns: usize,
    is_exiting: bool,
}

static STATE: Mutex<State> = Mutex::new(State { running_shutdowns: 0, is_exiting: false });
static FINISHED: Condvar = Condvar::new();

unsafe extern "C" {
    fn atexit(handler: extern "C" fn()) -> c_int;
}

fn lock() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Delays process exit until it is dropped, for at most [`CLOSE_TIMEOUT`].
pub(crate) struct ShutdownGuard(());

impl ShutdownGuard {
    /// Returns `None` if the process is already exiting.
    pub fn acquire() -> Option<Self> {
        let mut state = lock();
        if state.is_exiting {
            return None;
        }
        state.running_shutdowns += 1;
        Some(Self(()))
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        lock().running_shutdowns -= 1;
        FINISHED.notify_all();
    }
}

/// Call this after each connection. Exit handlers run in reverse order, so this one then precedes the destructors of
/// everything that Ceph has loaded so far.
pub(crate) fn register_handler() {
    // SAFETY: the handler is valid for the life of the process. The call fails only if memory is exhausted.
    unsafe { atexit(wait_for_shutdowns) };
}

extern "C" fn wait_for_shutdowns() {
    let mut state = lock();
    // Only the first of several registrations waits.
    if state.is_exiting {
        return;
    }
    state.is_exiting = true;
    drop(FINISHED.wait_timeout_while(state, CLOSE_TIMEOUT, |state| state.running_shutdowns > 0));
}
