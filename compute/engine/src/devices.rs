//! The devices of this machine.

/// Whether this machine has an entry of [`Needs::paths`](stead_workload::Needs::paths).
pub fn is_present(path: &str) -> bool {
    std::path::Path::new(path).exists()
}
