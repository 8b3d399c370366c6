//! Congestion control: CUBIC with a cap on the window.
//!
//! CUBIC grows its window until a packet is lost. On a local network, megabytes of blocks then queue in the
//! receiver's buffers, and every small request waits behind them. The cap follows the path's lowest round-trip
//! time, so it does not slow a long path.

use iroh::endpoint::{Controller, ControllerFactory, ControllerMetrics, RttEstimator};
use noq_proto::congestion::{Cubic, CubicConfig};
use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The cap of a path without delay.
const BASE_WINDOW_BYTES: u64 = 128 << 10;
/// The cap allows 10 Gbit/s.
const BYTES_PER_MICROSECOND: u64 = 1250;

pub(super) struct Factory;

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(Capped {
            cubic: Cubic::new(Arc::new(CubicConfig::default()), now, mtu),
            cap: BASE_WINDOW_BYTES,
        })
    }
}

fn cap(min_rtt: Duration) -> u64 {
    BASE_WINDOW_BYTES + BYTES_PER_MICROSECOND * min_rtt.as_micros() as u64
}

/// Forwards the methods that [`Cubic`] implements.
#[derive(Clone, Debug)]
struct Capped {
    cubic: Cubic,
    cap: u64,
}

impl Controller for Capped {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, pn: u64, idle: bool, rtt: &RttEstimator) {
        self.cap = cap(rtt.min());
        // A window that grew beyond the cap would need many losses to shrink below it.
        let is_limited = idle || self.cubic.window() >= self.cap;
        self.cubic.on_ack(now, sent, bytes, pn, is_limited, rtt);
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent: bool,
        is_ecn: bool,
        lost_bytes: u64,
        largest_lost: u64,
    ) {
        self.cubic.on_congestion_event(now, sent, is_persistent, is_ecn, lost_bytes, largest_lost);
    }

    fn on_spurious_congestion_event(&mut self) {
        self.cubic.on_spurious_congestion_event();
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.cubic.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        self.cubic.window().min(self.cap)
    }

    fn metrics(&self) -> ControllerMetrics {
        let mut metrics = self.cubic.metrics();
        metrics.congestion_window = self.window();
        metrics
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cap_is_small_on_a_local_network_and_fills_a_long_path() {
        assert!(cap(Duration::from_micros(200)) < 400 << 10);
        let ten_gigabits_for_50_ms = 10_000_000_000 / 8 / 20;
        assert!(cap(Duration::from_millis(50)) > ten_gigabits_for_50_ms);
    }
}
