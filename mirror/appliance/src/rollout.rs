//! Decides which edges upgrade when. Performs no I/O.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_mirror_fleet::{Upgrade, UpgradeState};

/// One executable on its way to a set of edges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    /// What the edges install.
    pub upgrade: Upgrade,
    /// The nodes of each stage. The first stage is the canary.
    pub stages: Vec<Vec<String>>,
    /// The index of the current or last stage.
    pub stage: usize,
    /// Whether the rollout continues.
    pub state: RolloutState,
}

/// The state of a [`Rollout`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RolloutState {
    /// The current stage is upgrading.
    Running,
    /// All nodes installed the executable.
    Complete,
    /// A node failed.
    Halted,
    /// An operator stopped the rollout.
    Cancelled,
}

impl Rollout {
    /// Starts with one node. Each stage doubles in size, up to a quarter of the nodes.
    pub fn new(upgrade: Upgrade, mut nodes: Vec<String>) -> Self {
        let (limit, mut size, mut stages) = (nodes.len().div_ceil(4), 1, Vec::new());
        while !nodes.is_empty() {
            stages.push(nodes.drain(..size.min(nodes.len())).collect());
            size = limit.min(size * 2);
        }
        Self { upgrade, stages, stage: 0, state: RolloutState::Running }
    }

    /// Whether the rollout can still change an edge.
    pub fn is_running(&self) -> bool {
        self.state == RolloutState::Running
    }

    fn started(&self) -> impl Iterator<Item = &String> {
        self.stages.iter().take(self.stage + 1).flatten()
    }

    /// The upgrade for a node's assignment.
    pub fn offer(&self, node: &str) -> Option<Upgrade> {
        (self.is_running() && self.started().any(|name| name == node)).then(|| self.upgrade.clone())
    }

    /// Applies the nodes' states, and returns whether the rollout changed. An offline node pauses it.
    pub fn advance(
        &mut self,
        state: impl Fn(&str) -> UpgradeState,
        is_online: impl Fn(&str) -> bool,
    ) -> bool {
        if !self.is_running() {
            return false;
        }
        if self.started().any(|node| state(node) == UpgradeState::Failed) {
            self.state = RolloutState::Halted;
        } else if !self.started().all(|node| state(node) == UpgradeState::Installed && is_online(node)) {
            return false;
        } else if self.stage + 1 < self.stages.len() {
            self.stage += 1;
        } else {
            self.state = RolloutState::Complete;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use UpgradeState::{Failed, Installed, Testing};

    fn rollout(nodes: usize) -> Rollout {
        Rollout::new(Upgrade::default(), (0..nodes).map(|node| node.to_string()).collect())
    }

    #[test]
    fn stages_grow_from_one_canary() {
        let sizes = |nodes| rollout(nodes).stages.iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(sizes(3), [1, 1, 1]);
        assert_eq!(sizes(44), [1, 2, 4, 8, 11, 11, 7]);
    }

    #[test]
    fn a_stage_needs_all_earlier_nodes_to_stay_healthy() {
        let mut rollout = rollout(3);
        assert!(!rollout.advance(|_| Testing, |_| true) && !rollout.advance(|_| Installed, |_| false));
        assert!(rollout.offer("1").is_none());
        assert!(rollout.advance(|_| Installed, |_| true) && rollout.offer("1").is_some());
        assert!(rollout.advance(|node| if node == "0" { Failed } else { Installed }, |_| true));
        assert_eq!((rollout.state, rollout.offer("1")), (RolloutState::Halted, None));
        assert!(!rollout.advance(|_| Installed, |_| true));
    }
}
