//! Extension points for modules that manage the node's machine.

use crate::settings::Values;
use parking_lot::Mutex;
use std::sync::Arc;
use stead_client::wire;
use stead_placement::Start;

/// A declaration that publishes how the machine is woken and how much power it draws.
///
/// The function adjusts the detected values. It runs before any module starts, because a join request includes them.
pub struct WakeFacts(pub fn(&Values, Start) -> Start);

/// A service that keeps the machine from suspending while its function returns true.
pub struct SleepInhibitor(pub Box<dyn Fn() -> bool + Send + Sync>);

/// A service with the latest meter and UPS readings, for the status report and the console.
#[derive(Clone, Default)]
pub struct PowerReadings(Arc<Mutex<Option<wire::Power>>>);

impl PowerReadings {
    /// The latest readings, or `None` before the first poll.
    pub fn get(&self) -> Option<wire::Power> {
        self.0.lock().clone()
    }

    /// Replaces the readings.
    pub fn set(&self, readings: wire::Power) {
        *self.0.lock() = Some(readings);
    }
}
