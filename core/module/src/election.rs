//! Assigns a duty that the leader may be unable to perform, or that must continue without a quorum.

use parking_lot::Mutex;
use stead_event::NodeId;

/// Elects the reachable candidate with the lowest id. All releases must use this rule, to agree during an upgrade.
///
/// Each side of a partition elects a node, so the duty must tolerate duplicates or guard its writes.
pub struct Election {
    duty: &'static str,
    elected: Mutex<Option<NodeId>>,
}

impl Election {
    /// `duty` names the work in the log.
    pub fn new(duty: &'static str) -> Self {
        Self { duty, elected: Mutex::default() }
    }

    /// Returns the elected node, and logs a takeover.
    pub fn elect<'a>(&self, candidates: impl IntoIterator<Item = &'a NodeId>) -> Option<&'a NodeId> {
        let elected = candidates.into_iter().min();
        let previous = std::mem::replace(&mut *self.elected.lock(), elected.cloned());
        if previous.as_ref() != elected {
            match elected {
                Some(node) => {
                    tracing::info!(duty = self.duty, node = %node.short(), "a node takes over a duty")
                }
                None => tracing::warn!(duty = self.duty, "no reachable node can perform a duty"),
            }
        }
        elected
    }

    /// Forgets the result, when this node stops taking part.
    pub fn withdraw(&self) {
        *self.elected.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_duty_moves_to_the_lowest_reachable_id_and_back() {
        let [a, b, c] = ["a", "b", "c"].map(|id| NodeId(id.repeat(64)));
        let election = Election::new("test");
        assert_eq!(election.elect([&c, &a, &b]), Some(&a));
        assert_eq!(election.elect([&c, &b]), Some(&b));
        assert_eq!(election.elect([]), None);
        assert_eq!(election.elect([&b, &a]), Some(&a));
    }
}
